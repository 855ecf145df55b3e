package cmdline

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/properties"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
)

// endpoint is a URL of a service, and the command's login there. It is safe for concurrent use.
type endpoint struct {
	base string
	// broker is the address of the broker that has named the URL, and pins holds the hashes of its HTTPS certificates.
	// Both are empty for a URL that the user has named, or that the command has guessed.
	broker string
	pins   [][]byte

	mu sync.Mutex // mu guards the fields below. It is held while a token is requested.
	// needsToken is true once the service has rejected another login.
	needsToken bool
	token      string
	tokenUsed  time.Time
}

// tokenIdleTime is how long an unused login token is kept. A node remembers the login for at least 30 seconds.
const tokenIdleTime = 20 * time.Second

// authenticate adds credentials to a request, and reports whether a login token might succeed if they are rejected.
//
// Without credentials for the service itself, the command logs in as it does to Kafka: with the same password or OAuth
// token, or else with a single-use login token. It sends these only to a broker's host, and only over HTTPS or the
// loopback interface. The user can lift this restriction with SASL_INHERIT.
func (r *Service) authenticate(s *settings, e *endpoint, req *http.Request) (mayRetry bool, err error) {
	user, password, given := strings.Cut(s.values[r.loginPrefix+"basic.auth.user.info"], ":")
	token := cmp.Or(s.values[r.loginPrefix+"bearer.auth.token"], r.conn.env.Getenv(r.variable+"_TOKEN"))
	switch {
	case req.URL.User != nil, r.isPublic:
		return false, nil
	case given:
		req.SetBasicAuth(user, password)
		return false, nil
	case token != "":
		req.Header.Set("Authorization", "Bearer "+token)
		return false, nil
	}
	isListed := e.broker != ""
	isTrusted := s.values[r.loginPrefix+"basic.auth.credentials.source"] == "SASL_INHERIT" ||
		isConfidential(req.URL) && s.hasBrokerAt(req.URL.Hostname())
	if !s.hasLogin() || !isTrusted && (!isListed || !isConfidential(req.URL)) {
		return false, nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	// Without TLS, an attacker on the network could have forged the broker's URL to learn a SCRAM password.
	if s.security.SASL != nil && !e.needsToken && (isTrusted || s.security.TLS != nil) {
		header, err := s.security.Authorization(req.Context())
		if header != "" || err != nil {
			req.Header.Set("Authorization", header)
			return isListed, err
		}
	}
	if !isListed && !e.needsToken {
		return true, nil // The service may need no login, or may accept the client certificate.
	}
	if e.token == "" || time.Since(e.tokenUsed) > tokenIdleTime {
		fresh, err := r.conn.loginToken(req.Context(), e.broker,
			servicetag.TokenRequest{LifetimeMs: servicetag.MaxLifetime.Milliseconds(), IsSingleUse: true})
		if errors.Is(err, kerr.DelegationTokenRequestNotAllowed) && !e.needsToken {
			return false, nil // The listener has ignored the client certificate, so the command is anonymous.
		} else if err != nil {
			return false, err
		}
		e.token = fresh.Secret
	}
	e.tokenUsed = time.Now()
	req.Header.Set("Authorization", "Bearer "+e.token)
	return true, nil
}

// requireNewToken makes the next request log in with a new token.
func (e *endpoint) requireNewToken() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.needsToken, e.token = true, ""
}

func (s *settings) hasLogin() bool { return s.security.SASL != nil || s.security.HasCertificate() }

// isConfidential reports whether a request to u is encrypted, or stays on this machine.
func isConfidential(u *url.URL) bool {
	// Ignore the parse error for a host name, because the resulting zero address does not count as loopback.
	addr, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "https" || u.Hostname() == "localhost" || addr.IsLoopback()
}

// LoginToken returns a token with which the connection's principal logs in to the HTTP services of any broker.
func (c *Connection) LoginToken(ctx context.Context, r servicetag.TokenRequest) (servicetag.Token, error) {
	return c.loginToken(ctx, "", r)
}

// loginToken asks the broker at an address, or any broker if the address is empty.
func (c *Connection) loginToken(
	ctx context.Context, address string, r servicetag.TokenRequest,
) (token servicetag.Token, err error) {
	var client *kgo.Client
	if address == "" {
		client, err = c.Client(ctx)
	} else {
		client, err = c.DirectClient(address)
	}
	if err != nil {
		return token, fmt.Errorf("cannot get a login token: %w", err)
	}
	defer client.Close()
	var broker kmsg.Requestor = client
	if address != "" {
		broker = client.SeedBrokers()[0]
	}
	if token, err = servicetag.RequestToken(ctx, broker, r); err != nil {
		err = fmt.Errorf("cannot get a login token: %w", err)
	}
	if errors.Is(err, servicetag.ErrUnsupported) {
		err = WithHint(err, "the HTTP services of such a cluster need the name and password of a SCRAM or PLAIN user, "+
			"or an OAuth token")
	}
	return token, err
}

// httpClient returns a client with the TLS settings for an endpoint. prefix starts the properties of its service.
func (s *settings) httpClient(prefix string, e *endpoint, host string) (_ *http.Client, err error) {
	secure, pins := s.security.TLS, e.pins
	if file := s.values[prefix+"ssl.truststore.location"]; file != "" {
		pins = nil
		secure, err = properties.LoadTLS(map[string]string{
			"ssl.truststore.location": file,
			"ssl.truststore.password": s.values[prefix+"ssl.truststore.password"],
		}, nil)
	} else if e.broker == "" && !s.hasBrokerAt(host) {
		secure = nil
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	if secure != nil {
		transport.TLSClientConfig = alsoTrusting(secure(host), pins)
	}
	return &http.Client{Transport: transport, CheckRedirect: checkRedirect}, err
}

// checkRedirect sends credentials only to the origin of the first request. Package http would also send them to other
// ports, to subdomains, and from HTTPS to HTTP.
func checkRedirect(req *http.Request, via []*http.Request) error {
	const maxRedirects = 10
	if len(via) >= maxRedirects {
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	}
	if first := via[0].URL; req.URL.Scheme != first.Scheme || req.URL.Host != first.Host {
		req.Header.Del("Authorization")
	}
	return nil
}

// alsoTrusting makes a configuration of package ssl accept the server certificates with the given hashes. A broker has
// sent these over TLS, so its HTTPS ports may have a certificate from another CA than its Kafka listeners.
func alsoTrusting(c *tls.Config, pins [][]byte) *tls.Config {
	verify := c.VerifyConnection
	c.VerifyConnection = func(state tls.ConnectionState) error {
		err := verify(state)
		hash := sha256.Sum256(state.PeerCertificates[0].Raw)
		isPinned := slices.ContainsFunc(pins, func(pin []byte) bool { return slices.Equal(pin, hash[:]) })
		if isPinned && errors.As(err, new(*tls.CertificateVerificationError)) {
			return nil
		}
		return err
	}
	return c
}

func (s *settings) hasBrokerAt(host string) bool {
	return slices.ContainsFunc(s.seeds, func(seed string) bool { return strings.EqualFold(hostOf(seed), host) })
}

func hostOf(address string) string { return (&url.URL{Host: address}).Hostname() }
