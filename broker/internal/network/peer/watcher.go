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

// These constants control the timing of a Watcher. It takes three refused connections within 100 ms to declare a
// listener down, so that a listener that is reopened or a firewall rule that is replaced is not mistaken for a failure.
const (
	refusalsUntilDown = 3
	refusalPause      = 50 * time.Millisecond
	// downtimePerPause controls how often the Watcher tries to reconnect to a listener that stays down. The delay
	// between attempts is the listener's downtime so far divided by this value.
	downtimePerPause = 10
	// firstPause is the delay before the first retry after a failed or short-lived connection. watchBackoffMax is the
	// longest delay.
	firstPause        = 5 * time.Millisecond
	watchBackoffMax   = 30 * time.Second
	watchSetupTimeout = 2 * time.Second
	// maxSuspectTime is the maximum time that AwaitFailover waits for new partition leaders after the connection to a
	// broker has closed.
	maxSuspectTime = 3 * time.Second
	// restartTime is how long a restarted broker may take to register, including a controller election.
	restartTime = 5 * time.Second
	// steadyConnection is the minimum lifetime of a connection that counts as stable. When a stable connection closes,
	// the Watcher reconnects without a back-off.
	steadyConnection = time.Second
)

// Process identifies a process that a Watcher monitors: either one incarnation of a broker, or a controller.
type Process struct {
	Node kafka.NodeID
	// BrokerEpoch is the epoch of the broker's registration. It is NoBrokerEpoch if the process is a controller.
	BrokerEpoch kafka.BrokerEpoch
}

// NoBrokerEpoch is the BrokerEpoch of a Process that identifies a controller.
const NoBrokerEpoch kafka.BrokerEpoch = -1

// Watcher detects immediately when the listener of another node goes down. It keeps an idle connection to each
// listener. When a process exits, the operating system closes that connection and refuses new ones. If there is a proxy
// in front of the listener, it accepts new connections and closes them immediately, which also counts as a refusal. A
// listener is down if it was reached before and then refuses several connections in a row at the same address.
//
// A listener that is down does not prove that its process has exited, because a restarting proxy looks the same. The
// caller distinguishes the two cases by checking whether the node's own connections are still open (see
// channel.Inbound). The Watcher does not detect a failed machine, packet loss, or a listener that was never reached.
// Package liveness and the broker session timeout cover those cases.
type Watcher struct {
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	// onDown is called repeatedly while a monitored process refuses connections.
	onDown func(ctx context.Context, p Process)

	ctx     context.Context // The context that Watcher.Close cancels.
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // Guards the fields below.
	watched map[Process]watch
	// suspects holds the brokers that may have died because the connection to them has closed, with the time when it
	// closed. changed wakes the callers of AwaitFailover. It is closed and replaced whenever a broker is removed from
	// suspects.
	suspects map[Process]time.Time
	changed  chan struct{}
}

type watch struct {
	address string
	cancel  context.CancelFunc
	ended   time.Time // When the last connection to the process closed.
}

// NewWatcher returns a Watcher that calls down when a monitored process has exited. Initially it monitors no processes.
// If dial is nil, it uses net.Dialer.DialContext.
func NewWatcher(
	dial func(ctx context.Context, network, address string) (net.Conn, error),
	down func(ctx context.Context, p Process),
) *Watcher {
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	w := &Watcher{
		dial: dial, onDown: down,
		watched: map[Process]watch{}, suspects: map[Process]time.Time{}, changed: make(chan struct{}),
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w
}

// SetProcesses sets the processes to watch and their addresses. It does not block.
func (w *Watcher) SetProcesses(addresses map[Process]string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() != nil {
		return
	}
	for p, old := range w.watched {
		if addresses[p] != old.address {
			old.cancel()
			delete(w.watched, p)
			w.clearSuspectLocked(p)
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

// AwaitFailover waits for the failover of brokers that may have died because the connection to them has closed. It
// considers only the brokers for which relevant returns true. It returns when each of them is reachable again or is no
// longer monitored, which means that its partitions have new leaders. It waits at most maxSuspectTime from when the
// connection closed. If no connection has closed, it returns without calling relevant.
func (w *Watcher) AwaitFailover(ctx context.Context, relevant func(broker kafka.NodeID) bool) {
	for {
		w.mu.Lock()
		var suspects map[Process]time.Time
		if len(w.suspects) > 0 {
			suspects = maps.Clone(w.suspects)
		}
		changed := w.changed
		w.mu.Unlock()
		until := time.Now()
		for p, since := range suspects {
			if end := since.Add(maxSuspectTime); end.After(until) && relevant(p.Node) {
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

// RecentlyDisconnected reports whether the Watcher's connection to p closed within the last restartTime. If so, p may
// have exited even if its address accepts connections, because a restarted process may already be listening there.
func (w *Watcher) RecentlyDisconnected(p Process) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.watched[p].ended) < restartTime
}

// IsSuspect reports whether the Watcher's connection to p has closed, and p has refused all connections since.
func (w *Watcher) IsSuspect(p Process) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, ok := w.suspects[p]
	return ok
}

// markSuspect records that the connection to a monitored process has closed, so the process may have died.
func (w *Watcher) markSuspect(ctx context.Context, p Process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if watched, ok := w.watched[p]; ok && ctx.Err() == nil {
		watched.ended = time.Now()
		w.watched[p] = watched
	}
	if _, suspects := w.suspects[p]; !suspects && ctx.Err() == nil && p.BrokerEpoch != NoBrokerEpoch {
		w.suspects[p] = time.Now()
	}
}

func (w *Watcher) clearSuspect(p Process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.clearSuspectLocked(p)
}

func (w *Watcher) clearSuspectLocked(p Process) {
	if _, suspects := w.suspects[p]; suspects {
		delete(w.suspects, p)
		close(w.changed)
		w.changed = make(chan struct{})
	}
}

// Close closes all connections and waits for the watcher's goroutines.
func (w *Watcher) Close() {
	w.mu.Lock()
	w.cancel()
	w.mu.Unlock()
	w.running.Wait()
}

// watch keeps a connection open to process p, and calls onDown while p refuses new connections. It returns when ctx is
// canceled because p is no longer monitored.
func (w *Watcher) watch(ctx context.Context, p Process, address string) {
	at := address
	reached := false
	refusals := 0
	wait := firstPause
	var firstRefusal time.Time
	for {
		dialing, cancel := context.WithTimeout(ctx, watchSetupTimeout)
		conn, err := w.dial(dialing, "tcp", at)
		cancel()
		var held time.Duration
		if err == nil {
			// Use this IP address for reconnects, because the host name may later resolve to a different machine.
			reached = true
			at = conn.RemoteAddr().String()
			held = w.holdUntilClosed(ctx, p, conn)
		}
		switch {
		case ctx.Err() != nil:
			return
		case held >= steadyConnection:
			refusals = 0
			wait = firstPause
			continue
		case held >= refusalPause:
			refusals = 0
			wait = min(2*wait, watchBackoffMax)
		case err == nil, reached && errors.Is(err, syscall.ECONNREFUSED):
			refusals++
			if refusals == 1 {
				firstRefusal = time.Now()
			}
			if refusals >= refusalsUntilDown {
				w.onDown(ctx, p)
				at = address // Resolve the name again, because the node may restart at another IP address.
			}
			// Probe less often over time, because a controller may be down for days.
			wait = min(max(refusalPause, time.Since(firstRefusal)/downtimePerPause), watchBackoffMax)
		case reached && errors.Is(err, syscall.ECONNRESET):
			// The connection was reset because the process closed its listener during the dial, so retry soon.
			wait = firstPause
		default:
			// Other dial errors, such as a timeout, do not prove that the monitored process has exited. Unblock the
			// callers of AwaitFailover.
			w.clearSuspect(p)
			at = address
			refusals = 0
			wait = min(2*wait, watchBackoffMax)
		}
		if pause.For(ctx, wait) != nil {
			return
		}
	}
}

// holdUntilClosed waits until the monitored process p closes conn, and returns how long the connection lasted. It
// considers p alive only after the connection has stayed open for refusalPause, because an exiting process, or a proxy
// in front of it, may still accept connections.
func (w *Watcher) holdUntilClosed(ctx context.Context, p Process, conn net.Conn) time.Duration {
	began := time.Now()
	aliveTimer := time.AfterFunc(refusalPause, func() { w.clearSuspect(p) })
	awaitClose(ctx, conn)
	aliveTimer.Stop()
	w.markSuspect(ctx, p)
	return time.Since(began)
}

// awaitClose blocks until the other side closes the connection or ctx is done.
func awaitClose(ctx context.Context, conn net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(pastDeadline) })
	defer stop()
	var ignored [64]byte
	for {
		if _, err := conn.Read(ignored[:]); err != nil {
			_ = conn.Close()
			return
		}
	}
}
