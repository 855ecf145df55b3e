// Package mixed lets brokers and controllers of different origin be one cluster: brokers of
// Moldau under a controller of Apache Kafka and under one of Moldau, through the same life:
// topics, records, configurations, restarts, crashes, and a controller that goes away. And it moves
// whole clusters from Apache Kafka to Moldau and back under load, by docs/ops/migrate.md.
//
// What needs Apache Kafka needs Java and its jars, see package apachekafka, and skips itself
// without them; `make mixed` fetches the jars and runs it.
package mixed
