// Package postgres captures the changes of a PostgreSQL database with logical replication. Its settings, events and
// offsets are those of Debezium's PostgreSQL connector.
//
// A task first reads a snapshot of the tables, which is consistent with a position in the write-ahead log (WAL). It
// then streams the transactions that commit after this position from a replication slot. Poll reads from the database
// directly, so there is no queue, and a slow Kafka cluster slows down the server's WAL sender. The slot is only ever
// confirmed up to an offset that is durable in Kafka.
//
// An auditor keeps comparing the publication with the settings. A table that joins the stream later gets an incremental
// snapshot, which a chunkReader reads between the transactions of the stream.
package postgres
