package service

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

const (
	// maxStreams limits the concurrent requests of one HTTP/2 connection.
	maxStreams = 128
	// streamCost is an estimate of the memory in bytes that an HTTP/2 request needs in addition to its header and body.
	streamCost = 8 << 10
)

// ServeWithHTTP2 is like Serve, but also accepts HTTP/2. Without TLS, a client must start with HTTP/2 at once
// (RFC 9113, section 3.3).
func (s *Server) ServeWithHTTP2(l net.Listener, handler http.Handler) {
	server := s.newServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := r.Context().Value(connKey{}).(*conn)
		if secure, ok := c.Conn.(*tls.Conn); ok {
			r.TLS = new(secure.ConnectionState())
		}
		if r.ProtoMajor == 2 {
			// The limit on connections does not bound these requests, and conn.Read cannot find their headers.
			defer s.headers.Seize(c.client, requestCost(r)).Release()
		}
		handler.ServeHTTP(w, r)
	}))
	server.Protocols = new(http.Protocols)
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	server.HTTP2 = &http.HTTP2Config{
		MaxConcurrentStreams: maxStreams, MaxReadFrameSize: 16 << 10, WriteByteTimeout: Timeout,
		MaxReceiveBufferPerStream: smallBody, MaxReceiveBufferPerConnection: 4 * smallBody,
	}
	s.start(server, listener{Listener: l, server: s, offersHTTP2: true})
}

// requestCost estimates the memory in bytes that a request holds before a Host applies its limits.
func requestCost(r *http.Request) int64 {
	cost := streamCost + len(r.RequestURI) + len(r.Host)
	for name, values := range r.Header {
		for _, value := range values {
			cost += len(name) + len(value) + headerLineCost
		}
	}
	if r.ContentLength < 0 {
		return int64(cost) + smallBody
	}
	return int64(cost) + min(r.ContentLength, smallBody)
}

// hiddenTLSConn is a TLS connection that net/http treats as unencrypted. net/http serves HTTP/2 over TLS only on a bare
// *tls.Conn, which would bypass the limits of conn. On other connections it detects HTTP/2 by the client's preface.
type hiddenTLSConn struct {
	*conn
	handshake sync.Once
}

func newHiddenTLSConn(c *conn) *hiddenTLSConn {
	c.Conn = tls.Server(c.Conn, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		config := c.server.connectionConfig()
		config.NextProtos = []string{"h2", "http/1.1"}
		return config, nil
	}})
	return &hiddenTLSConn{conn: c}
}

func (c *hiddenTLSConn) Read(p []byte) (int, error) {
	c.handshake.Do(c.shakeHands)
	return c.conn.Read(p)
}
