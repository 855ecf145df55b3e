package cmdline

import (
	"crypto/tls"
	"errors"
	"strings"

	"moldau.dev/moldau/internal/security/ssl"
)

const identification = "ssl.endpoint.identification.algorithm"

// sslProperties are those about TLS.
func sslProperties() (all []Property) {
	for _, p := range [][2]string{
		{"ssl.truststore.type", "PEM, PKCS12 or JKS; found out if it is not given"},
		{"ssl.truststore.location", "file with the certificates to trust (default those of this machine)"},
		{"ssl.truststore.password", "the password of that file"},
		{"ssl.truststore.certificates", "the certificates to trust, as PEM"},
		{"ssl.keystore.type", "PEM, PKCS12 or JKS; found out if it is not given"},
		{"ssl.keystore.location", "file with this client's key and certificate"},
		{"ssl.keystore.password", "the password of that file"},
		{"ssl.key.password", "the password of the key, if it has its own"},
		{"ssl.keystore.key", "this client's key, as PEM"},
		{"ssl.keystore.certificate.chain", "this client's certificate, as PEM"},
		{"ssl.enabled.protocols", "TLSv1.2, TLSv1.3 or both (default)"},
		{"ssl.cipher.suites", "the cipher suites to agree to, separated by commas"},
		{"ssl.protocol", "for Java; ssl.enabled.protocols counts here"},
		{"ssl.provider", "for Java; without effect"},
		{"ssl.keymanager.algorithm", "for Java; without effect"},
		{"ssl.trustmanager.algorithm", "for Java; without effect"},
		{"ssl.secure.random.implementation", "for Java; without effect"},
		{identification, "https (default), or empty to take a certificate for any name"},
	} {
		all = append(all, Property{Name: p[0], Doc: p[1], set: func(s *settings, value string) error {
			if p[0] == identification && value != "" && !strings.EqualFold(value, "https") {
				return errors.New("want https, or nothing")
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

// sslKeys are the properties ssl.* that are set.
type sslKeys map[string]string

func (k sslKeys) nameStores() bool {
	return k["ssl.truststore.location"]+k["ssl.truststore.certificates"]+k["ssl.keystore.location"]+k["ssl.keystore.key"] != ""
}

// load returns the configuration for each host.
func (k sslKeys) load() (func(host string) *tls.Config, error) {
	c, err := ssl.Load(func(key string) string { return k[key] })
	if err != nil {
		return nil, err
	}
	if algorithm, set := k[identification]; set && algorithm == "" {
		return c.ClientOfAnyName, nil
	}
	return c.ClientOf, nil
}
