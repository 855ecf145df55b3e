package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

// chunk holds rows of an incremental snapshot. The offset after the first event of a transaction identifies it.
type chunk = incremental.Chunk[offset]

// chunkRetryDelay is the time after which a failed incremental snapshot continues.
const chunkRetryDelay = 5 * time.Second

var (
	errNoGTIDs = errors.New("an incremental snapshot on MySQL needs gtid_mode=ON on the server, and " +
		"gtid.ignore.on.recovery=false. Otherwise reset the connector's offsets to read all tables again")
	errNoKey = errors.New("it needs a primary key of integers, decimals, dates, bytes or Unicode text, which the " +
		"events show unchanged. Add such a key, or reset the connector's offsets to read all tables again")
)

// chunkReader reads the chunks of incremental snapshots. It implements debezium.Database.
type chunkReader struct {
	// stream is set when the session starts to stream.
	stream *stream
	// db reads the rows. guard keeps the table from being altered or replaced between the view and the read. It is a
	// connection of its own, because taking a view releases the locks. Both are nil unless a snapshot is in progress.
	db, guard *conn
	// described is the table of the latest chunk. Converters cache schemas by their addresses, so it is reused while
	// definition is unchanged.
	described  *table
	definition string
}

// Refresh implements debezium.Database. The stream observes each statement itself.
func (*chunkReader) Refresh(context.Context) error { return nil }

// Writers implements debezium.Database. One offset stands for everything that the stream has delivered.
func (r *chunkReader) Writers(context.Context, string) ([]offset, error) {
	s := r.stream
	if !s.server.isMariaDB() {
		if s.gtids == nil {
			return nil, errNoGTIDs
		}
		return []offset{{GTIDs: s.gtids.String()}}, nil
	}
	if err := r.open(); err != nil {
		return nil, err
	}
	end, err := r.db.endOfBinlog(s.server) // The stream's file may be that of another server.
	if err != nil {
		r.close()
	}
	return []offset{end}, err
}

func (r *chunkReader) open() (err error) {
	s := r.stream
	limit := fmt.Sprint("max_execution_time = ", debezium.ChunkTimeout.Milliseconds())
	if s.server.isMariaDB() {
		limit = fmt.Sprint("max_statement_time = ", debezium.ChunkTimeout.Seconds())
	}
	for _, db := range []**conn{&r.db, &r.guard} {
		if *db != nil {
			continue
		}
		if *db, err = s.connect(s.ctx, 2*debezium.ChunkTimeout); err == nil {
			err = (*db).exec(fmt.Sprintf("SET lock_wait_timeout = %v, %s", debezium.ChunkLockTimeout.Seconds(), limit),
				"SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
		}
		if err != nil {
			r.close()
			return err
		}
	}
	return nil
}

func (r *chunkReader) close() {
	for _, db := range []*conn{r.db, r.guard} {
		if db != nil {
			db.close()
		}
	}
	r.db, r.guard = nil, nil
}

// ReadChunk implements debezium.Database.
func (r *chunkReader) ReadChunk(
	_ context.Context, job debezium.ChunkJob, accepts func(func(offset) bool) bool,
) (c *chunk, err error) {
	defer func() {
		if err != nil || c != nil && c.Cursor == "" {
			r.close()
		}
	}()
	name := r.nameOf(job.Table)
	if err := r.open(); err != nil {
		return nil, err
	}
	if err := r.guard.exec("START TRANSACTION READ ONLY", "SELECT 1 FROM "+name.Quoted()+" LIMIT 0"); err != nil {
		return nil, err
	}
	hasInvisibleXA, err := r.hasInvisibleXA()
	if err != nil {
		return nil, err
	}
	view, err := r.beginView()
	if err != nil {
		return nil, err
	}
	includes := view.Includes
	view.Includes = func(transaction offset) bool {
		if transaction == anyXA() {
			return r.stream.tx.xa == nil
		}
		return includes(transaction)
	}
	if accepts(view.Includes) && !hasInvisibleXA && !r.stream.hasOpenXA(job.Table) {
		if err := r.read(view, name, job); err != nil {
			return nil, err
		}
		c = view
	}
	return c, errors.Join(r.db.exec("COMMIT"), r.guard.exec("COMMIT"))
}

func (r *chunkReader) nameOf(table string) ddl.Name {
	for i, char := range table { // The names of both the database and the table may contain dots.
		if char != '.' {
			continue
		}
		if name := (ddl.Name{Database: table[:i], Table: table[i+1:]}); r.stream.catalog.Tables[name] != nil {
			return name
		}
	}
	return ddl.Name{}
}

// beginView starts a read-only transaction, and returns a chunk without rows for its view.
//
// MariaDB tells the exact position of a view in the binlog. In MySQL, a view includes at least the GTIDs that the
// server had committed before it.
func (r *chunkReader) beginView() (*chunk, error) {
	const begin = "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY"
	s := r.stream
	if !s.server.isMariaDB() {
		committed, err := r.readGTIDs("@@GLOBAL.gtid_executed")
		if err != nil {
			return nil, err
		}
		return &chunk{
			Includes: func(transaction offset) bool {
				gtids, err := protocol.ParseMysqlGTIDSet(transaction.GTIDs)
				return err == nil && committed.Contain(gtids)
			},
			IsReached: func() bool { return s.gtids != nil && s.gtids.Contain(committed) },
		}, r.db.exec(begin)
	}
	if err := r.db.exec(begin); err != nil {
		return nil, err
	}
	status, err := r.db.pairs("SHOW SESSION STATUS LIKE 'Binlog_snapshot_%'")
	if err != nil {
		return nil, err
	}
	at := offset{File: status["Binlog_snapshot_file"]}
	if at.Position, err = strconv.ParseInt(status["Binlog_snapshot_position"], 10, 64); err != nil {
		return nil, fmt.Errorf("the server does not report the position of its snapshot: %w", err)
	}
	logged, err := r.readGTIDs("@@GLOBAL.gtid_binlog_pos")
	if err != nil {
		return nil, err
	}
	at.GTIDs = logged.String()
	return &chunk{
		Includes:  func(transaction offset) bool { return at.compare(transaction) >= 0 },
		IsReached: func() bool { return s.hasReached(at) },
	}, nil
}

func (r *chunkReader) readGTIDs(variable string) (protocol.GTIDSet, error) {
	rows, err := r.db.query("SELECT " + variable)
	if err != nil {
		return nil, err
	}
	return protocol.ParseGTIDSet(r.stream.server.flavor(), strings.ReplaceAll(rows[0][0], "\n", ""))
}

// read adds the rows to a chunk. Its cursor has the result of conn.planOf, the key of the latest row, and the highest
// key at the start, so that a growing table ends.
func (r *chunkReader) read(c *chunk, name ddl.Name, job debezium.ChunkJob) error {
	c.Emit = func() {}
	t, err := r.describe(name)
	if err != nil {
		return err
	}
	condition, err := t.SafeCondition(job.Condition, ddl.Quote, quoteString)
	if err != nil {
		return err
	}
	key := t.resumableKey()
	if len(key) == 0 {
		// Without a key, a consumer could not tell the rows from those that the stream has delivered.
		if rows, err := r.db.query(t.selectStatement(nil, condition) + " LIMIT 1"); len(rows) == 0 {
			return err
		}
		return errNoKey
	}
	plan, err := r.db.planOf(name, t.definition, nil)
	if err != nil {
		return err
	}
	cursor := strings.Split(job.Cursor, ",")
	if len(cursor) != 3 || cursor[0] != plan {
		last, err := r.lastKey(t, key, condition)
		if last == "" {
			return err
		}
		cursor = []string{plan, "", last}
	}
	statement := t.selectStatement(key, condition, t.afterKey(key, cursor[1]), "NOT ("+t.afterKey(key, cursor[2])+")")
	rows, hasMore, err := r.readRows(t, key, fmt.Sprint(statement, " LIMIT ", job.MaxRows+1), job)
	c.Rows, c.Emit = len(rows), func() { r.emit(name, rows) }
	if hasMore {
		c.Cursor = strings.Join([]string{plan, encodeKey(rows[len(rows)-1].key), cursor[2]}, ",")
	}
	return err
}

// nextAutoIncrement is the only part of a definition that changes with the rows.
var nextAutoIncrement = regexp.MustCompile(` AUTO_INCREMENT=\d+`)

// describe returns a table as it is now. The stream's catalog may be older.
func (r *chunkReader) describe(name ddl.Name) (*table, error) {
	s := r.stream
	rows, err := r.db.query("SHOW CREATE TABLE " + name.Quoted())
	if err != nil {
		return nil, err
	}
	definition := name.Quoted() + nextAutoIncrement.ReplaceAllString(rows[0][1], "")
	if definition == r.definition {
		return r.described, nil
	}
	catalog := s.newCatalog()
	if _, err := catalog.Apply(rows[0][1], ddl.Session{Database: name.Database}); err != nil {
		return nil, err
	}
	if catalog.Tables[name] == nil {
		return nil, errors.New("it is not a table any more")
	}
	t, err := s.newTable(name, catalog.Tables[name])
	if err == nil {
		r.described, r.definition = t, definition
	}
	return t, err
}

func quoteString(text string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, "'", "''").Replace(text) + "'"
}

// lastKey returns the highest key of the rows that match a condition in encoded form, or "" if there are none.
func (r *chunkReader) lastKey(t *table, key []int, condition string) (string, error) {
	columns := t.quotedColumns(key)
	rows, err := r.db.query("SELECT " + strings.Join(columns, ", ") + " FROM " + t.name.Quoted() +
		" WHERE " + cmp.Or(condition, "TRUE") + " ORDER BY " + strings.Join(columns, " DESC, ") + " DESC LIMIT 1")
	if len(rows) == 0 {
		return "", err
	}
	return encodeKey(rows[0]), nil
}

func (r *chunkReader) readRows(
	t *table, key []int, statement string, job debezium.ChunkJob,
) (rows []*copiedRow, hasMore bool, _ error) {
	size := 0
	err := r.stream.scan(r.db, t, key, statement, func(row *copiedRow) error {
		hasMore = len(rows) >= job.MaxRows || size >= job.MaxBytes
		if !hasMore {
			rows, size = append(rows, row), size+row.size
		}
		return nil
	})
	return rows, hasMore, err
}

func (r *chunkReader) emit(name ddl.Name, rows []*copiedRow) {
	s := r.stream
	source := s.snapshotSource(name, time.Now(), debezium.IncrementalMarker)
	for _, row := range rows {
		s.emitter.Read(row.table.Table, row.values, source)
		s.batchBytes += row.size
	}
}
