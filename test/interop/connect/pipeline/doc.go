// Package pipeline tests the way of changes from PostgreSQL through a cluster of three nodes into other databases,
// while nodes, tasks, databases and connections fail. Its test needs the build tag e2e, the flag -binary and the
// variable CONNECT_SERVERS. The flag -kills sets the number of faults.
//
// Two connectors capture the same table:
//
//	items -> JSON change events              -> Debezium's sink, upserts and deletes -> PostgreSQL
//	items -> ExtractNewRecordState and Avro  -> Confluent's sink, plain inserts      -> MySQL, without a key
//
// A trigger writes each change to a journal in the same transaction, so the journal is the truth even if the result of
// a commit is unknown. The JSON topic and the MySQL table must each contain the journal exactly once and in order. The
// PostgreSQL target must equal the source.
package pipeline
