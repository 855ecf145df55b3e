package service

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/security/ssl"
)

const (
	// Timeout limits the time to receive a request, and the time until its response is sent. It does not apply to a
	// Stream.
	Timeout = 30 * time.Second
	// idleTimeout is how long a connection is kept without a request.
	idleTimeout = 2 * time.Minute
	// sendBuffer is the size in bytes of a socket's send buffer. It limits the kernel memory for a client that does not
	// read.
	sendBuffer = 256 << 10
	// maxHeaderBytes limits the header of one request. A URL with a cursor for thousands of partitions must fit.
	maxHeaderBytes = 256 << 10
	// headerMemory and responseMemory limit, in bytes, all large request headers and all large responses together.
	headerMemory, responseMemory = 64 << 20, 256 << 20
)

// Server serves HTTP on several ports. The ports share limits on connections, on memory for request headers, and on
// memory for responses that clients have not received yet.
//
// When a limit is reached, the server picks the client address that uses most of the resource. It closes the connection
// of that address that has been waiting longest. A new client is therefore always served, even if stalled clients share
// its address. The limit on connections never closes a connection whose request a Host is serving.
type Server struct {
	// MaxConnections limits the number of open connections on all ports together. It must be positive.
	MaxConnections int
	// Logger receives the error messages of net/http.
	Logger *slog.Logger
	// Stats, if not nil, counts the connections that were closed at a limit.
	Stats *fair.Stats
	// ClientCAs, if not nil, returns the CAs whose certificates HTTPS clients are asked for. The handshake does not
	// verify such a certificate, because an Authenticator does.
	ClientCAs func() []*x509.Certificate

	// tls and stores are nil for plain HTTP. The function stores reloads the key store if it has changed.
	tls     *tls.Config
	stores  func() *ssl.Context
	servers []*http.Server
	serving sync.WaitGroup

	connections, headers, responses *fair.Pool
}

// Serve starts to serve a listener in the background, and takes ownership of it. Calls of Serve and Close must not
// overlap.
func (s *Server) Serve(l net.Listener, handler http.Handler) {
	s.start(s.newServer(handler), listener{Listener: l, server: s})
}

func (s *Server) newServer(handler http.Handler) *http.Server {
	if s.servers == nil {
		s.connections = fair.NewPool(fair.Limit{Name: "connections", Size: int64(s.MaxConnections), Revocable: true})
		s.headers = fair.NewPool(fair.Limit{Name: "large headers", Size: headerMemory, Revocable: true})
		s.responses = fair.NewPool(fair.Limit{Name: "large responses", Size: responseMemory, Revocable: true})
	}
	return &http.Server{
		Handler: handler, ErrorLog: slog.NewLogLogger(s.Logger.Handler(), slog.LevelWarn),
		MaxHeaderBytes:    maxHeaderBytes,
		ReadHeaderTimeout: Timeout, ReadTimeout: Timeout, WriteTimeout: Timeout, IdleTimeout: idleTimeout,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return c.(trackedConn).newContext(ctx) },
		ConnState:   func(c net.Conn, state http.ConnState) { c.(trackedConn).setState(state) },
	}
}

func (s *Server) start(server *http.Server, l listener) {
	s.servers = append(s.servers, server)
	// Ignore the error, because Serve returns only after Close.
	s.serving.Go(func() { _ = server.Serve(l) })
}

// trackedConn is the interface that plain and TLS connections of the server have in common.
type trackedConn interface {
	newContext(context.Context) context.Context
	setState(http.ConnState)
}

// URL returns the http or https URL of one of the server's addresses.
func (s *Server) URL(addr net.Addr) string {
	if s.tls != nil {
		return "https://" + addr.String()
	}
	return "http://" + addr.String()
}

// Close closes the listeners and all connections.
func (s *Server) Close() {
	for _, server := range s.servers {
		_ = server.Close() // The caller could do nothing about a listener that fails to close.
	}
	s.serving.Wait()
}
