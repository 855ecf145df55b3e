// Package serde converts record keys and values to and from JSON, and applies field masks and filters to them.
//
// [Schemas] looks up schemas in a registry on behalf of one user. A [Schema] encodes and decodes Avro, Protobuf or JSON
// in the wire format of Confluent's serializers, such as KafkaAvroSerializer. A [View] decodes the key and value of any
// record into [Data] and applies a [Mask]. A [Filter] evaluates a condition on the result. A [Decoder]
// replaces the detection of the format. A [TopicSchema] is the schema that the command line and the console use for a
// topic by default.
//
// The package maintains these invariants:
//
//   - Numbers keep all their digits, and null is distinct from empty.
//   - If a mask applies to data that cannot be decoded, the whole data is hidden.
//   - A filter never sees masked data, and a Decoder is never applied to it.
//   - The work for one record is bounded for every record, schema and filter.
//
// The package does not execute data contract rules. [TopicSchema.Encode] refuses a schema that has them.
package serde
