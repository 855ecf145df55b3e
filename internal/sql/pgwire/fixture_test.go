package pgwire

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/batch"
	"moldau.dev/moldau/internal/sql/pgcatalog"
	"moldau.dev/moldau/internal/sql/syntax"
)

const (
	address   = "server:5432"
	pushQuery = "SELECT n FROM generate_series(1, 3) n EMIT CHANGES"
)

// memoryEngine has only the table orders, so it needs no broker. A push query returns its rows and then waits.
type memoryEngine struct {
	api.Engine
	running atomic.Int32
	last    atomic.Pointer[api.Request]
}

func parse(request api.Request) (syntax.Statement, error) {
	text, err := syntax.Substitute(request.Statement, request.Properties)
	if err != nil {
		return nil, err
	}
	return syntax.Parse(text)
}

func plan(request api.Request) (*batch.Plan, *api.Header, error) {
	statement, err := parse(request)
	if err != nil {
		return nil, nil, err
	}
	q := statement.(*syntax.Select)
	isPush := q.Emit != syntax.EmitNone
	q.Emit = syntax.EmitNone
	p, err := batch.New(q, batch.Config{
		Resolve: resolveOrders, Extension: pgcatalog.New(request.User.Principal, listOrders), Now: time.Now(),
		Parameters: request.Parameters, IsPostgreSQL: request.IsPostgreSQL, TimeZone: request.TimeZone,
	})
	if err != nil {
		return nil, nil, err
	}
	return p, &api.Header{Columns: p.Columns(), Parameters: p.Parameters(), IsPush: isPush}, nil
}

func (*memoryEngine) Prepare(_ context.Context, request api.Request) (*api.Header, error) {
	_, header, err := plan(request)
	return header, err
}

func (e *memoryEngine) Execute(ctx context.Context, request api.Request, out api.Output) (*api.Result, error) {
	e.last.Store(&request)
	e.running.Add(1)
	defer e.running.Add(-1)
	if request.Statement == "SHOW STREAMS" {
		return &api.Result{Table: &api.Table{Columns: []string{"Name"}, Rows: [][]string{{"CLICKS"}}}}, nil
	}
	if statement, _ := parse(request); statement != nil {
		if set, ok := statement.(*syntax.Set); ok {
			return &api.Result{Session: &api.Session{Properties: map[string]string{set.Name: set.Value}}}, nil
		}
	}
	p, header, err := plan(request)
	if err != nil {
		return nil, err
	}
	out.Header(*header)
	err = p.Run(ctx, batch.Limits{}, func(row []any) error { return out.Rows([]api.Row{{Values: row}}) })
	if header.IsPush {
		<-ctx.Done()
	}
	return nil, err
}

type fixture struct {
	*testing.T
	engine    memoryEngine
	client    *simnet.Host
	isRevoked atomic.Bool
}

// withServer runs a test against a server in virtual time.
func withServer(t *testing.T, config Config, test func(f *fixture)) {
	bubble.Test(t, func(t *testing.T) {
		network := simnet.New()
		f := &fixture{T: t, client: network.Host("client")}
		listener, err := network.Host("server").Listen(t.Context(), "tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		config.Engine = &f.engine
		config.Login = func(_ context.Context, c Credentials) (api.User, error) {
			if c.User != "guest" && c.Password != "secret" || f.isRevoked.Load() {
				return api.User{}, errors.New("private reason")
			}
			return api.User{Principal: "User:" + c.User, Addr: c.Addr.Addr()}, nil
		}
		served := make(chan error)
		go func() { served <- New(config).Serve(t.Context(), listener) }()
		t.Cleanup(func() {
			if err := <-served; err != nil {
				t.Fatal(err)
			}
			f.requireRunning(0)
		})
		test(f)
	})
}

func (f *fixture) dial() net.Conn {
	socket, err := f.client.DialContext(f.Context(), "tcp", address)
	must.OK(f.T, err)
	f.Cleanup(func() { socket.Close() })
	return socket
}

func (f *fixture) tryConnect(options string) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig("host=server port=5432 user=alice password=secret sslmode=disable " + options)
	must.OK(f.T, err)
	config.DialFunc = f.client.DialContext
	config.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	c, err := pgx.ConnectConfig(f.Context(), config)
	if err == nil {
		f.Cleanup(func() {
			c.Close(context.Background())
			<-c.PgConn().CleanupDone()
		})
	}
	return c, err
}

func (f *fixture) connect(options string) *pgx.Conn {
	c, err := f.tryConnect(options)
	must.OK(f.T, err)
	return c
}

func (f *fixture) exec(c *pgx.Conn, script string) error {
	_, err := c.Exec(f.Context(), script)
	return err
}

func (f *fixture) requireCode(code string, err error) *pgconn.PgError {
	f.Helper()
	var e *pgconn.PgError
	if !errors.As(err, &e) {
		f.Fatalf("got %v, want an error of the server", err)
	}
	if got, want := e.Code, code; got != want {
		f.Fatalf("%v: got %v, want %v", e.Message, got, want)
	}
	return e
}

func (f *fixture) requireRunning(want int32) {
	f.Helper()
	if got := f.engine.running.Load(); got != want {
		f.Fatalf("%d queries are running, want %d", got, want)
	}
}
