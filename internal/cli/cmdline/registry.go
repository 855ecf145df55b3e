package cmdline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"moldau.dev/moldau/internal/client/properties"

	"moldau.dev/moldau/internal/schema/registryclient"
)

// Registry connects a command to a schema registry. It takes the address and credentials from the flag --registry and
// from the properties of its Connection. It is not safe for concurrent use.
type Registry struct {
	conn *Connection
	// defaultPort is the port that is tried first when looking for a schema registry without a configured URL.
	defaultPort string
	// base is the URL of the registry. It is empty until the first request.
	base string
}

// RegistryVariable is the environment variable that names a registry if neither a flag nor a property does.
const RegistryVariable = "MOLDAU_REGISTRY"

// RegistryHelp is the help text that explains how a command finds the registry and authenticates to it.
const RegistryHelp = "Name the registry with --registry, -X schema.registry.url or $MOLDAU_REGISTRY.\nBy default the " +
	"command tries port 8081 of the brokers and the ports in their\nconfiguration, and uses only a registry that " +
	"reports the ID of the cluster.\n\nA registry on a broker's host receives the cluster's credentials (sasl.*) if " +
	"it\nuses HTTPS or runs on this machine. For any other registry, set\n" +
	"-X basic.auth.user.info=USER:PASSWORD or -X bearer.auth.token, preferably in the\n--command-config file."

const registryPrefix = "schema.registry."

// maxRegistryResponse limits a response of the registry in bytes. It is enough for a page of 500 schemas of 2 MiB.
const maxRegistryResponse = 1 << 30

// registryProperties returns the client properties for the registry, with the names that Confluent's serializers use.
// Every command accepts them, because all commands share one properties file.
func registryProperties() []Property {
	return []Property{
		{Name: registryPrefix + "url", Doc: "URL of the schema registry; only the first of a list is used"},
		{Name: registryPrefix + "ssl.truststore.location", Doc: "file with the certificates to trust for the registry"},
		{Name: registryPrefix + "ssl.truststore.password", Doc: "password of the registry trust store"},
		{Name: "basic.auth.user.info", Doc: "user:password for the registry"},
		{
			Name: "basic.auth.credentials.source",
			Doc:  "SASL_INHERIT sends the cluster's credentials to the registry, on any host",
		},
		{Name: "bearer.auth.token", Doc: "bearer token for the registry (default $MOLDAU_REGISTRY_TOKEN)"},
	}
}

// NewRegistry adds the flag --registry to a command and its subcommands, and returns a Registry that uses it.
func NewRegistry(conn *Connection, cmd *cobra.Command) *Registry {
	cmd.PersistentFlags().StringVar(&conn.registry, "registry", "",
		"`URL` of the schema registry (default: the one that belongs to the cluster)")
	return &Registry{conn: conn, defaultPort: "8081"}
}

// Send sends an HTTP request to the schema registry, and adds hints to common errors. The first call locates the
// registry. Send is a registryclient.Transport.
func (r *Registry) Send(ctx context.Context, method, target string, body []byte, out any) error {
	s, err := r.conn.settings()
	if err != nil {
		return err
	}
	if r.base == "" {
		if r.base, err = r.find(ctx, s); err != nil {
			return err
		}
	}
	switch err := r.transport(s, r.base)(ctx, method, target, body, out); {
	case errors.As(err, new(*url.Error)):
		return WithHint(err, "start a node with 'moldau start', or name another registry with --registry")
	case registryclient.StatusOf(err) == http.StatusNotFound:
		return WithHint(err, "'moldau schemas list --deleted' lists all subjects")
	default:
		return err
	}
}

// transport returns the transport for the registry at the URL base.
func (r *Registry) transport(s *settings, base string) registryclient.Transport {
	transport := registryclient.HTTP{
		URL:             base,
		Do:              func(req *http.Request) (*http.Response, error) { return r.do(s, req) },
		MaxResponseSize: maxRegistryResponse,
	}
	return func(ctx context.Context, method, target string, body []byte, out any) error {
		err := transport.Send(ctx, method, target, body, out)
		switch {
		case errors.Is(err, registryclient.ErrInvalidURL):
			return Usagef("%v", err)
		case registryclient.StatusOf(err) == http.StatusUnauthorized:
			return WithHint(err,
				"set basic.auth.user.info=USER:PASSWORD, or basic.auth.credentials.source=SASL_INHERIT, "+
					"with -X or --command-config")
		}
		return err
	}
}

// do sends an HTTP request with the TLS settings and the credentials for its host.
func (r *Registry) do(s *settings, req *http.Request) (*http.Response, error) {
	client, err := s.httpClient(req.URL.Hostname())
	if err := errors.Join(err, r.authenticate(s, req)); err != nil {
		return nil, err
	}
	if r.conn.verbosity > 0 {
		r.conn.env.Notef("%s %s", req.Method, req.URL.Redacted())
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("cannot reach the schema registry: %w", err)
	}
	return resp, nil
}

// authenticate adds credentials to a schema registry request. By default, the Kafka cluster's credentials are sent only
// to a broker's host, and only over HTTPS or the loopback interface. The user can lift this restriction with
// SASL_INHERIT.
func (r *Registry) authenticate(s *settings, req *http.Request) error {
	host := req.URL.Hostname()
	// Ignore the parse error for a host name, because the resulting zero address does not count as loopback.
	addr, _ := netip.ParseAddr(host)
	safe := s.hasBrokerAt(host) && (req.URL.Scheme == "https" || host == "localhost" || addr.IsLoopback())
	user, password, given := strings.Cut(s.values["basic.auth.user.info"], ":")
	switch token := cmp.Or(s.values["bearer.auth.token"], r.conn.env.Getenv("MOLDAU_REGISTRY_TOKEN")); {
	case req.URL.User != nil:
	case given:
		req.SetBasicAuth(user, password)
	case token != "":
		req.Header.Set("Authorization", "Bearer "+token)
	case s.security.SASL != nil && (safe || s.values["basic.auth.credentials.source"] == "SASL_INHERIT"):
		header, err := s.security.Authorization(req.Context())
		req.Header.Set("Authorization", header)
		return err
	}
	return nil
}

func (s *settings) httpClient(host string) (_ *http.Client, err error) {
	secure := s.security.TLS
	if file := s.values[registryPrefix+"ssl.truststore.location"]; file != "" {
		secure, err = properties.LoadTLS(map[string]string{
			"ssl.truststore.location": file,
			"ssl.truststore.password": s.values[registryPrefix+"ssl.truststore.password"],
		}, nil)
	} else if !s.hasBrokerAt(host) {
		secure = nil
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	if secure != nil {
		transport.TLSClientConfig = secure(host)
	}
	return &http.Client{Transport: transport, Timeout: s.apiTimeout}, err
}

func (s *settings) hasBrokerAt(host string) bool {
	return slices.ContainsFunc(s.seeds, func(seed string) bool { return strings.EqualFold(hostOf(seed), host) })
}

func hostOf(address string) string { return (&url.URL{Host: address}).Hostname() }
