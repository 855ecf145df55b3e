package certs

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/loglimit"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/ssl"
)

// lookInterval is how often the files of the stores are read.
const lookInterval = 5 * time.Second

// Keyring is safe for concurrent use.
type Keyring struct {
	// TrustChanged, if not nil, is called by Run after the trust store of a listener has changed. Set it before Run.
	TrustChanged func(listener string)

	logger    *slog.Logger
	listeners []*listener   // By name.
	reloaded  chan struct{} // Wakes Run after a trust store has changed. Its capacity is 1.
	// mu is held while stores are loaded. It guards the fields of the listeners that say so.
	mu sync.Mutex
}

// listener is the TLS of one listener name.
type listener struct {
	name string
	// served says that this node listens by that name, dialed that it connects to others by it.
	served, dialed bool
	static         map[string]string // Its keys at the start.
	loaded         atomic.Pointer[loaded]
	trustChanged   atomic.Bool // Run has yet to call TrustChanged.

	// Keyring.mu guards these.
	wanted  map[string]string // The keys as they are configured now.
	refusal string            // Why they, or the files, are not in use; logged once.
}

type loaded struct {
	*ssl.Context
	keys map[string]string
}

// Open loads the stores. Without TLS it touches nothing.
//
// Differs from Kafka: a node with a TLS listener and no key store does not start.
func Open(b *config.Broker, logger *slog.Logger) (*Keyring, error) {
	k := &Keyring{logger: logger, reloaded: make(chan struct{}, 1)}
	for _, name := range slices.Sorted(maps.Keys(b.ListenerProtocols)) {
		l := &listener{
			name: name, served: slices.ContainsFunc(b.Listeners, func(l config.Listener) bool { return l.Name == name }),
			dialed: b.IsBroker && name == b.InterBrokerListener || name == b.ControllerListenerNames[0],
		}
		if !b.ListenerProtocols[name].TLS() || !l.served && !l.dialed {
			continue
		}
		l.static = b.SSL.Of(name, b.ListenerProtocols[name])
		first, err := l.load(l.static)
		if err != nil {
			return nil, fmt.Errorf("listener %s: %w", name, err)
		}
		l.wanted = l.static
		l.loaded.Store(first)
		k.listeners = append(k.listeners, l)
		k.advise(l, b)
	}
	return k, nil
}

// advise warns of what will fail later, and in somebody else's log.
func (k *Keyring) advise(l *listener, b *config.Broker) {
	now := l.loaded.Load()
	if err := l.checkMutual(now); err != nil {
		k.logger.Warn("Nodes with this configuration do not trust each other", "listener", l.name, "error", err,
			"hint", "set ssl.truststore.location to the authority's certificate; a node's own must be valid now, and for serverAuth and clientAuth")
	}
	if l.served && len(now.Trusted()) == 0 && now.Server().ClientAuth != tls.NoClientCert {
		k.logger.Warn("Clients are let in with a certificate of any authority that this machine trusts", "listener", l.name,
			"hint", "set ssl.truststore.location to the authorities of your clients")
	}
	for _, a := range slices.Concat(b.AdvertisedListeners, b.AdvertisedControllerListeners) {
		if a.Name != l.name || !l.served || l.static[identification] == "" {
			continue
		}
		if err := ssl.CheckHost(now.Own()[0], a.Host); err != nil {
			k.logger.Warn("The certificate does not name the advertised host: clients will refuse it", "listener", l.name, "error", err,
				"hint", "have one issued for "+a.Host+", or change advertised.listeners")
		}
	}
}

const identification = "ssl.endpoint.identification.algorithm"

// Context returns the way to a listener's certificates as they are at each call; nil without TLS.
func (k *Keyring) Context(name string) func() *ssl.Context {
	if l := k.find(name); l != nil {
		return func() *ssl.Context { return l.loaded.Load().Context }
	}
	return nil
}

func (k *Keyring) find(name string) *listener {
	if i := slices.IndexFunc(k.listeners, func(l *listener) bool { return l.name == name }); i >= 0 {
		return k.listeners[i]
	}
	return nil
}

// Dial is net.Dialer.DialContext.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Dialer returns the way to other nodes' listeners of that name: plain itself, which may be nil for
// TCP, or TLS over it.
func (k *Keyring) Dialer(name string, plain Dial) Dial {
	return k.dialer(name, plain, func(c *ssl.Context) *ssl.Context { return c })
}

// AnonymousDialer is Dialer without the node's certificate: for connections on behalf of others,
// who must not get its rights.
func (k *Keyring) AnonymousDialer(name string, plain Dial) Dial {
	return k.dialer(name, plain, (*ssl.Context).Anonymous)
}

func (k *Keyring) dialer(name string, plain Dial, as func(*ssl.Context) *ssl.Context) Dial {
	if plain == nil {
		plain = new(net.Dialer).DialContext
	}
	l := k.find(name)
	if l == nil {
		return plain
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		raw, err := plain(ctx, network, address)
		if err != nil {
			return nil, err
		}
		now := l.loaded.Load()
		of := (*ssl.Context).ClientOf
		if now.keys[identification] == "" {
			of = (*ssl.Context).ClientOfAnyName
		}
		host, _, _ := net.SplitHostPort(address) // It has been dialed.
		conn := tls.Client(readAhead{raw, bufio.NewReaderSize(raw, readAheadBytes)}, of(as(now.Context), host))
		if err := conn.HandshakeContext(ctx); err != nil {
			_ = raw.Close()
			if ctx.Err() == nil {
				k.logger.Warn("SSL handshake with another node failed", "listener", name, "address", loglimit.Source(address), "error", err, "hint", ssl.Hint(err))
			}
			return nil, fmt.Errorf("%w with %s: %w", ssl.ErrHandshake, address, err)
		}
		return abrupt{conn}, nil
	}
}

const readAheadBytes = 64 << 10

// readAhead brings several records of TLS with one system call.
type readAhead struct {
	net.Conn
	reader *bufio.Reader
}

func (r readAhead) Read(b []byte) (int, error) { return r.reader.Read(b) }

// abrupt closes without close_notify, for which a node that does not read would be waited for.
// Frames tell by themselves whether they are whole.
type abrupt struct{ *tls.Conn }

func (a abrupt) Close() error { return a.NetConn().Close() }

// Check says why the node could not go on with that configuration; nil if it could. As in Kafka,
// files that were replaced are read at once, and judged if altered names a key of their listener.
func (k *Keyring) Check(b *config.Broker, altered []string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, l := range k.listeners {
		keys, prefix := l.keysOf(b), "listener.name."+strings.ToLower(l.name)+".ssl."
		if maps.Equal(keys, l.wanted) && !slices.ContainsFunc(altered, func(key string) bool { return strings.HasPrefix(key, prefix) }) {
			continue
		}
		if _, err := l.renew(keys); err != nil {
			return fmt.Errorf("listener %s: %w", l.name, err)
		}
		k.refreshLocked(l)
	}
	return nil
}

// Follow takes over a configuration of the metadata.
//
// Differs from Kafka: dynamic values of ssl.client.auth, ssl.enabled.protocols and
// ssl.cipher.suites hold for new connections, where Kafka takes them and goes on as before.
func (k *Keyring) Follow(b *config.Broker) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, l := range k.listeners {
		l.wanted = l.keysOf(b)
		k.refreshLocked(l)
	}
}

// Run looks after files and expiry until ctx ends.
//
// Differs from Kafka: a store that is replaced under its name is noticed within five seconds.
func (k *Keyring) Run(ctx context.Context) error {
	for warned := (time.Time{}); len(k.listeners) > 0; {
		if time.Since(warned) >= warnInterval {
			warned = time.Now()
			k.warnOfExpiry(warned)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-k.reloaded:
		case <-time.After(lookInterval):
		}
		k.mu.Lock()
		for _, l := range k.listeners {
			k.refreshLocked(l)
		}
		k.mu.Unlock()
		for _, l := range k.listeners {
			if l.trustChanged.Swap(false) && k.TrustChanged != nil {
				k.TrustChanged(l.name)
			}
		}
	}
	return nil
}

func (k *Keyring) refreshLocked(l *listener) {
	load := l.renew
	switch now := l.loaded.Load(); {
	case !maps.Equal(now.keys, l.wanted):
		load = l.load // Check has judged them, maybe in an earlier life of the node.
	case !now.Stale():
		l.refusal = ""
		return
	}
	next, err := load(l.wanted)
	if err == nil {
		if !l.loaded.Swap(next).SameTrust(next.Context) {
			l.trustChanged.Store(true)
			select {
			case k.reloaded <- struct{}{}:
			default:
			}
		}
		l.refusal = ""
		k.logger.Info("Loaded new key and trust stores for new connections", "listener", l.name)
	} else if err.Error() != l.refusal {
		l.refusal = err.Error()
		k.logger.Warn("A changed key or trust store cannot be used: the one before stays", "listener", l.name, "error", err,
			"hint", "mend or restore it before the node is started again")
	}
}

// keysOf returns the listener's keys. Those that are not dynamic do not become so by its prefix.
func (l *listener) keysOf(b *config.Broker) map[string]string {
	keys := b.SSL.Of(l.name, b.ListenerProtocols[l.name])
	for name := range keys {
		if key, _ := config.BrokerKeys().Lookup(name); key.Dynamic == config.ReadOnly {
			keys[name] = l.static[name]
		}
	}
	return keys
}

func (l *listener) load(keys map[string]string) (*loaded, error) {
	c, err := ssl.Load(func(key string) string { return keys[key] })
	if err != nil {
		return nil, err
	}
	if l.served && len(c.Own()) == 0 {
		return nil, errors.New("it uses SSL, and there is no key store: set ssl.keystore.location; moldau certs makes one")
	}
	return &loaded{c, keys}, nil
}

// renew loads what may take the place of that which is in use.
func (l *listener) renew(keys map[string]string) (*loaded, error) {
	next, err := l.load(keys)
	if err != nil {
		return nil, err
	}
	now := l.loaded.Load()
	allowed := ssl.Changes{Name: strings.EqualFold(keys["ssl.allow.dn.changes"], "true"), AlternativeNames: strings.EqualFold(keys["ssl.allow.san.changes"], "true")}
	if err = now.CheckRenewal(next.Context, allowed, time.Now()); err == nil && l.checkMutual(now) == nil {
		err = l.checkMutual(next)
	}
	return next, err
}

func (l *listener) checkMutual(c *loaded) error {
	if l.served && l.dialed {
		return c.CheckMutual()
	}
	return nil
}
