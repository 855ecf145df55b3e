package ssl

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"time"
)

// clockSkew is how far the validity of a new certificate is backdated, to tolerate clock differences.
const clockSkew = time.Hour

// Identity is a certificate with its private key.
type Identity struct {
	Certificate *x509.Certificate
	key         any
}

// PEM returns a PEM key store with the unencrypted private key and the certificate.
func (i *Identity) PEM() []byte {
	// Marshaling cannot fail, because the key has a type that x509 supports.
	der, _ := x509.MarshalPKCS8PrivateKey(i.key)
	return append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), i.CertificatePEM()...)
}

// CertificatePEM returns the certificate without its key. For a CA, the result can be used as a trust store.
func (i *Identity) CertificatePEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: i.Certificate.Raw})
}

// CA is a certificate authority. All keys that it generates are ECDSA keys on the curve P-256.
type CA struct{ *Identity }

// NewCA creates a self-signed CA with the given common name. Its certificate expires after validity.
func NewCA(name string, validity time.Duration) (*CA, error) {
	identity, err := sign(&x509.Certificate{
		Subject:        pkix.Name{CommonName: name},
		IsCA:           true,
		MaxPathLenZero: true,
		KeyUsage:       x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, validity, nil)
	if err != nil {
		return nil, err
	}
	return &CA{identity}, nil
}

// ParseCA parses a CA's key and certificate in the format that CA.PEM returns.
func ParseCA(text []byte) (*CA, error) {
	s, err := decodeStore(text, passwords{wantKeys: true})
	if err != nil {
		return nil, err
	}
	own, err := s.identities()
	if err != nil {
		return nil, err
	}
	if !own[0].Leaf.IsCA {
		return nil, errors.New("its certificate is not a CA certificate")
	}
	return &CA{&Identity{own[0].Leaf, own[0].PrivateKey}}, nil
}

// Subject describes the holder of a certificate.
type Subject struct {
	// Name is the common name. The resulting principal is User:CN=Name.
	Name string
	// Hosts lists the host names and IP addresses of a node. If it is empty, the certificate is valid only for client
	// authentication.
	Hosts []string
}

// Issue generates a key and a certificate for it. The certificate expires after validity, but no later than the CA's
// certificate. A negative validity produces an expired certificate.
func (a *CA) Issue(s Subject, validity time.Duration) (*Identity, error) {
	c := &x509.Certificate{
		Subject:     pkix.Name{CommonName: s.Name},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if len(s.Hosts) > 0 {
		c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, host := range s.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	return sign(c, min(validity, time.Until(a.Certificate.NotAfter)), a.Identity)
}

// sign generates a key and signs a certificate for it from the template c. If issuer is nil, the certificate is
// self-signed.
func sign(c *x509.Certificate, validity time.Duration, issuer *Identity) (*Identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if issuer == nil {
		issuer = &Identity{c, key}
	}
	now := time.Now()
	c.NotBefore = now.Add(min(validity, 0) - clockSkew)
	c.NotAfter = now.Add(validity)
	c.BasicConstraintsValid = true
	der, err := x509.CreateCertificate(rand.Reader, c, issuer.Certificate, key.Public(), issuer.key)
	if err != nil {
		return nil, fmt.Errorf("create a certificate for %s: %w", c.Subject.CommonName, err)
	}
	signed, err := x509.ParseCertificate(der)
	return &Identity{signed, key}, err
}
