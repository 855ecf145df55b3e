package web

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// Timeout bounds the transfer of a request, and the time until its response is sent, but for a Stream.
	Timeout = 30 * time.Second
	// idleTimeout is how long a connection is kept without a request.
	idleTimeout = 2 * time.Minute
	// sendBuffer bounds, in bytes, what the kernel keeps for a client that does not read.
	sendBuffer = 256 << 10
)

// Server serves HTTP on several ports that share one bound on connections. At the bound a new
// connection takes the place of the one that has gone longest without a request, or is closed.
type Server struct {
	// MaxConnections must be positive.
	MaxConnections int
	// Logger gets the messages of net/http.
	Logger *slog.Logger

	tls     *tls.Config // Nil for plain HTTP.
	servers []*http.Server
	serving sync.WaitGroup

	mu sync.Mutex // Guards idleSince.
	// idleSince has all connections; those with a request have the zero time.
	idleSince map[net.Conn]time.Time
}

// Serve takes over a listener and returns at once. Calls of Serve and Close must not overlap.
func (s *Server) Serve(l net.Listener, handler http.Handler) {
	server := &http.Server{
		Handler: handler, ErrorLog: slog.NewLogLogger(s.Logger.Handler(), slog.LevelWarn), ConnState: s.track, MaxHeaderBytes: 256 << 10,
		ReadHeaderTimeout: Timeout, ReadTimeout: Timeout, WriteTimeout: Timeout, IdleTimeout: idleTimeout,
	}
	s.servers = append(s.servers, server)
	if s.tls != nil {
		l = tls.NewListener(l, s.tls)
	}
	s.serving.Go(func() { _ = server.Serve(l) }) // It ends with Close, and only then.
}

// URL gives the address of a port for people.
func (s *Server) URL(addr net.Addr) string {
	if s.tls != nil {
		return "https://" + addr.String()
	}
	return "http://" + addr.String()
}

// Close closes the listeners and all connections.
func (s *Server) Close() {
	for _, server := range s.servers {
		_ = server.Close() // There is nothing to do about a listener that does not close.
	}
	s.serving.Wait()
}

func (s *Server) track(conn net.Conn, state http.ConnState) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn() // To close it does not wait.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch _, known := s.idleSince[conn]; {
	case state == http.StateNew:
		s.admitLocked(conn)
	case state == http.StateActive && known:
		s.idleSince[conn] = time.Time{}
	case state == http.StateIdle && known:
		s.idleSince[conn] = time.Now()
	default:
		delete(s.idleSince, conn)
	}
}

func (s *Server) admitLocked(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetWriteBuffer(sendBuffer) // It is served nevertheless.
	}
	if s.idleSince == nil {
		s.idleSince = map[net.Conn]time.Time{}
	}
	if s.idleSince[conn] = time.Now(); len(s.idleSince) <= s.MaxConnections {
		return
	}
	for other, since := range s.idleSince {
		if !since.IsZero() && since.Before(s.idleSince[conn]) {
			conn = other
		}
	}
	delete(s.idleSince, conn)
	_ = conn.Close() // Its server notices.
}
