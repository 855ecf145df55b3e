package pgwire

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/sql/api"
)

func TestLogin(t *testing.T) {
	withServer(t, Config{MaxConnections: 2}, func(f *fixture) {
		_, err := f.tryConnect("password=wrong")
		if got := f.requireCode(invalidPassword, err).Message; strings.Contains(got, "private") {
			f.Fatalf("the client saw the reason: %s", got)
		}

		guest := f.connect("user=guest password='' sslmode=prefer max_protocol_version=3.2")
		must.OK(f.T, f.exec(f.connect(""), "SELECT 1"))
		request := f.engine.last.Load()
		if got, want := request.User, (api.User{Principal: "User:alice", Addr: f.client.IP()}); got != want {
			f.Fatalf("got %v, want %v", got, want)
		}
		if !request.IsReadOnly {
			f.Fatal("the request is not read-only")
		}

		_, err = f.tryConnect("")
		f.requireCode(tooManyConnections, err)
		guest.Close(f.Context())
		synctest.Wait()
		f.connect("")
	})
}

// exchange sends bytes on a new connection, and returns all that the server sends before it closes the connection.
func (f *fixture) exchange(data []byte) string {
	socket := f.dial()
	socket.Write(data)
	response, _ := io.ReadAll(socket)
	return string(response)
}

func (f *fixture) requireResponse(data []byte, want string) {
	f.Helper()
	if got := f.exchange(data); !strings.Contains(got, want) {
		f.Fatalf("got %q, want %q in it", got, want)
	}
}

func encodeAll(messages ...pgproto3.FrontendMessage) (data []byte) {
	for _, message := range messages {
		data, _ = message.Encode(data)
	}
	return data
}

func startupOf(user string) *pgproto3.StartupMessage {
	return &pgproto3.StartupMessage{
		ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": user},
	}
}

func TestTLSIsRequiredIfConfigured(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(nil)
	certificate, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}}
	withServer(t, Config{TLS: config}, func(f *fixture) {
		_, err := f.tryConnect("")
		f.requireCode(invalidAuthorization, err)
		f.requireResponse(encodeAll(&pgproto3.SSLRequest{}, startupOf("guest")), "unencrypted data")

		// The encrypted connection survives the read timeouts of the probes.
		c := f.connect("sslmode=require options='-c statement_timeout=3s'")
		f.requireCode(queryCanceled, f.exec(c, pushQuery))
		must.OK(f.T, f.exec(c, "SELECT 1"))
	})
}

func TestLimitsBeforeLogin(t *testing.T) {
	withServer(t, Config{}, func(f *fixture) {
		f.requireResponse([]byte("GET "), "the limit is 10000")
		f.requireResponse(append(encodeAll(startupOf("alice")), 'p', 0, 1, 0, 0), "the limit is 10000")
		f.requireResponse(encodeAll(startupOf("alice"), &pgproto3.Query{}), "did not send a password")

		start, oldest := time.Now(), f.dial()
		for range maxPendingLogins - 1 {
			f.dial()
		}
		c := f.connect("")
		io.ReadAll(oldest)
		if got, limit := time.Since(start), loginTimeout; got >= limit {
			f.Fatalf("got %v, want less than %v", got, limit)
		}
		f.exchange(nil)
		if got, want := time.Since(start).Round(time.Second), loginTimeout; got != want {
			f.Fatalf("got %v, want %v", got, want)
		}
		must.OK(f.T, c.Ping(f.Context()))
	})
}

func TestLimitsAfterLogin(t *testing.T) {
	withServer(t, Config{}, func(f *fixture) {
		f.requireResponse(append(encodeAll(startupOf("guest")), 'Q', 1, 0, 0, 0), "the limit is 1048576")
		c := f.connect("")
		prepare := func(i int) error {
			_, err := c.PgConn().Prepare(f.Context(), fmt.Sprint(i, strings.Repeat("x", 1_000_000)), "SELECT 1", nil)
			return err
		}
		for i := range 8 {
			must.OK(f.T, prepare(i))
		}
		f.requireCode(programLimitExceeded, prepare(8))
		must.OK(f.T, f.exec(c, "DEALLOCATE ALL"))
		must.OK(f.T, prepare(8))

		f.requireCode(programLimitExceeded, f.exec(c, "SET a.b = "+strings.Repeat("x", api.MaxSessionBytes)))
		for i := range maxPortals {
			must.OK(f.T, f.exec(c, fmt.Sprintf("BEGIN; DECLARE c%d CURSOR FOR SELECT 1", i)))
		}
		f.requireCode(programLimitExceeded, f.exec(c, "DECLARE more CURSOR FOR SELECT 1"))
	})
}

// startPush returns a push query whose rows have all been read.
func (f *fixture) startPush(c *pgx.Conn) pgx.Rows {
	rows, _ := c.Query(f.Context(), pushQuery)
	for range 3 {
		if !rows.Next() {
			f.Fatalf("%v: a row is missing", rows.Err())
		}
	}
	return rows
}

func TestCancelRequestNeedsSecretAndEndsOnlyCurrentQuery(t *testing.T) {
	withServer(t, Config{}, func(f *fixture) {
		c := f.connect("")
		must.OK(f.T, c.PgConn().CancelRequest(f.Context()))
		rows := f.startPush(c)
		f.exchange(encodeAll(&pgproto3.CancelRequest{ProcessID: c.PgConn().PID(), SecretKey: []byte("fake")}))
		time.Sleep(time.Minute)
		f.requireRunning(1)

		must.OK(f.T, c.PgConn().CancelRequest(f.Context()))
		if rows.Next() {
			f.Fatal("the query returned another row")
		}
		f.requireCode(queryCanceled, rows.Err())
		f.requireRunning(0)
		must.OK(f.T, f.exec(c, "SELECT 1"))
	})
}

func TestIdlePushQueryEndsWithItsSession(t *testing.T) {
	for name, end := range map[string]func(*fixture, *pgx.Conn){
		"disconnect": func(_ *fixture, c *pgx.Conn) { c.PgConn().Conn().Close() },
		"disconnect after more messages": func(_ *fixture, c *pgx.Conn) {
			c.PgConn().Conn().Write(encodeAll(&pgproto3.Query{String: strings.Repeat(" ", 5000)}))
			c.PgConn().Conn().Close()
		},
		"revoked credentials": func(f *fixture, _ *pgx.Conn) { f.isRevoked.Store(true) },
	} {
		withServer(t, Config{}, func(f *fixture) {
			c := f.connect("")
			f.startPush(c)
			f.Log(name)
			end(f, c)
			time.Sleep(2 * loginCheckInterval)
			f.requireRunning(0)
		})
	}
}

func TestOneUserCannotTakeAllConnections(t *testing.T) {
	withServer(t, Config{MaxConnections: 3}, func(f *fixture) {
		for range 3 {
			f.connect("user=guest")
		}
		must.OK(f.T, f.exec(f.connect(""), "SELECT 1"))
		_, err := f.tryConnect("user=guest")
		f.requireCode(tooManyConnections, err)
	})
}
