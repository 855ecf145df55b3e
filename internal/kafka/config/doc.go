// Package config defines every Kafka configuration key: the broker keys (server.properties) and the keys of topics,
// groups and client-metrics subscriptions.
//
// The keys are plain tables, with one file per area (broker_log.go, topic_keys.go, ...). Each entry has a name, type,
// default, validator, importance, update mode and description. Everything else is derived from the tables:
//
//   - Load reads a node's static configuration from server.properties, the environment and the command line. It
//     validates the result and reports each problem with its cause and a hint.
//   - ResolveBroker and ResolveTopic apply the dynamic configurations from the metadata log and return typed structs.
//   - DescribeBroker and the other Describe functions build DescribeConfigs responses.
//   - ValidateBroker and the other Validate functions check configuration changes and return Kafka's error messages.
//   - ResolveTopicRules parses the moldau.topic.rule.* keys, which restrict how clients create and change topics.
//
// The list unsupportedFeatures names every key that Moldau does not read, with the reason. Setting such a key is an
// error if security or data depend on it, and causes a warning otherwise.
//
// Values take precedence in this order: the resource itself (topic or group), the dynamic configuration of this broker,
// the dynamic cluster-wide default, the static configuration, and the built-in default. Some values have several keys
// (log.roll.ms, log.roll.hours). Within one level, the key with the finer unit takes precedence.
//
// The returned structs are immutable and may be shared. The package holds no state, starts no goroutines, and reads
// only the files that the caller names. Applying a changed value is the job of the code that uses it.
//
// The corresponding Apache Kafka classes are ConfigDef, AbstractConfig, KafkaConfig, LogConfig, GroupConfig,
// ClientMetricsConfigs, DynamicBrokerConfig, ConfigHelper and ControllerConfigurationValidator. See KIP-226 (dynamic
// broker configs), KIP-297 and KIP-421 (config providers), KIP-1030 (bounds and defaults) and KIP-1161 (lists).
package config
