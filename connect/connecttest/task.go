package connecttest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/backoff"
)

// timeout limits each wait for a connector.
const timeout = 60 * time.Second

// retryDelay is the delay after a retriable error.
const retryDelay = 20 * time.Millisecond

// Option changes the context of a task.
type Option func(*connect.SourceTask)

// WithOffsets sets the stored offsets from which a source starts.
func WithOffsets(offsets ...connect.Offset) Option {
	return func(t *connect.SourceTask) { t.Offsets = offsets }
}

// WithIndex runs the task with the given index, as one of count tasks.
func WithIndex(index, count int) Option {
	return func(t *connect.SourceTask) { t.Index, t.Count = index, count }
}

// WithDryRun sets SourceTask.IsDryRun.
func WithDryRun() Option { return func(t *connect.SourceTask) { t.IsDryRun = true } }

// WithCluster sets Task.Cluster. By default, it is an OpenCluster without brokers.
func WithCluster(cluster connect.Cluster) Option {
	return func(t *connect.SourceTask) { t.Cluster = cluster }
}

func newTask(t testing.TB, monitor *Monitor, opts []Option) connect.SourceTask {
	task := connect.SourceTask{Task: connect.Task{
		Connector: "test", Count: 1, Monitor: monitor, Cluster: OpenCluster{},
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}}
	for _, opt := range opts {
		opt(&task)
	}
	return task
}

// Config checks a configuration against the settings of a plug-in, and fails the test if it is invalid. Unlike a
// worker, it also rejects unknown keys, except for name, topics and value.converter.
func Config(t testing.TB, plugin connect.Plugin, values map[string]string) *connect.Config {
	t.Helper()
	config, err := connect.NewConfig(plugin.Settings, values)
	if err != nil {
		t.Fatalf("the configuration is invalid: %v", err)
	}
	for _, key := range config.Unknown() {
		if key != "name" && key != "topics" && key != "value.converter" {
			t.Fatalf("%s has no setting %s", plugin.Class, key)
		}
	}
	config.Files = connect.Files{"/"}
	return config
}

// retry calls do until it returns an error that is not retriable, or until ctx ends.
func retry(ctx context.Context, do func() error) error {
	return backoff.Policy{Min: retryDelay, Max: retryDelay}.Retry(ctx, do, backoff.If(connect.IsRetriable))
}

// Text returns a value as text that a test can compare. Strings and bytes are returned unchanged, and other values as
// JSON with sorted fields.
func Text(value any) string {
	switch value := value.(type) {
	case string:
		return value
	case []byte:
		return string(value)
	}
	text, err := json.Marshal(plain(value))
	if err != nil {
		return fmt.Sprint(plain(value))
	}
	return string(text)
}

// plain replaces the structs in a value by maps.
func plain(value any) any {
	switch value := value.(type) {
	case *connect.Struct:
		fields := map[string]any{}
		for i, field := range value.Schema.Fields {
			fields[field.Name] = plain(value.Values[i])
		}
		return fields
	case map[string]any, []connect.MapEntry:
		entries := map[string]any{}
		for _, entry := range connect.Entries(value) {
			entries[Text(entry.Key)] = plain(entry.Value)
		}
		return entries
	case []any:
		elements := make([]any, len(value))
		for i := range value {
			elements[i] = plain(value[i])
		}
		return elements
	}
	return value
}

// Monitor records what a task reports. It is safe for concurrent use.
type Monitor struct {
	activity              atomic.Value
	alerts, gauges, skips sync.Map
	changesMu             sync.Mutex // changesMu serializes the calls of ReportChange.
}

// SetActivity implements connect.Monitor.
func (m *Monitor) SetActivity(text string) { m.activity.Store(text) }

// SetAlert implements connect.Monitor.
func (m *Monitor) SetAlert(name, message string) { m.alerts.Store(name, message) }

// SetGauge implements connect.Monitor.
func (m *Monitor) SetGauge(name string, value float64) { m.gauges.Store(name, value) }

// CountSkipped implements connect.Monitor.
func (m *Monitor) CountSkipped(reason connect.SkipReason, count int64) { m.counter(reason).Add(count) }

// SkipCount returns the sum of the counts that the task has passed to CountSkipped for a reason.
func (m *Monitor) SkipCount(reason connect.SkipReason) int64 { return m.counter(reason).Load() }

func (m *Monitor) counter(reason connect.SkipReason) *atomic.Int64 {
	stored, _ := m.skips.LoadOrStore(reason, new(atomic.Int64))
	return stored.(*atomic.Int64)
}

// ReportChange implements connect.Monitor.
func (m *Monitor) ReportChange(description string) {
	const name = "values_changed"
	m.changesMu.Lock()
	defer m.changesMu.Unlock()
	if alert := m.Alert(name); !strings.Contains(alert, description) {
		m.SetAlert(name, strings.TrimSpace(alert+" "+description))
	}
}

// Activity returns the task's latest activity.
func (m *Monitor) Activity() string {
	text, _ := m.activity.Load().(string)
	return text
}

// Alert returns the message of the named alert, or "" if it is not raised.
func (m *Monitor) Alert(name string) string {
	stored, _ := m.alerts.Load(name)
	message, _ := stored.(string)
	return message
}

// Gauge returns the latest value of the named metric, or 0 if it has not been set.
func (m *Monitor) Gauge(name string) float64 {
	stored, _ := m.gauges.Load(name)
	value, _ := stored.(float64)
	return value
}

// OpenCluster is a connect.Cluster without logins and ACLs. Its elements are the addresses of brokers, for example from
// package moldautest. They are needed only if the connector creates a client.
type OpenCluster []string

var _ connect.ClientFactory = OpenCluster{}

// NewPrivilegedClient implements connect.ClientFactory.
func (c OpenCluster) NewPrivilegedClient(opts ...kgo.Opt) (*kgo.Client, error) {
	if len(c) == 0 {
		return nil, errors.New("the test has no broker: use connecttest.WithCluster")
	}
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c...)}, opts...)...)
}

// Authorize allows everything.
func (OpenCluster) Authorize(context.Context, connect.Permission) error { return nil }

// Login accepts all credentials.
func (OpenCluster) Login(context.Context, string, string, netip.Addr) (connect.User, error) {
	return anonymous{}, nil
}

type anonymous struct{ OpenCluster }

func (anonymous) Principal() string { return "User:ANONYMOUS" }
