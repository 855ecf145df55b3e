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
	// downtimePerPause sets the probe interval for a listener that stays down. The interval is the downtime so far
	// divided by this value.
	downtimePerPause = 10
	// firstPause is the delay before the first retry after a failed or short-lived connection. watchBackoffMax is the
	// longest delay.
	firstPause        = 5 * time.Millisecond
	watchBackoffMax   = 30 * time.Second
	watchSetupTimeout = 2 * time.Second
	// maxSuspectTime limits how long clients wait for new leaders after a broker's connection has closed.
	maxSuspectTime = 3 * time.Second
	// restartTime is how long a restarted broker may take to register, including a controller election.
	restartTime = 5 * time.Second
	// steadyConnection is how long a connection must last for the watcher to reconnect immediately when it closes.
	steadyConnection = time.Second
)

// Process identifies one registration of a node's broker, or the node's controller.
type Process struct {
	Node kafka.NodeID
	// BrokerEpoch is the epoch of the broker's registration, or NoBrokerEpoch for the node's controller.
	BrokerEpoch kafka.BrokerEpoch
}

// NoBrokerEpoch is the BrokerEpoch of a Process that identifies a controller.
const NoBrokerEpoch kafka.BrokerEpoch = -1

// Watcher detects immediately when the listener of another node goes down. It keeps an idle connection to each
// listener. When a process ends, the operating system closes that connection and refuses new ones. A proxy in front of
// the listener accepts new connections and closes them immediately, which also counts as a refusal. A listener is down
// if it was reached before and then refuses several connections in a row at the same address.
//
// A listener that is down does not prove that its process has ended, because a proxy that restarts looks the same. The
// caller needs channel.Inbound to distinguish the two cases. A lost machine, lost packets and a listener that was never
// reached are left to the session timeout.
type Watcher struct {
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	// onDown is called repeatedly while the listener of a followed process is down.
	onDown func(ctx context.Context, p Process)

	ctx     context.Context // Canceled by Close.
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // Guards the fields below.
	watched map[Process]watch
	// suspects maps each broker whose connection has just closed to the time when it closed. The channel changed is
	// closed and replaced whenever a broker is removed from suspects.
	suspects map[Process]time.Time
	changed  chan struct{}
}

type watch struct {
	address string
	cancel  context.CancelFunc
	ended   time.Time // When the last connection to the process closed.
}

// NewWatcher returns a Watcher that follows no process yet. If dial is nil, it uses net.Dialer.DialContext.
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

// AwaitFailover blocks while a broker for which relevant returns true is suspected to have died. It returns when each
// such broker has been reached again or is no longer watched, which means that its partitions have new leaders. It
// waits at most until maxSuspectTime after the broker's connection closed. While no broker is suspected, relevant is
// not called.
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

// RecentlyDisconnected reports whether the connection to a process closed within restartTime. A listener at that
// address may already belong to a new process that started before any connection was refused.
func (w *Watcher) RecentlyDisconnected(p Process) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.watched[p].ended) < restartTime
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

// watch probes a process until it is no longer followed.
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
			// Reconnect to the same IP address later, because the host name may resolve to another address by then.
			reached, at = true, conn.RemoteAddr().String()
			held = w.holdUntilClosed(ctx, p, conn)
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
			// The monitored listener closed during the connection attempt, so retry soon.
			wait = firstPause
		default:
			// Other dial errors do not show that the process has ended, so stop making clients wait for a failover.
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

// holdUntilClosed keeps a connection to a monitored process open until it closes, and returns how long it lasted. The
// process counts as alive only once the connection has lasted for refusalPause, because an exiting process, or its
// proxy, may still accept connections.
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
