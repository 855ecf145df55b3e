package servicetest

import (
	"crypto/tls"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/security/ssl"
)

// CA issues the certificates of a test cluster and of its clients. All of them are valid for 127.0.0.1.
type CA struct {
	t  testing.TB
	ca *ssl.CA
}

// NewCA returns a new CA. All such CAs have the same name.
func NewCA(t testing.TB) *CA { return &CA{t, must.Get(ssl.NewCA("test", time.Hour))(t)} }

// Stores returns the ssl.* properties of a client with the given common name. Without a name, it has no certificate.
func (c *CA) Stores(name string) map[string]string {
	stores := map[string]string{
		"ssl.truststore.type": "PEM", "ssl.truststore.certificates": string(c.ca.CertificatePEM()),
	}
	if name != "" {
		identity := must.Get(c.ca.Issue(ssl.Subject{Name: name, Hosts: []string{"127.0.0.1"}}, time.Hour))(c.t)
		stores["ssl.keystore.type"], stores["ssl.keystore.key"] = "PEM", string(identity.PEM())
		stores["ssl.keystore.certificate.chain"] = string(identity.CertificatePEM())
	}
	return stores
}

// Client returns the TLS configuration of a client with the given Stores.
func (c *CA) Client(name string) *tls.Config {
	stores := c.Stores(name)
	return must.Get(ssl.Load(func(key string) string { return stores[key] }))(c.t).Client()
}

// MutualTLS returns settings for Start with which the only client listener requires certificates, and the services use
// HTTPS. The nodes are User:CN=node, and User:CN=admin is a super user.
func (c *CA) MutualTLS() []string {
	settings := []string{
		"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"ssl.client.auth=required", "moldau.http.ssl.enable=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:CN=node;User:CN=admin;User:ANONYMOUS", // The controller listener is anonymous.
	}
	for key, value := range c.Stores("node") {
		settings = append(settings, key+"="+value)
	}
	return settings
}
