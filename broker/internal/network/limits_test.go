package network

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/capture"
	"moldau.dev/moldau/internal/base/race"
)

func TestIdleConnectionsAreClosed(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		limits := DefaultLimits()
		limits.ConnectionsMaxIdle = time.Minute
		s := serveOn(t, Options{Limits: limits, Handler: handlerFunc(func(ctx context.Context, r *Request) {
			if string(r.Body) == "long" {
				time.Sleep(10 * time.Minute)
			}
			echo(ctx, r)
		})}, l)
		clients := make(map[string]*client)
		for _, name := range []string{"silent", "half a frame", "does not read", "waits", "active"} {
			clients[name] = &client{t, l.dial()}
		}
		_, _ = clients["half a frame"].Write(frame(1, make([]byte, 100))[:50])
		clients["does not read"].send(1, "a")
		clients["waits"].send(1, "long")
		for range 120 {
			clients["active"].send(1, "x")
			clients["active"].expect(1, "x")
			time.Sleep(time.Second)
		}
		synctest.Wait()
		if n := s.Connections(); n != 2 {
			t.Errorf("got %d open connections, want the active one and the one with a request in progress", n)
		}
		clients["waits"].expect(1, "long")

		// A lowered idle timeout takes effect immediately.
		time.Sleep(5 * time.Second)
		limits.ConnectionsMaxIdle = time.Second
		s.UpdateLimits(limits)
		synctest.Wait()
		if n := s.Connections(); n != 0 {
			t.Errorf("got %d open connections, want 0", n)
		}
		for _, c := range clients {
			_ = c.Close()
		}
	})
}

// A goroutine that responds to a request asynchronously must not block on the client's socket.
func TestRespondDoesNotBlockOnSlowClient(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		p := &parkingHandler{make(chan *Request, 10)}
		_, address := w.start(t, Options{Handler: p})
		c := w.dial(t, address)
		c.send(1, "")
		c.send(2, "")
		big := string(make([]byte, exceedsSocketBuffers))
		for range 2 {
			respondWith(<-p.requests, big) // This call would hang if Respond wrote to the socket.
		}
		c.expect(1, big)
	})
}

func TestInvalidFramesAreRejectedAndLogged(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		limits := DefaultLimits()
		limits.MaxRequestBytes = 1000
		var log capture.Buffer
		_, address := w.start(t, Options{
			Handler: handlerFunc(echo),
			Limits:  limits,
			Logger:  slog.New(slog.NewTextHandler(&log, nil)),
		})
		largest := string(make([]byte, 1000-14))
		c := w.dial(t, address)
		c.send(1, largest)
		c.expect(1, largest)
		tests := []struct{ send, logged string }{
			{string(frame(2, make([]byte, 1000-13))), "larger than socket.request.max.bytes (1000)"},
			{"\xff\xff\xff\xff", "negative size -1"},
			{"\x00\x00\x00\x00", "only 0 bytes"},
			{"\x00\x00\x00\x0a\x7f\x7f\x00\x00\x00\x00\x00\x01\xff\xff", "unknown API key 32639"},
			{"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP request on a Kafka listener"},
			{"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "TLS handshake on a plaintext listener"},
			{"SSH-2.0-OpenSSH_9.9\r\n", "SSH client"},
			{"PROXY TCP4 1.2.3.4 5.6.7.8 9 10\r\n", "PROXY protocol"},
		}
		for _, test := range tests {
			log.Reset()
			c := w.dial(t, address)
			if _, err := c.Write([]byte(test.send)); err != nil {
				t.Fatal(err)
			}
			c.expectClosed()
			if line := log.String(); !strings.Contains(line, test.logged) || strings.Count(line, "\n") != 1 {
				t.Errorf("%.20q logged %q, want one line with %q", test.send, line, test.logged)
			}
		}
	})
}

// The server must not allocate the announced size of a frame before the bytes arrive.
func TestLargeSizePrefixDoesNotAllocateLargeBuffer(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		observer := newCounters()
		s, address := w.start(t, Options{Handler: handlerFunc(echo), Observer: observer})
		c := w.dial(t, address)
		_, _ = c.Write(append(binary.BigEndian.AppendUint32(nil, 100<<20), 1, 2, 3))
		c.closeWrite()
		c.expectClosed()
		observer.await(&observer.closed, 1)
		class, _ := bufferClass(2*initialLargestFrame + readBufferBytes)
		for i := range s.buffers {
			if b := s.buffers[i].Get(); b != nil && i > class {
				t.Errorf("a buffer of %d bytes was allocated", len(b.(*buffer).bytes))
			}
		}
	})
}

func TestMaxConnectionsBlocksAcceptor(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		limits := DefaultLimits()
		limits.Listeners = map[string]ListenerLimits{"PLAINTEXT": {MaxConnections: 2}}
		s := serveOn(t, Options{Handler: handlerFunc(echo), Limits: limits}, l)
		a, b := &client{t, l.dial()}, &client{t, l.dial()}
		defer b.Close()
		third := &client{t, l.dial()}
		defer third.Close()
		go func() { _, _ = third.Write(frame(3, "")) }()
		synctest.Wait()
		if n := s.Connections(); n != 2 {
			t.Fatalf("got %d connections, want 2", n)
		}
		_ = a.Close()
		third.expect(3, "")

		waiting := &client{t, l.dial()}
		defer waiting.Close()
		limits.Listeners = nil
		limits.MaxConnections = 3
		s.UpdateLimits(limits)
		waiting.send(4, "")
		waiting.expect(4, "")
	})
}

func TestListenerIsRemovedWhileItsAcceptorIsBlocked(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		limits := DefaultLimits()
		limits.MaxConnections = 1
		s := New(Options{Handler: handlerFunc(echo), Limits: limits, Logger: slog.New(slog.DiscardHandler)})
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error)
		go func() { served <- s.ServeUntil(ctx, l, "ADDED", TLS{}) }()
		admitted, blocked := &client{t, l.dial()}, l.dial()
		synctest.Wait()
		cancel()
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			t.Errorf("ServeUntil returned %v", err)
		}
		admitted.send(1, "")
		admitted.expect(1, "")
		s.CloseConnections("ADDED")
		for _, conn := range []net.Conn{admitted, blocked} {
			if _, err := conn.Read(make([]byte, 1)); err == nil {
				t.Error("a connection is still open")
			}
			_ = conn.Close()
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestMaxConnectionsPerIPRejectsExcessConnections(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		limits := DefaultLimits()
		limits.MaxConnectionsPerIP = 0
		limits.MaxConnectionsPerIPOverrides = map[netip.Addr]int{netip.MustParseAddr("127.0.0.1"): 2}
		observer := newCounters()
		_, address := w.start(t, Options{Handler: handlerFunc(echo), Limits: limits, Observer: observer})
		a, b := w.dial(t, address), w.dial(t, address)
		for _, c := range []*client{a, b} {
			c.send(1, "")
			c.expect(1, "")
		}
		w.dial(t, address).expectClosed()
		_ = a.Close()
		observer.await(&observer.closed, 1)
		again := w.dial(t, address)
		again.send(2, "")
		again.expect(2, "")
		observer.mu.Lock()
		defer observer.mu.Unlock()
		if observer.rejected != 1 || observer.opened != 3 {
			t.Errorf("got %d rejected and %d opened connections, want 1 and 3", observer.rejected, observer.opened)
		}
	})
}

func TestConnectionCreationRateIsLimited(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		limits := DefaultLimits()
		limits.MaxConnectionCreationRate = 10
		serveOn(t, Options{Handler: handlerFunc(echo), Limits: limits}, l)
		begin := time.Now()
		for range 30 { // The connection rate limit allows a burst of 10 connections, and then one every 100 ms.
			c := &client{t, l.dial()}
			c.send(1, "")
			c.expect(1, "")
			_ = c.Close()
		}
		if d := time.Since(begin).Round(10 * time.Millisecond); d != 2*time.Second {
			t.Errorf("30 connections took %v, want 2s", d)
		}
	})
}

func TestConnectionRateLimitChangeDoesNotResetBurstAllowance(t *testing.T) {
	var quotas connectionQuotas
	quotas.init(Limits{MaxConnectionCreationRate: 10}, func() {})
	now := time.Now()
	expectDelays := func(want ...time.Duration) {
		t.Helper()
		for i, want := range want {
			if got := quotas.creationDelay("PLAINTEXT", now).Round(time.Microsecond); got != want {
				t.Errorf("connection %d: got delay %v, want %v", i, got, want)
			}
		}
	}
	// Five connections use half of the burst that the connection creation rate limit allows.
	expectDelays(0, 0, 0, 0, 0)
	quotas.update(Limits{MaxConnectionCreationRate: 4})
	expectDelays(0, 0, 250*time.Millisecond, 500*time.Millisecond)
	quotas.update(Limits{Listeners: map[string]ListenerLimits{"PLAINTEXT": {MaxConnectionCreationRate: 1}}})
	expectDelays(0, time.Second)
}

// At max.connections, an inter-broker connection is admitted and evicts the longest-idle connection of another
// listener.
func TestInterBrokerConnectionIsAdmittedAtMaxConnections(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, clients *memListener) {
		brokers := newMemListener()
		limits := DefaultLimits()
		limits.MaxConnections = 2
		limits.InterBrokerListener = "REPLICATION"
		s := serveOn(t, Options{Handler: handlerFunc(echo), Limits: limits}, clients)
		served := make(chan error)
		go func() { served <- s.Serve(brokers, "REPLICATION") }()
		synctest.Wait()
		a, b := &client{t, clients.dial()}, &client{t, clients.dial()}
		time.Sleep(time.Second)
		a.send(1, "")
		a.expect(1, "")
		broker := &client{t, brokers.dial()}
		broker.send(2, "")
		broker.expect(2, "")
		b.expectClosed()
		a.send(3, "")
		a.expect(3, "")
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			t.Error(err)
		}
	})
}

// Idle connections must neither block new connections nor use the descriptors that are reserved for files.
func TestIdleConnectionsAreEvictedNearOpenFilesLimit(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		limits := DefaultLimits()
		limits.OpenFiles = OpenFiles{Connections: 16, Limit: 64}
		observer := newCounters()
		var log capture.Buffer
		s := serveOn(t, Options{
			Handler:  handlerFunc(echo),
			Limits:   limits,
			Observer: observer,
			Logger:   slog.New(slog.NewTextHandler(&log, nil)),
		}, l)
		busy := &client{t, l.dial()}
		defer busy.Close()
		for range 15 {
			c := &client{t, l.dial()}
			defer c.Close()
			c.send(1, "")
			c.expect(1, "")
		}
		rejected := &client{t, l.dial()}
		rejected.expectClosed()
		for range 3 * fdPressureMinIdle / time.Second {
			// Send requests regularly, like the heartbeats of a group member.
			time.Sleep(time.Second)
			busy.send(2, "")
			busy.expect(2, "")
		}
		if n := s.Connections(); n != 14 {
			t.Errorf("got %d connections, want 14", n)
		}
		late := &client{t, l.dial()}
		defer late.Close()
		late.send(3, "")
		late.expect(3, "")
		for _, want := range []string{
			"Rejected connection ", "Closing the longest-idle connections", `limit="ulimit -n 64"`, "LimitNOFILE",
		} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("no %q in the log:\n%s", want, log.String())
			}
		}
	})
}

func TestConnExposesClientHostListenerAndPrincipal(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		conns := make(chan *Conn, 1)
		_, address := w.start(t, Options{Handler: handlerFunc(func(ctx context.Context, r *Request) {
			conns <- r.Conn
			echo(ctx, r)
		})})
		c := w.dial(t, address)
		c.send(1, "")
		c.expect(1, "")
		conn := <-conns
		if conn.ClientHost != "/127.0.0.1" || conn.Listener != "PLAINTEXT" || conn.Principal() != "User:ANONYMOUS" ||
			conn.Software() != (ClientSoftware{}) {
			t.Errorf("%+v", conn)
		}
		if want := address + "-" + c.LocalAddr().String() + "-1"; conn.ID != want {
			t.Errorf("id %q, want %q", conn.ID, want)
		}
		conn.SetSoftware("librdkafka", "2.11")
		conn.SetPrincipal("User:alice")
		if conn.Software().Name != "librdkafka" || conn.Principal() != "User:alice" {
			t.Error("SetSoftware or SetPrincipal did not store its value")
		}
	})
}

func TestClientHostUsesJavaFormat(t *testing.T) {
	for ip, want := range map[string]string{
		"10.0.0.1":    "10.0.0.1",
		"::1":         "0:0:0:0:0:0:0:1",
		"fe80::a:0:1": "fe80:0:0:0:0:a:0:1",
	} {
		if got := javaAddress(netip.MustParseAddr(ip)); got != want {
			t.Errorf("%s is %s, want %s", ip, got, want)
		}
	}
}

func TestServingAllocatesNothing(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		_, address := w.start(t, Options{
			Handler:  &fixedHandler{parts: []Part{{Bytes: make([]byte, 40)}}},
			Observer: newCounters(),
		})
		c := w.dial(t, address)
		request, response := frame(1, make([]byte, 180)), make([]byte, 48)
		n := testing.AllocsPerRun(200, func() {
			if _, err := c.Write(request); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(c, response); err != nil {
				t.Fatal(err)
			}
		})
		if n >= 1 && !race.Enabled && w.server == nil {
			// The check excludes TLS connections, because crypto/tls allocates.
			t.Errorf("%v allocations per request", n)
		}
	})
}

func TestBufferSizeClassesWasteAtMostAQuarter(t *testing.T) {
	last := -1
	for n := 1; n <= maxPooledBytes; n += 1 + n/50 {
		class, size := bufferClass(n)
		if size < n || n > minBufferBytes && size > n+n/4+1 {
			t.Fatalf("%d bytes get a buffer of %d", n, size)
		}
		if class < last || class > last+1 || class >= bufferClasses {
			t.Fatalf("%d bytes are of class %d after %d", n, class, last)
		}
		last = class
	}
	if class, size := bufferClass(maxPooledBytes); class != bufferClasses-1 || size != maxPooledBytes {
		t.Errorf("the last class is %d of %d, with %d bytes", class, bufferClasses, size)
	}
}

func FuzzStream(f *testing.F) {
	f.Add(frame(1, "hello"))
	f.Add(append(frame(1, ""), frame(2, make([]byte, 3000))...))
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Add([]byte{0, 0, 0, 1, 2})
	limits := DefaultLimits()
	limits.MaxRequestBytes = 1 << 20
	f.Fuzz(func(t *testing.T, stream []byte) {
		for _, w := range []linkProvider{nil, simulatedPollers{}} {
			l := newMemListener()
			s := New(Options{
				Handler: handlerFunc(echo),
				Limits:  limits,
				Logger:  slog.New(slog.DiscardHandler),
				Pollers: w,
			})
			var run sync.WaitGroup
			run.Go(func() { _ = s.Serve(l, "PLAINTEXT") })
			c := l.dial()
			run.Go(func() { _, _ = io.Copy(io.Discard, c) })
			_ = c.SetDeadline(time.Now().Add(10 * time.Second))
			_, _ = c.Write(stream)
			_ = c.Close()
			if err := s.Shutdown(context.Background()); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error(err)
			}
			run.Wait()
			s.expectNoLeaks(t)
		}
	})
}
