// Package transactions serves the transaction APIs. It checks permissions and topics, handles the differences between
// request versions, and delegates the rest to package txn. InitProducerId and Produce are in package records, and
// TxnOffsetCommit is in package groups.
//
// In Apache Kafka: KafkaApis.
package transactions
