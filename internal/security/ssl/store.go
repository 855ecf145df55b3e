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
	"io/fs"
	"os"
	"slices"
	"strings"
)

// maxStoreBytes limits the size of a store file, because an administrator can set the path remotely. A typical system
// CA bundle is about a twentieth of this size.
const maxStoreBytes = 4 << 20

// FileSystem provides access to the files of key stores and trust stores. Its methods are like those of package os.
type FileSystem interface {
	Stat(path string) (fs.FileInfo, error)
	OpenFile(path string, flag int, perm fs.FileMode) (*os.File, error)
}

type osFileSystem struct{}

func (osFileSystem) Stat(path string) (fs.FileInfo, error) { return os.Stat(path) }

func (osFileSystem) OpenFile(path string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(path, flag, perm)
}

// files reads store files.
type files struct {
	fsys FileSystem
	// digests maps the path of each file that was read to its SHA-256 digest.
	digests map[string][sha256.Size]byte
}

func newFiles(fsys FileSystem) files { return files{fsys, map[string][sha256.Size]byte{}} }

func (f files) read(path string) ([]byte, error) {
	if info, err := f.fsys.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file")
	}
	file, err := f.fsys.OpenFile(path, os.O_RDONLY, 0)
	if pathError, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathError.Err // Strip the path, which the caller adds to the error.
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	data, err := io.ReadAll(io.LimitReader(file, maxStoreBytes+1))
	if len(data) > maxStoreBytes {
		return nil, fmt.Errorf("it has more than %d bytes", maxStoreBytes)
	}
	f.digests[path] = sha256.Sum256(data)
	return data, err
}

func (f files) changed() bool {
	now := newFiles(f.fsys)
	for path, digest := range f.digests {
		if _, err := now.read(path); err != nil || now.digests[path] != digest {
			return true
		}
	}
	return false
}

// open decodes the store whose settings start with prefix, from inline PEM text or from its file. source describes the
// store for error messages, and is empty if no store is configured.
func (f files) open(get func(string) string, prefix, text string, p passwords) (s store, source string, err error) {
	path, data := get(prefix+".location"), []byte(text)
	switch kind := get(prefix + ".type"); {
	case !slices.Contains([]string{"", "JKS", "PKCS12", "PEM"}, strings.ToUpper(kind)):
		return s, prefix + ".type=" + kind, errors.New(
			"want PEM, PKCS12 or JKS; keytool -importkeystore converts others")
	case path == "" && text == "":
		return s, "", nil
	case path == "":
		source = "the PEM text of " + prefix
	case text != "":
		return s, prefix + ".location=" + path, errors.New("the store is also given as PEM text: remove one of the two")
	default:
		source = prefix + ".location=" + path
		if data, err = f.read(path); err != nil {
			return s, source, err
		}
	}
	if s, err = decodeStore(data, p); errors.Is(err, errPassword) {
		err = fmt.Errorf("%w: check %s.password", err, prefix)
	}
	return s, source, err
}

func (f files) keyStore(get func(string) string) ([]tls.Certificate, error) {
	password := get("ssl.keystore.password")
	p := passwords{store: password, key: cmp.Or(get("ssl.key.password"), password), wantKeys: true}
	if get(keyFile)+get(certificateFile) != "" {
		own, err := f.keyPair(get, p)
		if err != nil {
			return nil, fmt.Errorf("load SSL keystore: %w", err)
		}
		return own, nil
	}
	s, source, err := f.open(get, "ssl.keystore", get("ssl.keystore.key")+get("ssl.keystore.certificate.chain"), p)
	if source == "" {
		return nil, nil
	}
	var own []tls.Certificate
	if err == nil {
		own, err = s.identities()
	}
	if err != nil {
		return nil, fmt.Errorf("load SSL keystore, %s: %w", source, err)
	}
	return own, nil
}

// These settings name the two files of a key store that is split into a private key and a certificate chain.
const (
	keyFile         = "moldau.ssl.key.file"
	certificateFile = "moldau.ssl.certificate.file"
)

// keyPair loads a key store whose private key and certificate chain are separate. The two files cannot be read
// atomically, so a renewal in progress can yield a key and a certificate that do not match. That is an error, after
// which the caller keeps its previous key store and tries again.
func (f files) keyPair(get func(string) string, p passwords) ([]tls.Certificate, error) {
	if get("ssl.keystore.location") != "" {
		return nil, fmt.Errorf("ssl.keystore.location excludes %s and %s: remove one of the two forms",
			keyFile, certificateFile)
	}
	key, keySource, err := f.openPart(get, keyFile, "ssl.keystore.key", p)
	if err != nil {
		return nil, err
	}
	if len(key.keys) == 0 {
		return nil, fmt.Errorf("%s: it contains no private key", keySource)
	}
	chain, chainSource, err := f.openPart(get, certificateFile, "ssl.keystore.certificate.chain", passwords{})
	if err != nil {
		return nil, err
	}
	own, err := store{keys: key.keys, certificates: chain.certificates}.identities()
	if err != nil {
		return nil, fmt.Errorf("%s with %s: %w", keySource, chainSource, err)
	}
	return own, nil
}

// openPart decodes the private key or the certificate chain of a key store. The setting fileSetting names its file, or
// the setting textSetting holds it as PEM text. source describes the part for error messages.
func (f files) openPart(
	get func(string) string, fileSetting, textSetting string, p passwords,
) (s store, source string, err error) {
	path, data := get(fileSetting), []byte(get(textSetting))
	switch {
	case path == "" && len(data) == 0:
		return s, "", fmt.Errorf("%s is not set: set both %s and %s", fileSetting, keyFile, certificateFile)
	case path == "":
		source = textSetting
	case len(data) > 0:
		return s, "", fmt.Errorf("%s excludes %s: remove one of the two", fileSetting, textSetting)
	default:
		source = fileSetting + "=" + path
		data, err = f.read(path)
	}
	if err == nil {
		s, err = decodeStore(data, p)
	}
	if err != nil {
		return s, source, fmt.Errorf("%s: %w", source, err)
	}
	return s, source, nil
}

func (f files) trustStore(get func(string) string) ([]*x509.Certificate, error) {
	s, source, err := f.open(get, "ssl.truststore", get("ssl.truststore.certificates"), passwords{
		store: get("ssl.truststore.password"),
	})
	if err == nil && source != "" && len(s.certificates) == 0 {
		err = errors.New("it contains no certificate")
	}
	if err != nil {
		return nil, fmt.Errorf("load SSL truststore, %s: %w", source, err)
	}
	return s.certificates, nil
}

// ReadCertificates returns the certificates of a key store or trust store in any supported format. Only PKCS12 needs
// the password.
func ReadCertificates(path, password string) ([]*x509.Certificate, error) {
	data, err := newFiles(osFileSystem{}).read(path)
	var s store
	if err == nil {
		s, err = decodeStore(data, passwords{store: password})
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return slices.Concat(s.certificates, s.issuers), nil
}

// store holds the contents of a key store or trust store, in no particular order.
type store struct {
	keys         []any
	certificates []*x509.Certificate
	// issuers holds CA certificates that are in the store only to complete a key's chain. They are not trusted.
	issuers []*x509.Certificate
}

// identities returns each private key with its certificate chain.
func (s store) identities() (all []tls.Certificate, err error) {
	if len(s.keys) == 0 {
		return nil, errors.New("it contains no private key: a key store must contain a key and its certificate")
	}
	for _, key := range s.keys {
		signer, ok := key.(crypto.Signer)
		if !ok {
			return nil, fmt.Errorf("a key of type %T cannot sign: want RSA, ECDSA or Ed25519", key)
		}
		// All public key types of the standard library have an Equal method.
		public := signer.Public().(interface{ Equal(crypto.PublicKey) bool })
		i := slices.IndexFunc(s.certificates, func(c *x509.Certificate) bool { return public.Equal(c.PublicKey) })
		if i < 0 {
			return nil, errors.New("none of its certificates belongs to its private key")
		}
		all = append(all, tls.Certificate{
			PrivateKey:  key,
			Leaf:        s.certificates[i],
			Certificate: s.chain(s.certificates[i]),
		})
	}
	return all, nil
}

// chain returns the given certificate followed by its issuers, as far as the store contains them.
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
