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

	"moldau.dev/moldau/internal/security/ssl"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// handlerFunc is a Handler.
type handlerFunc func(ctx context.Context, r *Request)

func (f handlerFunc) Handle(ctx context.Context, r *Request) { f(ctx, r) }

// echo answers with the request's body, copied.
func echo(_ context.Context, r *Request) {
	r.Respond(Response{Parts: []Part{{Bytes: bytes.Clone(r.Body)}}})
}

// memListener is a net.Listener over net.Pipe.
type memListener struct {
	conns   chan net.Conn
	closed  chan struct{}
	once    sync.Once
	watcher watcher // Of the server's, if not nil.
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

func (l *memListener) Close() error   { l.once.Do(func() { close(l.closed) }); return nil }
func (l *memListener) Addr() net.Addr { return &net.UnixAddr{Name: "memory"} }

func (l *memListener) dial() net.Conn {
	ours, theirs := net.Pipe()
	l.conns <- theirs
	return ours
}

// wire is a way to connect clients over loopback, and so one of the links.
type wire struct {
	pollers *Pollers
	server  *TLS // Nil without TLS.
	client  *tls.Config
}

// eachWire runs a test over every kind of link.
func eachWire(t *testing.T, test func(t *testing.T, w wire)) {
	t.Run("polled", func(t *testing.T) {
		if runtime.GOOS != "linux" {
			t.Skip("there are pollers only on Linux")
		}
		test(t, wire{pollers: poll(t)})
	})
	t.Run("blocking", func(t *testing.T) { test(t, wire{}) })
	t.Run("blocking tls", func(t *testing.T) { test(t, encrypted(t, nil)) })
	t.Run("polled tls", func(t *testing.T) { test(t, encrypted(t, poll(t))) })
}

// encrypted is a wire with TLS, on which both sides show the certificate of CN=node.
func encrypted(t testing.TB, pollers *Pollers) wire {
	t.Helper()
	authority, _ := ssl.NewAuthority("ca", time.Hour)
	node, _ := authority.Issue(ssl.Subject{Name: "node", Hosts: []string{"node"}}, time.Hour)
	keys := map[string]string{"ssl.keystore.key": string(node.PEM()), "ssl.truststore.certificates": string(authority.CertificatePEM()), "ssl.client.auth": "required"}
	c, err := ssl.Load(func(key string) string { return keys[key] })
	if err != nil {
		t.Fatal(err)
	}
	return wire{pollers: pollers, server: &TLS{Context: func() *ssl.Context { return c }}, client: c.ClientOf("node")}
}

// poll runs pollers until the test ends, two of them.
func poll(t testing.TB) *Pollers {
	t.Helper()
	processors := runtime.GOMAXPROCS(4)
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
		runtime.GOMAXPROCS(processors)
	})
	return pollers
}

// start serves on loopback until the test ends.
func (w wire) start(t testing.TB, o Options) (*Server, string) {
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

func (w wire) dial(t testing.TB, address string) *client {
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
	if l, ok := l.(*memListener); ok && l.watcher != nil {
		o.Pollers = l.watcher
	}
	s := New(o)
	served := make(chan error, 1)
	go func() { served <- s.Serve(l, "PLAINTEXT") }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			t.Errorf("shutdown: %v", err)
		}
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			t.Errorf("Serve returned %v", err)
		}
		s.expectNothingLeft(t)
	})
	return s
}

// expectNothingLeft tells of everything that is still counted when all connections have ended: what
// is counted up here and down there drifts once a way is forgotten.
func (s *Server) expectNothingLeft(t testing.TB) {
	t.Helper()
	if stats := s.Stats(); s.Connections() != 0 || len(stats.Software) != 0 || stats.InFlight != 0 || stats.RequestBytes != 0 {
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
			t.Errorf("the observer has heard of %d connections, and the end of %d", o.opened, o.closed)
		}
	}
}

// client speaks frames.
type client struct {
	t testing.TB
	net.Conn
}

// closeWrite ends what the client sends.
func (c *client) closeWrite() {
	c.t.Helper()
	if err := c.Conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		c.t.Fatal(err)
	}
}

// readLittle keeps what the client does not take at once with the server's system.
func (c *client) readLittle() {
	c.t.Helper()
	conn := c.Conn
	if over, ok := conn.(*tls.Conn); ok {
		conn = over.NetConn()
	}
	if err := conn.(*net.TCPConn).SetReadBuffer(16 << 10); err != nil {
		c.t.Fatal(err)
	}
}

// frame is a Produce v3 request (not flexible) with any body.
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

// expectClosed reads until the server closes.
func (c *client) expectClosed() {
	c.t.Helper()
	if n, err := c.Read(make([]byte, 1)); n != 0 || err == nil {
		c.t.Fatalf("the connection is open, read %d bytes", n)
	}
}

func TestEcho(t *testing.T) {
	eachWire(t, func(t *testing.T, w wire) {
		_, address := w.start(t, Options{Handler: handlerFunc(echo)})
		c := w.dial(t, address)
		for i, body := range []string{"", "a", string(make([]byte, 5000)), string(make([]byte, 3<<20)), "z"} {
			c.send(int32(i), body)
			c.expect(int32(i), body)
		}
	})
}

func TestMessageResponse(t *testing.T) {
	eachWire(t, func(t *testing.T, w wire) {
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

// counters is an Observer.
type counters struct {
	mu                            sync.Mutex
	cond                          *sync.Cond
	opened, closed, refused, done int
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

// await waits until one of the counters is at n.
func (c *counters) await(counter *int, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for *counter < n {
		c.cond.Wait()
	}
}

func (c *counters) ConnectionOpened(*Conn)                { c.count(&c.opened) }
func (c *counters) ConnectionClosed(*Conn, CloseReason)   { c.count(&c.closed) }
func (c *counters) ConnectionRefused(string)              { c.count(&c.refused) }
func (c *counters) AcceptorBlocked(string, time.Duration) {}

func (c *counters) RequestDone(_ *Conn, t RequestTimes) {
	if t.Received.IsZero() || t.Handled.Before(t.Received) || t.Responded.Before(t.Handled) || t.Sent.Before(t.SendStarted) {
		panic("the stages of a request are out of order")
	}
	c.count(&c.done)
}

// eachClient runs a test over every kind of link, and over a network in memory that holds nothing.
func eachClient(t *testing.T, o Options, test func(t *testing.T, c *client)) {
	eachWire(t, func(t *testing.T, w wire) {
		_, address := w.start(t, o)
		test(t, w.dial(t, address))
	})
	eachMemory(t, func(t *testing.T, l *memListener) {
		serveOn(t, o, l)
		c := &client{t, l.dial()}
		defer c.Close()
		test(t, c)
	})
}
