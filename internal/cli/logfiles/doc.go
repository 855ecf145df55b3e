// Package logfiles implements the command "moldau log", which inspects and repairs the files of a stopped node. Its
// subcommands are dump, list, verify, metadata and repair. Only repair writes to the log directories.
//
// Package broker/offline does the work, and this package formats the output.
//
// The counterparts in Apache Kafka are DumpLogSegments and MetadataShell.
package logfiles
