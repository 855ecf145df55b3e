package pgwire

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net/netip"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/sql/pgcatalog"
)

const (
	loginTimeout = 10 * time.Second
	// loginCheckInterval is the time for which a session outlives its credentials.
	loginCheckInterval = 5 * time.Second
)

// These codes take the place of the protocol version in the first message.
const (
	cancelRequestCode = 80877102
	sslRequestCode    = 80877103
	gssRequestCode    = 80877104
)

// login takes a new connection to its first ReadyForQuery. The client may name any database.
func (s *session) login() error {
	defer time.AfterFunc(loginTimeout, s.stop).Stop()
	startup, err := s.receiveStartup()
	if err != nil {
		return err
	}
	if s.server.config.TLS != nil && s.credentials.TLS == nil {
		return errorf(invalidAuthorization, "the server requires TLS").withHint("connect with sslmode=verify-full")
	}
	s.negotiateVersion(startup)
	if err := s.authenticate(startup.Parameters["user"]); err != nil {
		return err
	}
	if err := s.applyStartupSettings(startup.Parameters); err != nil {
		return err
	}
	if err := s.server.admit(s); err != nil {
		return err
	}
	s.conn.send(&pgproto3.AuthenticationOk{})
	for _, setting := range pgcatalog.Settings() {
		if setting.IsReported {
			s.conn.send(&pgproto3.ParameterStatus{Name: setting.Name, Value: setting.Value})
		}
	}
	s.conn.send(&pgproto3.BackendKeyData{ProcessID: s.id, SecretKey: s.secret[:]})
	s.sendReady()
	return nil
}

// receiveStartup responds to the requests for encryption that precede the startup message. It returns io.EOF after a
// CancelRequest, which has a connection of its own and gets no response.
func (s *session) receiveStartup() (*pgproto3.StartupMessage, error) {
	const maxMessages = 3 // GSSENCRequest, SSLRequest and StartupMessage
	for range maxMessages {
		body, err := s.conn.readBody(maxLoginMessageSize)
		if err != nil {
			return nil, err
		}
		if len(body) < 4 {
			break
		}
		switch code := binary.BigEndian.Uint32(body); {
		case code == cancelRequestCode:
			if request := new(pgproto3.CancelRequest); request.Decode(body) == nil {
				s.server.cancel(request)
			}
			return nil, io.EOF
		case code == sslRequestCode && s.server.config.TLS != nil && s.credentials.TLS == nil:
			err = s.startTLS()
		case code == sslRequestCode || code == gssRequestCode:
			_, err = s.conn.socket.Write([]byte{'N'})
		case code>>16 == pgproto3.ProtocolVersion30>>16:
			// All minor versions have the same startup message, but pgproto3 rejects those that it does not know.
			binary.BigEndian.PutUint32(body, pgproto3.ProtocolVersion30)
			startup := new(pgproto3.StartupMessage)
			err := decode(startup, body)
			startup.ProtocolVersion = code
			return startup, err
		default:
			err = errorf(featureNotSupported, "the server supports only version 3 of the PostgreSQL protocol")
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, errorf(protocolViolation, "the client did not send a startup message")
}

func (s *session) startTLS() error {
	// An attacker on the network could have added these bytes (CVE-2021-23214).
	if s.conn.reader.Buffered() > 0 {
		return errorf(protocolViolation, "the client sent unencrypted data after its request for TLS")
	}
	if _, err := s.conn.socket.Write([]byte{'S'}); err != nil {
		return err
	}
	encrypted := tls.Server(s.conn.socket, s.server.config.TLS)
	if err := encrypted.HandshakeContext(s.ctx); err != nil {
		return err
	}
	s.conn, s.credentials.TLS = newConn(encrypted), new(encrypted.ConnectionState())
	return nil
}

// negotiateVersion declines later minor versions and all extensions of the protocol.
func (s *session) negotiateVersion(startup *pgproto3.StartupMessage) {
	// Despite the field's name, PostgreSQL sends the major version too, and libpq requires it.
	response := &pgproto3.NegotiateProtocolVersion{NewestMinorProtocol: pgproto3.ProtocolVersion30}
	for name := range startup.Parameters {
		if strings.HasPrefix(name, "_pq_.") {
			response.UnrecognizedOptions = append(response.UnrecognizedOptions, name)
		}
	}
	if startup.ProtocolVersion != pgproto3.ProtocolVersion30 || len(response.UnrecognizedOptions) > 0 {
		s.conn.send(response)
	}
}

// authenticate asks for the password in clear text, as SASL/PLAIN does, so that every kind of credential works.
func (s *session) authenticate(user string) (err error) {
	s.credentials.User = user
	addr, _ := netip.ParseAddrPort(s.conn.socket.RemoteAddr().String()) // It stays zero unless the socket uses IP.
	s.credentials.Addr = addr
	if s.user, err = s.server.config.Login(s.ctx, s.credentials); err == nil {
		return nil
	}
	s.conn.send(&pgproto3.AuthenticationCleartextPassword{})
	s.conn.flush()
	message, err := s.conn.receive(maxLoginMessageSize)
	if err != nil {
		return err
	}
	password, ok := message.(*pgproto3.PasswordMessage)
	if !ok {
		return errorf(protocolViolation, "the client did not send a password")
	}
	s.credentials.Password = password.Password
	if s.user, err = s.server.config.Login(s.ctx, s.credentials); err != nil {
		return errorf(invalidPassword, "password authentication failed for user %q", user).
			withHint("use the name and the password of a Kafka user")
	}
	return nil
}

// watchCredentials stops the session when its credentials are no longer valid.
func (s *session) watchCredentials() {
	for pause.For(s.ctx, loginCheckInterval) == nil {
		if user, err := s.server.config.Login(s.ctx, s.credentials); err != nil || user != s.user {
			s.stop()
		}
	}
}
