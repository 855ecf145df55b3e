//go:build unix

package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/types"
)

// fifoVariable makes the test binary a node whose child holds the named FIFO open.
const fifoVariable = "TEST_FIFO"

func TestMain(m *testing.M) {
	if IsChild() {
		os.Exit(Main(func(_ config.SQL, host api.Host, logger *slog.Logger, _ func(context.Context)) (Runnable, error) {
			return &scriptedEngine{host: host, logger: logger}, nil
		}))
	}
	if path := os.Getenv(fifoVariable); path != "" {
		e := New(testOptions(io.Discard))
		go e.Run(context.Background())
		e.Execute(context.Background(), api.Request{Statement: "hold " + path}, nil)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// scriptedEngine misbehaves in ways in which the real engine should not.
type scriptedEngine struct {
	api.Engine
	host   api.Host
	logger *slog.Logger
}

func (e *scriptedEngine) Run(ctx context.Context) error {
	<-ctx.Done()
	e.logger.Info("Left the groups")
	return nil
}

func (*scriptedEngine) Metrics(context.Context) ([]byte, error) { return []byte("own 1\n"), nil }

func sampleRows() (rows []api.Row) {
	for i := range int64(5000) {
		rows = append(rows, api.Row{Values: []any{i, nil, strings.Repeat("x", 100)}})
	}
	return append(rows, api.Row{Values: []any{types.StructValue{1.5}}, Key: []byte("k"), IsDeletion: true})
}

func (e *scriptedEngine) Execute(ctx context.Context, r api.Request, out api.Output) (*api.Result, error) {
	switch verb, argument, _ := strings.Cut(r.Statement, " "); verb {
	case "rows":
		return nil, errors.Join(out.Warning("careful"), out.Header(api.Header{QueryID: "q"}), out.Rows(sampleRows()))
	case "read":
		return nil, e.host.Authorize(ctx, r.User, api.Permission{
			Operation: kmsg.ACLOperationRead, Kind: kmsg.ACLResourceTypeTopic, Name: argument,
		})
	case "host":
		err := e.host.Registry("User:a")(ctx, "GET", "/", nil, nil)
		return &api.Result{Message: fmt.Sprint(registryclient.StatusOf(err), e.host.Mask("User:a", "t"),
			e.host.Mask("User:auditor", "t"), runtime.GOMAXPROCS(0))}, nil
	case "large":
		return &api.Result{Message: strings.Repeat("x", resultMemory/resultExpansion/3)}, nil
	case "panic":
		panic("secret")
	case "allocate":
		text := strings.Repeat("x", 2*testMemory)
		<-ctx.Done()
		runtime.KeepAlive(text)
	case "hold":
		syscall.Open(argument, syscall.O_WRONLY, 0)
		select {}
	}
	return &api.Result{Sequence: int64(os.Getpid())}, nil
}

type testHost struct{ api.Host }

var errDenied = types.ErrDenied.Errorf("No.").WithHint("Ask.").At(types.Position{Line: 2, Column: 3})

func (testHost) OwnPrincipal() string { return "" }

func (testHost) Address() string { return "node:1" }

func (testHost) Authorize(_ context.Context, user api.User, p api.Permission) error {
	if user.Principal != p.Name {
		return errDenied
	}
	return nil
}

func (testHost) Registry(string) registryclient.Transport {
	return func(context.Context, string, string, []byte, any) error { return &httperror.Error{Code: 40401} }
}

const testMemory = 96 << 20

func testOptions(log io.Writer) Options {
	return Options{Host: testHost{}, Logger: slog.New(slog.NewTextHandler(log, nil)), Config: config.HTTP{
		SQL:           config.SQL{MemoryBytes: testMemory, CPUs: 6, Niceness: 1},
		MaskedFields:  []config.MaskedField{{Topics: "t", Path: []string{"value", "card"}}},
		UnmaskedUsers: []string{"User:auditor"},
	}}
}

// startEngine returns a running engine, and a function that stops it and returns its log.
func startEngine(t *testing.T) (_ *Engine, stop func() string) {
	t.Parallel()
	var log strings.Builder
	var running sync.WaitGroup
	e := New(testOptions(&log))
	ctx, cancel := context.WithCancel(t.Context())
	running.Go(func() { e.Run(ctx) })
	t.Cleanup(running.Wait)
	return e, func() string {
		cancel()
		running.Wait()
		return log.String()
	}
}

func execute(t *testing.T, e *Engine, statement string, out api.Output) *api.Result {
	t.Helper()
	result, err := e.Execute(t.Context(), api.Request{Statement: statement}, out)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

type recording struct {
	header  api.Header
	rows    []api.Row
	warning string
}

func (r *recording) Header(h api.Header) error {
	r.header = h
	return nil
}

func (r *recording) Rows(rows []api.Row) error {
	r.rows = append(r.rows, rows...)
	return nil
}

func (r *recording) Warning(message string) error {
	r.warning = message
	return nil
}

func TestChildStartsAtFirstStatementAndStopsGracefully(t *testing.T) {
	e, stop := startEngine(t)
	if text, _ := e.Metrics(t.Context()); text != nil || !e.IsHealthy() {
		t.Errorf("an unused engine is unhealthy or has the metrics %s", text)
	}
	var got recording
	want := recording{api.Header{QueryID: "q"}, sampleRows(), "careful"}
	if result := execute(t, e, "rows", &got); result != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the output has changed on its way: result %v, %d rows", result, len(got.rows))
	}
	if log := stop(); !strings.Contains(log, "Left the groups") || strings.Contains(log, "ERROR") {
		t.Errorf("unexpected log:\n%s", log)
	}
}

func TestChildUsesHostAndSettingsOfNode(t *testing.T) {
	e, _ := startEngine(t)
	if got, want := execute(t, e, "host", nil).Message, "404 map[value:[[card]]] map[] 7"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	// The cache must neither pass a permission to another user nor turn a denial into a permission.
	for _, user := range []string{"alice", "bob", "bob"} {
		_, err := e.Execute(t.Context(), api.Request{User: api.User{Principal: user}, Statement: "read alice"}, nil)
		if (err == nil) != (user == "alice") || err != nil && *types.AsError(err) != *errDenied {
			t.Errorf("%s: %v", user, err)
		}
	}
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", execute(t, e, "pid", nil).Sequence))
	for _, path := range threads {
		const niceField = 18
		if stat, err := os.ReadFile(path); err == nil && strings.Fields(string(stat))[niceField] == "0" {
			t.Errorf("a thread has the normal priority: %s", stat)
		}
	}
}

func TestLargeResultsShareABudget(t *testing.T) {
	e, _ := startEngine(t)
	request := func(principal string) (context.Context, error) {
		ctx, revoke := context.WithCancelCause(t.Context())
		ctx = fair.NewContext(ctx, fair.Client{Principal: principal, Revoke: revoke})
		_, err := e.Execute(ctx, api.Request{Statement: "large"}, nil)
		return ctx, err
	}
	oldest := must.Get(request("eve"))(t)
	must.Get(request("eve"))(t)
	if _, err := request("eve"); !errors.Is(err, types.ErrLimit) {
		t.Errorf("a result beyond the budget: got %v, want ErrLimit", err)
	}
	if _, err := request("alice"); err != nil || oldest.Err() == nil {
		t.Errorf("another user did not get a share: %v", err)
	}
}

func TestFailedChildIsRestarted(t *testing.T) {
	for statement, reason := range map[string]string{"panic": "panic: secret", "allocate": "moldau.sql.memory.bytes"} {
		t.Run(statement, func(t *testing.T) {
			e, stop := startEngine(t)
			_, err := e.Execute(t.Context(), api.Request{Statement: statement}, nil)
			if !errors.Is(err, types.ErrUnavailable) || strings.Contains(err.Error(), reason) {
				t.Errorf("got %v, want ErrUnavailable without the reason", err)
			}
			execute(t, e, "pid", nil)
			text, _ := e.Metrics(t.Context())
			if !strings.HasPrefix(string(text), "own 1\n") || !strings.Contains(string(text), "restarts_total 1\n") ||
				!strings.Contains(string(text), "\nmoldau_sql_process_goroutines ") {
				t.Errorf("unexpected metrics:\n%s", text)
			}
			if log := stop(); !strings.Contains(log, reason) {
				t.Errorf("the log lacks %q:\n%s", reason, log)
			}
		})
	}
}

func TestChildExitsWhenNodeIsKilled(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "fifo")
	node := exec.CommandContext(t.Context(), os.Args[0])
	node.Env = append(os.Environ(), fifoVariable+"="+path)
	if err := errors.Join(syscall.Mkfifo(path, 0o600), node.Start()); err != nil {
		t.Fatal(err)
	}
	fifo, err := os.Open(path) // Open waits for the child.
	if err != nil {
		t.Fatal(err)
	}
	defer fifo.Close()
	node.Process.Kill()
	node.Wait()
	if _, err := io.ReadAll(fifo); err != nil { // The FIFO ends when the child has exited.
		t.Fatal(err)
	}
}
