// Package schema reads Avro, Protobuf and JSON Schema as a schema registry must: [Parse] gives a
// [Schema], which prints the text that Confluent's registry stores, and [Check] tells why one
// schema cannot read what another has written. [ReadID] finds the schema's id in a record.
//
// Schemas come from strangers. Sizes, nesting and names are bounded, every walk over a schema
// ends on cycles and has a budget of steps, and nothing is ever fetched: what a schema refers to
// comes with it as an [Import]. The package is pure, and costs nothing until it is called.
//
// The Protobuf compiler has no bounds of its own, so linkCost charges for its work.
//
// It does not encode or decode records. For Avro, Apache Avro's Schema.toString and
// SchemaCompatibility are the measure (apache_avro_test.go).
package schema
