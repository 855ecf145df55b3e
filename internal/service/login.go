package service

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
	moldausasl "moldau.dev/moldau/internal/security/sasl"
)

const (
	// maxIdentities limits the number of cached identities. A user has one for each credential and address.
	maxIdentities = 4096
	// maxIdleIdentities limits the unused identities of a principal at one address. A user can get any number of
	// tokens, and each identity may hold Kafka connections.
	maxIdleIdentities = 128
	// maxLogins limits the number of concurrent logins, because a SCRAM login takes milliseconds of CPU time.
	maxLogins = 8
)

var errCredentials = Errorf(40101,
	"The cluster rejected these credentials: check the user name and password, or get a new token")

var errTokenExpired = Errorf(40101, "The bearer token has expired: get a new one from the identity provider")

// credentials holds a user name with a password, an OAuth token, a login token or a client certificate. It is empty for
// an anonymous user.
type credentials struct {
	user, password, token string
	// loginToken is a token of package servicetag, and chain holds certificates in DER format. grant is set once the
	// Authenticator has accepted one of them.
	loginToken, chain string
	grant             *Grant
}

// passwordCredentials returns the credentials for a user name and a password. A login token can take the place of the
// password, for clients that cannot send a bearer token. The user name is then ignored.
func passwordCredentials(user, password string) credentials {
	if servicetag.IsToken(password) {
		return credentials{loginToken: password}
	}
	return credentials{user: user, password: password}
}

// mechanisms returns the enabled SASL mechanisms that can use the credentials, with the most secure one first.
func (c credentials) mechanisms(enabled []string) []sasl.Mechanism {
	all := []sasl.Mechanism{oauth.Auth{Token: c.token}.AsMechanism()}
	if c.token == "" {
		salted := scram.Auth{User: c.user, Pass: c.password}
		all = []sasl.Mechanism{
			salted.AsSha512Mechanism(), salted.AsSha256Mechanism(),
			plain.Auth{User: c.user, Pass: c.password}.AsMechanism(),
		}
	}
	return slices.DeleteFunc(all, func(m sasl.Mechanism) bool { return !slices.Contains(enabled, m.Name()) })
}

// isWellFormed reports whether the credentials are complete and contain no control characters. Such characters separate
// the fields of SASL messages, so they could make the cluster authenticate another user than the one that the host
// assumes.
func (c credentials) isWellFormed() bool {
	return (c.token != "" || c.user != "" && c.password != "") &&
		!strings.ContainsFunc(c.user+c.password+c.token, unicode.IsControl)
}

// hash identifies the credentials, with or without their grant.
func (c credentials) hash() [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q %s", c.user, c.password, c.token, c.loginToken, c.chain))
}

// principal returns the user that the credentials claim to be. It can be trusted once the cluster has accepted them.
func (c credentials) principal(claim string) string {
	if c.token == "" {
		return "User:" + c.user
	}
	if name, _ := moldausasl.PeekToken(c.token, cmp.Or(claim, "sub")); name != "" {
		return "User:" + name
	}
	return fmt.Sprintf("Token:%x", sha256.Sum256([]byte(c.token)))
}

// headerCredentials returns the credentials of the Authorization header. If it reports false, only a session cookie
// or a client certificate can authenticate the request.
func headerCredentials(r *http.Request) (c credentials, found bool) {
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		if servicetag.IsToken(token) {
			return credentials{loginToken: token}, true
		}
		return credentials{token: token}, true
	}
	user, password, found := r.BasicAuth()
	return passwordCredentials(user, password), found
}

// identify authenticates a request and returns its identity. The caller must release the identity.
func (h *Host) identify(service Name, r *http.Request) (*Identity, error) {
	s, needsSession := h.sessions.of(service, r)
	c, _ := headerCredentials(r)
	if s == nil && needsSession && h.cluster.Authenticator != nil {
		var found bool
		c, found = certificateOf(r)
		needsSession = !found
	}
	if s != nil || needsSession && h.RequiresLogin() {
		return h.identifySession(s, r)
	}
	id, err := h.identities.get(r.Context(), h.relevant(c), remoteAddr(r))
	if errors.Is(err, ErrLogin) && !h.RequiresLogin() {
		// The certificate only admits the client to the port.
		return h.identities.get(r.Context(), credentials{}, remoteAddr(r))
	}
	return id, err
}

// relevant returns c, or empty credentials if the host needs no login and cannot check c.
func (h *Host) relevant(c credentials) credentials {
	if h.RequiresLogin() || c.needsAuthenticator() && h.cluster.Authenticator != nil {
		return c
	}
	return credentials{}
}

// identifySession is like identify for a request of the session s, which may be nil. It ends the session if the cluster
// rejects its credentials.
func (h *Host) identifySession(s *session, r *http.Request) (*Identity, error) {
	c, found := s.credentials()
	if !found {
		return nil, ErrLogin
	}
	id, err := h.identities.get(r.Context(), c, remoteAddr(r))
	if err != nil && AsError(err).Status() == http.StatusUnauthorized {
		h.sessions.end(s)
	}
	return id, err
}

// identityCache caches the identities that the cluster has accepted, so that a request usually needs no new login.
type identityCache struct {
	host     *Host
	logins   *fair.Pool
	recheck  time.Duration
	watchers sync.WaitGroup

	mu  sync.Mutex // mu guards the identity cache, and the fields refs and lastUsed of each Identity.
	all map[identityKey]*Identity
}

// identityKey identifies a cached identity. It holds a hash of the credentials, so that the duration of a lookup
// reveals nothing about them.
type identityKey struct {
	hash [sha256.Size]byte
	addr netip.Addr
}

// get returns the identity for credentials and an address, and logs in if it is not cached. The caller must release the
// identity.
func (p *identityCache) get(ctx context.Context, c credentials, addr netip.Addr) (*Identity, error) {
	usesSASL := p.host.RequiresLogin() && !c.needsAuthenticator()
	if usesSASL && !p.host.UsesSASL() {
		return nil, errNoPasswords
	} else if usesSASL && !c.isWellFormed() {
		return nil, errCredentials
	}
	key := identityKey{c.hash(), addr}
	if id := p.acquire(key, nil); id != nil {
		err := p.confirm(ctx, key, id)
		if err == nil {
			return id, nil
		}
		id.Release()
		if !errors.Is(err, errCredentials) {
			// If the cluster has rejected the cached login, log in again, because another SASL mechanism may still
			// accept the password.
			return nil, err
		}
	}
	if c.needsAuthenticator() {
		var err error
		if c, err = p.withGrant(ctx, c, addr); err != nil {
			return nil, err
		}
	}
	fresh := p.newIdentity(c, addr)
	if usesSASL {
		if err := p.login(ctx, fresh); err != nil {
			fresh.end()
			return nil, err
		}
	}
	id := p.acquire(key, fresh)
	if id != fresh {
		fresh.end()
	}
	if id == nil {
		return nil, Errorf(http.StatusTooManyRequests,
			"This node already serves %d users: try again later, or use another node", maxIdentities)
	}
	return id, nil
}

// newIdentity returns an Identity whose credentials have not been verified yet. The caller must either add it to the
// cache with acquire or discard it with Identity.end.
func (p *identityCache) newIdentity(c credentials, addr netip.Addr) *Identity {
	cluster := p.host.cluster
	id := &Identity{Principal: Anonymous, Addr: addr, host: p.host, credentials: c, wake: make(chan struct{}, 1)}
	id.loginTime = time.Now()
	id.ctx, id.end = context.WithCancel(p.host.ctx)
	if g := c.grant; g != nil {
		id.Principal, id.expires = g.Principal, g.Expires
		id.options = slices.Concat(userDefaults(), cluster.Authenticator.UserOpts(id.Principal, addr))
		return id
	}
	if len(cluster.Mechanisms) > 0 {
		id.Principal = c.principal(cluster.SubjectClaim)
		_, id.expires = moldausasl.PeekToken(c.token, "")
	}
	id.options = slices.Concat(userDefaults(), cluster.UserOpts(id.ctx, id.Principal, addr))
	return id
}

// login tries each suitable SASL mechanism until the cluster accepts the credentials, and stores that mechanism in id.
func (p *identityCache) login(ctx context.Context, id *Identity) error {
	if id.isExpired() {
		return errTokenExpired
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout*2/3)
	defer cancel()
	for _, m := range id.credentials.mechanisms(p.host.cluster.Mechanisms) {
		id.mechanism = m.Name()
		if err := p.verify(ctx, id, kgo.SASL(m)); !errors.Is(err, errCredentials) {
			id.options = append(id.options, kgo.SASL(m))
			return err
		}
	}
	return errCredentials
}

// verify logs in to the cluster with the credentials of id. On success, it remembers which version of the user's
// password was valid, so that a later password change can be detected. If the cluster rejects the credentials, verify
// returns errCredentials or errTokenExpired.
func (p *identityCache) verify(ctx context.Context, id *Identity, opts ...kgo.Opt) error {
	slot, err := p.logins.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer slot.Release()
	// Read the password's version before logging in. If the password changes during the login, the stored version is
	// then out of date and the change is detected.
	version := id.passwordVersion()
	err = p.tryLogin(ctx, id, opts...)
	// The bearer token may have expired during the login. A broker then accepts the login, because it allows for clock
	// skew, but it closes the connection at the first request.
	if id.isExpired() {
		return errTokenExpired
	}
	if err == nil {
		id.verifiedVersion.Store(&version)
	}
	return err
}

// tryLogin logs in on a new connection. It returns errCredentials if the cluster rejects the credentials.
func (p *identityCache) tryLogin(ctx context.Context, id *Identity, opts ...kgo.Opt) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout/2)
	defer cancel()
	client, err := id.NewClient(append(opts, kgo.WithContext(ctx))...)
	if err != nil {
		return err
	}
	defer client.Close()
	err = client.Ping(ctx)
	// A broker rejects an OAUTHBEARER token with a challenge, for which franz-go has no typed error.
	if errors.Is(err, kerr.SaslAuthenticationFailed) || errors.Is(err, kerr.UnsupportedSaslMechanism) ||
		err != nil && strings.Contains(err.Error(), "data in oauth response") {
		return errCredentials
	}
	return err
}

// acquire returns the cached Identity for key and adds a reference to it. On a cache miss, it stores the Identity fresh
// in the cache and returns that. It returns nil on a miss if fresh is nil or the cache is full.
func (p *identityCache) acquire(key identityKey, fresh *Identity) *Identity {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := p.all[key]
	if id == nil {
		if fresh == nil || !p.makeRoomLocked(fresh) {
			return nil
		}
		id, p.all[key] = fresh, fresh
		p.watchers.Go(func() { p.watch(key, fresh) })
	}
	id.refs++
	return id
}

func (p *identityCache) makeRoomLocked(fresh *Identity) bool {
	if p.all == nil {
		p.all = map[identityKey]*Identity{}
	}
	var idle []identityKey
	for key, id := range p.all {
		if id.refs == 0 && id.Principal == fresh.Principal && id.Addr == fresh.Addr {
			idle = append(idle, key)
		}
	}
	if len(idle) >= maxIdleIdentities {
		oldest := slices.MinFunc(idle, func(a, b identityKey) int {
			return p.all[a].lastUsed.Compare(p.all[b].lastUsed)
		})
		p.all[oldest].end()
		delete(p.all, oldest)
	}
	for key, id := range p.all {
		if len(p.all) < maxIdentities {
			break
		}
		if id.refs == 0 {
			delete(p.all, key)
			id.end()
		}
	}
	return len(p.all) < maxIdentities
}

// watch revalidates an identity until it is no longer used, its token expires, or the cluster rejects its credentials.
// It then closes the identity's clients.
func (p *identityCache) watch(key identityKey, id *Identity) {
	var expiry <-chan time.Time
	if !id.expires.IsZero() {
		expiry = time.After(time.Until(id.expires))
	}
	// Check for a changed password once now, because a change during the login would not have notified this goroutine.
	_ = p.confirm(id.ctx, key, id)
	for ticks := time.Tick(p.recheck); id.ctx.Err() == nil; {
		select {
		case <-id.ctx.Done():
		case <-expiry:
			p.revoke(key, id)
		case <-id.wake:
			// Ignore the error. If the cluster does not respond, the next periodic check verifies the credentials.
			_ = p.confirm(id.ctx, key, id)
		case <-ticks:
			if id.credentials.grant != nil {
				_ = p.confirm(id.ctx, key, id) // It has revoked the identity if it fails.
			} else if id.credentials != (credentials{}) && errors.Is(p.tryLogin(id.ctx, id), errCredentials) {
				p.revoke(key, id)
			}
			p.mu.Lock()
			if p.all[key] == id && id.refs == 0 && time.Since(id.lastUsed) > p.recheck {
				delete(p.all, key)
				id.end()
			}
			p.mu.Unlock()
		}
	}
	id.retireProducer()
	// Close the user's shared Kafka client, even if that means creating it first. Otherwise a late request could create
	// a client that is never closed.
	id.Client().Close()
}

// Hold adds a reference to the identity, so that it stays usable after the current request has returned. The caller
// must call Release.
func (id *Identity) Hold() { id.addReferences(1) }

// Release drops a reference that Hold or AtAddress has added.
func (id *Identity) Release() { id.addReferences(-1) }

func (id *Identity) addReferences(n int) {
	id.host.identities.mu.Lock()
	defer id.host.identities.mu.Unlock()
	id.refs += n
	id.lastUsed = time.Now()
}
