package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/sql/batch"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/engine/scan"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/task"
)

const (
	// scanMemory is charged for the response that a scan holds, and for its decoded records.
	scanMemory = 4 * scan.FetchSize
	// lookupTimeout is how long a lookup waits for the owner of a key before it scans the topic instead.
	lookupTimeout = 3 * time.Second
)

// maxScanKeys returns the number of keys that the scan of a table holds at a time.
func (e *Engine) maxScanKeys() int { return int(e.config.Limits.Memory / 16 / scan.KeyMemory) }

// topicRelation reads a stream or a table from its topic. A row has the key columns, the bounds of the window if there
// is one, the other columns, and the pseudo-columns.
//
// Differs from ksqlDB: A pull query can read any table. If no persistent query has the table's state, Moldau scans its
// topic. ksqlDB reads only tables that CREATE TABLE AS or CREATE SOURCE TABLE has made.
//
// Differs from ksqlDB: A range of keys needs a scan, so it fails if ksql.query.pull.table.scan.enabled is false. A scan
// reads the topic, so add ORDER BY if the order matters. ksqlDB reads each partition's state in the order of its keys.
//
// Differs from ksqlDB: A pull query can compare an integer key with a quoted number, and can select ROWPARTITION and
// ROWOFFSET from a stream. ksqlDB rejects both.
type topicRelation struct {
	query   *pullQuery
	source  *catalog.Source
	columns []catalog.Column
	// keys and others are indexes into source.Columns.
	keys, others []int
	// topic is opened by the first scan, so that all scans see the same rows.
	topic *scan.Topic
	// skipped counts the records that the current scan has skipped. hasWarned is true once a scan has reported its
	// counts, which later scans would only repeat.
	skipped   map[task.DropReason]int64
	hasWarned bool
	// isUrgent is true if a scan replaces state that is unavailable. Such a scan does not pause for producers.
	isUrgent bool
	// hasForeignRows is true once warningOfForeignRows has warned.
	hasForeignRows bool
	// hasWarnedOfColumns is true once a format.Warning has been passed on.
	hasWarnedOfColumns bool
}

func newTopicRelation(q *pullQuery, source *catalog.Source) *topicRelation {
	r := &topicRelation{query: q, source: source}
	var others []catalog.Column
	for i, column := range source.Columns {
		if column.Role == catalog.Key {
			r.keys, r.columns = append(r.keys, i), append(r.columns, column)
		} else {
			r.others, others = append(r.others, i), append(others, column)
		}
	}
	if source.Window != nil {
		r.columns = append(r.columns, catalog.Column{Name: "WINDOWSTART", Type: types.Bigint},
			catalog.Column{Name: "WINDOWEND", Type: types.Bigint})
	}
	r.columns = append(r.columns, others...)
	r.columns = append(r.columns, catalog.Column{Name: "ROWTIME", Type: types.Bigint, IsHidden: true})
	if source.Kind == catalog.Stream { // State does not know the offset of a row.
		r.columns = append(r.columns, catalog.Column{Name: "ROWPARTITION", Type: types.Integer, IsHidden: true},
			catalog.Column{Name: "ROWOFFSET", Type: types.Bigint, IsHidden: true})
	}
	return r
}

// Columns implements batch.Relation.
func (r *topicRelation) Columns() []catalog.Column { return r.columns }

// arrange returns a row up to its ROWTIME. The values have the order of the source's columns.
func (r *topicRelation) arrange(values []any, timestamp, windowStart, windowEnd int64) []any {
	row := make([]any, 0, len(r.columns))
	for _, i := range r.keys {
		row = append(row, values[i])
	}
	if r.source.Window != nil {
		row = append(row, windowStart, windowEnd)
	}
	for _, i := range r.others {
		row = append(row, values[i])
	}
	return append(row, timestamp)
}

// Scan implements batch.Relation.
func (r *topicRelation) Scan(ctx context.Context, yield func([]any) error) error {
	q, isTable := r.query, r.source.Kind == catalog.Table
	if isTable && !q.call.settings.mayScanTables {
		return types.ErrInvalid.Errorf("the query would scan table %s", r.source.Name).
			WithHint("select rows by key, or run SET '%s' = 'true'", tableScanProperty)
	}
	decoder, err := format.NewDecoder(r.source, q.planner.Registry, q.granted.maskOf(r.source.Topic))
	if err != nil {
		return err
	}
	visit := r.decodeTo(decoder, yield)
	if r.source.IsProcessingLog {
		visit = q.call.viewingLog(visit)
	}
	if r.topic == nil {
		if err := q.call.warn(r.source.Warnings...); err != nil {
			return err
		}
		own, err := q.call.userCluster()
		if err != nil {
			return err
		}
		r.topic, err = scan.Open(ctx, own.client, r.source.Topic)
		if r.source.IsProcessingLog && errors.Is(err, fetch.ErrNoTopic) {
			return nil // No query has skipped a row yet.
		} else if err != nil {
			return err
		}
	}
	var maxKeys int64
	if isTable {
		for _, p := range r.topic.Partitions {
			maxKeys = min(maxKeys+p.End-p.Start, int64(q.call.engine.maxScanKeys()))
		}
	}
	memory := scanMemory + maxKeys*scan.KeyMemory
	if err := q.budget.reserve(memory); err != nil {
		return err
	}
	defer q.budget.Release(memory)
	q.call.engine.metrics.scans.Inc()
	r.skipped = map[task.DropReason]int64{}
	if !r.isUrgent {
		r.topic.Pace = q.call.config.Pace
	}
	if isTable {
		r.topic.KeyOf = decoder.KeyIdentity
		r.topic.OnNullKey = func() { r.countSkip(task.NullKey) }
		err = r.topic.Latest(ctx, int(maxKeys), r.warningOfForeignRows(visit))
	} else {
		err = r.scanStream(ctx, visit)
	}
	return cmp.Or(r.warnOfSkips(), err)
}

func (r *topicRelation) countSkip(reason task.DropReason) {
	r.skipped[reason]++
	r.query.call.engine.metrics.countTransientSkip(reason)
}

// warnOfSkips reports the counts of a scan. It leaves out a single undecodable record, which decodeTo has reported.
func (r *topicRelation) warnOfSkips() error {
	if r.hasWarned || len(r.skipped) == 0 {
		return nil
	}
	r.hasWarned = true
	var warnings []string
	add := func(count int64, description string) {
		warnings = append(warnings, fmt.Sprintf("The scan of topic %s has skipped %s %s.",
			r.source.Topic, human.Count(count, "record"), description))
	}
	if count := r.skipped[task.Undecodable]; count > 1 {
		add(count, "that could not be decoded")
	}
	if count := r.skipped[task.NullKey]; count > 0 {
		add(count, "with a null key")
	}
	return r.query.call.warn(warnings...)
}

// warningOfForeignRows adds a warning to visit if a query writes the table. A query writes only in transactions.
func (r *topicRelation) warningOfForeignRows(visit func(*kgo.Record) error) func(*kgo.Record) error {
	writer := r.writer()
	if writer == nil || writer.Current.Plan.Sink == nil {
		return visit
	}
	return func(record *kgo.Record) error {
		if !r.hasForeignRows && !record.Attrs.IsTransactional() {
			r.hasForeignRows = true
			if err := r.query.call.warn(fmt.Sprintf("Query %s has not written the row at offset %d of %s-%d. "+
				"A scan returns such rows, but a lookup by key does not.",
				writer.ID, record.Offset, record.Topic, record.Partition)); err != nil {
				return err
			}
		}
		return visit(record)
	}
}

// writer returns the query that maintains the source, or nil.
func (r *topicRelation) writer() *definitions.Query {
	state := r.query.state
	if declared := state.Sources[r.source.Name]; declared != nil && declared.Topic == r.source.Topic {
		return state.Queries[declared.QueryID]
	}
	return nil
}

// scanStream warns of the records that are deleted before it reaches them. It does not fail, because retention may
// delete the oldest records during every scan of a large topic.
func (r *topicRelation) scanStream(ctx context.Context, visit func(*kgo.Record) error) error {
	var deleted int64
	r.topic.OnDeleted = func(gap fetch.Range) { deleted += gap.End - gap.Start }
	err := r.topic.Read(ctx, r.topic.Partitions, visit)
	if deleted == 0 {
		return err
	}
	return cmp.Or(r.query.call.warn(fmt.Sprintf("The result lacks %s of topic %s, which were deleted during the scan.",
		human.Count(deleted, "offset"), r.source.Topic)), err)
}

// decodeTo returns a function that passes the row of a record to yield. It skips a record that cannot be decoded.
func (r *topicRelation) decodeTo(decoder *format.Decoder, yield func([]any) error) func(*kgo.Record) error {
	q := r.query
	values := make([]any, len(r.source.Columns))
	return func(record *kgo.Record) error {
		clear(values)
		meta, err := decoder.Decode(record, values)
		switch {
		case errors.Is(err, types.ErrLimit), errors.Is(err, task.ErrUnavailable):
			return err
		case err != nil:
			r.countSkip(task.Undecodable)
			if r.hasWarned || r.skipped[task.Undecodable] > 1 {
				return nil
			}
			return q.call.warn(fmt.Sprintf("Undecodable records are skipped. The first is at offset %d of %s-%d: %v",
				record.Offset, record.Topic, record.Partition, err))
		case !meta.HasValue:
			return nil
		case meta.Warning != "" && !r.hasWarnedOfColumns:
			r.hasWarnedOfColumns = true
			if err := q.call.warn(string(meta.Warning)); err != nil {
				return err
			}
		}
		row := r.arrange(values, meta.Timestamp, meta.WindowStart, meta.WindowEnd)
		if r.source.Kind == catalog.Stream {
			row = append(row, record.Partition, record.Offset)
		}
		return yield(row)
	}
}

// stateRelation is a table whose rows can also be looked up in the state of its persistent query.
type stateRelation struct {
	*topicRelation
	group string
	state *planner.State
}

// withState returns nil unless the table has state that the user may see. State is not masked.
func (r *topicRelation) withState() *stateRelation {
	q, writer := r.query, r.writer()
	if writer == nil || len(q.granted.maskOf(r.source.Topic)) > 0 {
		return nil
	}
	state := q.call.engine.jobs.state(writer.Current.Group)
	if state == nil {
		return nil
	}
	return &stateRelation{r, writer.Current.Group, state}
}

// Lookup implements batch.Index. It asks for a scan while the state is unavailable, for example during a failover, and
// if the query may need windows that have expired from the state.
//
// Differs from ksqlDB: a pull query by key returns all windows that the table's topic has. In ksqlDB, it silently omits
// those that are older than the retention of the state.
func (r *stateRelation) Lookup(
	ctx context.Context, key []any, isTooOld batch.WindowTest, yield func([]any) error,
) error {
	if r.isUrgent { // Later keys do not wait for the state again.
		return batch.NeedsScan{LastWindowEnd: math.MaxInt64}
	}
	entries, err := r.lookUpState(ctx, key)
	var rows []planner.StateRow
	if err == nil {
		rows, err = r.state.Rows(key, entries)
	}
	start, end, hasExpired := r.state.LastExpired(entries)
	lacksWindows := hasExpired && !isTooOld(r.arrange(make([]any, len(r.source.Columns)), 0, start, end))
	switch mayScan := r.query.call.settings.mayScanTables; {
	case mayScan && err != nil:
		r.isUrgent = true
		return batch.NeedsScan{LastWindowEnd: math.MaxInt64}
	case mayScan && lacksWindows:
		// The other windows come from the state, because the topic's retention may have removed an open window.
		rows = slices.DeleteFunc(rows, func(row planner.StateRow) bool { return row.WindowEnd <= end })
		err = batch.NeedsScan{LastWindowEnd: end}
	case err != nil, lacksWindows && start == math.MaxInt64:
		// The cause can quote a row of a source that the user may not read.
		return types.ErrUnavailable.Errorf("the state of table %s is unavailable", r.source.Name).
			WithHint("try again; SHOW QUERIES shows whether its query is failing")
	case lacksWindows:
		return types.ErrInvalid.Errorf("the query would scan table %s for windows that have expired", r.source.Name).
			WithHint("add the condition WINDOWSTART > %d, or run SET '%s' = 'true'", start, tableScanProperty)
	}
	for _, row := range rows {
		if err := yield(r.arrange(row.Values, row.Timestamp, row.WindowStart, row.WindowEnd)); err != nil {
			return err
		}
	}
	return err
}

func (r *stateRelation) lookUpState(ctx context.Context, key []any) ([]task.Entry, error) {
	encoded, err := r.state.Key(key)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	return r.query.call.engine.jobs.runner.Load().Lookup(ctx, r.group, r.state.Store, encoded)
}
