// Package client extends the Kafka client franz-go with code that the command line and the HTTP services share. It
// provides Kafka's default partitioner, a producer that follows recreated topics, a uniform view of groups of every
// type, readable errors with hints, and access to the messages with which brokers reject records.
//
// Administrative operations are in the subpackage admin, and the partition reader is in the subpackage fetch.
//
// In Apache Kafka: BuiltInPartitioner.
package client
