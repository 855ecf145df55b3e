package peer

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

// fakeHost simulates the host of a process that a Watcher connects to.
type fakeHost struct {
	dialErr atomic.Pointer[error] // The error that dial returns. If it is nil, dial succeeds.
	dials   atomic.Int64
	accepts chan net.Conn
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 9092} }

func (m *fakeHost) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	m.dials.Add(1)
	if err := m.dialErr.Load(); err != nil {
		return nil, &net.OpError{Op: "dial", Err: *err}
	}
	err := ctx.Err()
	if err != nil {
		// Check ctx only after dialErr. In the opposite order, a dial could succeed if the test canceled it and cleared
		// dialErr between the two checks.
		return nil, err
	}
	near, far := net.Pipe()
	m.accepts <- far
	return remoteConn{near}, nil
}

func (m *fakeHost) failDials(err error) { m.dialErr.Store(&err) }

var (
	errRefused  = os.NewSyscallError("connect", syscall.ECONNREFUSED)
	errNoRoute  = os.NewSyscallError("connect", syscall.EHOSTUNREACH)
	someProcess = Process{Node: 2, BrokerEpoch: 7}
)

func anyBroker(kafka.NodeID) bool { return true }

// watchOne starts a Watcher that monitors one process. The returned counter is incremented each time the process is
// reported as down.
func watchOne(t *testing.T, m *fakeHost) (gone *atomic.Int64, w *Watcher) {
	t.Helper()
	gone = new(atomic.Int64)
	w = NewWatcher(m.dial, func(_ context.Context, p Process) {
		if p != someProcess {
			t.Errorf("unexpected process %+v is reported as down", p)
		}
		gone.Add(1)
	})
	w.SetProcesses(map[Process]string{someProcess: "one:9092"})
	return gone, w
}

// The Watcher reports a process as down only if it had a connection to it, that connection closed, and new connections
// are refused. In all other cases it must report nothing for a whole session timeout.
func TestWatcherReportsOnlyDeadProcesses(t *testing.T) {
	const session = 9 * time.Second
	for name, test := range map[string]struct {
		before error // The dial error in the first phase of the test, or nil.
		closes bool
		after  error
		gone   bool
	}{
		"killed":                        {closes: true, after: errRefused, gone: true},
		"alive":                         {},
		"closes an idle connection":     {closes: true},
		"closes, then is unreachable":   {closes: true, after: errNoRoute},
		"never reached":                 {before: errRefused, after: errRefused},
		"unreachable, and then refuses": {before: errNoRoute, after: errRefused},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				m := &fakeHost{accepts: make(chan net.Conn, 100)}
				if test.before != nil {
					m.failDials(test.before)
				}
				gone, w := watchOne(t, m)
				time.Sleep(time.Minute)
				if test.after != nil {
					m.failDials(test.after)
				}
				if test.closes {
					_ = (<-m.accepts).Close()
				}
				time.Sleep(200 * time.Millisecond)
				if got := gone.Load() > 0; got != test.gone {
					t.Errorf("down after 200 ms = %v", got)
				}
				time.Sleep(session)
				if got := gone.Load() > 0; got != test.gone {
					t.Errorf("down after a session timeout = %v", got)
				}
				w.Close()
			})
		})
	}
}

// A listener that is closed and reopened quickly is not reported as down.
func TestWatcherToleratesBrieflyClosedListener(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &fakeHost{accepts: make(chan net.Conn, 100)}
		gone, w := watchOne(t, m)
		time.Sleep(time.Minute)
		m.failDials(errRefused)
		_ = (<-m.accepts).Close()
		time.Sleep(refusalPause + time.Millisecond)
		m.dialErr.Store(nil)
		time.Sleep(time.Minute)
		if gone.Load() > 0 || m.dials.Load() != 4 {
			t.Errorf("reported as down %d times after %d connection attempts, want 0 after 4",
				gone.Load(), m.dials.Load())
		}
		w.Close()
	})
}

// An exiting process may still accept or reset connections until its listener closes. AwaitFailover must keep waiting
// during that time, so that clients do not receive stale partition leaders.
func TestWatcherDetectsExitingProcessThatStillAcceptsConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &fakeHost{accepts: make(chan net.Conn, 100)}
		gone, w := watchOne(t, m)
		time.Sleep(time.Minute)
		_ = (<-m.accepts).Close()
		synctest.Wait()
		settled := make(chan bool, 1)
		go func() {
			w.AwaitFailover(t.Context(), anyBroker)
			settled <- gone.Load() > 0
		}()
		second := <-m.accepts
		time.Sleep(10 * time.Millisecond)
		m.failDials(os.NewSyscallError("connect", syscall.ECONNRESET))
		_ = second.Close()
		time.Sleep(20 * time.Millisecond)
		m.failDials(errRefused)
		time.Sleep(200 * time.Millisecond)
		w.SetProcesses(nil)
		if !<-settled {
			t.Error("AwaitFailover returned before the broker was reported as down")
		}
		w.Close()
	})
}

// The Watcher reconnects with back-off if a process closes every connection immediately or stays down for a long time.
// It stops connecting once the process is no longer monitored.
func TestWatcherLimitsConnectionAttempts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &fakeHost{accepts: make(chan net.Conn, 100)}
		_, w := watchOne(t, m)
		go func() {
			for conn := range m.accepts {
				_ = conn.Close()
			}
		}()
		time.Sleep(time.Hour)
		m.failDials(errRefused)
		time.Sleep(time.Hour)
		dials := m.dials.Load()
		if dials > 1000 {
			t.Errorf("%d connections in two hours", dials)
		}
		w.SetProcesses(nil)
		time.Sleep(time.Hour)
		if now := m.dials.Load(); now != dials {
			t.Errorf("%d connections to a process that is not followed", now-dials)
		}
		w.Close()
		close(m.accepts)
	})
}

// After the connection to a broker has closed, AwaitFailover blocks until the broker's partitions have new leaders or a
// timeout expires. It does not block for a live broker.
func TestAwaitFailoverWaitsForNewPartitionLeaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &fakeHost{accepts: make(chan net.Conn, 100)}
		_, w := watchOne(t, m)
		settled := func() time.Duration {
			began := time.Now()
			w.AwaitFailover(t.Context(), anyBroker)
			return time.Since(began)
		}
		time.Sleep(time.Minute)
		if took := settled(); took != 0 {
			t.Errorf("waited %v for a live broker", took)
		}
		_ = (<-m.accepts).Close()
		synctest.Wait()
		if took := settled(); took > refusalPause {
			t.Errorf("waited %v for a broker that closes idle connections", took)
		}
		time.Sleep(time.Minute)
		m.failDials(errRefused)
		_ = (<-m.accepts).Close()
		synctest.Wait()
		time.AfterFunc(200*time.Millisecond, func() { w.SetProcesses(nil) })
		if took := settled(); took != 200*time.Millisecond {
			t.Errorf("waited %v for a broker that is fenced after 200ms", took)
		}
		m.dialErr.Store(nil)
		w.SetProcesses(map[Process]string{someProcess: "one:9092"})
		time.Sleep(time.Minute)
		m.failDials(errRefused)
		_ = (<-m.accepts).Close()
		synctest.Wait()
		if first, second := settled(), settled(); first != maxSuspectTime || second != 0 {
			t.Errorf("waited %v and then %v for a broker that is never fenced", first, second)
		}
		w.Close()
	})
}

// A proxy whose backend is dead accepts connections and closes them immediately.
func TestWatcherDetectsADeadListenerBehindAProxy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &fakeHost{accepts: make(chan net.Conn, 100)}
		down, w := watchOne(t, m)
		time.Sleep(time.Minute)
		go func() {
			for conn := range m.accepts {
				_ = conn.Close()
			}
		}()
		time.Sleep(200 * time.Millisecond)
		if down.Load() == 0 {
			t.Error("the listener is not reported as down after 200 ms")
		}
		w.Close()
		close(m.accepts)
	})
}

func TestFailoverWaitIgnoresBrokersThatTheCallerDoesNotNeed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &fakeHost{accepts: make(chan net.Conn, 100)}
		_, w := watchOne(t, m)
		defer w.Close()
		time.Sleep(time.Minute)
		m.failDials(errRefused)
		_ = (<-m.accepts).Close()
		synctest.Wait()
		began := time.Now()
		w.AwaitFailover(t.Context(), func(broker kafka.NodeID) bool { return broker != someProcess.Node })
		if took := time.Since(began); took != 0 {
			t.Errorf("waited %v for a broker that the caller does not need", took)
		}
	})
}
