package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
)

// transaction identifies a transaction for an incremental snapshot. commit is 0 unless the stream has delivered it.
type transaction struct {
	xid    uint32
	commit lsn
	// isHorizon is true if it also stands for all transactions with lower IDs.
	isHorizon bool
}

type chunk = incremental.Chunk[transaction]

// chunkReader reads the chunks of incremental snapshots. It implements debezium.Database.
type chunkReader struct {
	source *source
	// auditResult is the latest one that the stream has seen, completed by accept.
	auditResult
	// owners holds the names of the streamed tables by their OIDs, and by those of their leaves.
	owners map[uint32]string
	// durable is the ID of a view whose transactions survive a crash.
	durable string
	// conn is nil unless a snapshot is in progress.
	conn *pgconn.PgConn
	// described is the table of the latest chunk. Converters cache schemas by their addresses, so it is reused while
	// definition is unchanged.
	described  *table
	definition string
}

// observe passes the results of the audits to the snapshots.
func (r *chunkReader) observe(ctx context.Context) {
	for len(r.source.auditor.results) > 0 {
		r.accept(ctx, <-r.source.auditor.results)
		r.source.snapshots.Observe(r.survey)
	}
}

// Refresh implements debezium.Database.
func (r *chunkReader) Refresh(ctx context.Context) error {
	if r.source.isCatchingUp { // The pending snapshot covers only the changes that are older than its view.
		return nil
	}
	r.observe(ctx)
	err := r.source.auditor.auditAndRepair(ctx)
	r.observe(ctx)
	return err
}

// writersQuery selects the open transactions that may have written to the table $1. A transaction keeps its lock on a
// table until it has become visible. A standby does not know these locks, so it selects the highest transaction ID that
// it has seen. The function age counts from the next one.
const writersQuery = familyQuery + `, locks AS (SELECT * FROM pg_locks)
SELECT own.transactionid::text::int8 AS xid, false AS isHorizon
FROM locks own WHERE own.locktype = 'transactionid' AND own.mode = 'ExclusiveLock' AND own.virtualtransaction IN (
	SELECT virtualtransaction FROM locks JOIN family ON relation = family.oid
	WHERE granted AND mode NOT IN ('AccessShareLock', 'RowShareLock', 'ShareUpdateExclusiveLock')
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))
UNION ALL SELECT (known + age((known % 4294967296)::text::xid) - 1) % 4294967296, true
FROM txid_snapshot_xmax(txid_current_snapshot()) known WHERE pg_is_in_recovery()`

// Writers implements debezium.Database.
func (r *chunkReader) Writers(ctx context.Context, table string) (writers []transaction, _ error) {
	ctx, cancel := context.WithTimeout(ctx, debezium.ChunkTimeout)
	defer cancel()
	q, err := r.session(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := query[struct {
		XID       uint32
		IsHorizon bool
	}](ctx, q, writersQuery, r.streamed[table].OID)
	if err != nil {
		r.close()
	}
	for _, row := range rows {
		writers = append(writers, transaction{xid: row.XID, isHorizon: row.IsHorizon})
	}
	return writers, err
}

func (r *chunkReader) session(ctx context.Context) (_ session, err error) {
	if r.conn == nil {
		r.conn, err = r.source.db.connect(ctx)
	}
	return session{r.conn}, err
}

func (r *chunkReader) close() {
	closeSession(r.conn)
	r.conn = nil
}

// ReadChunk implements debezium.Database.
func (r *chunkReader) ReadChunk(
	ctx context.Context, job debezium.ChunkJob, accepts func(func(transaction) bool) bool,
) (c *chunk, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*debezium.ChunkTimeout)
	defer cancel()
	defer func() {
		if err != nil || c != nil && c.Cursor == "" {
			r.close()
		}
	}()
	q, err := r.session(ctx)
	if err != nil {
		return nil, err
	}
	v, err := r.beginView(ctx, q)
	if err != nil {
		return nil, err
	}
	if accepts(v.includes) {
		if v.ID != r.durable {
			flushed, err := awaitDurable(ctx, q)
			if err != nil {
				return nil, err
			}
			r.durable, v.End = v.ID, max(v.End, flushed) // The view's asynchronous commits must precede the chunk.
		}
		if c, err = r.read(ctx, q, job); err != nil {
			return nil, explainDenied(err)
		}
		r.source.stream.isSilent = false
		c.Includes, c.IsReached = v.includes, func() bool { return r.source.stream.hasReached(v.End) }
		c.Position = func() uint64 { return uint64(r.source.stream.decoder.position.committed) }
	}
	return c, q.conn.Exec(ctx, "COMMIT").Close()
}

// view describes the snapshot of a transaction.
type view struct {
	// ID is equal for views that include the same transactions.
	ID string
	// The view includes the transactions before XMax, except for those in Running. None of these is before XMin.
	XMin, XMax uint32
	Running    []uint32
	// End is the end of the WAL that the server can stream. IsStandby is true if the view includes all commits before
	// it. A standby does not list the running transactions.
	End       lsn
	IsStandby bool
}

func (v *view) includes(t transaction) bool {
	switch { // The IDs wrap around.
	case t.isHorizon:
		return int32(t.xid-v.XMin) < 0
	case v.IsStandby:
		return t.commit < v.End
	}
	return int32(t.xid-v.XMax) < 0 && !slices.Contains(v.Running, t.xid)
}

// beginView starts a read-only transaction.
func (r *chunkReader) beginView(ctx context.Context, q session) (_ *view, err error) {
	var replayed *view
	if r.source.server.IsStandby { // It may have been promoted since then.
		replayed, err = queryRow[view](ctx, q,
			`SELECT pg_last_wal_replay_lsn() - '0/0' AS end WHERE pg_is_in_recovery()`)
	}
	if err == nil {
		err = q.conn.Exec(ctx, fmt.Sprintf("%s; SET LOCAL statement_timeout = %d; SET LOCAL lock_timeout = %d",
			beginSnapshot, debezium.ChunkTimeout.Milliseconds(), debezium.ChunkLockTimeout.Milliseconds())).Close()
	}
	if err != nil {
		return nil, err
	}
	v, err := queryRow[view](ctx, q, `
SELECT s::text AS id, txid_snapshot_xmin(s) % 4294967296 AS xmin, txid_snapshot_xmax(s) % 4294967296 AS xmax,
	ARRAY(SELECT txid_snapshot_xip(s) % 4294967296) AS running,
	CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() - '0/0' END AS end
FROM txid_current_snapshot() s`)
	if err == nil && replayed != nil {
		v.End, v.IsStandby = replayed.End, true
	}
	return v, err
}

// chunkCursor says where a chunk starts.
type chunkCursor struct {
	// Index is the OID of the key's index. If it changes, the order may have changed, and the table starts over.
	Index uint32 `json:"index"`
	// After is the key of the latest row. Last is the highest key at the start, so that a growing table ends.
	After []string `json:"after"`
	Last  []string `json:"last"`
}

// chunkKeyQuery selects the unique indexes that have a value for each row, and whose order is that of the operator >.
const chunkKeyQuery = `
SELECT i.indexrelid::int8 AS index, key.columns
FROM pg_index i, LATERAL (
	SELECT array_agg(a.attname ORDER BY k.position) AS columns, bool_and(a.attnotnull) AS isRequired
	FROM unnest(i.indkey) WITH ORDINALITY k(attnum, position)
		JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum
	WHERE k.position <= i.indnkeyatts) key
WHERE i.indrelid = $1 AND i.indisunique AND i.indisvalid AND i.indexprs IS NULL AND i.indpred IS NULL AND key.isRequired
	AND (SELECT bool_and(pg_opclass_is_visible(class)) FROM unnest(i.indclass) class)
ORDER BY i.indisprimary DESC, i.indisreplident DESC, i.indexrelid`

type chunkKey struct {
	Index   uint32
	Columns []string
}

var errNoKey = errors.New("it needs a primary key, or a unique index on NOT NULL columns. The key's columns must be " +
	"published, the events must show them unchanged, and their types must be in the user's search path. Add such a " +
	"key, or reset the connector's offsets to read all tables again")

func (r *chunkReader) read(ctx context.Context, q session, job debezium.ChunkJob) (*chunk, error) {
	scan, err := r.newChunkScan(ctx, q, job)
	if err != nil {
		return nil, err
	}
	keys, err := query[chunkKey](ctx, q, chunkKeyQuery, r.streamed[job.Table].OID)
	if err != nil {
		return nil, err
	}
	chosen := slices.IndexFunc(keys, func(key chunkKey) bool { return scan.orderBy(key.Columns) })
	if chosen < 0 {
		// Without a key, a consumer could not tell the rows from those that the stream has delivered.
		if isFilled, err := hasRows(ctx, q, scan.from, scan.filters...); isFilled || err != nil {
			return nil, cmp.Or(err, errNoKey)
		}
		return &chunk{Emit: func() {}}, nil
	}
	key := keys[chosen]
	var cursor chunkCursor
	if json.Unmarshal([]byte(job.Cursor), &cursor) != nil || cursor.Index != key.Index {
		cursor = chunkCursor{Index: key.Index}
		if cursor.Last, err = lastKey(ctx, q, scan, key.Columns); err != nil || cursor.Last == nil {
			return &chunk{Emit: func() {}}, err
		}
	}
	scan.after, scan.last, scan.limit = cursor.After, cursor.Last, job.MaxRows+1
	rows, size, err := r.readRows(ctx, scan, job)
	c := &chunk{Rows: int(scan.count), Emit: func() { r.emit(scan.table, rows, size) }}
	if scan.hasNext {
		cursor.After = scan.currentKey()
		encoded, _ := json.Marshal(cursor) // Strings and integers cannot fail.
		c.Cursor = string(encoded)
	}
	return c, err
}

func (r *chunkReader) newChunkScan(ctx context.Context, q session, job debezium.ChunkJob) (*tableScan, error) {
	info := r.streamed[job.Table].tableInfo
	if err := lockUnchanged(ctx, q, info); err != nil {
		return nil, err
	}
	columns, key, err := readShownColumns(ctx, q, info)
	if err != nil {
		return nil, err
	}
	if definition := fmt.Sprint(info.TableID, columns, key); definition != r.definition || job.Cursor == "" {
		t, err := r.source.newTable(ctx, q, info.TableID, columns, key)
		if err != nil {
			return nil, err
		}
		r.described, r.definition = t, definition
	}
	scan := newTableScan(r.described, info)
	if !info.IsPartitioned {
		scan.from = "ONLY " + scan.from // The changes of an inheriting table have its own name.
	}
	condition, err := scan.table.SafeCondition(job.Condition, quote, quoteLiteral)
	scan.filters = append(scan.filters, condition)
	return scan, err
}

// lastKey returns the highest key of the rows that match the filters of a scan, or nil if there are none.
func lastKey(ctx context.Context, q session, scan *tableScan, columns []string) (key []string, _ error) {
	descending := join(columns, func(name string) string { return quote(name) + " DESC" })
	result := q.conn.ExecParams(ctx, strings.Join([]string{
		"SELECT", join(columns, quote), "FROM", scan.from + where(scan.filters), "ORDER BY", descending, "LIMIT 1",
	}, " "), nil, nil, nil, nil).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		return nil, result.Err
	}
	for _, value := range result.Rows[0] {
		key = append(key, string(value))
	}
	return key, nil
}

// readRows returns the rows of a chunk, and their size in bytes.
func (r *chunkReader) readRows(
	ctx context.Context, scan *tableScan, job debezium.ChunkJob,
) (rows [][]any, total int, _ error) {
	if err := scan.start(ctx, r.conn); err != nil {
		return nil, 0, err
	}
	for scan.hasNext && int(scan.count) < job.MaxRows && total < job.MaxBytes {
		size, isValid, err := scan.next(r.source.emitter)
		if err != nil {
			return nil, 0, err
		}
		if isValid {
			rows = append(rows, slices.Clone(scan.row))
		}
		total += size
	}
	_, err := scan.reader.Close()
	return rows, total, err
}

func (r *chunkReader) emit(t *table, rows [][]any, size int) {
	r.source.stream.size += size
	d := r.source.stream.decoder
	source := r.source.emitter.Source(debezium.Source{
		Time: time.Now(), Snapshot: debezium.IncrementalMarker, Database: d.database,
		Sequence: sequence(d.lastCommit, d.position.committed),
	}, t.namespace, t.name, nil, nil, nil, nil, nil)
	for _, row := range rows {
		r.source.emitter.Read(t.Table, row, source)
	}
}
