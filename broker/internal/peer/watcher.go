package peer

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync"
	"syscall"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// How a Watcher finds out. Three refusals in a tenth of a second are no listener that is opened
// again, and no rule of a firewall that is being replaced.
const (
	refusalsOfTheDead = 3
	refusalPause      = 50 * time.Millisecond
	// A listener that stays down is probed at intervals of this fraction of its downtime.
	downtimePerPause = 10
	// firstPause is before a process that was not reached, or closed its connection at once, is
	// tried again, watchBackoffMax the longest such pause.
	firstPause        = 5 * time.Millisecond
	watchBackoffMax   = 30 * time.Second
	watchSetupTimeout = 2 * time.Second
	// maxDoubt is how long clients wait for leaders that do not come.
	maxDoubt = 3 * time.Second
	// restartTime is how long the next process may take to register, an election included.
	restartTime = 5 * time.Second
	// steadyConnection is how long a connection has to last for its end to be news.
	steadyConnection = time.Second
)

// Process is one life of a node: its broker in one registration, or its controller.
type Process struct {
	Node kafka.NodeID
	// BrokerEpoch is that of the broker's registration, NoBrokerEpoch for the node's controller.
	BrokerEpoch kafka.BrokerEpoch
}

// NoBrokerEpoch is the epoch of a process that is meant as a controller.
const NoBrokerEpoch kafka.BrokerEpoch = -1

// Watcher notices at once when the listener of another node goes down. It keeps an idle connection to each listener.
// When a process ends, the operating system closes that connection and refuses new ones. A proxy in front of the
// listener accepts new connections and closes them immediately, which also counts as a refusal. A listener is down if
// it was reached before and then refuses several connections in a row at the same address.
//
// A listener that is down does not prove that its process has ended, because a proxy that restarts looks the same.
// The caller needs Inbound to tell the two apart. A lost machine, lost packets and a listener that was never reached
// are left to the session timeout.
type Watcher struct {
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	// down is called repeatedly while the listener of a followed process is down.
	down func(ctx context.Context, p Process)

	ctx     context.Context // The watcher's life.
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // Guards the fields below.
	watched map[Process]watch
	// doubted are the brokers whose connection has just ended, since when; changed is closed
	// when one is in doubt no more, and replaced.
	doubted map[Process]time.Time
	changed chan struct{}
}

type watch struct {
	address string
	cancel  context.CancelFunc
	ended   time.Time // When its connection last did.
}

// NewWatcher returns a Watcher that follows nobody yet. Dial is that of net.Dialer if it is nil.
func NewWatcher(
	dial func(ctx context.Context, network, address string) (net.Conn, error),
	down func(ctx context.Context, p Process),
) *Watcher {
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	w := &Watcher{
		dial: dial, down: down,
		watched: map[Process]watch{}, doubted: map[Process]time.Time{}, changed: make(chan struct{}),
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w
}

// Follow says which processes there are, and where. It does not block.
func (w *Watcher) Follow(addresses map[Process]string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() != nil {
		return
	}
	for p, old := range w.watched {
		if addresses[p] != old.address {
			old.cancel()
			delete(w.watched, p)
			w.trustLocked(p)
		}
	}
	for p, address := range addresses {
		if _, known := w.watched[p]; known {
			continue
		}
		ctx, cancel := context.WithCancel(w.ctx)
		w.watched[p] = watch{address: address, cancel: cancel}
		w.running.Go(func() { w.watch(ctx, p, address) })
	}
}

// Settle waits while a broker that may just have died is relevant to the caller. It returns when each such broker has
// been reached again or is no longer followed, which means that its partitions have new leaders. It waits at most
// until maxDoubt after the broker's connection ended. While no broker is in doubt, relevant is not called.
func (w *Watcher) Settle(ctx context.Context, relevant func(broker kafka.NodeID) bool) {
	for {
		w.mu.Lock()
		var doubted map[Process]time.Time
		if len(w.doubted) > 0 {
			doubted = maps.Clone(w.doubted)
		}
		changed := w.changed
		w.mu.Unlock()
		until := time.Now()
		for p, since := range doubted {
			if end := since.Add(maxDoubt); end.After(until) && relevant(p.Node) {
				until = end
			}
		}
		left := time.Until(until)
		if left <= 0 {
			return
		}
		timer := time.NewTimer(left)
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// HungUp reports whether the connection to a process has ended a moment ago. Whoever takes
// connections there now may be the next one, started too soon for anybody to be refused.
func (w *Watcher) HungUp(p Process) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.watched[p].ended) < restartTime
}

// doubt notes that the connection of a process has ended.
func (w *Watcher) doubt(ctx context.Context, p Process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if watched, ok := w.watched[p]; ok && ctx.Err() == nil {
		watched.ended = time.Now()
		w.watched[p] = watched
	}
	if _, doubted := w.doubted[p]; !doubted && ctx.Err() == nil && p.BrokerEpoch != NoBrokerEpoch {
		w.doubted[p] = time.Now()
	}
}

func (w *Watcher) trust(p Process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trustLocked(p)
}

func (w *Watcher) trustLocked(p Process) {
	if _, doubted := w.doubted[p]; doubted {
		delete(w.doubted, p)
		close(w.changed)
		w.changed = make(chan struct{})
	}
}

// Close ends all connections.
func (w *Watcher) Close() {
	w.mu.Lock()
	w.cancel()
	w.mu.Unlock()
	w.running.Wait()
}

// watch lives as long as the process is followed.
func (w *Watcher) watch(ctx context.Context, p Process, address string) {
	at, reached, refusals, wait := address, false, 0, firstPause
	var firstRefusal time.Time
	for {
		dialing, cancel := context.WithTimeout(ctx, watchSetupTimeout)
		conn, err := w.dial(dialing, "tcp", at)
		cancel()
		var held time.Duration
		if err == nil {
			reached, at = true, conn.RemoteAddr().String() // The name may lead elsewhere later.
			held = w.hold(ctx, p, conn)
		}
		switch {
		case ctx.Err() != nil:
			return
		case held >= steadyConnection:
			refusals, wait = 0, firstPause
			continue
		case held >= refusalPause:
			refusals, wait = 0, min(2*wait, watchBackoffMax)
		case err == nil, reached && errors.Is(err, syscall.ECONNREFUSED):
			if refusals++; refusals == 1 {
				firstRefusal = time.Now()
			}
			if refusals >= refusalsOfTheDead {
				w.down(ctx, p)
				at = address // It may come back elsewhere.
			}
			// It is needed for a moment only, and a controller may be away for days.
			wait = min(max(refusalPause, time.Since(firstRefusal)/downtimePerPause), watchBackoffMax)
		case reached && errors.Is(err, syscall.ECONNRESET): // The listener was closed meanwhile.
			wait = firstPause
		default:
			w.trust(p) // Or rather: nothing is known.
			at, refusals, wait = address, 0, min(2*wait, watchBackoffMax)
		}
		if pause.For(ctx, wait) != nil {
			return
		}
	}
}

// hold keeps a connection until it ends, and returns how long it lasted. The process is trusted only after
// refusalPause, because a process that is exiting, or its proxy, may still accept connections.
func (w *Watcher) hold(ctx context.Context, p Process, conn net.Conn) time.Duration {
	began := time.Now()
	lives := time.AfterFunc(refusalPause, func() { w.trust(p) })
	awaitEnd(ctx, conn)
	lives.Stop()
	w.doubt(ctx, p)
	return time.Since(began)
}

// awaitEnd returns when the other side has closed the connection, or ctx has ended.
func awaitEnd(ctx context.Context, conn net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(past) })
	defer stop()
	var ignored [64]byte
	for {
		if _, err := conn.Read(ignored[:]); err != nil {
			_ = conn.Close()
			return
		}
	}
}
