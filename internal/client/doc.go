// Package client has what the command line and the HTTP services add to their Kafka client,
// franz-go, so that both place and find records alike, and see groups of every type alike.
//
// In Apache Kafka: BuiltInPartitioner.
package client
