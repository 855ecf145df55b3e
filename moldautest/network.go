package moldautest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"

	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/testport"
)

const (
	kafkaPort, controllerPort = "9092", "9093"
	// domain is that of names on the virtual network. No resolver knows it, so that a client
	// that dials by itself reaches nobody's broker.
	domain = ".test"
	// clientHost is where clients are on the virtual network.
	clientHost = "client" + domain
)

// place is where a broker is reached for the time of the test, also after it was down. The
// controllers are always on a network in memory: nobody but the brokers talks to them.
type place struct {
	host       *simnet.Host
	kafka      string // The address for clients.
	controller string
	// release returns the port back; nil on the virtual network.
	release func()
}

func newPlace(network *simnet.Network, id int, virtual bool) (*place, error) {
	name := fmt.Sprintf("broker-%d%s", id, domain)
	p := &place{host: network.Host(name), kafka: net.JoinHostPort(name, kafkaPort), controller: net.JoinHostPort(name, controllerPort)}
	if virtual {
		return p, nil
	}
	var err error
	p.kafka, p.release, err = testport.Reserve()
	return p, err
}

func (p *place) close() {
	if p.release != nil {
		p.release()
	}
}

// onVirtualNetwork tells by the name, or by the IP address that a connection said it leads to:
// ports of the machine are reserved on its loopback address only.
func onVirtualNetwork(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return strings.HasSuffix(host, domain) || err == nil && !ip.IsLoopback()
}

func (p *place) listen(ctx context.Context, network, address string) (net.Listener, error) {
	if onVirtualNetwork(address) {
		return p.host.Listen(ctx, network, address)
	}
	return testport.Listen(ctx, network, address)
}

func (p *place) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if onVirtualNetwork(address) {
		return p.host.DialContext(ctx, network, address)
	}
	return (&net.Dialer{}).DialContext(ctx, network, address)
}

// wires are the connections of one run of a broker, from clients and to others, so that a
// crash can break them all off.
type wires struct {
	place *place

	mu        sync.Mutex // Guards the fields below.
	cut       bool
	listeners []net.Listener
	conns     map[net.Conn]struct{}
}

func newWires(p *place) *wires { return &wires{place: p, conns: map[net.Conn]struct{}{}} }

// Listen is for broker.Config.
func (w *wires) Listen(ctx context.Context, network, address string) (net.Listener, error) {
	l, err := w.place.listen(ctx, network, address)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listeners = append(w.listeners, l)
	return &listener{Listener: l, wires: w, closed: make(chan struct{})}, nil
}

// Dial is for broker.Config.
func (w *wires) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := w.place.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if conn = w.track(conn); conn == nil {
		return nil, errors.New("the test has killed this broker")
	}
	return conn, nil
}

// slam breaks off all connections, and lets none come about any more.
func (w *wires) slam() {
	w.mu.Lock()
	w.cut = true
	listeners := w.listeners
	var conns []net.Conn
	for c := range w.conns {
		conns = append(conns, c)
	}
	w.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close() // The broker closes it again.
	}
	for _, c := range conns {
		reset(c)
	}
}

type listener struct {
	net.Listener
	wires  *wires
	once   sync.Once
	closed chan struct{}
}

// Accept waits for a connection, or for Close. A broker that is cut off does not notice: to it,
// nobody comes any more.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			if l.wires.isCut() {
				<-l.closed
			}
			return nil, err
		}
		if tracked := l.wires.track(conn); tracked != nil {
			return tracked, nil
		}
	}
}

// Close lets nobody in any more.
func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

func (w *wires) isCut() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cut
}

// track wraps a connection so that it is forgotten with its end; nil if all are cut. What else
// the connection can do, the broker still finds.
func (w *wires) track(c net.Conn) net.Conn {
	switch conn := c.(type) {
	case *net.TCPConn:
		c = &tcpConn{TCPConn: conn, wires: w}
	case *simnet.Conn:
		c = &virtualConn{Conn: conn, wires: w}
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

func (w *wires) forget(c net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.conns, c)
}

type tcpConn struct {
	*net.TCPConn
	wires *wires
}

// Close closes the connection.
func (c *tcpConn) Close() error {
	c.wires.forget(c)
	return c.TCPConn.Close()
}

type virtualConn struct {
	*simnet.Conn
	wires *wires
}

// Close closes the connection.
func (c *virtualConn) Close() error {
	c.wires.forget(c)
	return c.Conn.Close()
}

// reset breaks a connection off as a crash does.
func reset(c net.Conn) {
	switch c := c.(type) {
	case *tcpConn:
		_ = c.SetLinger(0) // Then Close resets; without it the client sees an end.
	case *virtualConn:
		c.Reset()
	}
	_ = c.Close() // It may be closed already.
}
