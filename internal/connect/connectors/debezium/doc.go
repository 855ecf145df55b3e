// Package debezium builds change events in Debezium's format. It is the part of the change capture connectors that does
// not depend on the database.
//
// A connector declares Settings and parses them with NewConfig. Its task creates one Emitter, describes each table with
// Emitter.NewTable, reports changes to the Emitter, and returns Emitter.Take from Poll. The methods of Config that are
// named after column types give the schema and the conversion that the configuration selects.
//
// Snapshots adds incremental snapshots and signals to the stream of a connector that implements Database.
//
// Only Config and Filter are safe for concurrent use.
package debezium

// Version is the release of Debezium whose format the events have. It is the value of their field source.version.
const Version = "3.7.1.Final"
