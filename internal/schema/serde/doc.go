// Package serde turns keys and values into JSON and back, and decides what of them is shown.
//
// Schemas asks a schema registry in one user's name. A Schema encodes and decodes Avro, Protobuf or
// JSON in the framing of Confluent's serializers. A View makes Data of a record's key and value,
// whatever they are, with a Mask applied; a Filter judges what the view has left.
//
// What always holds: numbers keep all their digits; null is not empty; what a mask cannot look into
// is hidden whole; no filter sees what is masked; the work for one record has a bound, whatever
// record, schema and filter are.
//
// It runs no rules of data contracts. At Confluent: KafkaAvroSerializer and its kin.
package serde
