// Package jdbc copies records between Kafka and the tables of PostgreSQL, MySQL and MariaDB. It accepts the class names
// and settings of Confluent's and Aiven's JDBC connectors, and of Debezium's JDBC sink.
//
// A database hides the differences between the SQL dialects and their drivers. The sink turns each record into a write,
// which is a statement with its arguments, and stores the Kafka offsets in the same transaction (see offsetTable). The
// source repeats one query for each table, and streams its result.
//
// Invariants:
//   - Every identifier is quoted, also if the settings turn quoting off. The identifier is then folded as the database
//     would fold it. Values are passed as arguments, except for the escaped defaults of new columns.
//   - A connection depends only on the settings, and never on the worker's environment or home directory.
//   - No error contains the URL, because the URL may contain a password.
package jdbc
