// Package topics serves the topic APIs: Metadata, DescribeTopicPartitions, CreateTopics, DeleteTopics and
// CreatePartitions.
//
// Reads are served from this node's metadata image. Changes that the client is authorized to make are forwarded to the
// active controller, and this node's metadata includes them by the time the response is sent. A Creator creates missing
// topics automatically.
//
// In Apache Kafka: KafkaApis.handleTopicMetadataRequest, ControllerApis, KRaftMetadataCache,
// DescribeTopicPartitionsRequestHandler and AutoTopicCreationManager. KIP-4, KIP-464, KIP-516, KIP-966.
package topics
