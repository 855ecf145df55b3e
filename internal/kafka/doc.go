// Package kafka defines the identifiers that all other packages use: topics, partitions, offsets, epochs, node IDs and
// producer IDs. It also defines the error type for protocol errors.
//
// The integer types are distinct so that, for example, an offset cannot be used as an epoch by accident. Convert them
// only at the wire (kmsg) and disk boundaries.
//
// The package depends only on the protocol's error codes and holds no state. The corresponding Apache Kafka classes are
// in org.apache.kafka.common (Uuid, TopicPartition, internals.Topic, protocol.Errors).
package kafka
