// Package sql tests the SQL service of the binary with real clients. Run it with "make sql-test".
//
// The PostgreSQL clients are psql, JDBC and psycopg. Package internal/sql/pgwire has the tests with pgx, and
// replays the statements of Grafana, Metabase and DBeaver. "make analysts-test" runs pandas and Superset.
// The ksqlDB clients are two for Python and one for Node.js.
package sql
