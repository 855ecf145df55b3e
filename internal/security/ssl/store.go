package ssl

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// maxStoreBytes bounds a store, whose path an administrator may send over the network. The
// authorities of a whole system take a twentieth of it.
const maxStoreBytes = 4 << 20

// files are the digests of the files that were read, by their paths.
type files map[string][sha256.Size]byte

func (f files) read(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("it is no regular file")
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, errors.Unwrap(err) // Without the path.
	}
	defer func() { _ = file.Close() }() // It was only read.
	data, err := io.ReadAll(io.LimitReader(file, maxStoreBytes+1))
	if len(data) > maxStoreBytes {
		return nil, fmt.Errorf("it has more than %d bytes", maxStoreBytes)
	}
	f[path] = sha256.Sum256(data)
	return data, err
}

func (f files) changed() bool {
	now := files{}
	for path, was := range f {
		if _, err := now.read(path); err != nil || now[path] != was {
			return true
		}
	}
	return false
}

// open decodes the store whose keys begin with prefix: the text, or else the file. where names it
// for errors, and is empty if there is none.
func (f files) open(get func(string) string, prefix, text string, p passwords) (s store, where string, err error) {
	path, data := get(prefix+".location"), []byte(text)
	switch kind := get(prefix + ".type"); {
	case !slices.Contains([]string{"", "JKS", "PKCS12", "PEM"}, strings.ToUpper(kind)):
		return s, prefix + ".type=" + kind, errors.New("want PEM, PKCS12 or JKS; keytool -importkeystore converts others")
	case path == "" && text == "":
		return s, "", nil
	case path == "":
		where = "the PEM text of " + prefix
	case text != "":
		return s, prefix + ".location=" + path, errors.New("the store is also given as PEM text: remove one of the two")
	default:
		where = prefix + ".location=" + path
		if data, err = f.read(path); err != nil {
			return s, where, err
		}
	}
	if s, err = decodeStore(data, p); errors.Is(err, errPassword) {
		err = fmt.Errorf("%w: check %s.password", err, prefix)
	}
	return s, where, err
}

func (f files) keyStore(get func(string) string) ([]tls.Certificate, error) {
	password := get("ssl.keystore.password")
	s, where, err := f.open(get, "ssl.keystore", get("ssl.keystore.key")+get("ssl.keystore.certificate.chain"),
		passwords{store: password, key: cmp.Or(get("ssl.key.password"), password), wantKeys: true})
	if where == "" {
		return nil, nil
	}
	var own []tls.Certificate
	if err == nil {
		own, err = s.identities()
	}
	if err != nil {
		return nil, fmt.Errorf("load SSL keystore, %s: %w", where, err)
	}
	return own, nil
}

func (f files) trustStore(get func(string) string) ([]*x509.Certificate, error) {
	s, where, err := f.open(get, "ssl.truststore", get("ssl.truststore.certificates"), passwords{store: get("ssl.truststore.password")})
	if err == nil && where != "" && len(s.certificates) == 0 {
		err = errors.New("it holds no certificate")
	}
	if err != nil {
		return nil, fmt.Errorf("load SSL truststore, %s: %w", where, err)
	}
	return s.certificates, nil
}

// ReadCertificates returns the certificates of a key store or trust store in any of the formats.
// Only PKCS12 needs the password.
func ReadCertificates(path, password string) ([]*x509.Certificate, error) {
	data, err := files{}.read(path)
	var s store
	if err == nil {
		s, err = decodeStore(data, passwords{store: password})
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return slices.Concat(s.certificates, s.issuers), nil
}

// store is what a key store or a trust store holds, in any order.
type store struct {
	keys         []any
	certificates []*x509.Certificate
	// issuers are known to be there only for the chain of a key. They are not trusted.
	issuers []*x509.Certificate
}

// identities returns each key with its chain.
func (s store) identities() (all []tls.Certificate, err error) {
	if len(s.keys) == 0 {
		return nil, errors.New("it holds no private key: a key store has the key and its certificate")
	}
	for _, key := range s.keys {
		signer, ok := key.(crypto.Signer)
		if !ok {
			return nil, fmt.Errorf("a key of type %T cannot sign: want RSA, ECDSA or Ed25519", key)
		}
		public := signer.Public().(interface{ Equal(crypto.PublicKey) bool }) // All of the standard library are.
		i := slices.IndexFunc(s.certificates, func(c *x509.Certificate) bool { return public.Equal(c.PublicKey) })
		if i < 0 {
			return nil, errors.New("none of its certificates belongs to its private key")
		}
		all = append(all, tls.Certificate{PrivateKey: key, Leaf: s.certificates[i], Certificate: s.chain(s.certificates[i])})
	}
	return all, nil
}

// chain returns a certificate and, as far as the store has them, its authorities, in order.
func (s store) chain(last *x509.Certificate) (chain [][]byte) {
	for rest := slices.Concat(s.issuers, s.certificates); ; {
		chain = append(chain, last.Raw)
		rest = slices.DeleteFunc(rest, last.Equal)
		i := slices.IndexFunc(rest, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, last.RawIssuer) })
		if i < 0 {
			return chain
		}
		last = rest[i]
	}
}
