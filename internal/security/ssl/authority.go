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

// clockSkew is for how long before it is made a certificate is valid.
const clockSkew = time.Hour

// Identity is a certificate with its private key.
type Identity struct {
	Certificate *x509.Certificate
	key         any
}

// PEM returns a key store: the key, not encrypted, and the certificate.
func (i *Identity) PEM() []byte {
	der, _ := x509.MarshalPKCS8PrivateKey(i.key) // It was made, or parsed, as a kind that x509 knows.
	return append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), i.CertificatePEM()...)
}

// CertificatePEM returns the certificate alone: of an Authority, a trust store.
func (i *Identity) CertificatePEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: i.Certificate.Raw})
}

// Authority issues certificates. All keys that it makes are ECDSA on P-256.
type Authority struct{ *Identity }

// NewAuthority makes an authority with that common name, valid from now on for so long.
func NewAuthority(name string, validity time.Duration) (*Authority, error) {
	identity, err := sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, validity, nil)
	if err != nil {
		return nil, err
	}
	return &Authority{identity}, nil
}

// ParseAuthority reads what Authority.PEM has given.
func ParseAuthority(text []byte) (*Authority, error) {
	s, err := decodeStore(text, passwords{wantKeys: true})
	if err != nil {
		return nil, err
	}
	own, err := s.identities()
	if err != nil {
		return nil, err
	}
	if !own[0].Leaf.IsCA {
		return nil, errors.New("its certificate is not that of an authority")
	}
	return &Authority{&Identity{own[0].Leaf, own[0].PrivateKey}}, nil
}

// Subject is whom a certificate is for.
type Subject struct {
	// Name is the common name: the principal is User:CN=Name.
	Name string
	// Hosts are the names and addresses of a node. Without any the certificate is good only for
	// a client.
	Hosts []string
}

// Issue makes a key and its certificate, valid from now on for so long, but no longer than
// the authority. With a negative validity it has expired.
func (a *Authority) Issue(s Subject, validity time.Duration) (*Identity, error) {
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: s.Name}, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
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

// sign returns the certificate a new key, with which it signs itself if there is no issuer.
func sign(c *x509.Certificate, validity time.Duration, issuer *Identity) (*Identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if issuer == nil {
		issuer = &Identity{c, key}
	}
	now := time.Now()
	c.NotBefore, c.NotAfter, c.BasicConstraintsValid = now.Add(min(validity, 0)-clockSkew), now.Add(validity), true
	der, err := x509.CreateCertificate(rand.Reader, c, issuer.Certificate, key.Public(), issuer.key)
	if err != nil {
		return nil, fmt.Errorf("make a certificate for %s: %w", c.Subject.CommonName, err)
	}
	signed, err := x509.ParseCertificate(der)
	return &Identity{signed, key}, err
}
