package debezium

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"

	"moldau.dev/moldau/connect"
)

// Emitter turns changes into records, and collects them.
//
// A row has one value for each element of Table.Columns. The Emitter keeps the values, but not the slice.
type Emitter struct {
	// SourceSchema and BlockSchema are the schemas of the fields source and transaction.
	SourceSchema, BlockSchema *connect.Schema
	// Headers holds the headers of every change event.
	Headers []connect.Header

	config                      *Config
	logger                      *slog.Logger
	monitor                     connect.Monitor
	records                     []connect.Record
	connector, prefix           any
	hasTombstones, skipsNoOps   bool
	heartbeatKey, heartbeatTime *connect.Schema
	transaction                 transaction
}

// NewEmitter returns the Emitter of a task.
func (c *Config) NewEmitter(task *connect.Task) *Emitter {
	e := &Emitter{
		config: c, logger: task.Logger, monitor: task.Monitor, connector: c.dialect.Connector, prefix: c.Prefix,
		hasTombstones: c.settings.Bool("tombstones.on.delete"),
		skipsNoOps:    c.settings.Bool("skip.messages.without.change"),
		SourceSchema:  sourceSchema(c.dialect), BlockSchema: blockSchema(), transaction: newTransaction(c),
		heartbeatKey:  StructSchema(commonPrefix+"ServerNameKey", 1, Required("serverName", connect.TypeString)),
		heartbeatTime: StructSchema(commonPrefix+"Heartbeat", 1, Required("ts_ms", connect.TypeInt64)),
	}
	if c.settings.Bool("extended.headers.enabled") {
		text := &connect.Schema{Type: connect.TypeString}
		header := func(name, value string) connect.Header {
			return connect.Header{Key: "__debezium.context." + name, Data: connect.Data{Schema: text, Value: value}}
		}
		e.Headers = []connect.Header{
			header("connectorLogicalName", c.Prefix), header("taskId", strconv.Itoa(task.Index)),
			header("connectorName", c.dialect.Connector), header("runId", uuid.Must(uuid.NewV7()).String()),
		}
	}
	return e
}

const commonPrefix = "io.debezium.connector.common."

func sourceSchema(d Dialect) *connect.Schema {
	snapshot := EnumSchema("true,first,first_in_data_collection,last_in_data_collection,last,false,incremental")
	snapshot.Optional, snapshot.Default = true, "false"
	return StructSchema(d.SourceName, 1, append([]connect.Field{
		Required("version", connect.TypeString),
		Required("connector", connect.TypeString),
		Required("name", connect.TypeString),
		Required("ts_ms", connect.TypeInt64),
		{Name: "snapshot", Schema: snapshot},
		Required("db", connect.TypeString),
		Optional("sequence", connect.TypeString),
		Optional("ts_us", connect.TypeInt64),
		Optional("ts_ns", connect.TypeInt64),
	}, d.SourceFields...)...)
}

// Source holds the common fields of an event's source.
type Source struct {
	// Time is when the database made the change.
	Time time.Time
	// Snapshot is a result of SnapshotMarker, or nil for a change from the log.
	Snapshot any
	// Database is a string, and Sequence is a string or nil.
	Database, Sequence any
}

// Source returns the field source of an event. rest holds the values of Dialect.SourceFields.
func (e *Emitter) Source(s Source, rest ...any) *connect.Struct {
	if s.Snapshot == nil {
		s.Snapshot = "false" // Debezium leaves it to the converter to replace null with this default.
	}
	values := append(make([]any, 0, len(e.SourceSchema.Fields)), Version, e.connector, e.prefix, s.Time.UnixMilli(),
		s.Snapshot, s.Database, s.Sequence, s.Time.UnixMicro(), s.Time.UnixNano())
	return connect.NewStruct(e.SourceSchema, append(values, rest...)...)
}

// SnapshotMarker returns the value of source.snapshot for a row. isLastTable must be true for the last table that has
// rows.
func SnapshotMarker(isFirstTable, isLastTable, isFirstRow, isLastRow bool) any {
	switch {
	case isLastRow && isLastTable:
		return "last"
	case isFirstRow && isFirstTable:
		return "first"
	case isLastRow:
		return "last_in_data_collection"
	case isFirstRow:
		return "first_in_data_collection"
	}
	return "true"
}

// Len returns the number of collected records.
func (e *Emitter) Len() int { return len(e.records) }

// Take returns the collected records, and forgets them.
func (e *Emitter) Take() []connect.Record {
	records := e.records
	e.records = make([]connect.Record, 0, len(records))
	return records
}

// Discard calls report, and drops the records that it adds. They still count as events of the open transaction.
func (e *Emitter) Discard(report func()) {
	kept := len(e.records)
	report()
	e.records = slices.Delete(e.records, kept, len(e.records))
}

// Add collects a record that is not a change of a table.
func (e *Emitter) Add(record connect.Record) { e.records = append(e.records, record) }

// Read reports a row of a snapshot.
func (e *Emitter) Read(t *Table, row []any, source *connect.Struct) {
	e.emit(t, event{op: "r", key: t.key.of(row), after: t.value.of(row), source: source})
}

// Create reports an inserted row.
func (e *Emitter) Create(t *Table, row []any, source *connect.Struct) {
	e.emit(t, event{op: "c", key: t.key.of(row), after: t.value.of(row), source: source})
}

// Update reports a changed row. oldRow is nil if the log does not contain it. A change of the key becomes a delete
// event and a create event, each of which has the other key in a header.
func (e *Emitter) Update(t *Table, oldRow, newRow []any, source *connect.Struct) {
	oldKey, newKey, before, after := t.key.of(oldRow), t.key.of(newRow), t.value.of(oldRow), t.value.of(newRow)
	switch {
	case e.skipsNoOps && connect.Equal(before, after):
		e.monitor.CountSkipped(connect.SkipEvent, 1)
	case oldKey == nil || connect.Equal(oldKey, newKey):
		e.emit(t, event{op: "u", key: newKey, before: before, after: after, source: source})
	default:
		header := func(name string, key any) []connect.Header {
			return []connect.Header{{Key: name, Data: connect.Data{Schema: t.key.schema, Value: key}}}
		}
		e.emit(
			t,
			event{op: "d", key: oldKey, before: before, source: source, headers: header("__debezium.newkey", newKey)},
		)
		e.emit(
			t,
			event{op: "c", key: newKey, after: after, source: source, headers: header("__debezium.oldkey", oldKey)},
		)
	}
}

// Delete reports a deleted row.
func (e *Emitter) Delete(t *Table, row []any, source *connect.Struct) {
	e.emit(t, event{op: "d", key: t.key.of(row), before: t.value.of(row), source: source})
}

// Truncate reports that all rows have been removed.
func (e *Emitter) Truncate(t *Table, source *connect.Struct) {
	if e.config.Skips("t") && !e.config.settings.IsSet("skipped.operations") {
		e.monitor.SetAlert("truncate_skipped", fmt.Sprintf("The table %s was truncated, but its topic has no event "+
			"for that, so copies keep the rows. Delete them there. Set skipped.operations to none to get such events, "+
			"or to t to skip them without this alert.", t.ID))
	}
	e.emit(t, event{op: "t", source: source})
}

type event struct {
	op                 any // It is a string. Converting a constant to an interface does not allocate.
	key, before, after any
	source             *connect.Struct
	headers            []connect.Header
}

func (e *Emitter) emit(t *Table, ev event) {
	if e.config.Skips(ev.op.(string)) {
		e.monitor.CountSkipped(connect.SkipEvent, 1)
		return
	}
	var block any
	if ev.op != "r" && e.transaction.isOpen {
		block = e.CountEvent(t.ID.String())
	}
	now := time.Now()
	envelope := &connect.Struct{Schema: t.envelope, Values: []any{
		ev.before, ev.after, ev.source, block, ev.op, now.UnixMilli(), now.UnixMicro(), now.UnixNano(),
	}}
	record := connect.Record{Topic: t.topic, Value: Data(envelope), Headers: e.Headers}
	if ev.key != nil {
		record.Key = connect.Data{Schema: t.key.schema, Value: ev.key}
	}
	if ev.headers != nil {
		record.Headers = slices.Concat(ev.headers, e.Headers)
	}
	e.Add(record)
	if ev.op == "d" && e.hasTombstones {
		record.Value = connect.Data{}
		e.Add(record)
	}
}

// Heartbeat adds a record for the heartbeat topic.
func (e *Emitter) Heartbeat() {
	c := e.config
	e.Add(connect.Record{
		Topic: cmp.Or(c.settings.String("topic.heartbeat.name"),
			c.topic(c.settings.String("topic.heartbeat.prefix"), c.Prefix)),
		Partition: new(int32),
		Key:       Data(connect.NewStruct(e.heartbeatKey, e.prefix)),
		Value:     Data(connect.NewStruct(e.heartbeatTime, time.Now().UnixMilli())),
	})
}
