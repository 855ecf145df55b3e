package network

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/internal/kafka/protocol"
)

// anonymous is the principal before, or without, authentication.
const anonymous = "User:ANONYMOUS"

// ClientSoftware is what a client says it is (KIP-511).
type ClientSoftware struct {
	Name, Version string
}

// Conn is one client's connection. One goroutine at a time serves it: reads, has requests
// handled, and writes. Everybody else changes what mu guards, and wakes it.
type Conn struct {
	// ID names the connection in logs, as in Kafka: local address, remote
	// address and a number that makes it unique.
	ID string
	// Number is that number, from 1 on, and OpenedAt when the connection was accepted.
	Number   int64
	OpenedAt time.Time
	// Listener is the name of the listener it came in by.
	Listener string
	// ClientHost is the client's address as Kafka prints it, "/127.0.0.1".
	ClientHost string
	// RequiredPrincipal is the only principal that may use the connection after an address token has replaced
	// ClientHost. It is empty otherwise. Only the connection's handlers may access it.
	RequiredPrincipal string

	server        *Server
	link          link
	local, remote net.Addr
	ip            netip.Addr
	software      atomic.Pointer[ClientSoftware]
	principal     atomic.Pointer[string]
	byToken       atomic.Bool
	// certificates is the chain that the client presented in the TLS handshake, or nil.
	certificates atomic.Pointer[[]*x509.Certificate]
	// ctx is the context of the handlers, which cancel ends with the connection.
	ctx    context.Context
	cancel context.CancelFunc
	// service is asleep, awake or woken.
	service atomic.Int32
	// phase changes with mu held.
	phase atomic.Int32
	// gone is set by the link when the client has closed its side, or the connection is
	// broken: there is an end behind what is still to be read.
	gone atomic.Bool
	// lastMoved is when bytes last moved in either direction, in nanoseconds
	// since the server's start.
	lastMoved atomic.Int64
	// arrival is how the frame that is being read comes in.
	arrival arrival
	// frameBytes is what the connection's frames take of the server's memory.
	frameBytes atomic.Int64

	// The fields up to mu belong to whoever serves the connection.

	handler  Handler
	framing  Framing
	in       inbox
	incoming incoming
	header   protocol.Header // Of the latest request; keeps its client id.
	out      *sender         // What is being written, nil if nothing is.
	// largest is the largest frame this client has really sent: how much
	// memory it is trusted with before its bytes are there.
	largest int
	alarm   *time.Timer // Wakes the connection, or ends it.
	// stillSends says that the client does, while the connection lingers.
	stillSends bool

	mu sync.Mutex
	// head to tail are the requests in flight in their order, but for those that are being written.
	head, tail *Request
	inFlight   int
	writing    bool // It is the client's turn to read.
	mutedUntil time.Time
	reason     CloseReason
}

func newConn(s *Server, conn net.Conn, listener string, ip netip.Addr) *Conn {
	c := &Conn{
		Listener: listener, server: s, ip: ip, local: conn.LocalAddr(), remote: conn.RemoteAddr(),
		largest: initialTrust,
	}
	c.Number, c.OpenedAt = s.accepted.Add(1), time.Now()
	number := strconv.FormatInt(c.Number, 10)
	c.ID = c.local.String() + "-" + c.remote.String() + "-" + number
	if c.ClientHost = "/" + c.remote.String(); ip.IsValid() {
		c.ClientHost = ClientHost(ip)
	}
	c.ctx, c.cancel = context.WithCancel(s.handlers)
	c.moved(time.Now())
	if c.handler = s.options.Handler; s.options.Login != nil {
		c.handler = s.options.Login(c, c.handler)
	}
	return c
}

// ClientHost returns a client's address as Kafka prints it, "/127.0.0.1".
func ClientHost(ip netip.Addr) string { return "/" + javaAddress(ip) }

// javaAddress is the text form that Java gives an address, and so the one that
// Kafka's tools and ACLs know: IPv6 without ::.
func javaAddress(ip netip.Addr) string {
	if ip.Is4() {
		return ip.String()
	}
	b := ip.As16()
	groups := make([]string, 0, 8)
	for i := 0; i < len(b); i += 2 {
		groups = append(groups, strconv.FormatUint(uint64(b[i])<<8|uint64(b[i+1]), 16))
	}
	return strings.Join(groups, ":")
}

// IsOpen reports whether neither side has closed the connection. It notices that the client has closed its side
// even while a handler blocks. It may be called from any goroutine.
func (c *Conn) IsOpen() bool { return !c.gone.Load() && c.phase.Load() < closing }

// RemoteAddr is the client's address.
func (c *Conn) RemoteAddr() net.Addr { return c.remote }

// LocalAddr is the address the client connected to.
func (c *Conn) LocalAddr() net.Addr { return c.local }

// Software is what SetSoftware stored, or nothing. It may be called at any time.
func (c *Conn) Software() ClientSoftware {
	if s := c.software.Load(); s != nil {
		return *s
	}
	return ClientSoftware{}
}

// SetSoftware stores the name and version that the client gave in ApiVersions, up to 256 bytes of each.
func (c *Conn) SetSoftware(name, version string) {
	c.software.Store(&ClientSoftware{Name: clip(name), Version: clip(version)})
}

// Principal is the authenticated user, at first User:ANONYMOUS.
func (c *Conn) Principal() string {
	if p := c.principal.Load(); p != nil {
		return *p
	}
	return anonymous
}

// SetPrincipal stores the authenticated user.
func (c *Conn) SetPrincipal(principal string) { c.principal.Store(&principal) }
