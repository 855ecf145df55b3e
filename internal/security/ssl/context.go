package ssl

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// Context is what the ssl.* keys of one listener or client said when they were loaded. It is
// safe for concurrent use.
type Context struct {
	own     []tls.Certificate
	trusted []*x509.Certificate
	roots   *x509.CertPool // nil for the authorities of this machine.
	offer   offer
	rules   rules
	files   files
	// server is shared by all connections. It has the keys of session tickets: so no session
	// outlives the trust store that it began under.
	server *tls.Config
}

// Load reads the stores that the keys name. get gives the value of a key such as
// ssl.keystore.location, empty if it is not set. Both stores may be missing: without a trust
// store the authorities of this machine count. An error names the key to change.
//
// Differs from Kafka: the format of a store is told from its content, whatever ssl.keystore.type
// and ssl.truststore.type say, and keys in PEM may also be PKCS#1 or SEC 1.
func Load(get func(key string) string) (*Context, error) {
	c := &Context{files: files{}}
	var err error
	if c.own, err = c.files.keyStore(get); err != nil {
		return nil, err
	}
	if c.trusted, err = c.files.trustStore(get); err != nil {
		return nil, err
	}
	if len(c.trusted) > 0 {
		c.roots = poolOf(c.trusted)
	}
	if c.offer, err = parseOffer(get("ssl.enabled.protocols"), get("ssl.cipher.suites")); err != nil {
		return nil, err
	}
	if c.rules, err = parseRules(get("ssl.principal.mapping.rules")); err != nil {
		return nil, fmt.Errorf("ssl.principal.mapping.rules: %w", err)
	}
	c.server = c.config()
	c.server.ClientCAs, c.server.GetConfigForClient = c.roots, c.offer.narrow
	switch auth := get("ssl.client.auth"); strings.ToLower(auth) {
	case "required":
		c.server.ClientAuth = tls.RequireAndVerifyClientCert
	case "requested":
		c.server.ClientAuth = tls.VerifyClientCertIfGiven
	case "none", "":
	default:
		return nil, fmt.Errorf("ssl.client.auth=%s: want required, requested or none", auth)
	}
	return c, nil
}

func (c *Context) config() *tls.Config {
	return &tls.Config{
		Certificates: c.own, RootCAs: c.roots, VerifyConnection: c.offer.check,
		MinVersion: c.offer.oldest, MaxVersion: c.offer.newest, CipherSuites: c.offer.suites,
		DynamicRecordSizingDisabled: true, // Nobody acts on the beginning of a response.
	}
}

// Anonymous returns the context of a client that shows no certificate, and that trusts, beside
// those whom c trusts, c's own certificates and their authorities.
func (c *Context) Anonymous() *Context {
	a := *c
	if a.own = nil; c.roots != nil {
		a.roots = c.roots.Clone()
	} else if a.roots, _ = x509.SystemCertPool(); a.roots == nil {
		a.roots = x509.NewCertPool()
	}
	for _, own := range c.Own() {
		a.roots.AddCert(own)
	}
	return &a
}

// Server returns a configuration for accepting connections, which the caller may change.
func (c *Context) Server() *tls.Config { return c.server.Clone() }

// Accept returns the server's side of a connection, before its handshake.
func (c *Context) Accept(conn net.Conn) *tls.Conn {
	return tls.Server(&narrowed{Conn: conn}, c.server)
}

// Client returns a configuration for those who set ServerName themselves, as net/http does.
func (c *Context) Client() *tls.Config { return c.config() }

// ClientOf returns the configuration for connecting to a host, which the server's certificate has to
// name.
func (c *Context) ClientOf(host string) *tls.Config {
	return c.client(host, func(leaf *x509.Certificate) error { return CheckHost(leaf, host) })
}

// CheckHost returns an x509.HostnameError unless the certificate names the host. As in Java, its
// common name counts if it has no alternative DNS name.
func CheckHost(certificate *x509.Certificate, host string) error {
	named := *certificate
	if len(named.DNSNames) == 0 {
		named.DNSNames = []string{named.Subject.CommonName}
	}
	return named.VerifyHostname(host)
}

// ClientOfAnyName is ClientOf for an empty ssl.endpoint.identification.algorithm: every
// certificate of a trusted authority will do.
func (c *Context) ClientOfAnyName(host string) *tls.Config {
	return c.client(host, func(*x509.Certificate) error { return nil })
}

func (c *Context) client(host string, identify func(leaf *x509.Certificate) error) *tls.Config {
	config := c.config()
	config.ServerName = host
	config.InsecureSkipVerify = true // VerifyConnection does it instead.
	config.VerifyConnection = func(state tls.ConnectionState) error {
		chain := state.PeerCertificates
		err := c.verify(chain, x509.ExtKeyUsageServerAuth)
		if err == nil {
			err = identify(chain[0])
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
		}
		return c.offer.check(state)
	}
	return config
}

func (c *Context) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage) error {
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: c.roots, Intermediates: poolOf(chain[1:]), KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}

// CheckClient returns an error unless the trust store accepts a client's certificate chain now. The chain begins with
// the client's own certificate and must not be empty.
func (c *Context) CheckClient(chain []*x509.Certificate) error {
	if err := c.verify(chain, x509.ExtKeyUsageClientAuth); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}

// SameTrust reports whether both contexts have the same certificates in their trust stores.
func (c *Context) SameTrust(other *Context) bool {
	return slices.EqualFunc(c.trusted, other.trusted, (*x509.Certificate).Equal)
}

func poolOf(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, certificate := range certificates {
		pool.AddCert(certificate)
	}
	return pool
}

// Principal returns the user of a connection that was accepted: User: and what
// ssl.principal.mapping.rules make of the name in its certificate, User:ANONYMOUS without one.
// It is an error if no rule applies.
func (c *Context) Principal(state tls.ConnectionState) (string, error) {
	if len(state.PeerCertificates) == 0 {
		return "User:ANONYMOUS", nil
	}
	name, err := c.rules.apply(Name(state.PeerCertificates[0].RawSubject))
	if err != nil {
		return "", err
	}
	return "User:" + name, nil
}

// Own returns the certificates of the key store, each key's before those of its authorities.
func (c *Context) Own() (all []*x509.Certificate) {
	for _, own := range c.own {
		all = append(all, parsed(own)...)
	}
	return all
}

func parsed(own tls.Certificate) []*x509.Certificate {
	chain, _ := x509.ParseCertificates(slices.Concat(own.Certificate...)) // They have been parsed before.
	return chain
}

// Trusted returns the certificates of the trust store, which the caller must not change.
func (c *Context) Trusted() []*x509.Certificate { return c.trusted }

// Stale reads the files of the stores, and reports whether one is not what it was.
func (c *Context) Stale() bool { return c.files.changed() }

// CheckMutual says why two nodes that both have this context would refuse each other, host
// names aside; nil if they would not.
func (c *Context) CheckMutual() error {
	for _, own := range c.own {
		err := c.verify(parsed(own), x509.ExtKeyUsageServerAuth)
		if err == nil && c.server.ClientAuth != tls.NoClientCert {
			err = c.verify(parsed(own), x509.ExtKeyUsageClientAuth)
		}
		if err != nil {
			return fmt.Errorf("the trust store does not accept the key store's %s: %w", Name(own.Leaf.RawSubject), err)
		}
	}
	return nil
}

// Changes says how a renewed certificate may differ from the one before (KIP-978).
type Changes struct {
	Name             bool // ssl.allow.dn.changes
	AlternativeNames bool // ssl.allow.san.changes
}

// CheckRenewal says why next must not take the place of c while clients rely on it; nil if it may.
//
// Differs from Kafka: a new certificate that has expired, or is not valid yet, is refused.
func (c *Context) CheckRenewal(next *Context, allowed Changes, now time.Time) error {
	if len(c.own) > 0 && len(next.own) == 0 {
		return errors.New("the key store cannot be removed while it is in use")
	}
	if len(c.trusted) > 0 && len(next.trusted) == 0 {
		return errors.New("the trust store cannot be removed while it is in use")
	}
	for i := range min(len(c.own), len(next.own)) {
		old, renewed := c.own[i].Leaf, next.own[i].Leaf
		lost := slices.DeleteFunc(Hosts(old), func(host string) bool { return slices.Contains(Hosts(renewed), host) })
		switch was, is := Name(old.RawSubject), Name(renewed.RawSubject); {
		case old.Equal(renewed):
		case !strings.EqualFold(was, is) && !allowed.Name:
			return fmt.Errorf("the Keystore DistinguishedName does not match: existing=%s, new=%s; restart the node, or start it with ssl.allow.dn.changes=true", was, is)
		case len(lost) > 0 && !allowed.AlternativeNames:
			return fmt.Errorf("the Keystore SubjectAltNames do not match: the new certificate lacks %s; restart the node, or start it with ssl.allow.san.changes=true", strings.Join(lost, ", "))
		case now.Before(renewed.NotBefore) || now.After(renewed.NotAfter):
			return fmt.Errorf("the new certificate is valid only from %s to %s", renewed.NotBefore.Format(time.RFC3339), renewed.NotAfter.Format(time.RFC3339))
		}
	}
	return nil
}

// Hosts returns the host names and addresses among a certificate's alternative names.
func Hosts(certificate *x509.Certificate) []string {
	hosts := slices.Clone(certificate.DNSNames)
	for _, ip := range certificate.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}
