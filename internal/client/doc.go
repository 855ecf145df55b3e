// Package client has what the command line and the HTTP services add to their Kafka client,
// franz-go, so that both place and find records alike, see groups of every type alike, and can
// tell why a record is refused.
//
// In Apache Kafka: BuiltInPartitioner.
package client
