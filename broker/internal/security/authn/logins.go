package authn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/saslconfig"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/ssl"
)

// Options configures Logins.
type Options struct {
	// Config is the configuration that the node started with.
	Config *config.Broker
	// Image returns the current metadata, which holds the SCRAM credentials and delegation tokens. It is called for
	// each login.
	Image func() *metadata.Image
	// TLS returns the current certificates of a listener, or nil if it does not use TLS.
	TLS    func(listener string) *ssl.Context
	Logger *slog.Logger
	// Observe is called with each Event, on the goroutine of the connection. It must not block.
	Observe func(Event)
	// RedeemTicket returns the principal of a ticket (ticket.go). It may block. If it is nil, tickets are rejected.
	RedeemTicket func(ctx context.Context, conn *network.Conn, ticket string) (principal string, err error)
}

// Event describes a successful login, a failed login or an expired session.
type Event struct {
	Conn     *network.Conn
	ClientID string
	// Mechanism is empty if the client has not chosen a mechanism that the listener supports.
	Mechanism string
	// Principal is the authenticated principal. If Err is set, it is the principal that the client claimed, which may
	// be empty.
	Principal string
	// Reauthentication indicates that the client had already authenticated on this connection. Legacy indicates that
	// the client is too old to support re-authentication (KIP-368).
	Reauthentication, Legacy bool
	// Err is nil, ErrExpired, or a *sasl.Rejection.
	Err error
}

// errPasswordChanged is the reason for closing a connection that sends a delegation token request after its password
// has changed.
var errPasswordChanged = errors.New("the user's password has changed since this connection logged in: " +
	"the client must reconnect with the current password to manage delegation tokens")

// ErrExpired is the Event.Err for a connection that is closed because it sent a request after its session had expired.
var ErrExpired = errors.New("the client did not re-authenticate before its token or connections.max.reauth.ms " +
	"expired: upgrade to a client that supports re-authentication (Kafka 2.2, librdkafka 2.2), and make sure that it " +
	"renews its tokens in time")

// Logins authenticates clients on the SASL listeners of one node, and holds the node's own SASL clients for connecting
// to other nodes. It is safe for concurrent use.
type Logins struct {
	o        Options
	opened   time.Time
	replays  sasl.ReplayCache
	sessions sessions
	// ticketsOnly is the inter-broker listener if it accepts tickets and does not use SASL, and nil otherwise.
	ticketsOnly *listener
	// nodeLogins describes how this node authenticates to other nodes, for each listener that it connects to.
	nodeLogins []nodeLogin
	// BrokerClient and ControllerClient are the SASL clients for connections to brokers and to controllers. Each is nil
	// if that listener does not use SASL.
	BrokerClient, ControllerClient sasl.Client
	// BrokerUser is the user of BrokerClient. It is empty if the mechanism takes no user name.
	BrokerUser string

	mu sync.RWMutex // mu guards listeners. No other lock is taken while it is held.
	// listeners holds the SASL listeners. Its elements are immutable.
	listeners []*listener
}

type listener struct {
	config.Listener
	settings      saslconfig.Settings
	forController bool
	mechanisms    map[string]*mechanism
}

type mechanism struct {
	name      string
	server    sasl.Server
	maxReauth time.Duration
}

// Open sets up the SASL listeners and reads the files that their settings refer to. The error lists every configuration
// problem, each with a hint.
func Open(o Options) (*Logins, error) {
	b := o.Config
	all := &Logins{o: o, opened: time.Now(), sessions: sessions{image: o.Image, logger: o.Logger}}
	var errs []error
	for _, l := range b.Listeners {
		errs = append(errs, all.AddListener(b, l))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if name := b.InterBrokerListener; b.IsBroker && o.RedeemTicket != nil && all.listener(name) == nil {
		all.ticketsOnly = &listener{Listener: config.Listener{Name: name}, mechanisms: map[string]*mechanism{}}
		all.ticketsOnly.acceptTickets()
	}
	all.ControllerClient, _ = all.openClient(b.ControllerListenerNames[0], b.SASL.ControllerMechanism,
		"sasl.mechanism.controller.protocol")
	if b.IsBroker {
		all.BrokerClient, all.BrokerUser = all.openClient(b.InterBrokerListener, b.SASL.InterBrokerMechanism,
			"sasl.mechanism.inter.broker.protocol")
	}
	return all, nil
}

// CheckListener returns the error that AddListener would return.
func (all *Logins) CheckListener(b *config.Broker, added config.Listener) error {
	if !added.SecurityProtocol.SASL() {
		return nil
	}
	_, err := all.openListener(b, added)
	return err
}

// AddListener sets up a listener with the SASL settings in b. It does nothing if the listener does not use SASL. Call
// it before the listener accepts a connection, because WrapHandler requires no login on an unknown listener.
func (all *Logins) AddListener(b *config.Broker, added config.Listener) error {
	if !added.SecurityProtocol.SASL() {
		return nil
	}
	l, err := all.openListener(b, added)
	if err != nil {
		return err
	}
	if l.mechanisms[sasl.GSSAPI] != nil && !l.SecurityProtocol.TLS() {
		// Only a login without TLS can be recorded. The limit has a cost for a client whose clock is slow.
		all.replays.RejectBefore(all.opened)
	}
	if b.IsBroker && all.o.RedeemTicket != nil && !l.forController {
		l.acceptTickets()
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	all.listeners = append(all.listeners, l)
	return nil
}

// RemoveListener forgets a listener. Call it only after the listener has accepted its last connection.
func (all *Logins) RemoveListener(name string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.listeners = slices.DeleteFunc(all.listeners, func(l *listener) bool { return l.Name == name })
}

func (all *Logins) openListener(b *config.Broker, configured config.Listener) (l *listener, err error) {
	l = &listener{
		Listener:      configured,
		forController: b.IsControllerListener(configured.Name),
		mechanisms:    map[string]*mechanism{},
	}
	if l.settings, err = b.SASLOf(l.Name, ""); err != nil {
		return nil, err
	}
	if len(l.settings.EnabledMechanisms) == 0 {
		return nil, fmt.Errorf("listener %s has no SASL mechanism: set sasl.enabled.mechanisms to one or more of %s",
			l.Name, sasl.Mechanisms)
	}
	for _, name := range l.settings.EnabledMechanisms {
		if failure := all.openMechanism(b, l, name); failure != nil {
			err = errors.Join(err, fmt.Errorf("listener %s: %w", l.Name, failure))
		}
	}
	return l, err
}

func (all *Logins) openMechanism(b *config.Broker, l *listener, name string) error {
	settings, err := b.SASLOf(l.Name, name)
	if err != nil {
		return err
	}
	server, err := sasl.OpenServer(
		sasl.Options{Settings: settings, Mechanism: name, Listener: l.Name, ReplayCache: &all.replays},
		users{all.o.Image, all.o.Config.DelegationTokens.SecretKey, l.forController})
	if err != nil {
		return err
	}
	if sasl.IsUnsecured(server) {
		all.o.Logger.Warn("OAUTHBEARER accepts unsigned tokens, so any client can authenticate as any user",
			"listener", l.Name,
			"hint", "unless this is a test, set sasl.oauthbearer.jwks.endpoint.url")
	}
	l.mechanisms[name] = &mechanism{name, server, settings.MaxReauth}
	return nil
}

// openClient returns the SASL client for a listener of other nodes and its user name, or nil if that listener does not
// use SASL. A configuration error is only logged, because a single-node cluster never needs the client.
func (all *Logins) openClient(listener, mechanism, key string) (client sasl.Client, username string) {
	if !all.o.Config.ListenerProtocols[strings.ToUpper(listener)].SASL() {
		all.nodeLogins = append(all.nodeLogins, nodeLogin{listener: strings.ToUpper(listener)})
		return nil, ""
	}
	settings, err := all.o.Config.SASLOf(listener, mechanism)
	if err == nil {
		options := sasl.Options{Settings: settings, Mechanism: mechanism, Listener: listener}
		username = options.Username()
		all.nodeLogins = append(all.nodeLogins, nodeLogin{mechanism: mechanism, username: username})
		client, err = sasl.OpenClient(options)
	}
	if err != nil {
		all.o.Logger.Warn("This node cannot authenticate to other nodes",
			"listener", listener, key, mechanism, "error", err)
		return sasl.FailingClient(mechanism, err), username
	}
	return client, username
}

func (all *Logins) listener(name string) *listener {
	all.mu.RLock()
	defer all.mu.RUnlock()
	for _, l := range all.listeners {
		if l.Name == name {
			return l
		}
	}
	return nil
}

// HasPlainUser reports whether a user can log in with PLAIN on any listener.
func (all *Logins) HasPlainUser(user string) bool {
	all.mu.RLock()
	defer all.mu.RUnlock()
	for _, l := range all.listeners {
		if m := l.mechanisms[sasl.Plain]; m != nil && sasl.HasPlainUser(m.server, user) {
			return true
		}
	}
	return false
}

// WrapHandler returns the handler for a new connection, which requires SASL authentication if the listener uses SASL.
// It is used as network.Options.WrapHandler.
func (all *Logins) WrapHandler(conn *network.Conn, apis network.Handler) network.Handler {
	if l := all.ticketsOnly; l != nil && l.Name == conn.Listener {
		return &conversation{logins: all, listener: l, apis: apis, state: optional}
	}
	l := all.listener(conn.Listener)
	if l == nil {
		return apis
	}
	conn.SetFraming(network.Framing{MaxBytes: l.settings.MaxReceiveSize})
	return &conversation{logins: all, listener: l, apis: apis}
}
