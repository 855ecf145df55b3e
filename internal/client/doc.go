// Package client has what the command line and the HTTP services add to their Kafka client,
// franz-go, so that both place and find records alike, and can tell why one is refused.
//
// In Apache Kafka: BuiltInPartitioner.
package client
