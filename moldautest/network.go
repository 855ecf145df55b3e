package moldautest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/testport"
)

const (
	kafkaPort, controllerPort = "9092", "9093"
	// domain is the suffix of host names on the virtual network. It is reserved for testing (RFC 6761), so a client
	// that bypasses DialContext cannot reach a real broker by accident.
	domain = ".test"
	// clientHost is the host name of clients on the virtual network.
	clientHost = "client" + domain
)

// endpoint holds the addresses of a broker, which stay the same across restarts. The controller listener is always on
// the virtual network, because only the other brokers connect to it.
type endpoint struct {
	host       *simnet.Host
	kafka      string // kafka is the address of the broker's client listener.
	controller string
	// release frees the reserved TCP port. It is nil on the virtual network.
	release func()
}

func newEndpoint(network *simnet.Network, id int, virtual bool) (*endpoint, error) {
	name := fmt.Sprintf("broker-%d%s", id, domain)
	p := &endpoint{
		host:       network.Host(name),
		kafka:      net.JoinHostPort(name, kafkaPort),
		controller: net.JoinHostPort(name, controllerPort),
	}
	if virtual {
		return p, nil
	}
	addresses, release, err := testport.Reserve(1)
	if err != nil {
		return nil, err
	}
	p.kafka, p.release = addresses[0], release
	return p, nil
}

func (p *endpoint) close() {
	if p.release != nil {
		p.release()
	}
}

// onVirtualNetwork reports whether an address belongs to the in-memory network. That is true for host names in the test
// domain, and for all IP addresses except loopback. Loopback addresses use real sockets.
func onVirtualNetwork(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return strings.HasSuffix(host, domain) || err == nil && !ip.IsLoopback()
}

func (p *endpoint) listen(ctx context.Context, network, address string) (net.Listener, error) {
	if onVirtualNetwork(address) {
		return p.host.Listen(ctx, network, address)
	}
	// The reserved port can be in use for a moment after a restart. If another test is starting a program, its child
	// process holds a copy of the old listening socket between fork and exec.
	for {
		l, err := new(net.ListenConfig).Listen(ctx, network, address)
		if address != p.kafka || !errors.Is(err, syscall.EADDRINUSE) || pause.For(ctx, 10*time.Millisecond) != nil {
			return l, err
		}
	}
}

func (p *endpoint) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if onVirtualNetwork(address) {
		return p.host.DialContext(ctx, network, address)
	}
	return (&net.Dialer{}).DialContext(ctx, network, address)
}

// connTracker tracks the listeners and the inbound and outbound connections of one run of a broker, so that a simulated
// crash can reset them all.
type connTracker struct {
	endpoint *endpoint

	mu        sync.Mutex // mu guards the fields below.
	cut       bool
	listeners []net.Listener
	conns     map[net.Conn]struct{}
}

func newConnTracker(p *endpoint) *connTracker {
	return &connTracker{endpoint: p, conns: map[net.Conn]struct{}{}}
}

// Listen implements broker.Config.Listen.
func (w *connTracker) Listen(ctx context.Context, network, address string) (net.Listener, error) {
	l, err := w.endpoint.listen(ctx, network, address)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listeners = append(w.listeners, l)
	return &listener{Listener: l, tracker: w, closed: make(chan struct{})}, nil
}

// Dial implements broker.Config.Dial.
func (w *connTracker) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := w.endpoint.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	conn = w.track(conn)
	if conn == nil {
		return nil, errors.New("the test has killed this broker")
	}
	return conn, nil
}

// resetAll closes the listeners, resets all connections and prevents new ones.
func (w *connTracker) resetAll() {
	w.mu.Lock()
	w.cut = true
	listeners := w.listeners
	var conns []net.Conn
	for c := range w.conns {
		conns = append(conns, c)
	}
	w.mu.Unlock()
	for _, l := range listeners {
		// Ignore the error from closing the listener, because the broker closes it again during its shutdown.
		_ = l.Close()
	}
	for _, c := range conns {
		reset(c)
	}
}

type listener struct {
	net.Listener
	tracker *connTracker
	once    sync.Once
	closed  chan struct{}
}

// Accept waits for a connection. After a simulated crash, it blocks until Close is called, so that the broker does not
// see an error.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			if l.tracker.isCut() {
				<-l.closed
			}
			return nil, err
		}
		if tracked := l.tracker.track(conn); tracked != nil {
			return tracked, nil
		}
	}
}

// Close closes the listener and unblocks Accept.
func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

func (w *connTracker) isCut() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cut
}

// track registers the connection c and returns a wrapper that unregisters it on Close. The wrapper exposes the methods
// of c's concrete type, because the broker calls them. If resetAll has been called, track resets c and returns nil.
func (w *connTracker) track(c net.Conn) net.Conn {
	switch conn := c.(type) {
	case *net.TCPConn:
		c = &tcpConn{TCPConn: conn, tracker: w}
	case *simnet.Conn:
		c = &virtualConn{Conn: conn, tracker: w}
	}
	w.mu.Lock()
	cut := w.cut
	if !cut {
		w.conns[c] = struct{}{}
	}
	w.mu.Unlock()
	if cut {
		reset(c)
		return nil
	}
	return c
}

func (w *connTracker) forget(c net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.conns, c)
}

type tcpConn struct {
	*net.TCPConn
	tracker *connTracker
}

// Close closes the connection and stops tracking it.
func (c *tcpConn) Close() error {
	c.tracker.forget(c)
	return c.TCPConn.Close()
}

type virtualConn struct {
	*simnet.Conn
	tracker *connTracker
}

// Close closes the connection and stops tracking it.
func (c *virtualConn) Close() error {
	c.tracker.forget(c)
	return c.Conn.Close()
}

// reset aborts a connection with a TCP reset, to simulate a crash of the broker.
func reset(c net.Conn) {
	switch c := c.(type) {
	case *tcpConn:
		_ = c.SetLinger(0) // With a linger time of 0, Close sends RST instead of FIN.
	case *virtualConn:
		c.Reset()
	}
	_ = c.Close() // Ignore the error, because the connection may already be closed.
}
