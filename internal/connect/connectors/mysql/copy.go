package mysql

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

// copier reads the rows of a snapshot in one transaction.
type copier struct {
	session     *session
	definitions map[ddl.Name]*ddl.Table
	tables      []ddl.Name
	// first is the index of the table to start with. offset.SnapshotKey applies to it.
	first     int
	startedAt time.Time
	// plan is the result of planOf for the current table.
	plan string
	// pending is the last row that was read. Its event says whether more rows follow, so it waits for the next one.
	pending *copiedRow
}

type copiedRow struct {
	table  *table
	index  int // of the table in copier.tables
	values []any
	// key holds the values of the key columns as text. It is empty if the copy cannot continue after a key.
	key     []string
	size    int
	isFirst bool
}

func (s *session) startCopy(catalog *ddl.Catalog) (*copier, error) {
	var captured []debezium.TableID
	for name := range catalog.Tables {
		if isCaptured, err := s.captures(name); err != nil {
			return nil, err
		} else if isCaptured {
			captured = append(captured, debezium.TableID{Namespace: name.Database, Name: name.Table})
		}
	}
	ordered, err := s.SnapshotOrder(captured)
	if err != nil {
		return nil, err
	}
	c := &copier{session: s, definitions: catalog.Tables, startedAt: time.Now()}
	for _, id := range ordered {
		c.tables = append(c.tables, ddl.Name{Database: id.Namespace, Table: id.Name})
	}
	return c, s.db.exec("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ",
		"START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
}

// run copies the tables, and completes the snapshot.
func (c *copier) run() error {
	after := c.session.offset.SnapshotKey
	for i := c.first; i < len(c.tables); i, after = i+1, "" {
		if err := c.copyTable(i, after); err != nil {
			return fmt.Errorf("cannot copy the table %s: %w", c.tables[i], err)
		}
	}
	if err := c.session.db.exec("COMMIT"); err != nil {
		return err
	}
	c.emitPending(true, true)
	offset := &c.session.offset
	offset.Snapshot, offset.SnapshotTable, offset.SnapshotKey, offset.SnapshotPlan = nil, "", "", ""
	return c.session.flush()
}

// copyTable reads the rows of a table. If after is not empty, it starts after the row with that key.
func (c *copier) copyTable(index int, after string) error {
	name := c.tables[index]
	t, err := c.session.newTable(name, c.definitions[name])
	if err != nil {
		return err
	}
	if c.plan, err = c.planOf(index); err != nil {
		return err
	}
	statement, key := c.session.SnapshotQuery(t.ID), []int(nil)
	if statement == "" {
		key = t.resumableKey()
		statement = t.selectStatement(key, t.afterKey(key, after))
	}
	const progressInterval = 10_000
	count := 0
	c.showProgress(index, count)
	return c.session.scan(c.session.db, t, key, statement, func(row *copiedRow) error {
		row.index, row.isFirst = index, count == 0 && after == ""
		count++
		if count%progressInterval == 0 {
			c.showProgress(index, count)
		}
		return c.add(row)
	})
}

// scan calls visit for each row that a statement selects from a table. key holds the positions of its key columns.
func (s *session) scan(db *conn, t *table, key []int, statement string, visit func(*copiedRow) error) error {
	var positions []int // the position in the table of each column of the result, or -1
	return db.client.ExecuteSelectStreaming(statement, new(protocol.Result), func(fields []protocol.FieldValue) error {
		row := &copiedRow{table: t}
		if err := s.readRow(row, fields, positions, key); err != nil {
			return err
		}
		return visit(row)
	}, func(result *protocol.Result) error {
		for _, field := range result.Fields {
			positions = append(positions, t.definition.Index(string(field.Name)))
		}
		return nil
	})
}

func (c *copier) planOf(index int) (string, error) {
	return c.session.db.planOf(c.tables[index], c.definitions[c.tables[index]], c.tables[:index])
}

// planOf returns a hash of what decides which rows precede a place in a table: the tables before it, and the names,
// types and collations of its key's columns. A copy can continue at that place only if the hash is unchanged.
func (db *conn) planOf(name ddl.Name, definition *ddl.Table, before []ddl.Name) (string, error) {
	hash := sha256.New()
	columns, err := db.query("SHOW FULL COLUMNS FROM " + name.Quoted())
	if err != nil {
		return "", err
	}
	for _, key := range definition.Key {
		for _, column := range columns {
			if strings.EqualFold(column[0], key) {
				_, _ = fmt.Fprintf(hash, "%q", column[:3])
			}
		}
	}
	_, _ = fmt.Fprintf(hash, "%q", before)
	return hex.EncodeToString(hash.Sum(nil)[:8]), nil
}

func (c *copier) showProgress(index, rows int) {
	c.session.task.Monitor.SetActivity(fmt.Sprintf("Copying table %d of %d, %s: %d rows so far", index+1, len(c.tables),
		c.tables[index], rows))
}

func (s *session) readRow(row *copiedRow, fields []protocol.FieldValue, positions, key []int) error {
	t := row.table
	row.values, row.key = make([]any, len(t.types)), make([]string, len(key))
	for i, position := range positions {
		if position < 0 || fields[i].Type == protocol.FieldValueTypeNull {
			continue
		}
		value := text(&fields[i])
		row.size += len(value)
		if k := slices.Index(key, position); k >= 0 {
			row.key[k] = value
		}
		if !t.isUsed[position] {
			continue
		}
		converted, err := t.types[position].fromText(value)
		if err != nil {
			if converted, err = s.emitter.ConversionFailed(t.Table, position, converted, err); err != nil {
				return err
			}
		}
		row.values[position] = converted
	}
	return nil
}

// add emits the pending row, and replaces it by the next one.
func (c *copier) add(next *copiedRow) error {
	previous := c.pending
	isSameTable := previous != nil && previous.index == next.index
	c.emitPending(!isSameTable, false)
	c.pending = next
	if previous == nil || !c.session.isFull() {
		return nil
	}
	offset := &c.session.offset
	offset.SnapshotTable, offset.SnapshotKey, offset.SnapshotPlan = tableID(c.tables[next.index]), "", c.plan
	if isSameTable {
		c.session.offset.SnapshotKey = encodeKey(previous.key)
	}
	return c.session.flush()
}

func (c *copier) emitPending(isLastRow, isLastTable bool) {
	if row := c.pending; row != nil {
		marker := debezium.SnapshotMarker(row.index == 0, isLastTable, row.isFirst, isLastRow)
		c.session.emitter.Read(row.table.Table, row.values,
			c.session.snapshotSource(c.tables[row.index], c.startedAt, marker))
		c.session.batchBytes += row.size
	}
}

// resumableKey returns the positions of the key columns, or nil unless their text sorts as the columns do and the
// events show them unchanged.
func (t *table) resumableKey() (positions []int) {
	for _, name := range t.definition.Key {
		i := t.definition.Index(name)
		c := &t.definition.Columns[i]
		if c.IsOptional || keyLiteral(c, "0") == "" || !isLossless(c.Charset) || !t.Shows(i) {
			return nil
		}
		positions = append(positions, i)
	}
	return positions
}

// isLossless reports whether text in a character set is unchanged by the conversion to Unicode and back. In others,
// such as sjis, different keys can have the same text.
func isLossless(charset string) bool {
	return strings.HasPrefix(charset, "utf") ||
		slices.Contains([]string{"", "binary", "ascii", "latin1", "ucs2"}, charset)
}

// encodeKey returns the value of offset.SnapshotKey. Each part starts with x, so that an empty string has a key too.
func encodeKey(values []string) (key string) {
	for _, value := range values {
		key += "x" + hex.EncodeToString([]byte(value))
	}
	return key
}

// keyLiteral returns the SQL literal for a value of a key column. It returns "" if there is none.
func keyLiteral(c *ddl.Column, value string) string {
	switch c.Kind() {
	case ddl.Boolean, ddl.TinyInt, ddl.SmallInt, ddl.MediumInt, ddl.Int, ddl.BigInt, ddl.Decimal, ddl.Year:
		if strings.Trim(strings.TrimPrefix(value, "-"), ".0123456789") == "" {
			return value
		}
	case ddl.Char, ddl.Text, ddl.Date, ddl.Time, ddl.DateTime, ddl.Timestamp, ddl.UUID:
		return fmt.Sprintf("_utf8mb4 X'%x'", value)
	case ddl.Binary, ddl.Blob:
		return fmt.Sprintf("X'%x'", value)
	}
	return ""
}

// selectStatement returns a query for the rows that match all conditions that are not empty, in the order of the key.
func (t *table) selectStatement(key []int, conditions ...string) string {
	var columns []string
	for i, c := range t.definition.Columns {
		if t.isUsed[i] || slices.Contains(key, i) {
			column := ddl.Quote(c.Name)
			if c.Kind() == ddl.Float && c.Scale == nil {
				column += " + 0e0 AS " + column // The server prints a FLOAT with only six digits, but not a DOUBLE.
			}
			columns = append(columns, column)
		}
	}
	if len(columns) == 0 {
		columns = []string{"1"}
	}
	statement := "SELECT " + strings.Join(columns, ", ") + " FROM " + t.name.Quoted()
	keyword := " WHERE "
	for _, condition := range conditions {
		if condition != "" {
			statement, keyword = statement+keyword+"("+condition+")", " AND "
		}
	}
	if len(key) == 0 {
		return statement
	}
	return statement + " ORDER BY " + strings.Join(t.quotedColumns(key), ", ")
}

func (t *table) quotedColumns(positions []int) (names []string) {
	for _, i := range positions {
		names = append(names, ddl.Quote(t.definition.Columns[i].Name))
	}
	return names
}

// afterKey returns a condition for the rows after an encoded key, or "" if that does not fit the columns. The server
// would not use the index for a comparison of tuples, so the condition has one alternative for each column.
func (t *table) afterKey(key []int, after string) string {
	parts := strings.Split(after, "x")[1:]
	if len(parts) != len(key) {
		return ""
	}
	alternatives, equalities := make([]string, len(key)), ""
	for i, position := range key {
		c := &t.definition.Columns[position]
		value, err := hex.DecodeString(parts[i])
		literal := keyLiteral(c, string(value))
		if err != nil || literal == "" {
			return ""
		}
		alternatives[i] = equalities + ddl.Quote(c.Name) + " > " + literal
		equalities += ddl.Quote(c.Name) + " = " + literal + " AND "
	}
	return strings.Join(alternatives, " OR ")
}
