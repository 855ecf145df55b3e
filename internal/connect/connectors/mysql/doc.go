// Package mysql captures the changes of MySQL and MariaDB from the binlog, with the settings, events, offsets and
// schema history of Debezium's connectors for these databases.
//
// A task runs one session at a time. The session restores the table definitions at its offset from the schema history,
// takes or continues a snapshot if one is due, and then reads the binlog. After a lost connection, the task starts a
// new session at the offset of the last batch.
//
// A binlog identifies columns only by their position. Their names come from a ddl.Catalog, to which the session applies
// each DDL statement in the binlog. It writes the result to the history before it returns an offset after the
// statement, so the history is never behind the offset.
package mysql
