package simnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"moldau.dev/moldau/internal/base/bubble"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newConnPair returns both ends of a new connection between the hosts a and b.
func newConnPair(t *testing.T, n *Network) (dialed, accepted *Conn) {
	t.Helper()
	l, err := n.Host("b").Listen(t.Context(), "tcp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	d, err := n.Host("a").DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	a, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return d.(*Conn), a.(*Conn)
}

func wantErr(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func send(t *testing.T, c net.Conn, s string) {
	t.Helper()
	if _, err := io.WriteString(c, s); err != nil {
		t.Fatal(err)
	}
}

func wantRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("read %q, %v, want %q", got, err, want)
	}
}

func TestHostNamesAndAddressesAreResolved(t *testing.T) {
	n := New()
	a, b := n.Host("a"), n.Host("b")
	l, err := b.Listen(t.Context(), "tcp", "b:9092")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	if got := l.Addr().String(); got != "10.0.0.2:9092" {
		t.Errorf("listens on %s", got)
	}
	for _, c := range []struct {
		from    *Host
		address string
		local   string
	}{
		{a, "b:9092", "10.0.0.1"},
		{a, "10.0.0.2:9092", "10.0.0.1"},
		{b, "b:9092", "10.0.0.2"},
		{b, "localhost:9092", "127.0.0.1"},
		{b, "127.0.0.1:9092", "127.0.0.1"},
		{b, ":9092", "127.0.0.1"},
	} {
		conn, err := c.from.DialContext(t.Context(), "tcp", c.address)
		if err != nil {
			t.Errorf("%s from %s: %v", c.address, c.from.Name(), err)
			continue
		}
		peer, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if got := conn.LocalAddr().(*net.TCPAddr).IP.String(); got != c.local {
			t.Errorf("%s from %s: comes from %s", c.address, c.from.Name(), got)
		}
		if conn.LocalAddr().String() != peer.RemoteAddr().String() ||
			conn.RemoteAddr().String() != peer.LocalAddr().String() {
			t.Errorf("the ends disagree: %v-%v and %v-%v",
				conn.LocalAddr(), conn.RemoteAddr(), peer.LocalAddr(), peer.RemoteAddr())
		}
		_, _ = conn.Close(), peer.Close()
	}
	for address, want := range map[string]error{
		"a:9092": syscall.ECONNREFUSED, "localhost:9092": syscall.ECONNREFUSED, "b:1": syscall.ECONNREFUSED,
	} {
		_, err := a.DialContext(t.Context(), "tcp", address)
		wantErr(t, address, err, want)
	}
	var unknown *net.DNSError
	if _, err := a.DialContext(t.Context(), "tcp", "c:9092"); !errors.As(err, &unknown) || !unknown.IsNotFound {
		t.Errorf("an unknown host: %v", err)
	}
	for _, address := range []string{"b", "b:x", "b:70000"} {
		if _, err := a.DialContext(t.Context(), "tcp", address); err == nil {
			t.Errorf("dialing the invalid address %s succeeded", address)
		}
	}
	if _, err := a.DialContext(t.Context(), "udp", "b:9092"); err == nil {
		t.Error("dialing UDP succeeded, want an error")
	}
	_, err = b.Listen(t.Context(), "tcp", ":9092")
	wantErr(t, "a port in use", err, syscall.EADDRINUSE)
	_, err = a.Listen(t.Context(), "tcp", "b:9093")
	wantErr(t, "another host's address", err, syscall.EADDRNOTAVAIL)
	if len(n.conns) > 0 {
		t.Errorf("the network still tracks %d connections, want 0", len(n.conns))
	}
}

func TestClosedListenerRejectsAndResetsConnections(t *testing.T) {
	n := New()
	l, err := n.Host("b").Listen(t.Context(), "tcp", ":1")
	if err != nil {
		t.Fatal(err)
	}
	waiting, err := n.Host("a").DialContext(t.Context(), "tcp", "b:1")
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	_, err = waiting.Read(make([]byte, 1))
	wantErr(t, "read on a connection that was never accepted", err, syscall.ECONNRESET)
	_, err = l.Accept()
	wantErr(t, "accept", err, net.ErrClosed)
	_, err = n.Host("a").DialContext(t.Context(), "tcp", "b:1")
	wantErr(t, "dial", err, syscall.ECONNREFUSED)
	wantErr(t, "close again", l.Close(), net.ErrClosed)
	again, err := n.Host("b").Listen(t.Context(), "tcp", ":1")
	if err != nil {
		t.Fatalf("the port is not free again: %v", err)
	}
	_, _ = again.Close(), waiting.Close()
}

func TestFullBacklogBlocksDialers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := New()
		l, err := n.Host("b").Listen(t.Context(), "tcp", ":1")
		if err != nil {
			t.Fatal(err)
		}
		for range backlog {
			if _, err := n.Host("a").DialContext(t.Context(), "tcp", "b:1"); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = n.Host("a").DialContext(ctx, "tcp", "b:1")
		wantErr(t, "dial", err, context.DeadlineExceeded)
		_ = l.Close()
	})
}

// The test closes one end of a connection in each possible way, and checks what the other end observes.
func TestCloseBehavesLikeTCP(t *testing.T) {
	one := make([]byte, 1)
	t.Run("close after sending", func(t *testing.T) {
		d, a := newConnPair(t, New())
		send(t, d, "bye")
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		wantRead(t, a, "bye")
		//nolint:errorlint // An io.Reader must return io.EOF unwrapped.
		if n, err := a.Read(one); n != 0 || err != io.EOF {
			t.Errorf("then %d, %v, want io.EOF", n, err)
		}
		_, err := a.Write(one)
		wantErr(t, "write", err, syscall.EPIPE)
		for what, err := range map[string]error{
			"close again": d.Close(),
			"deadline":    d.SetDeadline(time.Now()),
			"close write": d.CloseWrite(),
		} {
			wantErr(t, what, err, net.ErrClosed)
		}
		_, err = d.Read(one)
		wantErr(t, "own read", err, net.ErrClosed)
		_, err = d.Write(one)
		wantErr(t, "own write", err, net.ErrClosed)
	})
	t.Run("close with bytes unread", func(t *testing.T) {
		d, a := newConnPair(t, New())
		send(t, a, "unread")
		send(t, d, "lost")
		_ = d.Close()
		_, err := a.Read(one)
		wantErr(t, "read", err, syscall.ECONNRESET)
		_, err = a.Write(one)
		wantErr(t, "write", err, syscall.ECONNRESET)
	})
	t.Run("reset", func(t *testing.T) {
		d, a := newConnPair(t, New())
		send(t, d, "lost")
		d.Reset()
		_, err := a.Read(one)
		wantErr(t, "read", err, syscall.ECONNRESET)
		_, err = d.Read(one)
		wantErr(t, "own read", err, net.ErrClosed)
	})
	t.Run("half close", func(t *testing.T) {
		d, a := newConnPair(t, New())
		send(t, d, "request")
		if err := d.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(a); err != nil || string(got) != "request" {
			t.Fatalf("%q, %v", got, err)
		}
		send(t, a, "response")
		wantRead(t, d, "response")
		_, err := d.Write(one)
		wantErr(t, "write after CloseWrite", err, syscall.EPIPE)
	})
	t.Run("close unblocks readers and writers", func(t *testing.T) {
		d, _ := newConnPair(t, New())
		var wg sync.WaitGroup
		wg.Go(func() {
			_, err := d.Read(one)
			wantErr(t, "read", err, net.ErrClosed)
		})
		wg.Go(func() {
			_, err := d.Write(make([]byte, maxBytesInFlight+1))
			wantErr(t, "write", err, net.ErrClosed)
		})
		time.Sleep(time.Millisecond)
		_ = d.Close()
		wg.Wait()
	})
}

func TestDeadlinesInterruptBlockedCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, a := newConnPair(t, New())
		one := make([]byte, 1)
		began := time.Now()
		_ = d.SetReadDeadline(began.Add(time.Hour))
		_, err := d.Read(one)
		wantErr(t, "read", err, os.ErrDeadlineExceeded)
		var netErr net.Error
		if !errors.As(err, &netErr) || !netErr.Timeout() {
			t.Errorf("%v is not a timeout", err)
		}
		if took := time.Since(began); took != time.Hour {
			t.Errorf("waited %v", took)
		}
		_ = d.SetWriteDeadline(time.Now().Add(time.Minute))
		n, err := d.Write(make([]byte, maxBytesInFlight+5))
		wantErr(t, "write", err, os.ErrDeadlineExceeded)
		if n != maxBytesInFlight {
			t.Errorf("%d bytes were sent", n)
		}
		_ = d.SetDeadline(time.Time{})
		send(t, a, "x")
		wantRead(t, d, "x")
		// Setting a deadline in the past must wake a reader that is already blocked.
		go func() {
			time.Sleep(time.Minute)
			_ = d.SetReadDeadline(time.Unix(1, 0))
		}()
		_, err = d.Read(one)
		wantErr(t, "read", err, os.ErrDeadlineExceeded)
		_, _ = d.Close(), a.Close()
	})
}

func TestLatencyDelaysDeliveryWithoutReordering(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := New()
		n.SetLatency(10 * time.Millisecond)
		began := time.Now()
		d, a := newConnPair(t, n)
		check := func(what string, want time.Duration) {
			t.Helper()
			if got := time.Since(began); got != want {
				t.Errorf("%s after %v, want %v", what, got, want)
			}
			began = time.Now()
		}
		check("connected", 20*time.Millisecond)
		send(t, d, "ping")
		wantRead(t, a, "ping")
		check("arrived", 10*time.Millisecond)
		// Lowering the latency must not reorder bytes.
		send(t, d, "first ")
		n.SetLatency(0)
		send(t, d, "second")
		wantRead(t, a, "first second")
		check("both arrived", 10*time.Millisecond)
		n.SetLatency(time.Second)
		_ = d.Close()
		_, err := a.Read(make([]byte, 1))
		if err != io.EOF { //nolint:errorlint // An io.Reader must return io.EOF unwrapped.
			t.Error(err)
		}
		check("closed", time.Second)
		_ = a.Close()
	})
}

func TestNetworkPartitionHoldsDataUntilReconnect(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := New()
		d, a := newConnPair(t, n)
		n.Cut(n.Host("b"), n.Host("a"))
		send(t, d, "late")
		_ = a.SetReadDeadline(time.Now().Add(time.Minute))
		_, err := a.Read(make([]byte, 1))
		wantErr(t, "read while cut off", err, os.ErrDeadlineExceeded)
		_ = a.SetReadDeadline(time.Time{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = n.Host("a").DialContext(ctx, "tcp", a.LocalAddr().String())
		wantErr(t, "dial while cut off", err, context.DeadlineExceeded)
		go func() {
			time.Sleep(time.Hour)
			n.Reconnect(n.Host("a"), n.Host("b"))
		}()
		began := time.Now()
		wantRead(t, a, "late")
		if took := time.Since(began); took != time.Hour {
			t.Errorf("arrived after %v", took)
		}
		// A reset during a partition must be delivered after the partition ends.
		n.Cut(n.Host("a"), n.Host("b"))
		d.Reset()
		send(t, a, "undeliverable")
		n.Reconnect(n.Host("a"), n.Host("b"))
		_, err = a.Read(make([]byte, 1))
		wantErr(t, "read", err, syscall.ECONNRESET)
		_ = a.Close()
	})
}

// The test sends far more than the buffer size in both directions at once, with random write sizes and a changing
// latency.
func TestBytesArriveInOrderOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := New()
		d, a := newConnPair(t, n)
		const total = 3 << 20
		var wg sync.WaitGroup
		for i, pipe := range [][2]*Conn{{d, a}, {a, d}} {
			from, to := pipe[0], pipe[1]
			data := make([]byte, total)
			rng := rand.New(rand.NewPCG(1, uint64(i)))
			for j := range data {
				data[j] = byte(rng.Uint32())
			}
			wg.Go(func() {
				for rest := data; len(rest) > 0; {
					size := min(len(rest), 1+rng.IntN(100_000))
					if _, err := from.Write(rest[:size]); err != nil {
						t.Error(err)
						return
					}
					rest = rest[size:]
					if rng.IntN(5) == 0 {
						n.SetLatency(time.Duration(rng.IntN(3)) * time.Millisecond)
					}
				}
				_ = from.CloseWrite()
			})
			wg.Go(func() {
				if got, err := io.ReadAll(to); err != nil || !bytes.Equal(got, data) {
					t.Errorf("%d bytes of %d, %v", len(got), total, err)
				}
			})
		}
		wg.Wait()
		_, _ = d.Close(), a.Close()
		if len(n.conns) > 0 {
			t.Errorf("the network still tracks %d connections, want 0", len(n.conns))
		}
	})
}

func TestSetLinkAffectsOneDirection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := New()
		dialed, accepted := newConnPair(t, n)
		a := n.Host("a")
		b := n.Host("b")
		began := time.Now()
		n.SetLink(a, b, Link{Cut: true})
		n.SetLink(b, a, Link{Delay: time.Second})
		time.AfterFunc(time.Minute, func() { n.SetLink(a, b, Link{}) })
		send(t, dialed, "there")
		send(t, accepted, "back")
		wantRead(t, dialed, "back")
		back := time.Since(began)
		wantRead(t, accepted, "there")
		if there := time.Since(began); back != time.Second || there != time.Minute {
			t.Errorf("got %v forward and %v in reverse, want 1m0s and 1s", there, back)
		}
		_ = dialed.Close()
		if left := b.Conns(); len(a.Conns()) != 0 || len(left) != 1 || left[0] != accepted {
			t.Errorf("got open connections %v and %v, want only the accepted end", a.Conns(), left)
		}
	})
}
