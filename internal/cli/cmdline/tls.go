package cmdline

import (
	"crypto/tls"
	"errors"
	"strings"

	"moldau.dev/moldau/internal/security/ssl"
)

const identification = "ssl.endpoint.identification.algorithm"

// sslProperties returns the TLS client properties.
func sslProperties() (all []Property) {
	for _, p := range [][2]string{
		{"ssl.truststore.type", "PEM, PKCS12 or JKS (default: detected)"},
		{"ssl.truststore.location", "file with the certificates to trust (default: the system's)"},
		{"ssl.truststore.password", "the password of the trust store"},
		{"ssl.truststore.certificates", "the certificates to trust, as PEM"},
		{"ssl.keystore.type", "PEM, PKCS12 or JKS (default: detected)"},
		{"ssl.keystore.location", "file with this client's key and certificate"},
		{"ssl.keystore.password", "the password of the key store"},
		{"ssl.key.password", "the password of the key, if it has its own"},
		{"ssl.keystore.key", "this client's key, as PEM"},
		{"ssl.keystore.certificate.chain", "this client's certificate, as PEM"},
		{"moldau.ssl.key.file", "PEM file with this client's key"},
		{"moldau.ssl.certificate.file", "PEM file with this client's certificate"},
		{"ssl.enabled.protocols", "TLSv1.2, TLSv1.3 or both (default)"},
		{"ssl.cipher.suites", "comma-separated list of allowed cipher suites"},
		{"ssl.protocol", "ignored (Java only); use ssl.enabled.protocols"},
		{"ssl.provider", "ignored (Java only)"},
		{"ssl.keymanager.algorithm", "ignored (Java only)"},
		{"ssl.trustmanager.algorithm", "ignored (Java only)"},
		{"ssl.secure.random.implementation", "ignored (Java only)"},
		{identification, "https (default), or empty to disable host name verification"},
	} {
		all = append(all, Property{Name: p[0], Doc: p[1], set: func(s *settings, value string) error {
			if p[0] == identification && value != "" && !strings.EqualFold(value, "https") {
				return errors.New("want https or an empty value")
			}
			if s.security.ssl == nil {
				s.security.ssl = sslKeys{}
			}
			s.security.ssl[p[0]] = value
			return nil
		}})
	}
	return all
}

// sslKeys holds the ssl.* properties that are set.
type sslKeys map[string]string

func (k sslKeys) hasStores() bool {
	return k["ssl.truststore.location"]+k["ssl.truststore.certificates"]+k["ssl.keystore.location"]+
		k["ssl.keystore.key"]+k["moldau.ssl.key.file"] != ""
}

// load reads the key store and the trust store, and returns a function that returns the TLS configuration for a host.
func (k sslKeys) load() (func(host string) *tls.Config, error) {
	c, err := ssl.Load(func(key string) string { return k[key] })
	if err != nil {
		return nil, err
	}
	if algorithm, set := k[identification]; set && algorithm == "" {
		return c.ClientWithoutHostCheck, nil
	}
	return c.ClientForHost, nil
}
