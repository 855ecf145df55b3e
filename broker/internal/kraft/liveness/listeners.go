package liveness

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

const (
	// dialTimeout permits one retransmission of the TCP handshake.
	dialTimeout = 1500 * time.Millisecond
	// unreachableTime is how long all connection attempts must have failed before a listener has a symptom.
	unreachableTime = dialTimeout
	// redialPause is the pause between the attempts to reach a listener that was reachable before.
	redialPause = 250 * time.Millisecond
)

var (
	// keepAlive makes the kernel end a connection 2 s after the listener's last response. A lost probe
	// therefore causes a new connection, and no symptom.
	keepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 1}
	// quietBackoff applies to a listener that has never been reachable, or that closes its connections at once.
	quietBackoff = backoff.Policy{Min: redialPause, Max: time.Minute}
)

// endpoint identifies one listener of a broker.
type endpoint struct {
	broker            kafka.NodeID
	listener, address string
}

// listenerWatch finds the listeners of other brokers that have stopped being reachable. It keeps an idle connection to
// each, so the kernel's keep-alive probes do the work. It is safe for concurrent use.
type listenerWatch struct {
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
	running sync.WaitGroup

	mu      sync.Mutex // Guards the fields below.
	cancels map[endpoint]context.CancelFunc
	// reached holds the endpoints that were reachable before. It outlasts a restart of their brokers.
	reached map[endpoint]bool
	// failingSince holds the start of the first failed attempt, for the endpoints in reached.
	failingSince map[endpoint]time.Time
}

// neighbors returns the minWitnesses unfenced brokers that follow self in the order of their IDs, wrapping around. It
// returns nil if there are fewer.
func neighbors(self kafka.NodeID, image *metadata.Image) []*metadata.Broker {
	var before, after []*metadata.Broker
	for b := range image.Brokers() {
		switch {
		case b.Fenced || !b.Supports(extension.DemotionFeature):
		case b.ID < self:
			before = append(before, b)
		case b.ID > self:
			after = append(after, b)
		}
	}
	others := slices.Concat(after, before)
	if len(others) < minWitnesses {
		return nil
	}
	return others[:minWitnesses]
}

func endpointsOf(b *metadata.Broker) (endpoints []endpoint) {
	if b == nil {
		return nil
	}
	for _, e := range b.Endpoints {
		endpoints = append(endpoints, endpoint{b.ID, e.Name, kafka.HostPort(e.Host, e.Port)})
	}
	return endpoints
}

// follow watches the listeners of the neighbors of self. Each broker therefore has minWitnesses witnesses, whatever the
// size of the cluster. It does not block.
func (w *listenerWatch) follow(ctx context.Context, self kafka.NodeID, image *metadata.Image) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var endpoints []endpoint
	for _, b := range neighbors(self, image) {
		d, _ := image.Demotion(b.ID)
		for _, e := range endpointsOf(b) {
			endpoints = append(endpoints, e)
			if d.Cause == operations.CauseListener && d.Subject == e.listener {
				w.reached[e] = true // Witnesses have reached it, although this process may have started later.
			}
		}
	}
	maps.DeleteFunc(w.reached, func(e endpoint, _ bool) bool {
		return w.cancels[e] == nil && !slices.Contains(endpointsOf(image.Broker(e.broker)), e)
	})
	for e, cancel := range w.cancels {
		if !slices.Contains(endpoints, e) {
			cancel()
			delete(w.cancels, e)
			delete(w.failingSince, e)
		}
	}
	for _, e := range endpoints {
		if w.cancels[e] == nil {
			ctx, cancel := context.WithCancel(ctx)
			w.cancels[e] = cancel
			w.running.Go(func() { w.watch(ctx, e) })
		}
	}
}

// watch keeps a connection to an endpoint until ctx is done. An address that was never reachable has no symptom,
// because it may be meant only for clients in another network.
func (w *listenerWatch) watch(ctx context.Context, e endpoint) {
	var retries backoff.Counter
	for ctx.Err() == nil {
		began := time.Now()
		dialing, cancel := context.WithTimeout(ctx, dialTimeout)
		conn, err := w.dial(dialing, "tcp", e.address)
		cancel()
		isFailing := w.record(ctx, e, err, began)
		if err == nil {
			hold(ctx, conn)
		}
		switch {
		case err == nil && time.Since(began) >= time.Second:
			retries.Reset()
		case isFailing:
			_ = pause.For(ctx, redialPause)
		default:
			_ = retries.Wait(ctx, quietBackoff)
		}
	}
}

// record notes the result of a connection attempt, and reports whether an endpoint in w.reached has failed.
func (w *listenerWatch) record(ctx context.Context, e endpoint, err error, began time.Time) (isFailing bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case ctx.Err() != nil:
	case err == nil:
		w.reached[e] = true
		delete(w.failingSince, e)
	case w.reached[e]:
		w.failingSince[e] = cmp.Or(w.failingSince[e], began)
		return true
	}
	return false
}

// hold waits until the connection ends or ctx is done, and closes it.
func hold(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if tcp, ok := conn.(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive) // Without it, the fault is found only when the connection closes.
	}
	for ignored := make([]byte, 64); ; {
		if _, err := conn.Read(ignored); err != nil {
			return
		}
	}
}

// symptoms returns the unreachable listeners in no particular order, and reports whether any attempt has failed.
func (w *listenerWatch) symptoms() (symptoms []Symptom, isFailing bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for e, since := range w.failingSince {
		if age := time.Since(since); age >= unreachableTime {
			symptoms = append(symptoms,
				Symptom{Cause: operations.CauseListener, Node: e.broker, Subject: e.listener, Age: age})
		}
	}
	return symptoms, len(w.failingSince) > 0
}
