package simnet

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// firstPort and lastPort are the range of ephemeral ports, as on Linux. The range is used for listeners on port 0 and
// for outgoing connections.
const firstPort, lastPort = 32768, 60999

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Network is an in-memory network. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex // mu guards the fields below. A stream's lock may be acquired while it is held.
	hosts     map[string]*Host
	byIP      map[netip.Addr]*Host
	listeners map[endpoint]*Listener
	conns     map[*Conn]struct{} // conns holds the dialing end of each connection.
	latency   time.Duration
	links     map[direction]Link
	// changed is closed and replaced whenever a link changes.
	changed chan struct{}
}

type direction struct{ from, to *Host }

// endpoint is a port of a host.
type endpoint struct {
	host *Host
	port uint16
}

// New returns a network without hosts.
func New() *Network {
	return &Network{
		hosts: map[string]*Host{}, byIP: map[netip.Addr]*Host{}, listeners: map[endpoint]*Listener{},
		conns: map[*Conn]struct{}{}, links: map[direction]Link{}, changed: make(chan struct{}),
	}
}

// SetLatency sets the one-way delay for data sent from now on. Opening a connection takes twice that delay.
func (n *Network) SetLatency(latency time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = latency
	n.applyLinksLocked()
}

// Link describes the faults on the path from one host to another. The zero value is a healthy link.
type Link struct {
	// Cut blocks delivery. Data sent in the meantime is delivered when the link is restored.
	Cut bool
	// Delay is extra latency on this link, in addition to the network's base latency.
	Delay time.Duration
}

// SetLink sets the faults for one direction between two hosts. Opening a connection requires both directions to work.
func (n *Network) SetLink(from, to *Host, l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[direction{from, to}] = l
	n.applyLinksLocked()
}

// Cut partitions two hosts from each other, in both directions, until Reconnect is called.
func (n *Network) Cut(a, b *Host) { n.setLinks(a, b, Link{Cut: true}) }

// Reconnect undoes Cut. Data that was sent during the partition is then delivered.
func (n *Network) Reconnect(a, b *Host) { n.setLinks(a, b, Link{}) }

func (n *Network) setLinks(a, b *Host, l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[direction{a, b}], n.links[direction{b, a}] = l, l
	n.applyLinksLocked()
}

// linkLocked returns the link between two hosts, with the network's latency added to its delay.
func (n *Network) linkLocked(from, to *Host) Link {
	l := n.links[direction{from, to}]
	l.Delay += n.latency
	return l
}

// applyLinksLocked applies the current link settings to all connections and wakes blocked dialers.
func (n *Network) applyLinksLocked() {
	for c := range n.conns {
		c.out.setLink(n.linkLocked(c.near, c.far))
		c.in.setLink(n.linkLocked(c.far, c.near))
	}
	close(n.changed)
	n.changed = make(chan struct{})
}

// Host returns the host of that name, and adds it to the network if it is new.
func (n *Network) Host(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.hosts[name]; h != nil {
		return h
	}
	number := len(n.hosts) + 1
	ip := netip.AddrFrom4([4]byte{10, byte(number >> 16), byte(number >> 8), byte(number)})
	h := &Host{network: n, name: name, ip: ip, nextPort: firstPort}
	n.hosts[name], n.byIP[h.ip] = h, h
	return h
}

// Host is a machine on a Network. Its methods are safe for concurrent use.
type Host struct {
	network  *Network
	name     string
	ip       netip.Addr
	nextPort uint16 // nextPort is guarded by Network.mu.
}

// Name returns the host name that other hosts can dial.
func (h *Host) Name() string { return h.name }

// IP returns the host's IP address.
func (h *Host) IP() netip.Addr { return h.ip }

// Conns returns this host's open connection ends, in no particular order.
func (h *Host) Conns() []*Conn {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	var open []*Conn
	for dialed := range h.network.conns {
		for _, c := range []*Conn{dialed, dialed.peer} {
			if c.near == h && !c.closed.Load() {
				open = append(open, c)
			}
		}
	}
	return open
}

// Listen listens on a port of the host. Port 0 selects a free port. The host part of address must be empty or one of
// this host's names or addresses, and network must be "tcp" or "tcp4". The listener has a backlog of 128 connections,
// and dialers block while it is full.
func (h *Host) Listen(_ context.Context, network, address string) (net.Listener, error) {
	fail := func(err error) (net.Listener, error) {
		return nil, &net.OpError{Op: "listen", Net: network, Err: fmt.Errorf("%s: %w", address, err)}
	}
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	at, ip, err := h.resolveLocked(network, address)
	if err != nil {
		return fail(err)
	}
	if at.host != h {
		return fail(os.NewSyscallError("bind", syscall.EADDRNOTAVAIL))
	}
	if strings.HasPrefix(address, ":") {
		ip = h.ip
	}
	if at.port == 0 {
		at.port = h.freePortLocked()
		if at.port == 0 {
			return fail(os.NewSyscallError("bind", syscall.EADDRINUSE))
		}
	}
	if n.listeners[at] != nil {
		return fail(os.NewSyscallError("bind", syscall.EADDRINUSE))
	}
	l := &Listener{
		network: n,
		at:      at,
		addr:    tcpAddr(ip, at.port),
		accept:  make(chan *Conn, backlog),
		closed:  make(chan struct{}),
	}
	n.listeners[at] = l
	return l, nil
}

// DialContext opens a connection to host:port. The name localhost and loopback addresses refer to this host. As with
// TCP, it fails immediately if the host is unknown or the port has no listener. If the link is cut, it blocks until the
// link is restored or ctx is done.
func (h *Host) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	n := h.network
	fail := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: fmt.Errorf("%s: %w", address, err)}
	}
	n.mu.Lock()
	to, ip, err := h.resolveLocked(network, address)
	n.mu.Unlock()
	if err != nil {
		return fail(err)
	}
	if err := n.awaitPath(ctx, h, to.host); err != nil {
		return fail(err)
	}
	conn, l, err := h.connect(to, ip)
	if err != nil {
		return fail(err)
	}
	if err := l.enqueue(ctx, conn.peer); err != nil {
		conn.Reset()
		return fail(err)
	}
	return conn, nil
}

// awaitPath waits until two hosts can reach each other, and then for the round trip of the handshake.
func (n *Network) awaitPath(ctx context.Context, a, b *Host) error {
	for {
		n.mu.Lock()
		forward := n.linkLocked(a, b)
		reverse := n.linkLocked(b, a)
		changed := n.changed
		n.mu.Unlock()
		if !forward.Cut && !reverse.Cut {
			roundTrip := forward.Delay + reverse.Delay
			if roundTrip == 0 {
				return ctx.Err()
			}
			timer := time.NewTimer(roundTrip)
			defer timer.Stop()
			select {
			case <-timer.C:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// connect creates both ends of a connection to the listener at an endpoint.
func (h *Host) connect(to endpoint, ip netip.Addr) (*Conn, *Listener, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to]
	if l == nil {
		return nil, nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	own := h.ip
	if ip.IsLoopback() {
		own = ip
	}
	forward := newStream(n.linkLocked(h, to.host))
	reverse := newStream(n.linkLocked(to.host, h))
	near, far := tcpAddr(own, h.nextEphemeralPortLocked()), tcpAddr(ip, to.port)
	dialed := &Conn{network: n, near: h, far: to.host, local: near, remote: far, in: reverse, out: forward}
	accepted := &Conn{network: n, near: to.host, far: h, local: far, remote: near, in: forward, out: reverse}
	dialed.peer, accepted.peer = accepted, dialed
	n.conns[dialed] = struct{}{}
	return dialed, l, nil
}

// resolveLocked resolves an address from this host's point of view, and returns the endpoint and its IP address.
func (h *Host) resolveLocked(network, address string) (endpoint, netip.Addr, error) {
	if network != "tcp" && network != "tcp4" {
		return endpoint{}, netip.Addr{}, net.UnknownNetworkError(network)
	}
	host, service, err := net.SplitHostPort(address)
	if err != nil {
		return endpoint{}, netip.Addr{}, err
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return endpoint{}, netip.Addr{}, &net.AddrError{Err: "invalid port", Addr: address}
	}
	to, ip := h, loopback
	if parsed, err := netip.ParseAddr(host); err == nil {
		ip = parsed.Unmap()
		if ip.IsUnspecified() {
			ip = h.ip
		}
		if !ip.IsLoopback() {
			to = h.network.byIP[ip]
		}
	} else if host != "" && host != "localhost" {
		to = h.network.hosts[host]
		if to != nil {
			ip = to.ip
		}
	}
	if to == nil {
		return endpoint{}, netip.Addr{}, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return endpoint{to, uint16(port)}, ip, nil
}

// freePortLocked returns an ephemeral port that has no listener, or 0 if there is none.
func (h *Host) freePortLocked() uint16 {
	for range lastPort - firstPort + 1 {
		if port := h.nextEphemeralPortLocked(); h.network.listeners[endpoint{h, port}] == nil {
			return port
		}
	}
	return 0
}

// nextEphemeralPortLocked returns the next ephemeral port in round-robin order.
func (h *Host) nextEphemeralPortLocked() uint16 {
	port := h.nextPort
	h.nextPort++
	if h.nextPort > lastPort {
		h.nextPort = firstPort
	}
	return port
}

func tcpAddr(ip netip.Addr, port uint16) *net.TCPAddr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, port))
}

// backlog is the maximum number of connections that a listener queues for Accept.
const backlog = 128

// Listener is a net.Listener on a simulated host.
type Listener struct {
	network *Network
	at      endpoint
	addr    *net.TCPAddr
	accept  chan *Conn
	once    sync.Once
	closed  chan struct{}
}

// Accept waits for the next connection. It returns net.ErrClosed after Close.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, l.fail(net.ErrClosed)
	default:
	}
	select {
	case c := <-l.accept:
		return c, nil
	case <-l.closed:
		return nil, l.fail(net.ErrClosed)
	}
}

func (l *Listener) fail(err error) error {
	return &net.OpError{Op: "accept", Net: "tcp", Addr: l.addr, Err: err}
}

// Addr returns the listener's address as a *net.TCPAddr.
func (l *Listener) Addr() net.Addr { return l.addr }

// Close stops listening, and resets the connections that have not been accepted yet.
func (l *Listener) Close() error {
	err := error(l.fail(net.ErrClosed))
	l.once.Do(func() {
		err = nil
		l.network.mu.Lock()
		delete(l.network.listeners, l.at)
		l.network.mu.Unlock()
		close(l.closed)
		l.drain()
	})
	return err
}

func (l *Listener) drain() {
	for {
		select {
		case c := <-l.accept:
			c.Reset()
		default:
			return
		}
	}
}

// enqueue adds a connection to the listener's backlog, and blocks while the backlog is full.
func (l *Listener) enqueue(ctx context.Context, c *Conn) error {
	select {
	case l.accept <- c:
	case <-ctx.Done():
		return ctx.Err()
	case <-l.closed:
		return os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	select {
	case <-l.closed:
		l.drain() // A concurrent Close may have drained the backlog before this connection was added.
	default:
	}
	return nil
}
