package mysql

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

// snapshot records the definitions of the tables, and copies their rows.
func (s *session) snapshot() error {
	s.catalog = s.newCatalog()
	return s.withCopy(s.catalog, func(c *copier, at offset, d definitions) error {
		s.offset, s.prepared = at, preparedXA{}
		s.offset.Snapshot, s.offset.Seconds = initialSnapshot, c.startedAt.Unix()
		if s.snapshotMode == "no_data" {
			c.tables = nil
		}
		if err := s.record(d.all(), s.offset); err != nil {
			return err
		}
		if err := s.startOver(); err != nil {
			return err
		}
		return s.announceDefinitions(d.ofTables, len(c.tables) == 0)
	})
}

// repeatSnapshot copies the rows after the changes since the session's offset. Only these changes include the deletes.
func (s *session) repeatSnapshot() error {
	if s.settings.String("snapshot.locking.mode") == "extended" { // The backlog must not prolong the lock.
		end, err := s.db.endOfBinlog(s.server)
		if err == nil {
			err = s.streamUntil(end)
		}
		if err != nil {
			return err
		}
	}
	return s.withCopy(s.newCatalog(), func(_ *copier, at offset, _ definitions) error {
		if err := s.streamUntil(at); err != nil {
			return err
		}
		s.offset.Snapshot, s.offset.SnapshotTable = initialSnapshot, firstTable
		s.prepared = preparedXA{} // The copy replaces their changes with older rows, so their ends must raise an alert.
		return s.startOver()
	})
}

// withCopy starts a copy, calls prepare with its position and with the definitions that it has added to an empty
// catalog, and then runs the copy.
//
// While it blocks writes, it reads the end of the binlog and the definitions, and starts a transaction. All three
// therefore show the same moment, and the binlog after it contains exactly the changes that the copy lacks.
func (s *session) withCopy(catalog *ddl.Catalog, prepare func(*copier, offset, definitions) error) error {
	unlock, err := s.blockWrites()
	if err != nil {
		return err
	}
	defer unlock()
	at, err := s.db.endOfBinlog(s.server)
	if err != nil {
		return err
	}
	definitions, err := s.readDefinitions(catalog)
	if err != nil {
		return err
	}
	c, err := s.startCopy(catalog)
	if err != nil {
		return err
	}
	if s.settings.String("snapshot.locking.mode") != "extended" {
		unlock()
	}
	if err := prepare(c, at, definitions); err != nil {
		return err
	}
	return c.run()
}

// resumeSnapshot copies the rows that an interrupted snapshot has not reached.
//
// These rows are read as they are now, but the offset keeps the snapshot's original position in the binlog. The changes
// in between follow as events, so that the last event for each key is correct.
func (s *session) resumeSnapshot() error {
	current := s.newCatalog()
	if _, err := s.readDefinitions(current); err != nil {
		return err
	}
	c, err := s.startCopy(current)
	if err != nil {
		return err
	}
	c.first = slices.IndexFunc(c.tables, func(name ddl.Name) bool { return tableID(name) == s.offset.SnapshotTable })
	if c.first >= 0 {
		if c.plan, err = c.planOf(c.first); err != nil {
			return err
		}
	}
	if c.first < 0 || c.plan != s.offset.SnapshotPlan {
		c.first, s.offset.SnapshotKey = 0, ""
	}
	return c.run()
}

// preview copies the rows for a dry run. It takes no lock, and reports no schema changes.
func (s *session) preview() (err error) {
	if s.offset, err = s.db.endOfBinlog(s.server); err != nil {
		return err
	}
	return s.resumeSnapshot()
}

// recoverHistory records the current definitions as those at the session's offset.
func (s *session) recoverHistory() error {
	definitions, err := s.readDefinitions(s.catalog)
	if err != nil {
		return err
	}
	position := s.offset
	position.Snapshot = initialSnapshot
	return s.record(definitions.all(), position)
}

// blockWrites takes a global read lock. If the user may not do so, as on Amazon RDS, it locks the captured tables. The
// locks have their own connection, because starting a transaction would release table locks.
func (s *session) blockWrites() (unlock func(), _ error) {
	if s.settings.String("snapshot.locking.mode") == "none" {
		return func() {}, nil
	}
	s.task.Monitor.SetActivity("Waiting for a read lock to start the snapshot")
	db, err := s.connect(s.ctx, 0)
	if err != nil {
		return nil, err
	}
	seconds := max(1, int(s.settings.Millis("snapshot.lock.timeout.ms").Seconds()))
	err = db.exec(fmt.Sprint("SET lock_wait_timeout = ", seconds), "FLUSH TABLES WITH READ LOCK")
	if isDenied(err) {
		err = s.lockTables(db)
	}
	if err == nil {
		return db.close, nil
	}
	db.close()
	if isDenied(err) {
		return nil, fmt.Errorf("cannot lock the tables for the snapshot: %w. Grant the user RELOAD or LOCK TABLES, or "+
			"set snapshot.locking.mode=none", err)
	}
	return nil, fmt.Errorf("cannot lock the tables for the snapshot: %w", err)
}

func (s *session) lockTables(db *conn) error {
	names, err := db.tableNames()
	if err != nil {
		return err
	}
	var locks []string
	for _, name := range names {
		if isCaptured, err := s.captures(s.catalog.Fold(name)); err != nil {
			return err
		} else if isCaptured {
			locks = append(locks, name.Quoted()+" READ")
		}
	}
	if len(locks) == 0 {
		return nil
	}
	return db.exec("LOCK TABLES " + strings.Join(locks, ", "))
}

// tableNames returns the sorted names of the tables outside the system databases.
func (db *conn) tableNames() (names []ddl.Name, _ error) {
	rows, err := db.query("SELECT table_schema, table_name FROM information_schema.tables " +
		"WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') ORDER BY 1, 2")
	for _, row := range rows {
		if !isSystemDatabase(row[0]) {
			names = append(names, ddl.Name{Database: row[0], Table: row[1]})
		}
	}
	return names, err
}

// definitions holds the statements that create the server's databases and tables.
type definitions struct {
	// ofTables holds those that Debezium reports.
	ofTables []ddl.Change
	// ofEmptyDatabases provides the default character sets for future tables.
	ofEmptyDatabases []ddl.Change
}

func (d definitions) all() []ddl.Change { return slices.Concat(d.ofTables, d.ofEmptyDatabases) }

// readDefinitions adds the server's databases and tables to a catalog.
func (s *session) readDefinitions(catalog *ddl.Catalog) (d definitions, _ error) {
	s.task.Monitor.SetActivity("Reading the definitions of the tables")
	names, err := s.recordedTables()
	if err != nil {
		return d, err
	}
	options, err := s.db.pairs("SELECT schema_name, CONCAT(' CHARSET ', default_character_set_name, ' COLLATE ', " +
		"default_collation_name) FROM information_schema.schemata")
	if err != nil {
		return d, err
	}
	var errs []error
	apply := func(list *[]ddl.Change, database, statement string) {
		changes, err := s.applyDDL(catalog, statement, ddl.Session{Database: database})
		*list, errs = append(*list, changes...), append(errs, err)
	}
	apply(&d.ofTables, "", fmt.Sprintf("SET character_set_server=%s, collation_server=%s",
		s.server["character_set_server"], s.server["collation_server"]))
	for _, name := range names {
		apply(&d.ofTables, name.Database, "DROP TABLE IF EXISTS "+name.Quoted())
	}
	for _, name := range names {
		if suffix, isFirst := options[name.Database]; isFirst {
			delete(options, name.Database)
			quoted := ddl.Quote(name.Database)
			apply(&d.ofTables, name.Database, "DROP DATABASE IF EXISTS "+quoted)
			apply(&d.ofTables, name.Database, "CREATE DATABASE "+quoted+suffix)
			apply(&d.ofTables, name.Database, "USE "+quoted)
		}
		rows, err := s.db.query("SHOW CREATE TABLE " + name.Quoted())
		if isCaptured, _ := s.captures(catalog.Fold(name)); err == nil {
			apply(&d.ofTables, name.Database, rows[0][1])
		} else if !hasCode(err, protocol.ER_NO_SUCH_TABLE) && (isCaptured || !isDenied(err)) {
			return d, err
		}
	}
	for _, database := range sorts.SortedKeys(options) {
		if !isSystemDatabase(database) {
			apply(&d.ofEmptyDatabases, database, "CREATE DATABASE "+ddl.Quote(database)+options[database])
		}
	}
	return d, errors.Join(errs...)
}

// recordedTables returns the tables whose definitions belong in the history.
func (s *session) recordedTables() (recorded []ddl.Name, _ error) {
	names, err := s.db.tableNames()
	for _, name := range names {
		if isRecorded, err := s.isRecorded(ddl.Change{Name: s.catalog.Fold(name)}); err != nil {
			return nil, err
		} else if isRecorded {
			recorded = append(recorded, name)
		}
	}
	return recorded, err
}

// applyDDL applies a statement to a catalog. It fails if the statement makes a captured table unknown.
func (s *session) applyDDL(catalog *ddl.Catalog, statement string, state ddl.Session) ([]ddl.Change, error) {
	changes, err := catalog.Apply(statement, state)
	failure, ok := errors.AsType[*ddl.Error](err)
	if !ok {
		return changes, err
	}
	const skipKey = historyKey + ".skip.unparseable.ddl"
	if isCaptured, err := s.captures(failure.Table); err != nil {
		return nil, err
	} else if isCaptured && !s.settings.Bool(skipKey) {
		return nil, fmt.Errorf("cannot understand a DDL statement for the captured %w. Exclude the table, reset the "+
			"offsets to take a new snapshot, or run the connector on a Java worker", failure)
	}
	s.task.Logger.Warn("The definition of a table is now unknown", "error", failure)
	return []ddl.Change{{Name: failure.Table, SQL: statement}}, nil
}

// announceDefinitions adds the schema change events of a snapshot. isLast is true if no rows follow.
func (s *session) announceDefinitions(changes []ddl.Change, isLast bool) error {
	for i, change := range changes {
		if err := s.flushIfFull(); err != nil {
			return err
		}
		marker := "true"
		if isLast && i == len(changes)-1 {
			marker = "last"
		}
		s.announce(change, s.snapshotSource(change.Name, time.Now(), marker))
	}
	return nil
}

func (s *session) snapshotSource(name ddl.Name, at time.Time, marker any) *connect.Struct {
	return s.emitter.Source(debezium.Source{Time: at, Snapshot: marker, Database: name.Database},
		nullIfEmpty(name.Table), int64(0), nil, s.offset.File, s.offset.Position, int32(0))
}
