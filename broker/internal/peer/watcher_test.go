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

// machine is where a process listens, as a Watcher sees it.
type machine struct {
	answer  atomic.Pointer[error] // Of dialing; nil connects.
	dials   atomic.Int64
	accepts chan net.Conn
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 9092} }

func (m *machine) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	m.dials.Add(1)
	if err := m.answer.Load(); err != nil {
		return nil, &net.OpError{Op: "dial", Err: *err}
	}
	if err := ctx.Err(); err != nil { // After the answer: who is followed no more is not connected to by the next one.
		return nil, err
	}
	near, far := net.Pipe()
	m.accepts <- far
	return remoteConn{near}, nil
}

func (m *machine) answers(err error) { m.answer.Store(&err) }

var (
	errRefused  = os.NewSyscallError("connect", syscall.ECONNREFUSED)
	errNoRoute  = os.NewSyscallError("connect", syscall.EHOSTUNREACH)
	someProcess = Process{Node: 2, BrokerEpoch: 7}
)

func anyBroker(kafka.NodeID) bool { return true }

// watchOne follows one process and counts how often it is said to be gone.
func watchOne(t *testing.T, m *machine) (gone *atomic.Int64, w *Watcher) {
	t.Helper()
	gone = new(atomic.Int64)
	w = NewWatcher(m.dial, func(_ context.Context, p Process) {
		if p != someProcess {
			t.Errorf("%+v is gone", p)
		}
		gone.Add(1)
	})
	w.Follow(map[Process]string{someProcess: "one:9092"})
	return gone, w
}

// A process that was reached, has closed its connection, and refuses new ones is gone; within
// a session timeout nothing else is.
func TestWatcherKnowsTheDeadFromTheLiving(t *testing.T) {
	const session = 9 * time.Second
	for name, test := range map[string]struct {
		before error // What connecting gave at first.
		closes bool
		after  error
		gone   bool
	}{
		"killed":                        {closes: true, after: errRefused, gone: true},
		"lives":                         {},
		"closes an idle connection":     {closes: true},
		"closes, and is out of reach":   {closes: true, after: errNoRoute},
		"never could be reached":        {before: errRefused, after: errRefused},
		"unreachable, and then refuses": {before: errNoRoute, after: errRefused},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				m := &machine{accepts: make(chan net.Conn, 100)}
				if test.before != nil {
					m.answers(test.before)
				}
				gone, w := watchOne(t, m)
				time.Sleep(time.Minute)
				if test.after != nil {
					m.answers(test.after)
				}
				if test.closes {
					_ = (<-m.accepts).Close()
				}
				time.Sleep(200 * time.Millisecond)
				if got := gone.Load() > 0; got != test.gone {
					t.Errorf("gone after 200 ms: %v", got)
				}
				time.Sleep(session)
				if got := gone.Load() > 0; got != test.gone {
					t.Errorf("gone after a session: %v", got)
				}
				w.Close()
			})
		})
	}
}

// A listener that is opened again, as after a restart, is not taken for dead.
func TestWatcherForgivesARefusal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &machine{accepts: make(chan net.Conn, 100)}
		gone, w := watchOne(t, m)
		time.Sleep(time.Minute)
		m.answers(errRefused)
		_ = (<-m.accepts).Close()
		time.Sleep(refusalPause + time.Millisecond)
		m.answer.Store(nil)
		time.Sleep(time.Minute)
		if gone.Load() > 0 || m.dials.Load() != 4 {
			t.Errorf("gone %d times after %d attempts to connect", gone.Load(), m.dials.Load())
		}
		w.Close()
	})
}

// A process that ends may take connections until its listener is closed, too, and reset one. Clients do
// not hear of its partitions meanwhile.
func TestWatcherIsNotMisledByTheDying(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &machine{accepts: make(chan net.Conn, 100)}
		gone, w := watchOne(t, m)
		time.Sleep(time.Minute)
		_ = (<-m.accepts).Close()
		synctest.Wait()
		settled := make(chan bool, 1)
		go func() {
			w.Settle(t.Context(), anyBroker)
			settled <- gone.Load() > 0
		}()
		second := <-m.accepts
		time.Sleep(10 * time.Millisecond)
		m.answers(os.NewSyscallError("connect", syscall.ECONNRESET))
		_ = second.Close()
		time.Sleep(20 * time.Millisecond)
		m.answers(errRefused)
		time.Sleep(200 * time.Millisecond)
		w.Follow(nil)
		if !<-settled {
			t.Error("the old leaders were told")
		}
		w.Close()
	})
}

// Who closes every connection at once, or is away for long, is not asked without end, nor is one that nobody follows.
func TestWatcherIsQuiet(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &machine{accepts: make(chan net.Conn, 100)}
		_, w := watchOne(t, m)
		go func() {
			for conn := range m.accepts {
				_ = conn.Close()
			}
		}()
		time.Sleep(time.Hour)
		m.answers(errRefused)
		time.Sleep(time.Hour)
		dials := m.dials.Load()
		if dials > 1000 {
			t.Errorf("%d connections in two hours", dials)
		}
		w.Follow(nil)
		time.Sleep(time.Hour)
		if now := m.dials.Load(); now != dials {
			t.Errorf("%d connections to who is not followed", now-dials)
		}
		w.Close()
		close(m.accepts)
	})
}

// While a broker may have died, and until the others know who leads instead of it, Settle waits;
// with a living one it does not, and it does not wait without end.
func TestSettleWaitsForTheNextLeaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &machine{accepts: make(chan net.Conn, 100)}
		_, w := watchOne(t, m)
		settled := func() time.Duration {
			began := time.Now()
			w.Settle(t.Context(), anyBroker)
			return time.Since(began)
		}
		time.Sleep(time.Minute)
		if took := settled(); took != 0 {
			t.Errorf("%v with a living broker", took)
		}
		_ = (<-m.accepts).Close()
		synctest.Wait()
		if took := settled(); took > refusalPause {
			t.Errorf("%v with a broker that closes idle connections", took)
		}
		time.Sleep(time.Minute)
		m.answers(errRefused)
		_ = (<-m.accepts).Close()
		synctest.Wait()
		time.AfterFunc(200*time.Millisecond, func() { w.Follow(nil) })
		if took := settled(); took != 200*time.Millisecond {
			t.Errorf("%v with one that is fenced after 200ms", took)
		}
		m.answer.Store(nil)
		w.Follow(map[Process]string{someProcess: "one:9092"})
		time.Sleep(time.Minute)
		m.answers(errRefused)
		_ = (<-m.accepts).Close()
		synctest.Wait()
		if first, second := settled(), settled(); first != maxDoubt || second != 0 {
			t.Errorf("%v and %v with one that nobody fences", first, second)
		}
		w.Close()
	})
}

// A proxy whose backend is dead accepts connections and closes them immediately.
func TestWatcherDetectsADeadListenerBehindAProxy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &machine{accepts: make(chan net.Conn, 100)}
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

func TestSettleIgnoresIrrelevantBrokers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &machine{accepts: make(chan net.Conn, 100)}
		_, w := watchOne(t, m)
		defer w.Close()
		time.Sleep(time.Minute)
		m.answers(errRefused)
		_ = (<-m.accepts).Close()
		synctest.Wait()
		began := time.Now()
		w.Settle(t.Context(), func(broker kafka.NodeID) bool { return broker != someProcess.Node })
		if took := time.Since(began); took != 0 {
			t.Errorf("waited %v for a broker that the caller does not need", took)
		}
	})
}
