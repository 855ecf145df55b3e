package service

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/netip"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Authenticator logs in the users whose credentials cannot be passed on to Kafka, such as a client certificate or a
// Kerberos ticket. Only a broker has one (ADR 22). Its errors for invalid credentials have the status 401.
type Authenticator interface {
	// IsRequired reports whether the Kafka listener for HTTP users requires a client certificate. The host then accepts
	// neither passwords nor anonymous users, which would bypass that requirement.
	IsRequired() bool
	// RedeemToken checks a token of package servicetag. It may wait for another broker.
	RedeemToken(ctx context.Context, token string, from netip.Addr) (*Grant, error)
	// VerifyCertificate checks the certificates of a client that has proved to have the key of the first one. It
	// returns ErrLogin if certificates do not log in.
	VerifyCertificate(chain []*x509.Certificate, from netip.Addr) (*Grant, error)
	// UserOpts returns the options of a Kafka client that logs in as the principal of a Grant.
	UserOpts(principal string, from netip.Addr) []kgo.Opt
}

// Grant is a login that an Authenticator has accepted. It does not change.
type Grant struct {
	Principal string
	Expires   time.Time
	// Brokers is the address of the listener that has accepted the credential. It is empty if it is unknown.
	Brokers string
	// IsSCRAMUser is true if the login began with a SCRAM password.
	IsSCRAMUser bool
	// Check returns an error if the user's credential has been revoked. It is cheap and does not block.
	Check func() error
}

var (
	errNoAuthenticator = Errorf(40101, "This service runs outside a broker, so it cannot check a login token: "+
		"send the name and password of a SCRAM or PLAIN user or an OAuth token, or use the service of a Moldau broker")
	errNoPasswords = Errorf(40101, "This cluster does not accept passwords over HTTP: present a client certificate, "+
		"or send the output of 'moldau login token' as a bearer token")
	errGrantEnded = Errorf(40101, "The login has expired, or its credential has been revoked: log in again")
)

// certificateOf returns the credentials of a request's client certificate, or reports that it has none that may log in.
//
// A browser presents its certificate to a server no matter which page has caused the request, and the certificate of a
// proxy does not identify the proxy's client. Neither logs in.
func certificateOf(r *http.Request) (c credentials, found bool) {
	has := func(name string) bool { return r.Header[name] != nil }
	if isFromBrowser(r) || has("Forwarded") || has("Via") || has("X-Forwarded-For") || has("X-Forwarded-Proto") {
		return c, false
	}
	c = certificateCredentials(r.TLS)
	return c, c.chain != ""
}

// certificateCredentials returns empty credentials if state is nil or has no client certificate.
func certificateCredentials(state *tls.ConnectionState) credentials {
	var chain []byte
	if state != nil {
		for _, certificate := range state.PeerCertificates {
			chain = append(chain, certificate.Raw...)
		}
	}
	return credentials{chain: string(chain)}
}

// needsAuthenticator reports whether the credentials are a login token or a certificate.
func (c credentials) needsAuthenticator() bool { return c.loginToken != "" || c.chain != "" }

// withGrant returns credentials for which needsAuthenticator is true, with a valid grant.
func (p *identityCache) withGrant(ctx context.Context, c credentials, from netip.Addr) (_ credentials, err error) {
	authenticator := p.host.cluster.Authenticator
	switch {
	case authenticator == nil:
		err = errNoAuthenticator
	case c.grant != nil:
		if c.grant.Check() != nil {
			err = errGrantEnded
		}
	case c.loginToken != "":
		c.grant, err = authenticator.RedeemToken(ctx, c.loginToken, from)
	default:
		c.grant, err = p.verifyCertificate(ctx, c.chain, from)
	}
	return c, err
}

func (p *identityCache) verifyCertificate(ctx context.Context, der string, from netip.Addr) (*Grant, error) {
	slot, err := p.logins.Acquire(ctx, 1)
	if err != nil {
		return nil, err
	}
	defer slot.Release()
	chain, err := x509.ParseCertificates([]byte(der))
	if err != nil {
		return nil, err
	}
	return p.host.cluster.Authenticator.VerifyCertificate(chain, from)
}

// loginForSession returns the identity whose credentials a new session stores. The caller must release it.
//
// It redeems a login token without the cache of identities, and then forgets the token. A single-use token therefore
// starts one session, and is good for nothing else.
func (h *Host) loginForSession(r *http.Request, c credentials) (_ *Identity, err error) {
	if c.loginToken != "" && c.grant == nil {
		if c, err = h.identities.withGrant(r.Context(), c, remoteAddr(r)); err != nil {
			return nil, err
		}
		c.loginToken = rand.Text()
	}
	return h.identities.get(r.Context(), c, remoteAddr(r))
}
