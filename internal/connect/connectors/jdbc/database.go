package jdbc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
)

// database is a server with its SQL dialect.
type database interface {
	// connect opens a session.
	connect(ctx context.Context) (session, error)
	// quote returns an identifier as SQL.
	quote(identifier string) string
	// storedName returns the name under which the database stores an identifier.
	storedName(identifier string, isQuoted bool) string
	// literal returns an argument as SQL.
	literal(arg any) string
	// placeholder returns the SQL for a statement's nth argument, counting from 1.
	placeholder(n int) string
	// onConflict returns the clause that makes an INSERT update the other columns of a row whose keys exist. The names
	// are quoted.
	onConflict(keys, others []string) string
	// columnsQuery returns a query with one row for each column of a table: its name, whether it may be null,
	// whether the database increments it, and its type. True is 1.
	columnsQuery(table tableName) (sql string, args []any)
	// tablesQuery returns a query with one row for each table: its schema, its name and its type in JDBC. The arguments
	// are patterns for LIKE, or empty.
	tablesQuery(catalogPattern, schemaPattern string) (sql string, args []any)
	// classify returns the kind of an error of a session.
	classify(err error) errorKind
}

// session is a connection. An argument is nil, or a bool, int64, float64, string or []byte.
type session interface {
	exec(ctx context.Context, sql string, args ...any) error
	// queryAll returns a small result as text, with "" for NULL.
	queryAll(ctx context.Context, sql string, args ...any) ([][]string, error)
	// stream starts a query of any size. The session is busy until the last row has been read, or until ctx ends.
	stream(ctx context.Context, sql string) ([]resultColumn, rowReader, error)
	// begin starts a transaction that the server aborts if the client is silent for maxIdleInTransaction.
	begin(ctx context.Context) error
	// apply executes writes in their order, with few round trips.
	apply(ctx context.Context, writes []write) error
	// close ends the session, which rolls back its transaction.
	close()
}

// rowReader returns the next row as text, with nil for NULL. The row is valid until the next call. It is nil after the
// last row, and after an error.
type rowReader func() ([][]byte, error)

const (
	// maxIdleInTransaction limits how long a task that has been paused or cut off blocks its successor with its locks.
	maxIdleInTransaction = 8 * time.Second
	// An unused connection is replaced after these times, because a server or a firewall may have closed it. MySQL
	// applies maxIdleInTransaction to a sink between its transactions too.
	maxSourceIdle, maxSinkIdle = 30 * time.Second, maxIdleInTransaction * 3 / 4

	defaultConnectTimeout = 10 * time.Second
)

// errorKind says how to handle an error of the database.
type errorKind uint8

const (
	// permanent errors need an operator. An example is a missing privilege.
	permanent errorKind = iota
	// transient errors may disappear by themselves. Examples are a lost connection and a deadlock.
	transient
	// badRow errors are caused by the values of a row. An example is a violated constraint.
	badRow
)

// dataError is a problem that the connector itself has found in a record, a row or a table. A retry cannot solve it.
type dataError struct{ error }

func dataErrorf(format string, args ...any) error { return dataError{fmt.Errorf(format, args...)} }

// newDatabase returns the database of a connector's settings. It does not connect.
func newDatabase(v vendor, config *connect.Config) (database, error) {
	db, err := databaseAt(v, config)
	if err != nil {
		return nil, &connect.SettingError{Name: urlSetting, Err: err}
	}
	return db, nil
}

func databaseAt(v vendor, config *connect.Config) (database, error) {
	u, err := parseURL(config.String(urlSetting))
	if err != nil {
		return nil, err
	}
	properties := map[string]string{"password": config.String("connection.password")}
	if v == debezium {
		properties["user"] = config.String("connection.username")
	} else {
		properties["user"] = config.String("connection.user")
	}
	if v == confluent {
		for name, value := range config.WithPrefix("connection.") {
			if _, ok := properties[name]; !ok && name != "url" && name != "attempts" && name != "backoff.ms" {
				properties[name] = value
			}
		}
	}
	u.addProperties(properties)
	if u.parameters["user"] == "" {
		return nil, errors.New("no database user is set. Set it in the connector's settings or in the URL")
	}
	if u.scheme == "postgresql" {
		return newPostgres(u, config.Files)
	}
	return newMySQL(v, u, config.Files)
}

// choose returns the alternative for the dialect of db.
func choose[T any](db database, forPostgres, forMySQL T) T {
	if _, ok := db.(*postgres); ok {
		return forPostgres
	}
	return forMySQL
}

// link holds a task's session, and replaces it after a failure.
type link struct {
	db database
	session
	lastUse time.Time
	maxIdle time.Duration
}

// open makes sure that there is a session. The caller must not have a transaction or a result in progress.
func (l *link) open(ctx context.Context) (err error) {
	if time.Since(l.lastUse) > l.maxIdle {
		l.disconnect()
	}
	l.lastUse = time.Now()
	if l.session == nil {
		if l.session, err = l.db.connect(ctx); err != nil {
			return fmt.Errorf("cannot connect to the database: %w", err)
		}
	}
	return nil
}

func (l *link) disconnect() {
	if l.session != nil {
		l.close()
		l.session = nil
	}
}

// fail drops the session after an error, and marks the error as retriable if it is transient.
func (l *link) fail(err error) error {
	l.disconnect()
	if _, ok := errors.AsType[dataError](err); !ok && l.db.classify(err) == transient {
		return connect.Retriable(err)
	}
	return err
}

// Check implements connect.Checker.
func (l *link) Check(ctx context.Context) error {
	defer l.disconnect()
	if err := l.open(ctx); err != nil {
		return &connect.SettingError{Name: urlSetting, Err: err}
	}
	return nil
}

// Close implements connect.Source and connect.Sink.
func (l *link) Close() error {
	l.disconnect()
	return nil
}

// tableName holds the stored names of a table and its schema, which MySQL calls a database. The schema may be empty.
type tableName struct{ schema, name string }

// parseTableName splits a name at the dots that are not quoted. As in Confluent's connector, the first of three parts
// is dropped, because a PostgreSQL session has only one database.
func parseTableName(db database, text string, isQuoted bool) (tableName, error) {
	var parts []string
	for rest, hasMore := text, true; hasMore; {
		var part string
		if quote := db.quote("")[:1]; strings.HasPrefix(rest, quote) {
			part, rest, _ = strings.Cut(rest[1:], quote)
			rest, hasMore = strings.CutPrefix(rest, ".")
			if !hasMore && rest != "" {
				part = ""
			}
		} else {
			part, rest, hasMore = strings.Cut(rest, ".")
		}
		if !isIdentifier(part) || len(parts) == choose(db, 3, 2) {
			return tableName{}, fmt.Errorf(
				"%q is not a valid table name. A dot separates the schema from the table",
				text,
			)
		}
		parts = append(parts, db.storedName(part, isQuoted))
	}
	if len(parts) == 1 {
		return tableName{name: parts[0]}, nil
	}
	return tableName{parts[len(parts)-2], parts[len(parts)-1]}, nil
}

func isIdentifier(name string) bool { return name != "" && !strings.Contains(name, "\x00") }

// String returns the name without quotes.
func (t tableName) String() string {
	if t.schema == "" {
		return t.name
	}
	return t.schema + "." + t.name
}

func (t tableName) sql(db database) string {
	if t.schema == "" {
		return db.quote(t.name)
	}
	return db.quote(t.schema) + "." + db.quote(t.name)
}

// tableColumn is a column that exists in the database.
type tableColumn struct {
	name, sqlType               string
	isNullable, isAutoIncrement bool
}

// describe returns the columns of a table, or nil if the table does not exist.
func (l *link) describe(ctx context.Context, table tableName) (columns []tableColumn, _ error) {
	sql, args := l.db.columnsQuery(table)
	rows, err := l.queryAll(ctx, sql, args...)
	if err != nil {
		return nil, fmt.Errorf("cannot read the columns of the table %s: %w", table, err)
	}
	for _, row := range rows {
		columns = append(columns, tableColumn{row[0], row[3], row[1] == "1", row[2] == "1"})
	}
	return columns, nil
}

// findColumn returns the position of the named column, or -1. It prefers a name with the same case.
func findColumn(columns []tableColumn, name string) int {
	found := -1
	for i, column := range columns {
		if column.name == name || found < 0 && strings.EqualFold(column.name, name) {
			found = i
		}
	}
	return found
}
