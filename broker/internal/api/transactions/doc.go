// Package transactions serves the APIs of transactions: it checks rights and topics, knows what each version
// of a request means, and leaves the rest to package transactions. InitProducerId and Produce are in
// package data, TxnOffsetCommit is in package groups.
//
// In Apache Kafka: KafkaApis.
package transactions
