// Package metrics exports the state of a node to Prometheus at /metrics.
//
// A metric that corresponds to a Kafka MBean has the name that the usual JMX exporter rules give that MBean (see
// metric.Name). Other metrics begin with moldau_. The table of all metrics is in table.go, and
// docs/reference/metrics.md is generated from it.
//
// This package owns the request counters. RequestStats observes every request and the error codes in responses. Its
// counters are arrays of atomics, so updating them neither locks nor allocates. All other values are read from the
// node's components during a scrape, including replicas, topics, logs, groups and their lag, the quorum and the
// metadata.
//
// The output is streamed instead of being built in memory, because a node can have tens of thousands of series. Limits
// bounds their number.
//
// The package keeps no history and does not evaluate health.
//
// Differs from Kafka: there is no metric TemporaryMemoryBytes.
//
// In Apache Kafka: KafkaMetricsGroup, RequestChannel.Metrics (RequestMetrics), BrokerTopicStats, and the gauges of each
// subsystem. It also replaces the JMX exporter and separate lag exporters.
package metrics
