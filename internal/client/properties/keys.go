package properties

import (
	"strings"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl"
)

// Key describes a client property.
type Key struct{ Name, Doc string }

// SecurityKeys returns the properties that ParseSecurity uses.
func SecurityKeys() []Key {
	return append([]Key{
		{"security.protocol", "PLAINTEXT (default), SSL, SASL_PLAINTEXT or SASL_SSL"},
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
	}, saslKeys()...)
}

// saslKeys returns the SASL client properties. Most of them are also broker configuration keys.
func saslKeys() []Key {
	keys := []Key{
		{Name: "sasl.mechanism", Doc: sasl.Mechanisms},
		{Name: "sasl.jaas.config", Doc: `... required username="..." password="...";`},
	}
	for _, k := range config.BrokerKeys().Keys() {
		for _, prefix := range []string{
			"login.", "client.", "kerberos.service.", "kerberos.ticket.", "kerberos.kinit.", "kerberos.min.",
			"oauthbearer.token.", "oauthbearer.client.", "oauthbearer.scope", "oauthbearer.sub.",
			"oauthbearer.assertion.", "oauthbearer.jwt.",
		} {
			if strings.HasPrefix(k.Name, "sasl."+prefix) {
				doc := strings.NewReplacer("this node", "this client").
					Replace(strings.ToLower(k.Doc[:1]) + strings.TrimSuffix(k.Doc[1:], "."))
				if k.UnsupportedReason() != "" {
					doc = "has no effect"
				}
				keys = append(keys, Key{Name: k.Name, Doc: doc})
			}
		}
	}
	return keys
}
