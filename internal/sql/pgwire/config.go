// Package pgwire serves version 3.0 of the PostgreSQL protocol over an api.Engine, for reading only.
//
// Each connection is a session with one goroutine. The session itself executes the statements that manage a
// connection, such as SET and BEGIN, and passes all others to the engine. A running query has a second goroutine, so
// that it can wait while its portal is suspended. A push query is a SELECT that runs until the client cancels it or
// disconnects.
//
// The protocol is specified in the chapter "Frontend/Backend Protocol" of the PostgreSQL manual.
package pgwire

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net/netip"

	"moldau.dev/moldau/internal/sql/api"
)

// Config configures a Server.
type Config struct {
	Engine api.Engine
	// Login authenticates a client. It is first called without a password. If that fails, the server asks the client
	// for a password and calls it again. The server repeats the successful call every few seconds, and closes the
	// connection when it fails. The client does not see the text of an error.
	Login func(ctx context.Context, credentials Credentials) (api.User, error)
	// TLS, if not nil, is required of all clients.
	TLS *tls.Config
	// MaxConnections bounds the connections that have logged in. The default is 100.
	MaxConnections int
	// Logger may be nil.
	Logger *slog.Logger
}

// Credentials is what a client presents when it connects.
type Credentials struct {
	User string
	// Password is empty if the client has not been asked for it yet.
	Password string
	Addr     netip.AddrPort
	// TLS is nil if the connection is not encrypted.
	TLS *tls.ConnectionState
}
