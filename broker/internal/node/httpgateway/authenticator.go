package httpgateway

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/broker/internal/security/authn"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
)

// authenticator implements service.Authenticator.
type authenticator struct {
	gateway *Gateway
	backend Backend
	// users and brokers are the advertised listeners for HTTP users and for other brokers.
	users, brokers config.Listener
	// advertised holds all advertised listeners of this broker.
	advertised []config.Listener
}

// certificateListeners returns the listeners whose client certificates also log in over HTTPS.
//
// A listener other than the one for HTTP users may rely on a firewall, and trust a CA that has many customers. Its
// certificates count only if a principal needs an ACL to do anything. An explicit listener.name.http.ssl.client.auth
// turns these logins off, because the certificate may then be that of a proxy.
func (g *Gateway) certificateListeners() (names []string) {
	b := g.config
	if !b.HTTP.SSLEnable || len(g.options.Services) == 0 ||
		b.SSL.ForListener("HTTP", config.SASLSSL)["ssl.client.auth"] != "" {
		return nil
	}
	users, _ := userListener(b, b.AdvertisedListeners) // StartServices reports the error.
	policy := config.Policy(b.Raw())
	for _, l := range b.AdvertisedListeners {
		switch {
		case l.SecurityProtocol != config.SSL || g.clientAuth(l) == tls.NoClientCert:
		case l.Name == users.Name:
			names = slices.Insert(names, 0, l.Name)
		case !policy.Open && !policy.AllowIfNoACL:
			names = append(names, l.Name)
		}
	}
	return names
}

// clientAuth returns the current value of a listener's ssl.client.auth.
func (g *Gateway) clientAuth(l config.Listener) tls.ClientAuthType {
	if stores := g.security.Keyring.Context(l.Name); stores != nil {
		return stores().ClientAuth()
	}
	return tls.NoClientCert
}

// clientCAs implements service.Server.ClientCAs.
func (g *Gateway) clientCAs() (all []*x509.Certificate) {
	for _, name := range g.certificateListeners() {
		all = append(all, g.security.Keyring.Context(name)().Trusted()...)
	}
	return all
}

func (a authenticator) IsRequired() bool {
	return a.gateway.clientAuth(a.users) == tls.RequireAndVerifyClientCert
}

func (a authenticator) RedeemToken(ctx context.Context, token string, from netip.Addr) (*service.Grant, error) {
	proof, err := a.gateway.redeemLoginToken(ctx, a.backend, from, token)
	if err != nil {
		return nil, service.Errorf(http.StatusServiceUnavailable, "The broker that has issued this login token does "+
			"not respond; try again, or get a new token: %v", err)
	}
	if proof.Principal == "" {
		err = errors.New("it has expired or has been used, or the broker that issued it has stopped")
	}
	grant, err := a.grant(proof, err, "LOGIN_TOKEN", from)
	if err != nil {
		return nil, service.Errorf(40101, "The login token is not valid: %v. 'moldau login' gets a new one", err)
	}
	return grant, nil
}

func (a authenticator) VerifyCertificate(chain []*x509.Certificate, from netip.Addr) (*service.Grant, error) {
	var proof authn.Proof
	var errs []error
	for _, name := range a.gateway.certificateListeners() {
		if boundAddr(a.backend.Listeners, name).IsLoopback() && !from.IsLoopback() {
			continue
		}
		var err error
		if proof, err = a.gateway.security.Logins.ProofOfCertificate(name, chain); err == nil {
			errs = nil
			break
		}
		errs = append(errs, err)
	}
	if proof.Principal == "" && errs == nil {
		return nil, service.ErrLogin
	}
	grant, err := a.grant(proof, errors.Join(errs...), "SSL", from)
	if err != nil {
		return nil, service.Errorf(40101, "The client certificate is not accepted: %v", err)
	}
	return grant, nil
}

// grant completes a login that has either a proof or an error, and records it in the audit trail.
func (a authenticator) grant(proof authn.Proof, err error, via string, from netip.Addr) (*service.Grant, error) {
	check := a.gateway.security.Logins.Checker(proof)
	if err == nil {
		err = check()
	}
	origin := audit.Origin{Principal: proof.Principal, Host: from.String(), Listener: "HTTP", Via: via}
	a.backend.Audit.RecordLogin(origin, err)
	if err != nil {
		return nil, err
	}
	grant := &service.Grant{
		Principal: proof.Principal, Expires: proof.Expires, IsSCRAMUser: proof.PasswordHash != nil, Check: check,
	}
	for _, l := range a.advertised {
		if l.Name == proof.Listener {
			grant.Brokers = l.Address()
		}
	}
	return grant, nil
}

// UserOpts uses the listener of the other HTTP users if a ticket is all that it needs. Otherwise it uses the
// inter-broker listener, whose TLS handshake this node can pass.
func (a authenticator) UserOpts(principal string, from netip.Addr) []kgo.Opt {
	l, dialer := a.users, a.gateway.security.Keyring.AnonymousDialer
	if !l.SecurityProtocol.SASL() || a.IsRequired() {
		l = a.brokers
		dialer = a.gateway.security.Keyring.Dialer
	}
	user := httpUser{Principal: principal, Addr: from, IsTicket: true}
	return append(a.backend.connectOptions(a.gateway.config, l, dialer), kgo.SASL(ticketClient{a.gateway, user}))
}
