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
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/ssl"
)

// pollInterval is how often the store files are checked for changes.
const pollInterval = 5 * time.Second

// Keyring holds the key stores and trust stores of a node's TLS listeners. It is safe for concurrent use.
type Keyring struct {
	// TrustChanged, if not nil, is called by Run after the trust store of a listener has changed. Set it before Run.
	TrustChanged func(listener string)

	logger *slog.Logger
	// listeners holds an immutable slice. Only a holder of mu may replace it.
	listeners atomicptr.Of[[]*listener]
	// reloaded wakes Run after a trust store has changed or a listener was added. Its capacity is 1.
	reloaded chan struct{}
	// mu is held while stores are loaded. It also guards the configs and lastError fields of each listener.
	mu sync.Mutex
	// config is the latest configuration of the node.
	config *config.Broker
}

// listener is the TLS state for one listener name.
type listener struct {
	name string
	// served indicates that this node has a listener with this name. dialed indicates that it connects to other nodes
	// on a listener with this name.
	served, dialed bool
	static         map[string]string // static holds the listener's ssl.* configs when it was opened.
	loaded         atomicptr.Of[loadedStores]
	// trustChanged is true if the listener's trust store has changed and the TrustChanged callback has not been called
	// yet.
	trustChanged atomic.Bool

	// Keyring.mu guards the following fields.
	configs map[string]string // configs holds the listener's current ssl.* configs.
	// lastError is the last error from loading the stores. It is kept so that the error is logged only once.
	lastError string
}

type loadedStores struct {
	context *ssl.Context
	keys    map[string]string
}

// Open loads the stores of all TLS listeners. It reads no files if the node does not use TLS.
//
// Differs from Kafka: a node with a TLS listener and no key store does not start.
func Open(b *config.Broker, logger *slog.Logger) (*Keyring, error) {
	k := &Keyring{logger: logger, reloaded: make(chan struct{}, 1), config: b}
	var all []*listener
	for _, name := range sorts.SortedKeys(b.ListenerProtocols) {
		isDialedByBroker := b.IsBroker && name == b.InterBrokerListener
		l := &listener{
			name:   name,
			served: slices.ContainsFunc(b.Listeners, func(l config.Listener) bool { return l.Name == name }),
			dialed: isDialedByBroker || name == b.ControllerListenerNames[0],
		}
		isUsed := l.served || l.dialed
		if !b.ListenerProtocols[name].TLS() || !isUsed {
			continue
		}
		if err := l.open(b); err != nil {
			return nil, err
		}
		all = append(all, l)
		k.warnAboutConfig(l, b)
	}
	atomicptr.Store(&k.listeners, &all)
	return k, nil
}

// open loads the listener's first stores.
func (l *listener) open(b *config.Broker) error {
	l.static = b.SSL.ForListener(l.name, b.ListenerProtocols[l.name])
	first, err := l.load(l.static)
	if err != nil {
		return fmt.Errorf("listener %s: %w", l.name, err)
	}
	l.configs = l.static
	atomicptr.Store(&l.loaded, first)
	return nil
}

func (k *Keyring) all() []*listener { return *atomicptr.Load(&k.listeners) }

// CheckListener returns the error that AddListener would return.
func (*Keyring) CheckListener(b *config.Broker, added config.Listener) error {
	if !added.SecurityProtocol.TLS() {
		return nil
	}
	return (&listener{name: added.Name, served: true}).open(b)
}

// AddListener loads the stores of a listener that is opened while the node runs. It does nothing if the listener does
// not use TLS. Follow must already have been called with b, unless b is the configuration of Open.
func (k *Keyring) AddListener(b *config.Broker, added config.Listener) error {
	if !added.SecurityProtocol.TLS() {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	l := &listener{name: added.Name, served: true}
	if err := l.open(b); err != nil {
		return err
	}
	k.warnAboutConfig(l, b)
	k.followLocked(l) // The configuration may have changed since the caller has read b.
	atomicptr.Store(&k.listeners, new(slices.Concat(k.all(), []*listener{l})))
	k.wake()
	return nil
}

// RemoveListener forgets the stores of a listener. The functions that Context has returned remain usable.
func (k *Keyring) RemoveListener(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(k.all()), func(l *listener) bool { return l.name == name })
	atomicptr.Store(&k.listeners, &others)
}

func (k *Keyring) wake() {
	select {
	case k.reloaded <- struct{}{}:
	default:
	}
}

// warnAboutConfig logs configuration problems that would otherwise show up only later, in the logs of clients or other
// nodes.
func (k *Keyring) warnAboutConfig(l *listener, b *config.Broker) {
	now := atomicptr.Load(&l.loaded)
	if err := l.checkMutualTrust(now); err != nil {
		k.logger.Warn("Nodes with this configuration do not trust each other", "listener", l.name, "error", err,
			"hint", "set ssl.truststore.location to the CA certificate; "+
				"the node's certificate must be currently valid and allow serverAuth and clientAuth")
	}
	for _, a := range slices.Concat(b.AdvertisedListeners, b.AdvertisedControllerListeners) {
		if a.Name != l.name || !l.served || l.static[identification] == "" {
			continue
		}
		if err := ssl.CheckHost(now.context.KeyStoreCertificates()[0], a.Host); err != nil {
			k.logger.Warn("The certificate does not match the advertised host; clients will reject it",
				"listener", l.name, "error", err,
				"hint", "issue a certificate for "+a.Host+", or change advertised.listeners")
		}
	}
}

const identification = "ssl.endpoint.identification.algorithm"

// Context returns a function that returns the current TLS context of a listener. It returns nil if the listener does
// not use TLS.
func (k *Keyring) Context(name string) func() *ssl.Context {
	if l := k.find(name); l != nil {
		return func() *ssl.Context { return atomicptr.Load(&l.loaded).context }
	}
	return nil
}

func (k *Keyring) find(name string) *listener {
	for _, l := range k.all() {
		if l.name == name {
			return l
		}
	}
	return nil
}

// Dial is a function with the signature of net.Dialer.DialContext.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Dialer returns a function that connects to the named listener of other nodes. It adds TLS on top of plain if the
// listener uses TLS. If plain is nil, TCP is used.
func (k *Keyring) Dialer(name string, plain Dial) Dial {
	return k.dialer(name, plain, func(c *ssl.Context) *ssl.Context { return c })
}

// AnonymousDialer is like Dialer, but does not present the node's certificate. It is for connections on behalf of
// clients, which must not get the node's permissions.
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
		now := atomicptr.Load(&l.loaded)
		of := (*ssl.Context).ClientForHost
		if now.keys[identification] == "" {
			of = (*ssl.Context).ClientWithoutHostCheck
		}
		// Ignore the error, because the address was just dialed successfully and is therefore valid.
		host, _, _ := net.SplitHostPort(address)
		conn := tls.Client(readAhead{raw, bufio.NewReaderSize(raw, readAheadBytes)}, of(as(now.context), host))
		if err := conn.HandshakeContext(ctx); err != nil {
			_ = raw.Close()
			switch {
			case ctx.Err() != nil:
			case ssl.IsDisconnect(err):
				k.logger.Info("Another node closed the connection during the SSL handshake",
					"listener", name, "address", loglimit.Source(address), "error", err, "hint", ssl.Hint(err))
			default:
				k.logger.Warn("SSL handshake with another node failed",
					"listener", name, "address", loglimit.Source(address), "error", err, "hint", ssl.Hint(err))
			}
			return nil, fmt.Errorf("%w with %s: %w", ssl.ErrHandshake, address, err)
		}
		return noNotifyConn{conn}, nil
	}
}

const readAheadBytes = 64 << 10

// readAhead buffers reads, so that one system call can fetch several TLS records.
type readAhead struct {
	net.Conn
	reader *bufio.Reader
}

func (r readAhead) Read(b []byte) (int, error) { return r.reader.Read(b) }

// noNotifyConn is a TLS connection that closes without sending close_notify, which could block on a peer that is not
// reading. Kafka frames have a length prefix, so the peer still detects truncation.
type noNotifyConn struct{ *tls.Conn }

func (a noNotifyConn) Close() error { return a.NetConn().Close() }

// Check returns an error if the node cannot use the stores of a new configuration. As in Kafka, if altered includes an
// ssl.* key of a listener, its store files are reloaded and validated immediately.
func (k *Keyring) Check(b *config.Broker, altered []string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, l := range k.all() {
		if l.isRemovedIn(b) {
			continue
		}
		keys := l.sslConfigs(b)
		prefix := "listener.name." + strings.ToLower(l.name) + ".ssl."
		if maps.Equal(keys, l.configs) &&
			!slices.ContainsFunc(altered, func(key string) bool { return strings.HasPrefix(key, prefix) }) {
			continue
		}
		if _, err := l.loadReplacement(keys); err != nil {
			return fmt.Errorf("listener %s: %w", l.name, err)
		}
		k.refreshLocked(l)
	}
	return nil
}

// Follow applies a new dynamic broker configuration.
//
// Differs from Kafka: dynamic values of ssl.client.auth, ssl.enabled.protocols and ssl.cipher.suites apply to new
// connections. Kafka accepts such changes but ignores them.
func (k *Keyring) Follow(b *config.Broker) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.config = b
	for _, l := range k.all() {
		k.followLocked(l)
	}
}

// followLocked applies the latest configuration to a listener. A removed listener keeps its settings until it is
// closed, because the remaining ones might no longer require a client certificate.
func (k *Keyring) followLocked(l *listener) {
	if !l.isRemovedIn(k.config) {
		l.configs = l.sslConfigs(k.config)
		k.refreshLocked(l)
	}
}

func (l *listener) isRemovedIn(b *config.Broker) bool {
	return l.served && !slices.ContainsFunc(b.Listeners, func(other config.Listener) bool {
		return other.Name == l.name && other.SecurityProtocol.TLS()
	})
}

// Run reloads changed store files and warns about expiring certificates until ctx is canceled.
//
// Differs from Kafka: a key store or trust store file that is replaced in place is reloaded within five seconds.
func (k *Keyring) Run(ctx context.Context) error {
	var warned time.Time
	for {
		if time.Since(warned) >= warnInterval {
			warned = time.Now()
			k.warnOfExpiry(warned)
		}
		var poll <-chan time.Time
		if len(k.all()) > 0 {
			poll = time.After(pollInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-k.reloaded:
		case <-poll:
		}
		k.mu.Lock()
		for _, l := range k.all() {
			k.refreshLocked(l)
		}
		k.mu.Unlock()
		for _, l := range k.all() {
			if l.trustChanged.Swap(false) && k.TrustChanged != nil {
				k.TrustChanged(l.name)
			}
		}
	}
}

func (k *Keyring) refreshLocked(l *listener) {
	load := l.loadReplacement
	switch now := atomicptr.Load(&l.loaded); {
	case !maps.Equal(now.keys, l.configs):
		// Load the new key store and trust store without checking that they are compatible with the current ones. That
		// check already ran when the dynamic config was altered.
		load = l.load
	case !now.context.IsStale():
		l.lastError = ""
		return
	}
	next, err := load(l.configs)
	if err == nil {
		if !atomicptr.Swap(&l.loaded, next).context.HasSameTrustStore(next.context) {
			l.trustChanged.Store(true)
			k.wake()
		}
		l.lastError = ""
		k.logger.Info("Loaded new key and trust stores for new connections", "listener", l.name)
	} else if err.Error() != l.lastError {
		l.lastError = err.Error()
		k.logger.Warn("Cannot use a changed key store or trust store; keeping the previous one",
			"listener", l.name, "error", err,
			"hint", "fix or restore the store before restarting the node")
	}
}

// sslConfigs returns the listener's ssl.* configs. Read-only configs keep their startup values, even if they were set
// with the listener prefix.
func (l *listener) sslConfigs(b *config.Broker) map[string]string {
	keys := b.SSL.ForListener(l.name, b.ListenerProtocols[l.name])
	for name := range keys {
		if key, ok := config.BrokerKeys().Lookup(name); ok && key.Dynamic == config.ReadOnly {
			keys[name] = l.static[name]
		}
	}
	return keys
}

func (l *listener) load(keys map[string]string) (*loadedStores, error) {
	c, err := ssl.Load(func(key string) string { return keys[key] })
	if err != nil {
		return nil, err
	}
	if l.served && len(c.KeyStoreCertificates()) == 0 {
		return nil, errors.New("it uses SSL but has no key store: set ssl.keystore.location " +
			"(moldau certs can create a key store), or moldau.ssl.key.file and moldau.ssl.certificate.file")
	}
	if err := c.CheckClientAuth(); l.served && err != nil {
		return nil, err
	}
	return &loadedStores{c, keys}, nil
}

// loadReplacement loads the key store and trust store that the given ssl.* configs name, and checks that they may
// replace the listener's current stores.
func (l *listener) loadReplacement(keys map[string]string) (*loadedStores, error) {
	next, err := l.load(keys)
	if err != nil {
		return nil, err
	}
	now := atomicptr.Load(&l.loaded)
	allowed := ssl.AllowedChanges{
		Name:             strings.EqualFold(keys["ssl.allow.dn.changes"], "true"),
		AlternativeNames: strings.EqualFold(keys["ssl.allow.san.changes"], "true"),
	}
	if err = now.context.CheckRenewal(next.context, allowed, time.Now()); err == nil && l.checkMutualTrust(now) == nil {
		err = l.checkMutualTrust(next)
	}
	return next, err
}

func (l *listener) checkMutualTrust(c *loadedStores) error {
	if l.served && l.dialed {
		return c.context.CheckMutual()
	}
	return nil
}
