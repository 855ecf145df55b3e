// Package schema parses, prints and compares Avro, Protobuf and JSON Schema definitions for a schema registry. [Parse]
// returns a [Schema], which prints the same text that Confluent's registry stores. [Check] reports why data written
// with one schema cannot be read with another. [ReadID] reads the schema ID from a record, and [Cache] keeps recently
// parsed schemas.
//
// Schemas come from untrusted clients. Their size, nesting depth and name lengths are limited, and every traversal of a
// schema handles cycles and has a budget of steps. The Protobuf compiler has no limits of its own, so linkCost accounts
// for its work. The package performs no I/O and never fetches a referenced schema. The caller passes each referenced
// schema as an [Import].
//
// This package does not encode or decode records. Package serde converts records to and from JSON text, and package row
// decodes them to typed values.
//
// For Avro, the reference implementations are Apache Avro's Schema.toString and SchemaCompatibility.
//
// # Related packages
//
// Package row is the typed data model of records. Package serde converts records from and to JSON for the command line,
// the console and the REST proxy. Connect and SQL share converters, avrodata, values, jsontree and javatime, which
// write the same bytes as their Java counterparts.
//
// Two things exist twice on purpose. jsontree is optimized for records, while the schema parsers have a JSON tree that
// accepts comments and can be modified. Connect and the lake share parquetfile, but convert rows to columns separately,
// because a shared implementation made the Connect sink three times slower.
package schema
