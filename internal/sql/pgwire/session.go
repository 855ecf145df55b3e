package pgwire

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgproto3"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/pgtext"
)

// These are the transaction states in ReadyForQuery.
const (
	idle              = 'I'
	inTransaction     = 'T'
	failedTransaction = 'E'
)

// session is one connection. Only its own goroutine changes it.
type session struct {
	server *Server
	slot   *fair.Lease // nil before the login
	ctx    context.Context
	// stop closes the connection and cancels its queries. Any goroutine may call it.
	stop context.CancelFunc
	// interrupt cancels the handling of the current message. Any goroutine may call it.
	interrupt  atomic.Pointer[context.CancelCauseFunc]
	goroutines sync.WaitGroup
	conn       *conn

	// These fields do not change after login.
	id              uint32
	secret          [4]byte
	credentials     Credentials
	user            api.User
	initialSettings settings

	settings settings
	// reportedName is the application name that the client was last sent.
	reportedName string
	status       byte
	// isSkipping is true from an error in the extended protocol until the next Sync.
	isSkipping bool
	statements map[string]*statement
	portals    map[string]*portal
	// heldSize is the approximate memory of the statements and portals.
	heldSize int
}

func newSession(ctx context.Context, server *Server, socket net.Conn) *session {
	s := &session{
		server: server, conn: newConn(socket), status: idle,
		statements: map[string]*statement{}, portals: map[string]*portal{},
	}
	s.ctx, s.stop = context.WithCancel(ctx)
	_, _ = rand.Read(s.secret[:]) // It never fails.
	return s
}

func (s *session) run() {
	socket := s.conn.socket
	s.goroutines.Go(func() {
		<-s.ctx.Done()
		_ = socket.Close()
	})
	defer func() {
		// The server shares its process with a broker, and a session shares no state with either.
		if cause := recover(); cause != nil {
			s.server.config.Logger.Error("Closed a PostgreSQL connection after a panic",
				"error", cause, "stack", string(debug.Stack()), "hint", "Report this bug.")
		}
		s.server.remove(s)
		s.stop()
		s.goroutines.Wait()
	}()
	err := s.login()
	if err == nil {
		s.goroutines.Go(s.watchCredentials)
		err = s.serve()
	}
	if fatal, ok := errors.AsType[*pgError](err); ok {
		s.conn.send(fatal.response("FATAL"))
		s.conn.flush()
	}
}

// serve handles messages until the connection ends.
func (s *session) serve() error {
	for s.conn.err == nil && s.ctx.Err() == nil {
		message, err := s.conn.receive(maxMessageSize)
		if err != nil {
			return err
		}
		switch message.(type) {
		case *pgproto3.Terminate:
			return nil
		case *pgproto3.Flush:
			s.conn.flush()
		case *pgproto3.Sync:
			s.sendReady()
		default:
			if !s.isSkipping {
				s.respond(message)
			}
		}
	}
	return s.conn.err
}

func (s *session) respond(message pgproto3.FrontendMessage) {
	ctx, cancel := context.WithCancelCause(s.ctx)
	defer cancel(nil)
	s.interrupt.Store(&cancel)
	if err := s.handle(ctx, message); err != nil {
		s.conn.send(asPGError(err).response("ERROR"))
		s.conn.flush()
		s.isSkipping = true
		if s.status == inTransaction {
			s.status = failedTransaction
		}
	}
	if _, isSimple := message.(*pgproto3.Query); isSimple {
		s.sendReady()
	}
}

func (s *session) handle(ctx context.Context, message pgproto3.FrontendMessage) error {
	switch m := message.(type) {
	case *pgproto3.Query:
		return s.handleQuery(ctx, m.String)
	case *pgproto3.Parse:
		return s.handleParse(ctx, m)
	case *pgproto3.Bind:
		return s.handleBind(m)
	case *pgproto3.Describe:
		return s.handleDescribe(m)
	case *pgproto3.Execute:
		return s.handleExecute(ctx, m)
	case *pgproto3.Close:
		s.handleClose(m)
		return nil
	}
	return errorf(protocolViolation, "the client sent a password after login")
}

// handleQuery implements the simple protocol. It stops at the first statement that fails.
func (s *session) handleQuery(ctx context.Context, script string) error {
	s.closeStatement("")
	s.closePortal("")
	for c := range splitCommands(script) {
		st, err := s.newStatement(c)
		if err != nil {
			return err
		}
		p := &portal{statement: st, sendsDescription: true}
		err = s.execute(ctx, p, allRows)
		p.close()
		if err != nil {
			return err
		}
	}
	return nil
}

// sendReady ends a request. Outside a transaction, that also ends all portals.
func (s *session) sendReady() {
	s.isSkipping = false
	if s.status == idle {
		s.closePortals()
	}
	if s.reportedName != s.settings.applicationName {
		s.reportedName = s.settings.applicationName
		s.conn.send(&pgproto3.ParameterStatus{Name: applicationName, Value: pgtext.Sanitize(s.reportedName)})
	}
	s.conn.send(&pgproto3.ReadyForQuery{TxStatus: s.status})
	s.conn.flush()
}

func (s *session) warnf(format string, args ...any) {
	s.conn.send((*pgproto3.NoticeResponse)(errorf(warning, format, args...).response("WARNING")))
}

func (s *session) notify(message string) {
	s.conn.send((*pgproto3.NoticeResponse)(errorf(successfulCompletion, "%s", message).response("NOTICE")))
}

func (s *session) request(text string, parameters []api.Parameter) api.Request {
	return api.Request{
		User: s.user, Statement: text, Parameters: parameters, IsReadOnly: true, IsPostgreSQL: true,
		Properties: s.settings.engine.Properties, Variables: s.settings.engine.Variables, TimeZone: s.settings.timeZone,
	}
}
