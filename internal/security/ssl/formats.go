package ssl

import (
	"bytes"
	"crypto/sha1"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"
)

var errPassword = errors.New("the password is wrong, or the file is damaged")

// passwords holds the passwords that are needed to decode a key store or trust store.
type passwords struct {
	store, key string
	wantKeys   bool // If wantKeys is false, private keys are skipped.
}

func decodeStore(data []byte, p passwords) (s store, err error) {
	defer func() {
		if recover() != nil {
			// The key store libraries panic on invalid length fields, so report a panic as a damaged store.
			err = errors.New("it is damaged")
		}
	}()
	switch {
	case bytes.HasPrefix(data, []byte{0xfe, 0xed, 0xfe, 0xed}):
		return decodeJKS(data, p)
	case bytes.HasPrefix(data, []byte{0xce, 0xce, 0xce, 0xce}):
		return s, errors.New("it is a JCEKS store: convert it with keytool -importkeystore -deststoretype PKCS12")
	case bytes.Contains(data, []byte("-----BEGIN ")):
		return decodePEM(string(data), p)
	case bytes.HasPrefix(data, []byte{0x30}): // 0x30 is the tag of an ASN.1 SEQUENCE.
		if _, err := x509.ParseCertificate(data); err == nil {
			return s, errors.New("it is a certificate in DER, not a store: convert it with openssl x509 -inform DER")
		}
		return decodePKCS12(data, p)
	default:
		return s, errors.New("it is neither PEM nor PKCS12 nor JKS")
	}
}

// ParsePrivateKey returns the first private key in PEM text. The password is used only if the key is encrypted.
func ParsePrivateKey(text []byte, password string) (any, error) {
	s, err := decodeStore(text, passwords{store: password, key: password, wantKeys: true})
	if err != nil {
		return nil, err
	}
	if len(s.keys) == 0 {
		return nil, errors.New("it contains no private key")
	}
	return s.keys[0], nil
}

// decodePEM decodes a PEM store. It cannot use encoding/pem, which requires line breaks. In a properties file, line
// breaks are usually replaced by spaces or removed.
func decodePEM(text string, p passwords) (s store, err error) {
	blocks := regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END `).FindAllStringSubmatch(text, -1)
	if len(blocks) != strings.Count(text, "-----BEGIN ") {
		return s, errors.New("a PEM block has no END line")
	}
	for _, block := range blocks {
		kind := block[1]
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(strings.ReplaceAll(block[2], `\n`, "")),
			""))
		switch isKey := strings.HasSuffix(kind, "PRIVATE KEY") && p.wantKeys; {
		case isKey && strings.Contains(block[2], "DEK-Info"):
			err = errors.New("it uses OpenSSL's legacy PEM encryption: " + convertKeyHint)
		case isKey && err == nil:
			err = s.addKey(kind, der, p.key)
		case kind == "CERTIFICATE" && err == nil:
			s.certificates, err = appendCertificate(s.certificates, der)
		case !isKey && kind != "CERTIFICATE":
			continue
		}
		if err != nil {
			return s, fmt.Errorf("its %s: %w", kind, err)
		}
	}
	return s, nil
}

const convertKeyHint = "convert it with openssl pkcs8 -topk8 -v2 aes-256-cbc"

func (s *store) addKey(kind string, der []byte, password string) (err error) {
	var key any
	switch kind {
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(der)
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(der)
	case "ENCRYPTED PRIVATE KEY":
		key, err = decryptKey(der, password)
	default:
		key, err = x509.ParsePKCS8PrivateKey(der)
	}
	s.keys = append(s.keys, key)
	return err
}

func decryptKey(der []byte, password string) (any, error) {
	if password == "" {
		return nil, errors.New("set ssl.key.password")
	}
	if key, ok := decryptTripleDES(der, password); ok {
		return key, nil
	}
	key, err := pkcs8.ParsePKCS8PrivateKey(der, []byte(password))
	if err != nil {
		return nil, fmt.Errorf("it cannot be decrypted: check ssl.key.password, or %s (%w)", convertKeyHint, err)
	}
	return key, nil
}

func appendCertificate(to []*x509.Certificate, der []byte) ([]*x509.Certificate, error) {
	certificate, err := x509.ParseCertificate(der)
	return append(to, certificate), err
}

func decodePKCS12(data []byte, p passwords) (store, error) {
	key, first, others, err := pkcs12.DecodeChain(data, p.store)
	switch {
	case err == nil:
		s := store{keys: []any{key}, certificates: append([]*x509.Certificate{first}, others...)}
		for _, raw := range s.chain(first)[1:] {
			// A CA certificate that is both in the key's chain and a trusted entry appears twice in the store. Remove
			// only one copy, so that it stays trusted.
			i := slices.IndexFunc(s.certificates, func(c *x509.Certificate) bool { return bytes.Equal(c.Raw, raw) })
			s.issuers = append(s.issuers, s.certificates[i])
			s.certificates = slices.Delete(s.certificates, i, i+1)
		}
		return s, nil
	case errors.Is(err, pkcs12.ErrIncorrectPassword):
		return store{}, errPassword
	case !strings.Contains(err.Error(), "private key missing"):
		return store{}, fmt.Errorf("%w; openssl pkcs12 -nodes converts it to PEM", err)
	}
	certificates, err := pkcs12.DecodeTrustStore(data, p.store)
	if err != nil && strings.Contains(err.Error(), "not marked as trusted") {
		// Differs from Kafka: a PKCS12 trust store is rejected if a certificate lacks Java's attribute for trusted
		// certificates, which OpenSSL omits by default. Kafka ignores such certificates and then fails the handshakes
		// that need them.
		return store{}, errors.New("a certificate is not marked as trusted, so Java would ignore it: " +
			"convert the store to PEM with openssl pkcs12 -nokeys, or create it with keytool -importcert")
	}
	return store{certificates: certificates}, err
}

func decodeJKS(data []byte, p passwords) (s store, err error) {
	if p.store == "" {
		data = withDigestOfEmptyPassword(data) // Like Java, ignore the JKS digest if no password is set.
	}
	jks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	switch err := jks.Load(bytes.NewReader(data), []byte(p.store)); {
	case err == nil:
	case !strings.Contains(err.Error(), "invalid digest"):
		return s, err
	default:
		return s, errPassword
	}
	for _, alias := range jks.Aliases() {
		if trusted, lookupErr := jks.GetTrustedCertificateEntry(alias); lookupErr == nil {
			s.certificates, err = appendCertificate(s.certificates, trusted.Certificate.Content)
		} else {
			err = s.addKeyEntry(jks, alias, p)
		}
		if err != nil {
			return s, fmt.Errorf("its entry %s: %w", alias, err)
		}
	}
	return s, nil
}

// withDigestOfEmptyPassword returns a copy of a JKS file whose final digest is valid without a password.
func withDigestOfEmptyPassword(data []byte) []byte {
	const salt = "Mighty Aphrodite" // The format prescribes this text.
	body := data[:max(len(data)-sha1.Size, 0)]
	digest := sha1.Sum(slices.Concat([]byte(salt), body))
	return slices.Concat(body, digest[:])
}

func (s *store) addKeyEntry(jks keystore.KeyStore, alias string, p passwords) error {
	chain, err := jks.GetPrivateKeyEntryCertificateChain(alias)
	for i, to := 0, &s.certificates; i < len(chain) && err == nil; i, to = i+1, &s.issuers {
		*to, err = appendCertificate(*to, chain[i].Content)
	}
	if err != nil || !p.wantKeys {
		return err
	}
	entry, err := jks.GetPrivateKeyEntry(alias, []byte(p.key))
	if err != nil {
		return errors.New("the key cannot be recovered: check ssl.key.password")
	}
	return s.addKey("PRIVATE KEY", entry.PrivateKey, "")
}
