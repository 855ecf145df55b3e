package admin

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/cli/contexts"
	"moldau.dev/moldau/internal/client/properties"
	"moldau.dev/moldau/internal/security/ssl"
)

// sourceProperties returns the connection properties among values, for the Source of a mirrortag.Spec.
// It reads the key store and the trust store and includes them as PEM text, so that the brokers need no files.
func sourceProperties(values map[string]string) (map[string]string, error) {
	source := maps.Clone(values)
	maps.DeleteFunc(source, func(key, _ string) bool { return !properties.IsConnectionKey(key) || isStoreKey(key) })
	if !strings.HasSuffix(strings.ToUpper(values["security.protocol"]), "SSL") {
		return source, nil
	}
	stores, err := ssl.Load(func(key string) string { return values[key] })
	if err != nil {
		return nil, err
	}
	for _, trusted := range stores.Trusted() {
		source["ssl.truststore.certificates"] += encodePEM("CERTIFICATE", trusted.Raw)
	}
	for _, identity := range stores.Client().Certificates {
		if err := addIdentity(source, identity); err != nil {
			return nil, err
		}
	}
	return source, nil
}

// noteUnknownProperties warns of the keys that look like connection properties, but have no effect. It does not print
// other keys, which may be meant for other clients or be lines of a secret.
func (s *session) noteUnknownProperties(file string, values map[string]string) {
	known := []string{contexts.BrokersKey}
	for _, key := range properties.SecurityKeys() {
		known = append(known, key.Name)
	}
	for _, key := range sorts.SortedKeys(values) {
		switch near, isNear := spelling.Nearest(key, known); {
		case slices.Contains(known, key):
		case isNear:
			s.env.Notef("%s: ignoring the unknown property %s; did you mean %s?", file, key, near)
		case properties.IsConnectionKey(key):
			s.env.Notef("%s: ignoring the unknown property %s", file, key)
		}
	}
}

func isStoreKey(key string) bool {
	return strings.HasPrefix(key, "ssl.keystore.") || strings.HasPrefix(key, "ssl.truststore.") ||
		strings.HasPrefix(key, "moldau.ssl.") || key == "ssl.key.password"
}

func addIdentity(source map[string]string, identity tls.Certificate) error {
	key, err := x509.MarshalPKCS8PrivateKey(identity.PrivateKey)
	if err != nil {
		return err
	}
	source["ssl.keystore.key"] += encodePEM("PRIVATE KEY", key)
	for _, certificate := range identity.Certificate {
		source["ssl.keystore.certificate.chain"] += encodePEM("CERTIFICATE", certificate)
	}
	return nil
}

func encodePEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}
