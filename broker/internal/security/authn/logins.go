package authn

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/ssl"
)

// Options are what Logins needs.
type Options struct {
	// Config is the one that the node has started with.
	Config *config.Broker
	// Image returns the metadata, with SCRAM's users and the delegation tokens. It is asked at each login.
	Image func() *metadata.Image
	// TLS returns the current certificates of a listener that uses TLS.
	TLS    func(listener string) *ssl.Context
	Logger *slog.Logger
	// Observe is told of each Event, on the goroutine of its connection. It must not block.
	Observe func(Event)
}

// Event is a login that has succeeded or failed, or a session that has run out.
type Event struct {
	Conn     *network.Conn
	ClientID string
	// Mechanism is empty if the client has not chosen one of the listener's.
	Mechanism string
	// Principal is who the client is, or beside Err claims to be; empty if it has not said.
	Principal string
	// Again tells that the client had logged in before, and Legacy that it is too old to learn when it
	// has to (KIP-368).
	Again, Legacy bool
	// Err is nil, ErrExpired, or a *sasl.Refusal.
	Err error
}

// errPasswordChanged is why a connection is closed when it sends a delegation token request.
var errPasswordChanged = errors.New("the user's password has changed since this connection logged in: " +
	"the client must reconnect with the current password to manage delegation tokens")

// ErrExpired is the Event of a connection that is closed for a request after the end of its session.
var ErrExpired = errors.New("the client has not logged in again before its token's end or connections.max.reauth.ms: " +
	"upgrade it to one that does (Kafka 2.2, librdkafka 2.2), and see that it renews tokens in time")

// Logins are those at the listeners of one node, and its own at others. It is safe for concurrent use.
type Logins struct {
	o         Options
	listeners []*listener
	replays   sasl.Replays
	sessions  sessions
	// own lists how this node authenticates at other nodes, for each listener that it connects to.
	own []ownLogin
	// AtBrokers and AtControllers are how the node logs in there; nil where there is no SASL.
	AtBrokers, AtControllers sasl.Client
}

type listener struct {
	config.Listener
	settings      config.SASL
	forController bool
	mechanisms    map[string]*mechanism
}

type mechanism struct {
	name      string
	server    sasl.Server
	maxReauth time.Duration
}

// Open reads the files that the settings name. The error has all that is wrong, each with its hint.
func Open(o Options) (*Logins, error) {
	b, all := o.Config, &Logins{o: o, sessions: sessions{image: o.Image, logger: o.Logger}}
	var errs []error
	for _, l := range b.Listeners {
		if l.SecurityProtocol.SASL() && all.listener(l.Name) == nil {
			errs = append(errs, all.openListener(l))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	all.AtControllers = all.openClient(b.ControllerListenerNames[0], b.SASL.ControllerMechanism, "sasl.mechanism.controller.protocol")
	if b.IsBroker {
		all.AtBrokers = all.openClient(b.InterBrokerListener, b.SASL.InterBrokerMechanism, "sasl.mechanism.inter.broker.protocol")
	}
	return all, nil
}

func (all *Logins) openListener(configured config.Listener) (err error) {
	b := all.o.Config
	l := &listener{Listener: configured, forController: b.IsControllerListener(configured.Name), mechanisms: map[string]*mechanism{}}
	all.listeners = append(all.listeners, l)
	if l.settings, err = b.SASLOf(l.Name, ""); err != nil {
		return err
	}
	if len(l.settings.EnabledMechanisms) == 0 {
		return fmt.Errorf("nobody can log in at listener %s: set sasl.enabled.mechanisms to some of %s", l.Name, sasl.Mechanisms)
	}
	for _, name := range l.settings.EnabledMechanisms {
		if failure := all.openMechanism(l, name); failure != nil {
			err = errors.Join(err, fmt.Errorf("listener %s: %w", l.Name, failure))
		}
	}
	return err
}

func (all *Logins) openMechanism(l *listener, name string) error {
	settings, err := all.o.Config.SASLOf(l.Name, name)
	if err != nil {
		return err
	}
	server, err := sasl.OpenServer(sasl.Options{SASL: settings, Mechanism: name, Listener: l.Name, Replays: &all.replays},
		users{all.o.Image, all.o.Config.DelegationTokens.SecretKey, l.forController})
	if err != nil {
		return err
	}
	if sasl.Unsecured(server) {
		all.o.Logger.Warn("Anybody can log in as anybody: OAUTHBEARER takes tokens without a signature", "listener", l.Name,
			"hint", "unless this is a test, set sasl.oauthbearer.jwks.endpoint.url")
	}
	l.mechanisms[name] = &mechanism{name, server, settings.MaxReauth}
	return nil
}

// openClient does not keep the node from starting: one that is alone never logs in anywhere.
func (all *Logins) openClient(listener, mechanism, key string) (client sasl.Client) {
	if !all.o.Config.ListenerProtocols[strings.ToUpper(listener)].SASL() {
		all.own = append(all.own, ownLogin{listener: strings.ToUpper(listener)})
		return nil
	}
	settings, err := all.o.Config.SASLOf(listener, mechanism)
	if err == nil {
		options := sasl.Options{SASL: settings, Mechanism: mechanism, Listener: listener}
		all.own = append(all.own, ownLogin{mechanism: mechanism, username: options.Username()})
		client, err = sasl.OpenClient(options)
	}
	if err != nil {
		all.o.Logger.Warn("This node cannot log in at others", "listener", listener, key, mechanism, "error", err)
		return sasl.Failing(mechanism, err)
	}
	return client
}

func (all *Logins) listener(name string) *listener {
	for _, l := range all.listeners {
		if l.Name == name {
			return l
		}
	}
	return nil
}

// Guard is network.Options.Login.
func (all *Logins) Guard(conn *network.Conn, apis network.Handler) network.Handler {
	l := all.listener(conn.Listener)
	if l == nil {
		return apis
	}
	conn.SetFraming(network.Framing{MaxBytes: l.settings.MaxReceiveSize})
	return &conversation{logins: all, listener: l, apis: apis}
}
