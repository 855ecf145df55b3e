package network

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/security/ssl"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// handlerFunc adapts a function to the Handler interface.
type handlerFunc func(ctx context.Context, r *Request)

func (f handlerFunc) Handle(ctx context.Context, r *Request) { f(ctx, r) }

// echo responds with a copy of the request body.
func echo(_ context.Context, r *Request) {
	r.Respond(Response{Parts: []Part{{Bytes: bytes.Clone(r.Body)}}})
}

// memListener is a net.Listener over net.Pipe.
type memListener struct {
	conns    chan net.Conn
	closed   chan struct{}
	once     sync.Once
	provider linkProvider // provider, if not nil, is used as the server's Options.Pollers.
}

func newMemListener() *memListener {
	return &memListener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
func (l *memListener) Addr() net.Addr { return &net.UnixAddr{Name: "memory"} }

func (l *memListener) dial() net.Conn {
	clientSide, serverSide := net.Pipe()
	l.conns <- serverSide
	return clientSide
}

// transport describes how test clients connect over loopback: with or without TLS, and to a server with or without
// epoll.
type transport struct {
	pollers *Pollers
	server  *TLS // server is the server's TLS configuration, or nil if the test does not use TLS.
	client  *tls.Config
}

// eachTransport runs a test against a server that uses epoll and one that uses a goroutine per connection, each with
// and without TLS.
func eachTransport(t *testing.T, test func(t *testing.T, w transport)) {
	t.Run("polled", func(t *testing.T) {
		if runtime.GOOS != "linux" {
			t.Skip("pollers are implemented only on Linux")
		}
		test(t, transport{pollers: startPollers(t)})
	})
	t.Run("blocking", func(t *testing.T) { test(t, transport{}) })
	t.Run("blocking tls", func(t *testing.T) { test(t, tlsTransport(t, nil)) })
	t.Run("polled tls", func(t *testing.T) { test(t, tlsTransport(t, startPollers(t))) })
}

// eachTransportConcurrently is like eachTransport, but runs the subtests at the same time. Use it for tests that wait
// in real time. It does not use t.Parallel, because startPollers changes GOMAXPROCS for the whole process.
func eachTransportConcurrently(t *testing.T, test func(t *testing.T, w transport)) {
	transports := map[string]transport{
		"blocking":     {},
		"blocking tls": tlsTransport(t, nil),
		"polled tls":   tlsTransport(t, startPollers(t)),
	}
	if runtime.GOOS == "linux" {
		transports["polled"] = transport{pollers: startPollers(t)}
	}
	var subtests sync.WaitGroup
	for name, w := range transports {
		subtests.Go(func() { t.Run(name, func(t *testing.T) { test(t, w) }) })
	}
	subtests.Wait()
}

// tlsTransport returns a TLS transport on which both sides present a certificate for CN=node.
func tlsTransport(t testing.TB, pollers *Pollers) transport {
	t.Helper()
	ca, _ := ssl.NewCA("ca", time.Hour)
	node, _ := ca.Issue(ssl.Subject{Name: "node", Hosts: []string{"node"}}, time.Hour)
	keys := map[string]string{
		"ssl.keystore.key":            string(node.PEM()),
		"ssl.truststore.certificates": string(ca.CertificatePEM()),
		"ssl.client.auth":             "required",
	}
	c, err := ssl.Load(func(key string) string { return keys[key] })
	if err != nil {
		t.Fatal(err)
	}
	return transport{
		pollers: pollers,
		server:  &TLS{Context: func() *ssl.Context { return c }},
		client:  c.ClientForHost("node"),
	}
}

// startPollers runs two pollers until the test ends.
func startPollers(t testing.TB) *Pollers {
	t.Helper()
	procs := runtime.GOMAXPROCS(4)
	pollers, err := OpenPollers()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- pollers.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		runtime.GOMAXPROCS(procs)
	})
	return pollers
}

// start serves on loopback until the test ends.
func (w transport) start(t testing.TB, o Options) (*Server, string) {
	t.Helper()
	l, err := Listen(context.Background(), "127.0.0.1:0", 50)
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	if w.server != nil {
		o.TLS = map[string]TLS{"PLAINTEXT": *w.server}
	}
	o.Pollers = w.pollers
	return serveOn(t, o, l), address
}

func (w transport) dial(t testing.TB, address string) *client {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	if w.client != nil {
		c = tls.Client(c, w.client)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &client{t, c}
}

func serveOn(t testing.TB, o Options, l net.Listener) *Server {
	t.Helper()
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Limits.MaxRequestBytes == 0 {
		o.Limits = DefaultLimits()
	}
	if l, ok := l.(*memListener); ok && l.provider != nil {
		o.Pollers = l.provider
	}
	s := New(o)
	served := make(chan error, 1)
	go func() { served <- s.Serve(l, "PLAINTEXT") }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), must.Timeout)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			t.Errorf("shutdown: %v", err)
		}
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			t.Errorf("Serve returned %v", err)
		}
		s.expectNoLeaks(t)
	})
	return s
}

// expectNoLeaks fails the test if a connection, request or memory counter is not zero after all connections have
// closed. This detects code paths that miss a decrement.
func (s *Server) expectNoLeaks(t testing.TB) {
	t.Helper()
	stats := s.Stats()
	if s.Connections() != 0 || len(stats.Software) != 0 || stats.InFlight != 0 || stats.RequestBytes != 0 {
		t.Errorf("%d connections are left, and %+v", s.Connections(), stats)
	}
	s.quotas.mu.Lock()
	defer s.quotas.mu.Unlock()
	if s.quotas.total != 0 || len(s.quotas.byIP) != 0 {
		t.Errorf("%d connections are counted, by address %v", s.quotas.total, s.quotas.byIP)
	}
	for listener, n := range s.quotas.byListener {
		if n != 0 {
			t.Errorf("%d connections of %s are counted", n, listener)
		}
	}
	if o, ok := s.options.Observer.(*counters); ok {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.opened != o.closed {
			t.Errorf("the observer saw %d connections open and %d close", o.opened, o.closed)
		}
	}
}

// client is a test client that sends and receives raw frames.
type client struct {
	t testing.TB
	net.Conn
}

// closeWrite shuts down the client's sending side.
func (c *client) closeWrite() {
	c.t.Helper()
	if err := c.Conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		c.t.Fatal(err)
	}
}

// shrinkReadBuffer shrinks the client's receive buffer, so that unread data stays in the server's socket buffer.
func (c *client) shrinkReadBuffer() {
	c.t.Helper()
	conn := c.Conn
	if tlsConn, ok := conn.(*tls.Conn); ok {
		conn = tlsConn.NetConn()
	}
	if err := conn.(*net.TCPConn).SetReadBuffer(16 << 10); err != nil {
		c.t.Fatal(err)
	}
}

// frame returns a Produce v3 request frame, which has a non-flexible header, with an arbitrary body.
func frame[B string | []byte](correlationID int32, body B) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(8+2+4+len(body)))
	b = binary.BigEndian.AppendUint16(b, uint16(kmsg.Produce))
	b = binary.BigEndian.AppendUint16(b, 3)
	b = binary.BigEndian.AppendUint32(b, uint32(correlationID))
	b = append(b, 0, 4, 't', 'e', 's', 't')
	return append(b, body...)
}

func (c *client) send(correlationID int32, body string) {
	c.t.Helper()
	if _, err := c.Write(frame(correlationID, []byte(body))); err != nil {
		c.t.Fatal(err)
	}
}

// receive reads a response.
func (c *client) receive() (correlationID int32, body []byte) {
	c.t.Helper()
	b, err := c.tryReceive()
	if err != nil {
		c.t.Fatal(err)
	}
	return int32(binary.BigEndian.Uint32(b)), b[4:]
}

func (c *client) tryReceive() ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, err
	}
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err := io.ReadFull(c, b)
	return b, err
}

func (c *client) expect(correlationID int32, body string) {
	c.t.Helper()
	id, b := c.receive()
	if id != correlationID || string(b) != body {
		c.t.Fatalf("received response %d %.100q, want %d %.100q", id, b, correlationID, body)
	}
}

// expectClosed fails the test unless the server closes the connection without sending more data.
func (c *client) expectClosed() {
	c.t.Helper()
	if n, err := c.Read(make([]byte, 1)); n != 0 || err == nil {
		c.t.Fatalf("the connection is open, read %d bytes", n)
	}
}

func TestRequestsAndResponsesOfAnySizeArriveIntact(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		_, address := w.start(t, Options{Handler: handlerFunc(echo)})
		c := w.dial(t, address)
		for i, body := range []string{"", "a", string(make([]byte, 5000)), string(make([]byte, 3<<20)), "z"} {
			c.send(int32(i), body)
			c.expect(int32(i), body)
		}
	})
}

func TestServerEncodesResponseGivenAsMessage(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		_, address := w.start(t, Options{Handler: handlerFunc(func(_ context.Context, r *Request) {
			resp := kmsg.NewPtrHeartbeatResponse()
			resp.ErrorCode = 27
			r.Respond(Response{Message: resp})
		})})
		c := w.dial(t, address)
		c.send(7, "")
		c.expect(7, "\x00\x1b")
	})
}

// counters is an Observer that counts events.
type counters struct {
	mu                             sync.Mutex
	cond                           *sync.Cond
	opened, closed, rejected, done int
}

func newCounters() *counters {
	c := &counters{}
	c.cond = sync.NewCond(&c.mu)
	return c
}

func (c *counters) count(n *int) {
	c.mu.Lock()
	*n++
	c.mu.Unlock()
	c.cond.Broadcast()
}

// await waits until the given counter has reached n.
func (c *counters) await(counter *int, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for *counter < n {
		c.cond.Wait()
	}
}

func (c *counters) ConnectionOpened(*Conn)                { c.count(&c.opened) }
func (c *counters) ConnectionClosed(*Conn, CloseReason)   { c.count(&c.closed) }
func (c *counters) ConnectionRefused(string)              { c.count(&c.rejected) }
func (c *counters) AcceptorBlocked(string, time.Duration) {}

func (c *counters) RequestDone(_ *Conn, t RequestTimes) {
	if t.Received.IsZero() || t.Handled.Before(t.Received) || t.Responded.Before(t.Handled) ||
		t.Sent.Before(t.SendStarted) {
		panic("the request's timestamps are out of order")
	}
	c.count(&c.done)
}

// eachClient runs a test with a connected client for every kind of loopback and in-memory connection.
func eachClient(t *testing.T, o Options, test func(t *testing.T, c *client)) {
	eachTransport(t, func(t *testing.T, w transport) {
		_, address := w.start(t, o)
		test(t, w.dial(t, address))
	})
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		serveOn(t, o, l)
		c := &client{t, l.dial()}
		defer c.Close()
		test(t, c)
	})
}
