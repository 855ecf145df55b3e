package web

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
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

	"moldau.dev/moldau/internal/fair"
)

const (
	// maxIdentities bounds the users, each counted once per address, that are remembered.
	maxIdentities = 4096
	// maxLogins bounds the logins under way: SCRAM makes its client compute for milliseconds.
	maxLogins = 8
)

var errCredentials = Errorf(40101, "The cluster does not take these credentials: check name and password, or get a new token")

// credentials are a user with a password, a token, or nothing.
type credentials struct{ user, password, token string }

// mechanisms gives those of the enabled ones that the credentials fit, the safest first.
func (c credentials) mechanisms(enabled []string) []sasl.Mechanism {
	all := []sasl.Mechanism{oauth.Auth{Token: c.token}.AsMechanism()}
	if c.token == "" {
		salted := scram.Auth{User: c.user, Pass: c.password}
		all = []sasl.Mechanism{salted.AsSha512Mechanism(), salted.AsSha256Mechanism(), plain.Auth{User: c.user, Pass: c.password}.AsMechanism()}
	}
	return slices.DeleteFunc(all, func(m sasl.Mechanism) bool { return !slices.Contains(enabled, m.Name()) })
}

// wellFormed refuses what could name one user here and another to the cluster: control characters
// part the fields of SASL's messages.
func (c credentials) wellFormed() bool {
	return (c.token != "" || c.user != "" && c.password != "") && !strings.ContainsFunc(c.user+c.password+c.token, unicode.IsControl)
}

// principal names the user of credentials that the cluster has verified.
func (c credentials) principal(claim string) string {
	if c.token == "" {
		return "User:" + c.user
	}
	var claims map[string]any
	if parts := strings.Split(c.token, "."); len(parts) == 3 {
		payload, _ := base64.RawURLEncoding.DecodeString(strings.TrimRight(parts[1], "=")) // Then it is no JSON.
		_ = json.Unmarshal(payload, &claims)                                               // Then it names nobody.
	}
	if name, ok := claims[cmp.Or(claim, "sub")].(string); ok {
		return "User:" + name
	}
	return fmt.Sprintf("Token:%x", sha256.Sum256([]byte(c.token)))
}

// identify finds who has sent a request. The caller releases the identity.
func (h *Host) identify(r *http.Request) (*Identity, error) {
	var c credentials
	if len(h.cluster.Mechanisms) > 0 {
		var found bool
		if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
			c.token = token
		} else if c.user, c.password, found = r.BasicAuth(); !found {
			if c, found = h.sessions.credentials(r); !found {
				return nil, ErrLogin
			}
		}
	}
	return h.identities.get(r.Context(), c, remoteAddr(r))
}

// identities remembers those whom the cluster has let in, so that not every request is a login.
type identities struct {
	host     *Host
	logins   *fair.Pool
	recheck  time.Duration
	watchers sync.WaitGroup

	mu  sync.Mutex // Guards all, and users and used of each.
	all map[identityKey]*Identity
}

// identityKey has a hash of the credentials, so that the time of a look-up tells nothing of them.
type identityKey struct {
	hash [sha256.Size]byte
	addr netip.Addr
}

// get gives the identity of credentials, held for the caller.
func (p *identities) get(ctx context.Context, c credentials, addr netip.Addr) (*Identity, error) {
	cluster := p.host.cluster
	if len(cluster.Mechanisms) > 0 && !c.wellFormed() {
		return nil, errCredentials
	}
	key := identityKey{sha256.Sum256([]byte(c.user + "\x00" + c.password + "\x00" + c.token)), addr}
	if id := p.hold(key, nil); id != nil {
		return id, nil
	}
	id := &Identity{Principal: Anonymous, Addr: addr, host: p.host, credentials: c, options: slices.Concat(userDefaults(), cluster.User(addr))}
	if len(cluster.Mechanisms) > 0 {
		if err := p.login(ctx, id); err != nil {
			return nil, err
		}
	}
	if id = p.hold(key, id); id == nil {
		return nil, Errorf(http.StatusTooManyRequests, "This node serves %d users already: try again, or at another node", maxIdentities)
	}
	return id, nil
}

// login finds the mechanism by which the cluster knows a user.
func (p *identities) login(ctx context.Context, id *Identity) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout*2/3)
	defer cancel()
	turn, err := p.logins.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer turn.Release()
	for _, m := range id.credentials.mechanisms(p.host.cluster.Mechanisms) {
		if err := p.try(ctx, id, kgo.SASL(m)); !errors.Is(err, errCredentials) {
			id.options, id.Principal = append(id.options, kgo.SASL(m)), id.credentials.principal(p.host.cluster.SubjectClaim)
			return err
		}
	}
	return errCredentials
}

// try logs in on a new connection.
func (p *identities) try(ctx context.Context, id *Identity, opts ...kgo.Opt) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout/2)
	defer cancel()
	client, err := id.NewClient(append(opts, kgo.WithContext(ctx))...)
	if err != nil {
		return err
	}
	defer client.Close()
	err = client.Ping(ctx)
	// A token is refused by a challenge, for which the client has no error of its own.
	if errors.Is(err, kerr.SaslAuthenticationFailed) || errors.Is(err, kerr.UnsupportedSaslMechanism) || err != nil && strings.Contains(err.Error(), "data in oauth response") {
		return errCredentials
	}
	return err
}

// hold gives the identity of a key, which becomes fresh if there is none and room for one.
func (p *identities) hold(key identityKey, fresh *Identity) *Identity {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := p.all[key]
	if id == nil {
		if fresh == nil || !p.makeRoomLocked() {
			return nil
		}
		id, p.all[key] = fresh, fresh
		id.ctx, id.end = context.WithCancel(p.host.ctx)
		p.watchers.Go(func() { p.watch(key, fresh) })
	}
	id.users++
	return id
}

func (p *identities) makeRoomLocked() bool {
	if p.all == nil {
		p.all = map[identityKey]*Identity{}
	}
	for key, id := range p.all {
		if len(p.all) < maxIdentities {
			break
		}
		if id.users == 0 {
			delete(p.all, key)
			id.end()
		}
	}
	return len(p.all) < maxIdentities
}

// watch lives as long as an identity: until nobody uses it, or the cluster refuses its credentials.
func (p *identities) watch(key identityKey, id *Identity) {
	for ticks := time.Tick(p.recheck); id.ctx.Err() == nil; {
		select {
		case <-id.ctx.Done():
		case <-ticks:
			refused := id.credentials != credentials{} && errors.Is(p.try(id.ctx, id), errCredentials)
			p.mu.Lock()
			if p.all[key] == id && (refused || id.users == 0 && time.Since(id.used) > p.recheck) {
				delete(p.all, key)
				id.end()
			}
			p.mu.Unlock()
		}
	}
	id.retireProducer()
	id.Client().Close() // Also for requests that have yet to ask for it.
}

// Hold keeps the identity beyond the request during which it is called, until Release.
func (id *Identity) Hold() { id.use(1) }

// Release ends a Hold.
func (id *Identity) Release() { id.use(-1) }

func (id *Identity) use(n int) {
	id.host.identities.mu.Lock()
	defer id.host.identities.mu.Unlock()
	id.users += n
	id.used = time.Now()
}
