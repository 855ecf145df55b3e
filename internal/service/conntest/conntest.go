// Package conntest opens raw connections to an HTTP server, so that tests can stall requests and choose the
// address of the client. Unlike servicetest, it imports neither the broker nor package service.
package conntest

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

// Server is the part of service.Server that Listen needs.
type Server interface {
	Serve(l net.Listener, handler http.Handler)
}

// Listen adds a port to a server and returns its host:port. All clients of the port appear to have the address from.
func Listen(t testing.TB, server Server, handler http.Handler, from string) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must.OK(t, err)
	server.Serve(spoofingListener{l, &net.TCPAddr{IP: net.ParseIP(from)}}, handler)
	return l.Addr().String()
}

// Send opens a connection and writes text to it. The connection is closed at the end of the test at the latest.
func Send(t testing.TB, address, text string) net.Conn {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	must.OK(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, _ = io.WriteString(conn, text) // Ignore a write error, because the server may close the connection at any time.
	return conn
}

// Status waits for the header of a response and returns its status, or 0 if the connection ends first.
func Status(conn net.Conn) int {
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil) //nolint:bodyclose // Closing would read the body.
	if err != nil {
		return 0
	}
	return resp.StatusCode
}

type spoofingListener struct {
	net.Listener
	from net.Addr
}

func (l spoofingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return spoofedConn{conn, l.from}, nil
}

type spoofedConn struct {
	net.Conn
	from net.Addr
}

func (c spoofedConn) RemoteAddr() net.Addr { return c.from }
