package connect

import (
	"context"
	"errors"
	"hash/crc32"
	"log/slog"
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Task holds what the worker provides to both sources and sinks.
type Task struct {
	// Connector is the name of the connector.
	Connector string
	// Index is the number of this task, from 0 to Count-1.
	Index, Count int
	// Logger writes to the worker's log. The worker removes the connector's secrets from the messages.
	Logger  *slog.Logger
	Monitor Monitor
	Cluster Cluster
}

// Owns reports whether this task is responsible for the named part of the input, such as a table. For each name, it is
// true in exactly one task of the connector, so tasks can divide new parts without communicating.
func (t *Task) Owns(name string) bool {
	return t.Count <= 1 || int(crc32.ChecksumIEEE([]byte(name))%uint32(t.Count)) == t.Index
}

// Monitor shows the state of a task to operators. Its methods are safe for concurrent use and do not block.
type Monitor interface {
	// SetActivity says in a short sentence what the task does or waits for, such as "Copying table 3 of 10". The
	// command 'moldau connectors explain' shows it.
	SetActivity(text string)
	// SetAlert raises the named alert, which means that an operator must act. The message says what to do. An empty
	// message clears the alert. The name is a constant in snake case.
	SetAlert(name, message string)
	// SetGauge sets a metric. The name is a constant in snake case and ends with the unit, such as slot_lag_bytes.
	SetGauge(name string, value float64)
	// CountSkipped adds to the number of records that a source has left out. A sink calls SinkTask.Skip instead.
	CountSkipped(reason SkipReason, count int64)
	// ReportChange says that a value was delivered in a changed form, for example rounded. It adds the description to
	// the alert values_changed, which lasts until the task restarts. Repeating a description has no effect. The
	// description consists of sentences that say what has changed and what to do. It must not contain the value.
	ReportChange(description string)
}

// noMonitor is the Monitor of a plug-in that does not run in a task.
type noMonitor struct{}

func (noMonitor) SetActivity(string)             {}
func (noMonitor) SetAlert(_, _ string)           {}
func (noMonitor) SetGauge(string, float64)       {}
func (noMonitor) ReportChange(string)            {}
func (noMonitor) CountSkipped(SkipReason, int64) {}

// Cluster lets a task use the worker's Kafka cluster. Most connectors do not need it. To read and write topics, pass it
// to [NewClient]. Its methods are safe for concurrent use.
type Cluster interface {
	// Authorize returns an error that names the missing ACL, unless the creator of the connector has the permission.
	// It never allows writing to the topics in which the cluster, Connect and SQL store their state.
	Authorize(ctx context.Context, p Permission) error
	// Login checks the password of a client that has connected to the task from the given address. If the cluster
	// requires no login, it accepts all credentials. If they are wrong, the error matches ErrDenied.
	Login(ctx context.Context, user, password string, from netip.Addr) (User, error)
}

// User is a client that has logged in with Cluster.Login.
type User interface {
	// Principal returns the name of the user in ACLs, such as User:alice.
	Principal() string
	// Authorize returns an error unless the user has the permission. Results are cached for a few seconds, so it can
	// be called for every message.
	Authorize(ctx context.Context, p Permission) error
}

// Permission is an operation on a Kafka resource, as in an ACL.
type Permission struct {
	Operation kmsg.ACLOperation
	Resource  kmsg.ACLResourceType
	Name      string
}

// ErrDenied is matched by the errors of Client, Cluster and User if a login is wrong or a permission is missing. Other
// errors mean that the check could not be made.
var ErrDenied = errors.New("permission denied")

// Checker is implemented by a Source or Sink that can test its settings against the other system. The worker calls
// Check instead of Open, on a separate value, before it accepts a configuration. Check must change nothing, and must
// release its connections. It should return a *SettingError.
type Checker interface {
	Check(ctx context.Context) error
}

// Warner is implemented by a Source, a Sink or a Converter whose settings can be valid but harmful. The worker shows
// the warnings to the user who submits the configuration, and in 'moldau connectors explain'. It shows those of a
// Converter only for the values of a source. Each warning says in at most 250 bytes what happens and what to do.
// Warnings must not connect to anything.
type Warner interface {
	Warnings() []string
}

// OffsetEditor is implemented by a Source or Sink that must check or apply the offsets that a user sets (KIP-875).
// The worker calls EditOffsets instead of Open, on a separate value, while the connector is stopped. An error rejects
// the change.
//
// For a sink, Offset.Partition has the fields kafka_topic and kafka_partition, and Offset.Offset has the field
// kafka_offset. Offset.Offset is nil if the user has deleted the offset.
type OffsetEditor interface {
	EditOffsets(ctx context.Context, connector string, offsets []Offset) error
}

// Retriable marks an error as temporary. If Poll, Write or Flush returns such an error, the worker reports it and calls
// the method again after a delay, instead of restarting the task. If a converter or a transform returns one, the worker
// retries for errors.retry.timeout. Retriable returns nil if err is nil.
func Retriable(err error) error {
	if err == nil {
		return nil
	}
	return retriableError{err}
}

// IsRetriable reports whether err, or an error that it wraps, was marked by Retriable.
func IsRetriable(err error) bool {
	_, ok := errors.AsType[retriableError](err)
	return ok
}

type retriableError struct{ error }

func (e retriableError) Unwrap() error { return e.error }
