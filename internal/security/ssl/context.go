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

// Context is an immutable snapshot of the ssl.* settings and stores of one listener or client. It is safe for
// concurrent use.
type Context struct {
	own     []tls.Certificate
	trusted []*x509.Certificate
	roots   *x509.CertPool // roots is nil if the system's CAs are used.
	policy  policy
	rules   rules
	files   files
	// server is shared by all connections. It holds the session ticket keys, so a TLS session cannot be resumed after
	// the trust store has been reloaded.
	server *tls.Config
}

// Load reads the key store and the trust store that the settings name. get returns the value of a setting such as
// ssl.keystore.location, or "" if it is not set. Both stores are optional. Without a trust store, the system's CAs are
// trusted. An error names the setting to change.
//
// Differs from Kafka: the format of a key store or trust store is detected from its content, regardless of
// ssl.keystore.type and ssl.truststore.type. PEM keys may also be in PKCS#1 or SEC 1 format.
func Load(get func(key string) string) (*Context, error) { return LoadFrom(nil, get) }

// LoadFrom is like Load, but reads all files through fsys, unless that is nil.
func LoadFrom(fsys FileSystem, get func(key string) string) (*Context, error) {
	if fsys == nil {
		fsys = osFileSystem{}
	}
	c := &Context{files: newFiles(fsys)}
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
	if c.policy, err = parsePolicy(get("ssl.enabled.protocols"), get("ssl.cipher.suites")); err != nil {
		return nil, err
	}
	if c.rules, err = parseRules(get("ssl.principal.mapping.rules")); err != nil {
		return nil, fmt.Errorf("ssl.principal.mapping.rules: %w", err)
	}
	c.server = c.config()
	c.server.ClientCAs = c.roots
	c.server.GetConfigForClient = c.policy.filterSuites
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
		Certificates: c.own, RootCAs: c.roots, VerifyConnection: c.policy.check,
		MinVersion: c.policy.minVersion, MaxVersion: c.policy.maxVersion, CipherSuites: c.policy.suites,
		// Always use full-size TLS records. Small records would not lower the latency, because Kafka clients wait for
		// the whole response.
		DynamicRecordSizingDisabled: true,
	}
}

// Anonymous returns a context for a client that presents no certificate. It trusts the certificate chains in c's key
// store in addition to everything that c trusts.
func (c *Context) Anonymous() *Context {
	a := *c
	a.own = nil
	if c.roots != nil {
		a.roots = c.roots.Clone()
	} else {
		a.roots, _ = x509.SystemCertPool()
	}
	if a.roots == nil {
		a.roots = x509.NewCertPool()
	}
	for _, own := range c.KeyStoreCertificates() {
		a.roots.AddCert(own)
	}
	return &a
}

// CheckClientAuth returns an error if a server with this context would accept the client certificates of any public CA.
//
// Differs from Kafka: ssl.client.auth needs a trust store. Without one, Kafka trusts all CAs of the Java runtime.
func (c *Context) CheckClientAuth() error {
	if len(c.trusted) == 0 && c.server.ClientAuth != tls.NoClientCert {
		return errors.New("ssl.client.auth is set without a trust store, so a certificate of any public CA would be " +
			"accepted: set ssl.truststore.location to the CA certificates of your clients")
	}
	return nil
}

// ClientAuth returns the value of ssl.client.auth.
func (c *Context) ClientAuth() tls.ClientAuthType { return c.server.ClientAuth }

// Server returns a configuration for accepting connections, which the caller may change.
func (c *Context) Server() *tls.Config { return c.server.Clone() }

// Accept wraps an accepted connection as a TLS server connection. It does not perform the handshake.
func (c *Context) Accept(conn net.Conn) *tls.Conn {
	return tls.Server(&restoringConn{Conn: conn}, c.server)
}

// Client returns a client configuration for callers that set ServerName themselves, as net/http does.
func (c *Context) Client() *tls.Config { return c.config() }

// ClientForHost returns the configuration for connecting to host. The server's certificate must be valid for that host.
func (c *Context) ClientForHost(host string) *tls.Config {
	return c.client(host, func(leaf *x509.Certificate) error { return CheckHost(leaf, host) })
}

// CheckHost returns an x509.HostnameError unless the certificate is valid for host. As in Java, the common name is used
// if the certificate has no DNS subject alternative name.
func CheckHost(certificate *x509.Certificate, host string) error {
	named := *certificate
	if len(named.DNSNames) == 0 {
		named.DNSNames = []string{named.Subject.CommonName}
	}
	return named.VerifyHostname(host)
}

// ClientWithoutHostCheck is like ClientForHost but accepts any certificate from a trusted CA, regardless of host name.
// It implements an empty ssl.endpoint.identification.algorithm.
func (c *Context) ClientWithoutHostCheck(host string) *tls.Config {
	return c.client(host, func(*x509.Certificate) error { return nil })
}

// ClientVerifyingCA implements the TLS mode verify-ca of databases. It is ClientWithoutHostCheck if the context has a
// trust store. Otherwise it checks the host name, because the system's CAs also certify an attacker's hosts.
func (c *Context) ClientVerifyingCA(host string) *tls.Config {
	if c.roots != nil {
		return c.ClientWithoutHostCheck(host)
	}
	config := c.Client()
	config.ServerName = host
	return config
}

func (c *Context) client(host string, identify func(leaf *x509.Certificate) error) *tls.Config {
	config := c.config()
	config.ServerName = host
	// Disable the default certificate check, because the VerifyConnection callback replaces it.
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(state tls.ConnectionState) error {
		chain := state.PeerCertificates
		err := c.verify(chain, x509.ExtKeyUsageServerAuth)
		if err == nil {
			err = identify(chain[0])
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
		}
		return c.policy.check(state)
	}
	return config
}

func (c *Context) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage) error {
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots:         c.roots,
		Intermediates: poolOf(chain[1:]),
		KeyUsages:     []x509.ExtKeyUsage{usage},
	})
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

// HasSameTrustStore reports whether both contexts have the same certificates in their trust stores.
func (c *Context) HasSameTrustStore(other *Context) bool {
	return slices.EqualFunc(c.trusted, other.trusted, (*x509.Certificate).Equal)
}

func poolOf(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, certificate := range certificates {
		pool.AddCert(certificate)
	}
	return pool
}

// Principal returns the principal of an accepted connection. It is "User:" followed by the certificate's subject as
// mapped by ssl.principal.mapping.rules, or User:ANONYMOUS if the client sent no certificate. Principal returns an
// error if no rule matches.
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

// KeyStoreCertificates returns the certificates of the key store. Each leaf certificate is followed by its CA
// certificates.
func (c *Context) KeyStoreCertificates() (all []*x509.Certificate) {
	for _, own := range c.own {
		all = append(all, parseChain(own)...)
	}
	return all
}

func parseChain(own tls.Certificate) []*x509.Certificate {
	// Load has already parsed these certificates successfully.
	chain, _ := x509.ParseCertificates(slices.Concat(own.Certificate...))
	return chain
}

// Trusted returns the certificates of the trust store, which the caller must not change.
func (c *Context) Trusted() []*x509.Certificate { return c.trusted }

// IsStale rereads the store files and reports whether any of them has changed or become unreadable since Load.
func (c *Context) IsStale() bool { return c.files.changed() }

// CheckMutual returns an error if two nodes that both use this context would reject each other's certificates. It does
// not check host names.
func (c *Context) CheckMutual() error {
	for _, own := range c.own {
		err := c.verify(parseChain(own), x509.ExtKeyUsageServerAuth)
		if err == nil && c.server.ClientAuth != tls.NoClientCert {
			err = c.verify(parseChain(own), x509.ExtKeyUsageClientAuth)
		}
		if err != nil {
			return fmt.Errorf("the trust store does not accept the key store's %s: %w", Name(own.Leaf.RawSubject), err)
		}
	}
	return nil
}

// AllowedChanges specifies how a renewed certificate may differ from its predecessor (KIP-978).
type AllowedChanges struct {
	// Name allows a renewed certificate to have a different distinguished name (ssl.allow.dn.changes).
	Name bool
	// AlternativeNames allows a renewed certificate to have different SANs (ssl.allow.san.changes).
	AlternativeNames bool
}

// CheckRenewal returns an error if next cannot safely replace c on a running listener.
//
// Differs from Kafka: a replacement certificate that has expired or is not valid yet is rejected.
func (c *Context) CheckRenewal(next *Context, allowed AllowedChanges, now time.Time) error {
	if len(c.own) > 0 && len(next.own) == 0 {
		return errors.New("the key store cannot be removed while it is in use")
	}
	if len(c.trusted) > 0 && len(next.trusted) == 0 {
		return errors.New("the trust store cannot be removed while it is in use")
	}
	for i := range min(len(c.own), len(next.own)) {
		old, renewed := c.own[i].Leaf, next.own[i].Leaf
		lost := slices.DeleteFunc(Hosts(old), func(host string) bool { return slices.Contains(Hosts(renewed), host) })
		switch oldName, newName := Name(old.RawSubject), Name(renewed.RawSubject); {
		case old.Equal(renewed):
		case !strings.EqualFold(oldName, newName) && !allowed.Name:
			return fmt.Errorf("the Keystore DistinguishedName does not match: existing=%s, new=%s; "+
				"restart the node, or start it with ssl.allow.dn.changes=true", oldName, newName)
		case len(lost) > 0 && !allowed.AlternativeNames:
			return fmt.Errorf("the Keystore SubjectAltNames do not match: the new certificate is missing %s; "+
				"restart the node, or start it with ssl.allow.san.changes=true", strings.Join(lost, ", "))
		case now.Before(renewed.NotBefore) || now.After(renewed.NotAfter):
			return fmt.Errorf("the new certificate is valid only from %s to %s",
				renewed.NotBefore.Format(time.RFC3339), renewed.NotAfter.Format(time.RFC3339))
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
