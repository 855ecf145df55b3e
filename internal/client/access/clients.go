package access

import (
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/client/properties"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/ssl"
)

// Clients describes how a worker connects to its cluster. It can be encoded as JSON, and then contains secrets.
type Clients struct {
	// Properties holds the worker's client properties. Those with a prefix such as "producer." apply only to tasks.
	Properties map[string]string
	// Login, if not nil, is a SASL login that properties cannot express, such as that of a broker.
	Login *sasl.Options
	// UserProperties, if not nil, describes the listener for connectors that have their own credentials.
	UserProperties map[string]string
	// Redirects is as in properties.Access. Environment holds the variables that properties.Access.Getenv provides.
	Redirects, Environment map[string]string
	// Files limits the files that the overrides of a connector may name.
	Files connect.Files
}

// software is the name and the default client ID of the worker's clients (KIP-511).
const software = "moldau-connect"

// NewClient implements task.Host.
func (c *Clients) NewClient(overrides map[string]string, opts ...kgo.Opt) (*kgo.Client, error) {
	overrides = connectionProperties(overrides, "")
	connection, err := c.options(overrides)
	if err != nil {
		return nil, err
	}
	untagged := kgo.SoftwareNameAndVersion(software, version.Number)
	all := slices.Concat([]kgo.Opt{kgo.ClientID(software), untagged, kgo.DisableClientMetrics()}, connection, opts)
	if _, isOwn := c.ownProperties(overrides); !isOwn {
		all = append(all, untagged) // It replaces client.WorkFor, because the connector logs in as its own user.
	}
	return kgo.NewClient(all...)
}

// Options returns the options with which a client connects and logs in as the worker.
func (c *Clients) Options() ([]kgo.Opt, error) { return c.options(nil) }

func (c *Clients) options(overrides map[string]string) ([]kgo.Opt, error) {
	own, ok := c.ownProperties(overrides)
	if !ok {
		return c.overriddenOptions(overrides)
	}
	getenv := func(name string) string { return c.Environment[name] }
	opts, err := properties.Options(own, properties.Access{Getenv: getenv, Redirects: c.Redirects})
	if err != nil || c.Login == nil {
		return opts, err
	}
	login, err := sasl.OpenClient(*c.Login)
	return append(opts, kgo.SASL(login)), err
}

// ownProperties returns the worker's connection properties with the overrides applied. It reports false unless the
// overrides change nothing, or are exactly the worker's own settings for one kind of client.
func (c *Clients) ownProperties(overrides map[string]string) (map[string]string, bool) {
	general := connectionProperties(c.Properties, "")
	merged := maps.Clone(general)
	maps.Copy(merged, overrides)
	isOwn := maps.Equal(merged, general) || slices.ContainsFunc([]string{"producer.", "consumer.", "admin."},
		func(prefix string) bool { return maps.Equal(overrides, connectionProperties(c.Properties, prefix)) })
	if merged["bootstrap.servers"] != general["bootstrap.servers"] {
		return overrides, isOwn // The settings for one cluster do not apply to another.
	}
	return merged, isOwn
}

// connectionProperties returns the connection properties that start with a prefix, without that prefix.
func connectionProperties(all map[string]string, prefix string) map[string]string {
	selected := map[string]string{}
	for key, value := range all {
		if name, ok := strings.CutPrefix(key, prefix); ok && properties.IsConnectionKey(name) {
			selected[name] = value
		}
	}
	return selected
}

// overriddenOptions returns the options of a connection that a connector has changed.
//
// Differs from Kafka: a connector that overrides bootstrap.servers or a security setting does not inherit the worker's
// key store and SASL credentials. In Kafka, such a connector can send them to a server of its choice.
func (c *Clients) overriddenOptions(overrides map[string]string) ([]kgo.Opt, error) {
	own := connectionProperties(c.Properties, "")
	if c.UserProperties != nil {
		own = c.UserProperties
	}
	hasOwnTrust := overrides["ssl.truststore.location"]+overrides["ssl.truststore.certificates"] != ""
	values := maps.Clone(own)
	maps.DeleteFunc(values, func(key, _ string) bool {
		if strings.HasPrefix(key, "ssl.truststore.") {
			return hasOwnTrust
		}
		return !isPublic(key)
	})
	err := inlineTrustStore(values)
	if err != nil {
		return nil, err
	}
	maps.Copy(values, overrides)
	opts, err := properties.Options(values, properties.Access{Files: c.Files, Redirects: c.Redirects})
	if err != nil {
		return nil, fmt.Errorf(
			"the connector overrides the connection to Kafka, so it needs its own credentials: %w",
			err,
		)
	}
	return opts, nil
}

// isPublic reports whether a connection property is no part of the credentials.
func isPublic(key string) bool {
	return slices.Contains([]string{
		"bootstrap.servers", "security.protocol", "sasl.mechanism", "sasl.kerberos.service.name",
		"sasl.oauthbearer.token.endpoint.url", "ssl.enabled.protocols", "ssl.cipher.suites",
		"ssl.endpoint.identification.algorithm",
	}, key)
}

// inlineTrustStore replaces the path of the worker's trust store with its certificates. The file itself must stay out
// of a connector's reach, because it may also be the worker's key store.
func inlineTrustStore(values map[string]string) error {
	path := values["ssl.truststore.location"]
	if path == "" {
		return nil
	}
	certificates, err := ssl.ReadCertificates(path, values["ssl.truststore.password"])
	var text []byte
	for _, c := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	values["ssl.truststore.location"], values["ssl.truststore.certificates"] = "", string(text)
	return err
}
