package listeners

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/config"
)

// reopenBackoff is the delay between the attempts to open a listener.
var reopenBackoff = backoff.Policy{Min: 100 * time.Millisecond, Max: 10 * time.Second}

// Security manages the TLS and SASL state of dynamic listeners.
type Security interface {
	// Check returns the error that Add would return, and changes nothing.
	Check(b *config.Broker, l config.Listener) error
	// Add prepares the authentication of a listener's clients. After an error, it has changed nothing.
	Add(b *config.Broker, l config.Listener) (network.TLS, error)
	// Remove discards the state of a listener that accepts no more connections.
	Remove(name string)
}

// DynamicOptions configures Dynamic.
type DynamicOptions struct {
	Static   *config.Static
	Security Security
	// Listen is the custom function for Open, or nil.
	Listen ListenFunc
	Logger *slog.Logger
}

// Dynamic opens and closes a broker's dynamic listeners (see config.Static.IsFixedListener), so that they match the
// current configuration. It is safe for concurrent use. It corresponds to Kafka's DynamicListenerConfig.
//
// A client is never accepted without its listener's authentication: Security.Add returns before the first Accept, and
// Security.Remove is called after the last one. A listener is advertised only while it is open.
//
// Differs from Kafka: a listener that was added dynamically cannot stop a broker or its start. If its port is in use
// or its key store is unreadable, the broker logs the error and keeps trying to open it.
type Dynamic struct {
	o       DynamicOptions
	config  atomic.Pointer[config.Broker]
	sockets atomic.Pointer[Set]
	wake    chan struct{} // wake makes Run compare the listeners with the configuration. Its capacity is 1.
	// failures holds the last error of each listener that cannot be opened, by name. Run replaces the whole map.
	failures atomic.Pointer[map[string]string]

	// open holds the open listeners by name. Only Run uses it.
	open map[string]*openListener
}

// openListener is a dynamic listener that accepts connections.
type openListener struct {
	config.Listener
	// settings holds the startup settings with which the listener was opened.
	settings map[string]string
	sockets  Set
	// cancel stops the goroutines in accepting, which then close the sockets.
	cancel    context.CancelFunc
	accepting sync.WaitGroup
}

// NewDynamic returns a Dynamic that follows the static configuration until Follow is called.
func NewDynamic(o DynamicOptions) *Dynamic {
	d := &Dynamic{o: o, wake: make(chan struct{}, 1), open: map[string]*openListener{}}
	d.failures.Store(new(map[string]string))
	d.config.Store(o.Static.Broker)
	d.sockets.Store(new(Set))
	return d
}

// Sockets returns the sockets of the dynamic listeners that are open.
func (d *Dynamic) Sockets() Set { return *d.sockets.Load() }

// Failures returns a sorted message for each configured listener that is invalid or cannot be opened.
func (d *Dynamic) Failures() []string {
	messages := slices.Collect(maps.Values(*d.failures.Load()))
	for _, err := range d.config.Load().ListenerErrors {
		messages = append(messages, err.Error())
	}
	sorts.Sort(messages)
	return messages
}

// Check returns an error if the broker cannot open a listener that the configuration next adds.
//
// Differs from Kafka: a change that adds a listener is rejected if the port is in use, or if the TLS or SASL settings
// do not work. Kafka stores the change and only logs the failure.
func (d *Dynamic) Check(ctx context.Context, next *config.Broker) error {
	current := d.config.Load().Listeners
	for _, l := range d.o.Static.DynamicListeners(next.Listeners) {
		if slices.ContainsFunc(current, func(c config.Listener) bool { return c.Name == l.Name }) {
			continue
		}
		if err := d.o.Security.Check(next, l); err != nil {
			return err
		}
		if d.hasPort(l.Port) {
			continue // The port may belong to a listener that this change removes.
		}
		sockets, err := d.listen(ctx, next, l)
		if err != nil {
			return err
		}
		sockets.Close()
	}
	return nil
}

func (d *Dynamic) hasPort(port int) bool {
	return slices.ContainsFunc(d.Sockets(), func(b Bound) bool {
		addr, err := netip.ParseAddrPort(b.Socket.Addr().String())
		return err == nil && int(addr.Port()) == port
	})
}

func (d *Dynamic) listen(ctx context.Context, b *config.Broker, l config.Listener) (Set, error) {
	sockets, err := Open(ctx, []config.Listener{l}, b.SocketListenBacklogSize, d.o.Listen)
	if err != nil {
		return nil, fmt.Errorf("listener %s: %w", l.Name, err)
	}
	return sockets, nil
}

// Follow sets the current configuration. It does not block.
func (d *Dynamic) Follow(b *config.Broker) {
	d.config.Store(b)
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// Run serves the dynamic listeners with server until ctx is done. After each attempt to apply the configuration, it
// calls advertise with the advertised addresses of the open listeners. When Run returns, the sockets are closed, but
// the server may still have their connections.
func (d *Dynamic) Run(ctx context.Context, server *network.Server, advertise func([]config.Listener)) {
	var retries backoff.Counter
	for {
		b := d.config.Load()
		d.closeOutdated(b, server)
		d.openMissing(ctx, b, server)
		advertise(d.advertised(b))
		var retry <-chan time.Time
		if len(*d.failures.Load()) > 0 {
			retry = time.After(retries.Next(reopenBackoff))
		} else {
			retries.Reset()
		}
		select {
		case <-d.wake:
		case <-retry:
		case <-ctx.Done():
			for _, l := range d.open {
				l.accepting.Wait()
			}
			return
		}
	}
}

// closeOutdated closes the listeners that b does not have in the form in which they were opened. The form can differ
// because Run may see a removal and a later addition as one change.
func (d *Dynamic) closeOutdated(b *config.Broker, server *network.Server) {
	for name, l := range d.open {
		if slices.Contains(b.Listeners, l.Listener) && maps.Equal(l.settings, b.ListenerStartupSettings(name)) {
			continue
		}
		l.cancel()
		l.accepting.Wait()
		server.CloseConnections(name)
		d.o.Security.Remove(name)
		delete(d.open, name)
		d.publishSockets()
		d.o.Logger.Info("Closed a listener", "listener", name)
	}
}

func (d *Dynamic) openMissing(ctx context.Context, b *config.Broker, server *network.Server) {
	logged, failures := *d.failures.Load(), map[string]string{}
	for _, l := range d.o.Static.DynamicListeners(b.Listeners) {
		if d.open[l.Name] != nil {
			continue
		}
		if err := d.start(ctx, b, l, server); err != nil && ctx.Err() == nil {
			failures[l.Name] = err.Error()
			if logged[l.Name] != err.Error() {
				d.o.Logger.Error("Cannot open a listener; the broker runs without it and keeps trying",
					"listener", l.Name, "error", err,
					"hint", "fix the cause, or remove the listener from the dynamic value of listeners")
			}
		}
	}
	d.failures.Store(&failures)
}

func (d *Dynamic) start(ctx context.Context, b *config.Broker, l config.Listener, server *network.Server) error {
	sockets, err := d.listen(ctx, b, l)
	if err != nil {
		return err
	}
	tls, err := d.o.Security.Add(b, l)
	if err != nil {
		sockets.Close()
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	open := &openListener{Listener: l, settings: b.ListenerStartupSettings(l.Name), sockets: sockets, cancel: cancel}
	for _, bound := range sockets {
		open.accepting.Go(func() {
			if err := server.ServeUntil(ctx, bound.Socket, l.Name, tls); ctx.Err() == nil {
				d.o.Logger.Error("A listener no longer accepts connections", "listener", l.Name, "error", err,
					"hint", "remove the listener from the dynamic value of listeners, and add it again")
			}
		})
	}
	d.open[l.Name] = open
	d.publishSockets()
	d.o.Logger.Info("Opened a listener", "listener", l.Name, "protocol", l.SecurityProtocol.String(),
		"addresses", sockets.URLs())
	return nil
}

func (d *Dynamic) publishSockets() {
	var all Set
	for _, name := range sorts.SortedKeys(d.open) {
		all = append(all, d.open[name].sockets...)
	}
	d.sockets.Store(&all)
}

// advertised returns the advertised addresses of the open listeners.
func (d *Dynamic) advertised(b *config.Broker) []config.Listener {
	return slices.DeleteFunc(d.Sockets().Resolve(b.AdvertisedListeners), func(l config.Listener) bool {
		return d.open[l.Name] == nil
	})
}
