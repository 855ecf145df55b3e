package debezium

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
)

const (
	// IncrementalMarker is the value of source.snapshot for a row of an incremental snapshot.
	IncrementalMarker = "incremental"
	// ChunkTimeout limits the statement that reads a chunk. The stream does not advance during this time.
	ChunkTimeout = 30 * time.Second
	// ChunkLockTimeout limits the wait of that statement for a lock.
	ChunkLockTimeout = time.Second
	// maxChunkBytes is the size of the values at which a chunk ends.
	maxChunkBytes = 4 << 20
	// maxChunkRows bounds the memory for many small rows.
	maxChunkRows = 1 << 16
	// maxViewDelay is the longest delay for which the stream waits between two views that are too old. After that, the
	// stream continues for postponement.
	maxViewDelay, postponement = 32 * time.Millisecond, time.Second
)

// Database is the part of a connector that reads incremental snapshots. T identifies a transaction.
type Database[T any] interface {
	// Refresh calls Snapshots.Observe if the tables may have changed since the last call.
	Refresh(ctx context.Context) error
	// Writers returns the transactions for incremental.Scheduler.Await.
	Writers(ctx context.Context, table string) ([]T, error)
	// ReadChunk takes a view of the database. If accepts returns false for its Chunk.Includes, it returns nil.
	ReadChunk(ctx context.Context, job ChunkJob, accepts func(func(T) bool) bool) (*incremental.Chunk[T], error)
}

// ChunkJob describes the chunk to read.
type ChunkJob struct {
	Table string
	// Cursor is that of the previous chunk. It is empty for the first one.
	Cursor string
	// Condition must pass through Table.SafeCondition. It may be empty.
	Condition string
	// MaxRows is positive. The chunk also ends after the row with which its values reach MaxBytes.
	MaxRows, MaxBytes int
}

// SnapshotOptions configures Snapshots.
type SnapshotOptions struct {
	// Name identifies the offsets of the snapshots.
	Name string
	// ChunkSize is the maximum number of rows in a chunk.
	ChunkSize int
	// SignalTopic is empty if that channel is not used. SignalKey is the key of the connector's records in it.
	SignalTopic, SignalKey string
	// PollInterval is how often the topic is read. RetryDelay is the time after which a failed snapshot continues.
	PollInterval, RetryDelay time.Duration
	// AcceptsConditions is true if the database understands ChunkJob.Condition.
	AcceptsConditions bool
	// Restriction returns the setting that hides rows of a table from the initial snapshot, or "". An incremental
	// snapshot would publish these rows, so only a connect.SnapshotRequest may start one. The worker authorizes it.
	Restriction func(table string) string
}

// SnapshotOptions returns the options that the settings select.
func (c *Config) SnapshotOptions(retryDelay time.Duration) SnapshotOptions {
	return SnapshotOptions{
		Name: c.Prefix, ChunkSize: c.settings.Int("incremental.snapshot.chunk.size"), SignalTopic: c.signalTopic,
		SignalKey: c.Prefix, PollInterval: c.settings.Millis("signal.poll.interval.ms"), RetryDelay: retryDelay,
		AcceptsConditions: true, Restriction: c.restriction,
	}
}

func (c *Config) restriction(table string) string {
	if c.snapshotQuery(table) == "" {
		return ""
	}
	return overridesKey
}

// Snapshots runs the incremental snapshots of a task, and handles its signals. It is the shell of package incremental.
// The goroutine that reads the stream owns it, and passes each batch to AddOffsets.
type Snapshots[T any] struct {
	options   SnapshotOptions
	task      *connect.SourceTask
	db        Database[T]
	scheduler incremental.Scheduler[T]
	// maxRows is less than the configured size after a chunk has reached its limit in bytes.
	maxRows int

	// channels is the state of the signals, and taken its value at the last call of AddOffsets.
	channels, taken channelState
	inbox           chan delivery
	listeners       sync.WaitGroup

	// activity describes the stream. isWaiting is true if the latest job has found no view that was new enough.
	activity  string
	isWaiting bool
}

// These are the fields of the partitions of the plan's offsets. One offset holds the headers, and one each table.
const planField, tableField = "snapshots", "table"

type storedHeader struct {
	incremental.Header
	channelState
}

// NewSnapshots restores the state from the offsets of a connector.
func NewSnapshots[T any](
	options SnapshotOptions, task *connect.SourceTask, offsets []connect.Offset, db Database[T],
) (*Snapshots[T], error) {
	options.ChunkSize = min(options.ChunkSize, maxChunkRows)
	var header storedHeader
	tables := map[string]incremental.Table{}
	for _, o := range offsets {
		if o.Partition[planField] != options.Name {
			continue
		}
		var err error
		if name, ok := o.Partition[tableField].(string); ok {
			var table incremental.Table
			err = convert(o.Offset, &table)
			tables[name] = table
		} else {
			err = convert(o.Offset, &header)
		}
		if err != nil {
			return nil, fmt.Errorf("the offset of %s is invalid: %w. Stop the connector and delete it", o.Key(), err)
		}
	}
	return &Snapshots[T]{
		options: options, task: task, db: db, maxRows: options.ChunkSize,
		scheduler: incremental.Scheduler[T]{Plan: incremental.NewPlan(header.Header, tables)},
		channels:  header.channelState, taken: header.channelState, inbox: make(chan delivery, 1),
	}, nil
}

// IsPlanOffset reports whether an offset belongs to the incremental snapshots. Debezium ignores these offsets.
func IsPlanOffset(o connect.Offset) bool { return o.Partition[planField] != nil }

// offsetRank orders the offsets, so that a crash repeats a decision instead of losing it. The header says that a
// request or a selection has been handled, which is true only after the tables are stored. The position of the stream
// says the same about the signals and the statements before it.
func offsetRank(o connect.Offset) int {
	switch {
	case !IsPlanOffset(o):
		return 0
	case o.Partition[tableField] == nil:
		return -1
	}
	return -2
}

// convert copies the fields of a struct to a map, or those of a map to a struct.
func convert(from, to any) error {
	text, err := json.Marshal(from)
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(strings.NewReader(string(text)))
	decoder.UseNumber()
	return decoder.Decode(to)
}

// StartOver records the tables when a snapshot of all of them starts, or when the stream starts without one. Call
// MarkGaps afterwards if the stream has skipped changes.
func (s *Snapshots[T]) StartOver(survey incremental.Survey) {
	s.scheduler.StartOver(survey)
	s.report()
}

// MarkGaps raises the alert for missed changes for all tables.
func (s *Snapshots[T]) MarkGaps() {
	s.scheduler.MarkGaps()
	s.report()
}

// Observe schedules the snapshots of tables that have been added or replaced.
func (s *Snapshots[T]) Observe(survey incremental.Survey) {
	s.scheduler.Observe(survey)
	s.report()
}

// AddDrift schedules a snapshot or raises an alert for a table whose rows have changed without events.
func (s *Snapshots[T]) AddDrift(table string, drift incremental.Drift) {
	s.scheduler.AddDrift(table, drift)
	s.report()
}

// ContinueAt repeats the snapshots that began after the position at which the stream continues. It must follow Observe.
func (s *Snapshots[T]) ContinueAt(position uint64) {
	s.scheduler.ContinueAt(position)
	s.report()
}

// Table returns the state of a table. Its Identity is empty if it is not streamed.
func (s *Snapshots[T]) Table(name string) incremental.Table { return s.scheduler.Table(name) }

// SetActivity describes the stream. The task's activity adds the progress of the snapshots to it.
func (s *Snapshots[T]) SetActivity(text string) {
	s.activity = text
	s.report()
}

// Begin must precede the events of each transaction. It may emit a chunk.
func (s *Snapshots[T]) Begin(transaction T) { s.scheduler.Begin(transaction) }

// HasWork reports whether Step has something to do.
func (s *Snapshots[T]) HasWork(now time.Time) bool {
	return len(s.inbox) > 0 || s.scheduler.HasWork(now)
}

// IsHolding reports whether a chunk waits for the stream.
func (s *Snapshots[T]) IsHolding() bool { return s.scheduler.IsHolding() }

// Step handles a signal, emits a chunk, or reads the next one. It must be called only between transactions. A snapshot
// that fails raises an alert and is retried, so that the stream continues.
func (s *Snapshots[T]) Step(ctx context.Context, now time.Time) error {
	if len(s.inbox) > 0 {
		return s.handle(ctx, <-s.inbox)
	}
	job, ok := s.scheduler.Next(now)
	if !ok {
		return nil
	}
	start := time.Now()
	chunk, err := s.readChunk(ctx, job)
	s.isWaiting = chunk == nil && err == nil
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		s.scheduler.Fail(err, start, time.Now(), s.options.RetryDelay)
	case chunk == nil:
		s.scheduler.Postpone(time.Now().Add(postponement))
	default:
		s.scheduler.Hold(chunk)
		// Without this limit, the server would send many large rows that do not fit into the next chunk.
		s.maxRows = s.options.ChunkSize
		if chunk.Cursor != "" && chunk.Rows > 0 {
			s.maxRows = min(s.maxRows, 2*chunk.Rows)
		}
	}
	s.report()
	return nil
}

func (s *Snapshots[T]) readChunk(ctx context.Context, job incremental.Job) (*incremental.Chunk[T], error) {
	if setting := s.options.Restriction(job.Name); job.IsAutomatic && setting != "" {
		return nil, fmt.Errorf("an incremental snapshot would ignore %s. Stop this snapshot, and request one for "+
			"the rows that may be published", setting)
	}
	if job.IsFirst {
		writers, err := s.db.Writers(ctx, job.Name)
		if err != nil {
			return nil, err
		}
		s.scheduler.Await(writers...)
	}
	request := ChunkJob{job.Name, job.Cursor, job.Condition, s.maxRows, maxChunkBytes}
	// A streamed transaction is usually visible within microseconds. If the stream continued in the meantime, a busy
	// server would always have another one that is not.
	for delay := time.Millisecond; ; delay *= 2 {
		chunk, err := s.db.ReadChunk(ctx, request, s.scheduler.Accepts)
		if chunk != nil || err != nil || delay > maxViewDelay {
			return chunk, err
		}
		if err := pause.For(ctx, delay); err != nil {
			return nil, err
		}
	}
}

// HasOffsets reports whether AddOffsets would add any.
func (s *Snapshots[T]) HasOffsets() bool { return s.scheduler.HasChanges() || s.channels != s.taken }

// AddOffsets adds the offsets that have changed since the last call to a batch. It must be the batch with the events
// that have been emitted since then.
func (s *Snapshots[T]) AddOffsets(batch *connect.Batch) {
	batch.OffsetRank = offsetRank
	if !s.HasOffsets() {
		return
	}
	add := func(partition map[string]any, state any) {
		o := connect.Offset{Partition: partition}
		_ = convert(state, &o.Offset) // The states have only strings, integers and booleans.
		batch.Offsets = append(batch.Offsets, o)
	}
	header, tables := s.scheduler.TakeChanges()
	for _, name := range sorts.SortedKeys(tables) {
		add(map[string]any{planField: s.options.Name, tableField: name}, tables[name])
	}
	add(map[string]any{planField: s.options.Name}, storedHeader{header, s.channels})
	s.taken = s.channels
	s.report()
}

// report updates the alerts, the gauges and the activity.
func (s *Snapshots[T]) report() {
	monitor, command := s.task.Monitor, "moldau connectors snapshot "+human.ShellQuote(s.task.Connector)
	var gaps, failures, rejection string
	if tables := s.scheduler.Gaps(); len(tables) > 0 {
		gaps = fmt.Sprintf("The stream may have missed changes of %s. The table was replaced or was not streamed "+
			"for a while, or a statement has changed its rows without events. A snapshot delivers the current rows, "+
			"but no deletes for the rows that are gone. Empty your copies of the table, and run '%s TABLE'. For "+
			"an outbox, that repeats its messages. To dismiss this alert, add --stop to that command.",
			ListNames(tables), command)
	}
	if tables, first := s.scheduler.Failures(); len(tables) > 0 {
		failures = fmt.Sprintf("The existing rows of %s cannot be read. The error for %s is: %s. The task keeps "+
			"trying. To give up, run '%s TABLE --stop'.", ListNames(tables), tables[0], first, command)
	}
	if s.channels.Rejection != "" {
		rejection = s.channels.Rejection + ". The next valid signal or request clears this alert."
	}
	monitor.SetAlert("changes_missed", gaps)
	monitor.SetAlert("snapshot_failed", failures)
	monitor.SetAlert("signal_rejected", rejection)

	name, rows, isActive := s.scheduler.Active()
	pending, activity := s.scheduler.Pending(), s.activity
	monitor.SetGauge("snapshot_pending_tables", float64(pending))
	monitor.SetGauge("snapshot_table_rows", float64(rows))
	switch {
	case activity == "":
		return
	case s.scheduler.Header().IsPaused:
		activity += fmt.Sprintf(". Incremental snapshots are paused, with %s pending", human.Count(pending, "table"))
	case isActive && s.isWaiting:
		activity += ". The snapshot of " + name + " waits for transactions in the database to end"
	case isActive:
		activity += fmt.Sprintf(". The snapshot of %s has read %s, with %s pending", name, human.Count(rows, "row"),
			human.Count(pending, "table"))
	case pending > 0:
		activity += fmt.Sprintf(". A snapshot is pending for %s", human.Count(pending, "table"))
	}
	monitor.SetActivity(activity)
}

// ListNames lists the first few names for a message.
func ListNames(names []string) string {
	const limit = 10
	list := strings.Join(names[:min(len(names), limit)], ", ")
	if len(names) > limit {
		list += fmt.Sprintf(" and %d more", len(names)-limit)
	}
	return list
}

// Sentences returns errors as the message of an alert. It returns "" if all of them are nil.
func Sentences(errs ...error) string {
	var sentences []string
	for _, err := range errs {
		if setting, ok := errors.AsType[*connect.SettingError](err); ok {
			err = setting.Err
		}
		if err != nil {
			sentences = append(sentences, strings.ToUpper(err.Error()[:1])+err.Error()[1:]+".")
		}
	}
	return strings.Join(sentences, " ")
}
