package mysql

import (
	"fmt"
	"strings"

	"github.com/go-mysql-org/go-mysql/replication"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

// lookUp returns the current version of a table, or nil if it is not captured. The result has no definition if the
// history lacks one and the settings skip the changes of such a table.
func (s *stream) lookUp(name ddl.Name) (t *table, err error) {
	t, ok := s.tables[name]
	if ok {
		return t, nil
	}
	isCaptured, err := s.captures(name)
	switch definition, mode := s.catalog.Tables[name], s.settings.String("inconsistent.schema.handling.mode"); {
	case !isCaptured:
	case definition != nil:
		t, err = s.newTable(name, definition)
	case mode == "fail":
		err = fmt.Errorf("the schema history has no definition of the captured table %s. Exclude the table, or reset "+
			"the offsets to take a new snapshot", name)
	case mode == "warn":
		s.task.Logger.Warn("Skipping the changes of a table without a definition", "table", name.String())
		fallthrough
	default:
		t = &table{name: name}
	}
	if err == nil {
		s.tables[name] = t
	}
	return t, err
}

func (s *stream) handleRows(event *replication.RowsEvent) error {
	name := s.catalog.Fold(ddl.Name{Database: string(event.Table.Schema), Table: string(event.Table.Table)})
	hasSignals := event.Type() == replication.EnumRowsEventTypeInsert && s.isSignalTable(name, s.server)
	if s.tx.xa != nil {
		s.tx.xa.tables[idOf(name).String()] = true
	}
	t, err := s.lookUp(name)
	if err != nil || t == nil && !hasSignals {
		return err
	}
	if t != nil && t.definition != nil {
		err = t.checkLayout(event.Table)
	}
	if err != nil {
		return fmt.Errorf("the table %s does not match its definition: %w. It has hidden columns, or was altered "+
			"without a binlog entry. Exclude the table, or reset the offsets to take a new snapshot", name, err)
	}
	step := 1
	switch event.Type() {
	case replication.EnumRowsEventTypeUnknown: // This is a partial update of a JSON value.
		return s.emitter.ProcessingFailed(errIncompleteRow)
	case replication.EnumRowsEventTypeUpdate:
		step = 2 // The old and the new row alternate.
	}
	if err := s.reader.decodeRows(event); err != nil {
		return s.emitter.ProcessingFailed(err)
	}
	for row := int64(0); int(row)*step < len(event.Rows); row++ {
		if hasSignals && !s.isDelivered(row) {
			err = s.signal(event.Rows[row])
		}
		if t != nil && err == nil {
			err = s.emitRow(t, event, row, step)
		}
		if err != nil {
			return err
		}
		// Delivered rows are emitted again, so that the emitter counts them for the transaction's metadata.
		if s.isDelivered(row) {
			s.emitter.Take()
			continue
		}
		s.offset = s.inTransaction(row + 1)
		if err := s.flushIfFull(); err != nil {
			return err
		}
	}
	return nil
}

// signal handles a new row of the signal table, whose columns are the ID, the type and the data.
func (s *stream) signal(row []any) error {
	var texts [3]string
	for i := range min(len(row), len(texts)) {
		texts[i] = asString(row[i])
	}
	return s.snapshots.Signal(s.ctx, texts[0], texts[1], texts[2])
}

func (s *stream) emitRow(t *table, event *replication.RowsEvent, row int64, step int) (err error) {
	if t.definition == nil {
		if !s.isDelivered(row) {
			s.task.Monitor.CountSkipped(connect.SkipConversion, 1)
		}
		return nil
	}
	var images [2][]any
	for i := range step {
		if images[i], err = s.convertRow(t, event, int(row)*step+i); err != nil {
			return s.emitter.ProcessingFailed(err)
		}
	}
	s.report()
	s.row = int32(row)
	switch source := s.source(t.name.Database, t.name.Table); event.Type() {
	case replication.EnumRowsEventTypeInsert:
		s.emitter.Create(t.Table, images[0], source)
	case replication.EnumRowsEventTypeUpdate:
		s.emitter.Update(t.Table, images[0], images[1], source)
	default:
		s.emitter.Delete(t.Table, images[0], source)
	}
	return nil
}

func (s *stream) handleQuery(event *replication.QueryEvent) error {
	statement := string(event.Query)
	s.followXA(statement)
	switch {
	case statement == "BEGIN", strings.HasPrefix(statement, "XA START"):
		if s.tx.start == 0 {
			s.begin()
			s.tx.thread = int64(event.SlaveProxyID)
		}
		return nil
	case statement == "COMMIT", statement == "ROLLBACK": // The binlog has a ROLLBACK only if the changes remain.
		return s.commit()
	case s.isDelivered(-1):
		if s.tx.event == s.resumed.Event { // The last batch ended with this statement, so it had the BEGIN event too.
			s.report()
			s.emitter.Take()
		}
		return nil
	case s.tx.start != 0: // CREATE TABLE ... SELECT has its definition and its rows in one transaction.
		if err := s.handleStatement(event, s.inTransaction(0)); err != nil {
			return err
		}
		return s.flushIfFull()
	}
	// After DDL, Debezium's offset has the position after the statement, but the GTIDs before it. In MariaDB, it
	// describes the statement as the second event of a transaction.
	isDelivered := s.file == s.resumed.File && s.end == s.resumed.Position || s.resumed.Event > 0
	after, err := s.afterTransaction()
	if err == nil && !isDelivered && !s.tx.isUncommittedAlter {
		err = s.handleStatement(event, after)
	}
	if err == nil {
		s.offset, s.tx, s.resumed = after, transaction{}, offset{}
		err = s.flushIfFull()
	}
	return err
}

// handleStatement applies a statement to the catalog and to the history, and reports it. after is the offset after it.
func (s *stream) handleStatement(event *replication.QueryEvent, after offset) error {
	state, collation := sessionOf(event)
	statement := string(event.Query)
	if decode := charsetDecoder(s.charsets[collation]); decode != nil {
		statement, _ = decode(statement) // Binary literals are not valid text.
	}
	changes, err := s.applyDDL(s.catalog, statement, state)
	if err != nil || len(changes) == 0 {
		return err
	}
	switch changes[0].Kind {
	case ddl.RowsChanged:
		return s.warnAboutStatement(changes[0].Name)
	case ddl.Truncated:
		return s.truncate(changes[0].Name)
	}
	clear(s.tables)
	var recorded []ddl.Change
	for _, change := range changes {
		if isRecorded, err := s.isRecorded(change); err != nil {
			return err
		} else if isRecorded {
			recorded = append(recorded, change)
		}
	}
	if err := s.record(recorded, after); err != nil {
		return err
	}
	s.report()
	for _, change := range recorded {
		s.announce(change, s.source(change.Name.Database, affectedTables(changes, change.Name.Database)))
	}
	s.offset = after
	return s.observe(changes)
}

func (s *stream) truncate(name ddl.Name) error {
	if s.Skips("t") && s.catalog.Tables[name] == nil {
		return nil
	}
	t, err := s.lookUp(name)
	if t != nil && t.definition == nil {
		s.task.Monitor.CountSkipped(connect.SkipConversion, 1)
	} else if t != nil {
		s.emitter.Truncate(t.Table, s.source(name.Database, name.Table))
	}
	return err
}

func (s *stream) warnAboutStatement(name ddl.Name) error {
	isCaptured, err := s.captures(name)
	if isCaptured {
		s.task.Monitor.SetAlert("statement_in_binlog", fmt.Sprintf("A change of the table %s has no event, because "+
			"%s:%d contains its statement instead of its rows. Use binlog_format=ROW in all sessions, and reset the "+
			"offsets to take a new snapshot.", name, s.file, s.start))
	}
	return err
}
