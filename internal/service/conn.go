package service

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/security/ssl"
)

const (
	// headerLineCost is the memory in bytes that net/http needs for a header line in addition to its text. It was
	// measured: 51,000 empty headers take 4.8 MB.
	headerLineCost = 100
	// smallHeader is the memory in bytes that a request header may use before it counts toward the server's total limit
	// for headers (headerMemory).
	smallHeader = 32 << 10
)

// listener wraps each accepted connection in a conn, and counts it against the Server's limit on open connections.
type listener struct {
	net.Listener
	server      *Server
	offersHTTP2 bool
}

func (l listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if tcp, ok := raw.(*net.TCPConn); ok {
		// Ignore the error, because the connection also works with the default send buffer size.
		_ = tcp.SetWriteBuffer(sendBuffer)
	}
	s := l.server
	c := &conn{Conn: raw, server: s, inHeader: true, client: fair.Client{
		Addr:  parseAddr(raw.RemoteAddr().String()),
		Stats: s.Stats,
		// Close the socket and not the TLS connection, which would block while it sends an alert.
		Revoke: func(error) { _ = raw.Close() },
	}}
	c.lease = s.connections.Seize(c.client, 1)
	if s.tls == nil {
		return c, nil
	}
	if l.offersHTTP2 {
		return newHiddenTLSConn(c), nil
	}
	c.Conn = tls.Server(raw, s.tls)
	return tlsConn{c}, nil
}

// conn wraps an HTTP connection to enforce the server's per-client limits on open connections and on memory for request
// headers. It wraps the TLS connection, so it sees the decrypted bytes.
type conn struct {
	net.Conn
	server *Server
	client fair.Client
	// lease counts this connection against the server's limit on open connections.
	lease *fair.Lease

	// mu guards the fields below. With HTTP/2, reads and requests are concurrent.
	mu sync.Mutex
	// pins counts the requests that a Host is serving.
	pins int
	// These fields track the memory of the request header that is being read.
	inHeader    bool
	headerCost  int64
	headerLease *fair.Lease
}

type connKey struct{}

// newContext returns the base context of the connection's requests.
func (c *conn) newContext(ctx context.Context) context.Context {
	return context.WithValue(fair.NewContext(ctx, c.client), connKey{}, c)
}

// pinConn protects a request's connection from being closed in favor of a new connection, until unpin is called. It
// does nothing if the request did not come through a Server.
func pinConn(ctx context.Context) (unpin func()) {
	c, ok := ctx.Value(connKey{}).(*conn)
	if !ok {
		return func() {}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pins++
	c.lease.Pin()
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pins--
		if c.pins == 0 {
			c.lease.Renew()
		}
	}
}

func (c *conn) setState(state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch state {
	case http.StateNew:
	case http.StateActive:
		// net/http has parsed the request header. Keep its memory reserved, because it stays in memory until the
		// response has been sent.
		c.inHeader = false
		c.lease.Renew()
	case http.StateIdle:
		c.headerLease.Release()
		c.inHeader = true
		c.headerCost = 0
		c.headerLease = nil
		c.lease.Renew()
	default:
		c.inHeader = false
		c.headerLease.Release()
		c.lease.Release()
	}
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inHeader && n > 0 {
		// Count each byte of the request header twice against the memory limit, because net/http collects a long line
		// in a growing buffer.
		c.headerCost += int64(2*n + headerLineCost*bytes.Count(p[:n], []byte("\n")))
		if c.headerCost > smallHeader {
			c.headerLease.Release()
			c.headerLease = c.server.headers.Seize(c.client, c.headerCost)
			// Seize may have evicted other connections. Yield the processor, so that their goroutines can run and free
			// their header memory. Without this, 2,000 connections used 1 GB in a measurement, because each parsed a
			// whole header first.
			runtime.Gosched()
		}
	}
	return n, err
}

// Write counts a large write toward the server's memory limit for responses, until the client has received it. net/http
// does not split large writes, so len(p) approximates the memory that the handler holds. A Stream writes small chunks
// and has its own limits.
func (c *conn) Write(p []byte) (int, error) {
	if len(p) > smallBody {
		defer c.server.responses.Seize(c.client, int64(len(p))).Release()
	}
	return c.Conn.Write(p)
}

// CloseWrite half-closes the connection. net/http uses this so that the client receives an error response even if the
// request has not been read completely.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// tlsConn is a conn whose Conn is a *tls.Conn.
type tlsConn struct{ *conn }

// ConnectionState performs the handshake. net/http calls it once, on the connection's goroutine, to set Request.TLS.
// After a failed handshake the first read fails, which ends the connection.
func (c tlsConn) ConnectionState() tls.ConnectionState {
	c.shakeHands()
	_ = c.SetDeadline(time.Time{})
	return c.Conn.(*tls.Conn).ConnectionState()
}

// shakeHands performs the TLS handshake, and closes the connection if it fails. It leaves a deadline set.
func (c *conn) shakeHands() {
	secure := c.Conn.(*tls.Conn)
	_ = c.SetDeadline(time.Now().Add(Timeout)) // SetDeadline fails only if the connection is closed.
	if err := secure.HandshakeContext(context.Background()); err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
			_, _ = io.WriteString(plain.Conn, "HTTP/1.0 400 Bad Request\r\n\r\nThis port expects HTTPS.\n")
		}
		if !ssl.IsDisconnect(err) {
			c.server.Logger.Warn("TLS handshake of an HTTP client failed", "address", c.RemoteAddr(), "error", err)
		}
		_ = secure.NetConn().Close()
	}
}
