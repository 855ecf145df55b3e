package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/jdbc"
)

// closeTimeout limits the requests that end a session.
const closeTimeout = 2 * time.Second

// database opens sessions, and keeps one for short statements. It is safe for concurrent use.
type database struct {
	config            *pgconn.Config
	initialStatements string
	timeout           time.Duration

	mu     sync.Mutex
	shared *pgconn.PgConn
}

// driverParameters returns the settings that Debezium passes to PostgreSQL's Java driver. It leaves out defaults,
// because the driver's default of sslmode depends on the parameter ssl.
func driverParameters(settings *connect.Config) map[string]string {
	parameters, declared := settings.WithPrefix("driver."), Plugins()[0].Settings
	passed := []string{
		"*", "user", "password", "sslmode", "sslrootcert", "sslcert", "sslkey", "sslpassword", "sslfactory",
	}
	for name, value := range settings.WithPrefix("database.") {
		s := connect.Lookup(declared, "database."+name)
		if slices.Contains(passed, strings.TrimPrefix(s.Name, "database.")) {
			parameters[name] = strings.TrimSpace(value)
		}
	}
	return parameters
}

func newDatabase(settings *connect.Config) (*database, error) {
	address := net.JoinHostPort(
		strings.Trim(settings.String("database.hostname"), "[]"), settings.String("database.port"),
	)
	config, err := jdbc.PostgresConfig(
		"jdbc:postgresql://"+address+"/"+url.PathEscape(settings.String("database.dbname")),
		driverParameters(settings),
		settings.Files,
	)
	if err != nil {
		return nil, connect.Invalidf("database.hostname", "the settings of the connection are invalid: %w", err)
	}
	// The server sends values as text, whose format depends on these settings.
	maps.Copy(config.RuntimeParams, map[string]string{
		"IntervalStyle":                       "iso_8601",
		"extra_float_digits":                  "3",
		"bytea_output":                        "hex",
		"standard_conforming_strings":         "on",
		"statement_timeout":                   "0",
		"idle_in_transaction_session_timeout": "0",
	})
	return &database{
		config: config, timeout: settings.Millis("database.query.timeout.ms"),
		initialStatements: strings.ReplaceAll(settings.String("database.initial.statements"), ";;", ";"),
	}, nil
}

// connect opens an ordinary session.
func (d *database) connect(ctx context.Context) (*pgconn.PgConn, error) {
	conn, err := jdbc.DialPostgres(ctx, d.config)
	if err != nil || d.initialStatements == "" {
		return conn, err
	}
	if err := conn.Exec(ctx, d.initialStatements).Close(); err != nil {
		closeSession(conn)
		return nil, connect.Invalidf("database.initial.statements", "%w", err)
	}
	return conn, nil
}

// connectForReplication opens a session that accepts the commands of the replication protocol.
func (d *database) connectForReplication(ctx context.Context) (*pgconn.PgConn, error) {
	config := d.config.Copy()
	config.RuntimeParams["replication"] = "database"
	conn, err := jdbc.DialPostgres(ctx, config)
	if hasCode(err, insufficientPrivilege) {
		return nil, connect.Invalidf("database.user", "%w. Run ALTER ROLE %s REPLICATION, "+
			"or GRANT rds_replication on Amazon RDS", err, quote(config.User))
	}
	return conn, err
}

// closeSession closes a session, which may be nil.
func closeSession(conn *pgconn.PgConn) {
	if conn != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		_ = conn.Close(ctx) // The socket is closed even if the server does not get the last message.
	}
}

// with calls use with the shared session, which it opens again if it has failed.
func (d *database) with(ctx context.Context, use func(context.Context, *pgconn.PgConn) error) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.timeout)
		defer cancel()
	}
	if d.shared == nil || d.shared.IsClosed() {
		if d.shared, err = d.connect(ctx); err != nil {
			return err
		}
	}
	return use(ctx, d.shared)
}

func (d *database) exec(ctx context.Context, sql string) error {
	return d.with(ctx, func(ctx context.Context, conn *pgconn.PgConn) error { return conn.Exec(ctx, sql).Close() })
}

func (d *database) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	closeSession(d.shared)
}

// querier is a database, or a session of its own.
type querier interface {
	with(ctx context.Context, use func(context.Context, *pgconn.PgConn) error) error
}

type session struct{ conn *pgconn.PgConn }

func (s session) with(ctx context.Context, use func(context.Context, *pgconn.PgConn) error) error {
	return use(ctx, s.conn)
}

// query returns the rows of a query. The names of the columns must be those of T's fields, in any case.
func query[T any](ctx context.Context, q querier, sql string, args ...any) (rows []T, _ error) {
	err := q.with(ctx, func(ctx context.Context, conn *pgconn.PgConn) error {
		sql := "SELECT coalesce(json_agg(result), '[]') FROM (" + sql + ") result"
		result := conn.ExecParams(ctx, sql, parameters(args), nil, nil, nil).Read()
		if result.Err != nil {
			return result.Err
		}
		return json.Unmarshal(result.Rows[0][0], &rows)
	})
	return rows, err
}

// queryRow returns the first row of a query, or nil if there is none.
func queryRow[T any](ctx context.Context, q querier, sql string, args ...any) (*T, error) {
	rows, err := query[T](ctx, q, sql, args...)
	if len(rows) == 0 || err != nil {
		return nil, err
	}
	return &rows[0], nil
}

func parameters[T any](args []T) [][]byte {
	texts := make([][]byte, len(args))
	for i, arg := range args {
		texts[i] = fmt.Append([]byte{}, arg)
	}
	return texts
}

// These are SQLSTATE codes.
const (
	invalidPassword       = "28P01"
	unknownDatabase       = "3D000"
	insufficientPrivilege = "42501"
	undefinedObject       = "42704"
)

func hasCode(err error, code string) bool {
	serverError, ok := errors.AsType[*pgconn.PgError](err)
	return ok && serverError.Code == code
}

func quote(identifier string) string { return `"` + strings.ReplaceAll(identifier, `"`, `""`) + `"` }

func quoteLiteral(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

func quoteTable(id debezium.TableID) string { return quote(id.Namespace) + "." + quote(id.Name) }

// join formats the elements of a list and separates them with commas.
func join[T any](list []T, format func(T) string) string {
	texts := make([]string, len(list))
	for i, element := range list {
		texts[i] = format(element)
	}
	return strings.Join(texts, ", ")
}
