package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/jackc/pgx/v5"

	"moldau.dev/moldau/test/harness/dataserver"
	process "moldau.dev/moldau/test/harness/moldau"
)

// database is a PostgreSQL server with the tables orders and copies. It is not safe for concurrent use.
type database struct {
	*dataserver.Postgres
	conn *pgx.Conn
}

const (
	ordersTable = `CREATE TABLE orders (id bigserial PRIMARY KEY, created_at timestamptz NOT NULL DEFAULT now(),
		customer bigint NOT NULL, request_id uuid NOT NULL, email text NOT NULL, country varchar(2) NOT NULL,
		quantity int NOT NULL, amount numeric(10, 2) NOT NULL, is_gift boolean NOT NULL, note text)`
	// insertOrders has a placeholder for the number of rows.
	insertOrders = `INSERT INTO orders (customer, request_id, email, country, quantity, amount, is_gift, note)
		SELECT random() * 1e6, gen_random_uuid(), 'customer-' || i || '@example.com', 'CZ', 1 + random() * 20,
		random() * 1000, random() < 0.5, 'Please leave the box with our neighbor' FROM generate_series(1, %d) i`
)

// withDatabase starts a server, calls use, and deletes the server. The server's log is written below dir.
func withDatabase(ctx context.Context, dir string, use func(*database) error) (err error) {
	scope := &serverScope{ctx: ctx, dir: dir}
	defer scope.end(&err)
	server := dataserver.StartPostgres(scope, "shared_buffers=128MB")
	server.Exec(scope, "postgres", ordersTable+
		"; CREATE TABLE copies (LIKE orders); CREATE PUBLICATION dbz_publication FOR TABLE orders")
	conn, err := pgx.Connect(ctx, server.URL("postgres"))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	return use(&database{server, conn})
}

// insert adds rows to the table orders, in transactions of the given size.
func (db *database) insert(ctx context.Context, count, perTransaction int) (err error) {
	for ; count > 0 && err == nil; count -= perTransaction {
		_, err = db.conn.Exec(ctx, fmt.Sprintf(insertOrders, min(count, perTransaction)))
	}
	return err
}

// hasRows reports whether a query has a result.
func (db *database) hasRows(ctx context.Context, query string, args ...any) (found bool, err error) {
	err = db.conn.QueryRow(ctx, "SELECT EXISTS ("+query+")", args...).Scan(&found)
	return found, err
}

// ordersTopic returns the topic of the connector with the given name.
func ordersTopic(connector string) string { return connector + ".public.orders" }

// startCapture creates a connector on the worker at url, and waits until it streams the changes of the table orders.
func (db *database) startCapture(ctx context.Context, worker *broker, url, name string) error {
	if err := process.PutConnector(ctx, url, name, map[string]string{
		"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
		"database.hostname": db.Host, "database.port": db.Port, "database.dbname": "postgres",
		"database.user": "postgres", "database.password": dataserver.PostgresPassword,
		"table.include.list": "public.orders", "topic.prefix": name, "slot.name": name, "snapshot.mode": "no_data",
	}); err != nil {
		return fmt.Errorf("%w\n%s", err, worker.logTail())
	}
	return await(ctx, worker, "the stream of changes", func() (bool, error) {
		return db.hasRows(ctx, "SELECT FROM pg_stat_replication WHERE state = 'streaming'")
	})
}

// copyConfig returns the configuration of a sink that writes the records of a source to the table copies.
func (db *database) copyConfig(source string) map[string]string {
	return map[string]string{
		"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "topics": ordersTopic(source),
		"connection.url": "jdbc:postgresql://" + db.Addr + "/postgres", "collection.name.format": "copies",
		"connection.username": "postgres", "connection.password": dataserver.PostgresPassword,
	}
}

// awaitCopy inserts a row, and waits until it is in the table copies.
func (db *database) awaitCopy(ctx context.Context, worker *broker) error {
	if err := db.insert(ctx, 1, 1); err != nil {
		return err
	}
	return await(ctx, worker, "the copy of a new row", func() (bool, error) {
		return db.hasRows(ctx, "SELECT FROM copies WHERE id = (SELECT max(id) FROM orders)")
	})
}

// serverScope implements dataserver.TB outside of a test. Its owner must defer end.
type serverScope struct {
	ctx      context.Context //nolint:containedctx // dataserver.TB provides a context.
	dir      string
	cleanups []func()
	failure  error
}

func (s *serverScope) Helper()                  {}
func (s *serverScope) Context() context.Context { return s.ctx }
func (s *serverScope) Cleanup(cleanup func())   { s.cleanups = append(s.cleanups, cleanup) }
func (s *serverScope) Fatal(args ...any)        { s.Fatalf("%s", fmt.Sprint(args...)) }

// Fatalf unwinds the stack up to end.
func (s *serverScope) Fatalf(format string, args ...any) {
	s.failure = fmt.Errorf(format, args...)
	panic(s.failure)
}

func (s *serverScope) TempDir() string {
	dir, err := os.MkdirTemp(s.dir, "server")
	if err != nil {
		s.Fatal(err)
	}
	return dir
}

// end stops the servers, and adds the message of Fatalf to *err.
func (s *serverScope) end(err *error) {
	if s.failure != nil {
		_ = recover()
		*err = errors.Join(*err, s.failure)
	}
	for _, cleanup := range slices.Backward(s.cleanups) {
		cleanup()
	}
}
