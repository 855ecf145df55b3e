package worker_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/moldautest"
)

const timeout = time.Minute

// fixture is a broker, and a Host for it.
type fixture struct {
	*moldautest.Broker
	t             *testing.T
	isExactlyOnce bool
	// denied holds the permissions that the creator lacks.
	denied sync.Map
}

func newFixture(t *testing.T, opts ...moldautest.Option) *fixture {
	t.Parallel()
	return &fixture{Broker: moldautest.Start(t, append(opts, moldautest.WithTopic("offsets", 2))...), t: t}
}

// newVirtualFixture is like newFixture for a test in virtual time, which may not call t.Parallel. The options must
// create the topic "offsets".
func newVirtualFixture(t *testing.T, opts ...moldautest.Option) *fixture {
	return &fixture{Broker: moldautest.Start(t, append(opts, moldautest.WithVirtualNetwork())...), t: t}
}

func (f *fixture) NewClient(_ map[string]string, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(f.Addrs()...), kgo.Dialer(f.DialContext))...)
}

func (f *fixture) Authorize(_ context.Context, _ string, p connect.Permission) error {
	if _, isDenied := f.denied.Load(p); isDenied {
		return fmt.Errorf("%w: %v", connect.ErrDenied, p)
	}
	return nil
}

func (f *fixture) Login(context.Context, string, string, netip.Addr) (connect.User, error) {
	return nil, connect.ErrDenied
}

func (f *fixture) Registry(string) registryclient.Transport { return nil }

// prepare returns a runner and a task for a connect.Source or connect.Sink. config alternates keys and values.
func (f *fixture) prepare(connector any, config ...string) (*task.Local, task.Spec) {
	plugin := connect.Plugin{Class: "Test"}
	if source, ok := connector.(connect.Source); ok {
		plugin.NewSource = func(*connect.Config) (connect.Source, error) { return source, nil }
	} else {
		plugin.NewSink = func(*connect.Config) (connect.Sink, error) { return connector.(connect.Sink), nil }
	}
	dropOrFail := connect.Plugin{Class: "Judge", NewTransform: func(*connect.Config) (connect.Transform, error) {
		return func(r *connect.Record) (bool, error) {
			switch r.Value.Value {
			case "bad":
				return false, fmt.Errorf("the value is bad")
			case "later":
				return false, connect.Retriable(fmt.Errorf("the registry is down"))
			}
			return r.Value.Value != "drop", nil
		}, nil
	}}
	spec := task.Spec{
		Connector: "c", Count: 1, Secrets: []string{"hunter2"},
		Config: map[string]string{
			"name": "c", "connector.class": "Test", "transforms": "judge", "transforms.judge.type": "Judge",
		},
		Worker: task.Settings{
			GroupID: "cluster", OffsetsTopic: "offsets", CanCreateTopics: true, ControlTopics: []string{"offsets"},
			Environment: catalog.Environment{IsExactlyOnce: f.isExactlyOnce, Converters: map[string]string{
				"key.converter": "String", "value.converter": "String", "header.converter": "SimpleHeader",
			}},
		},
	}
	for i := 0; i < len(config); i += 2 {
		spec.Config[config[i]] = config[i+1]
	}
	logger := slog.New(slog.NewTextHandler(f.t.Output(), nil))
	return &task.Local{Catalog: append(converters.Plugins(), plugin, dropOrFail), Host: f, Logger: logger}, spec
}

// running is a task, and its Supervisor.
type running struct {
	t       *testing.T
	cancel  func()
	result  func() error
	reports chan task.Report
	refusal error
	// done has the result of the task from its end until the first call of result.
	done chan error
}

func (f *fixture) start(connector any, config ...string) *running {
	local, spec := f.prepare(connector, config...)
	return f.run(local, spec, nil)
}

func (f *fixture) run(local *task.Local, spec task.Spec, refusal error) *running {
	ctx, cancel := context.WithCancel(context.Background())
	r := &running{t: f.t, cancel: cancel, reports: make(chan task.Report, 1000), refusal: refusal}
	r.done = make(chan error, 1)
	go func() { r.done <- local.Run(ctx, spec, r) }()
	r.result = sync.OnceValue(func() error { return receive(f.t, r.done) })
	f.t.Cleanup(func() { cancel(); r.result() })
	return r
}

func (r *running) Confirm(context.Context) error { return r.refusal }

func (*running) SnapshotRequests(context.Context) ([]connect.SnapshotRequest, error) { return nil, nil }

func (r *running) Report(report task.Report) { r.reports <- report }

// stop stops the task, and returns its last report.
func (r *running) stop() (last task.Report) {
	r.t.Helper()
	r.cancel()
	if err := r.result(); err != nil {
		r.t.Fatal(err)
	}
	for len(r.reports) > 0 {
		last = <-r.reports
	}
	return last
}

func (r *running) await(condition func(task.Report) bool) {
	r.t.Helper()
	for deadline := time.Now().Add(timeout); ; {
		if report := receive(r.t, r.reports); condition(report) {
			return
		} else if time.Now().After(deadline) {
			r.t.Fatalf("the last report is %+v", report)
		}
	}
}

func (r *running) wantFailure(text string) {
	r.t.Helper()
	if err := r.result(); err == nil || !strings.Contains(err.Error(), text) {
		r.t.Fatalf("the task has ended with %v, want %q", err, text)
	}
}

func receive[T any](t *testing.T, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(timeout):
		t.Fatal("timeout")
	}
	return value
}
