// Package settings provides the effective configuration of a node.
//
// Load reads the static configuration. Settings combines it with the dynamic broker, topic and group configurations in
// the metadata. FileLimit divides the process's file descriptors among logs, HTTP and Kafka connections. The keys,
// their validation and their precedence belong to package config.
//
// In Apache Kafka: KafkaConfig, DynamicBrokerConfig, DynamicConfigPublisher.
package settings
