// Package configs serves DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources for topics,
// brokers, groups, client metrics subscriptions and broker loggers.
//
// A broker validates changes to its own configuration before it forwards them to the controller, which stores them. Log
// level changes apply immediately to the local node and are not persisted.
//
// In Apache Kafka: ConfigHelper, ConfigAdminManager, RuntimeLoggerManager. KIP-133, KIP-226, KIP-339, KIP-412, KIP-569,
// KIP-1142.
package configs
