// Package bench implements 'moldau bench', which runs benchmarks against any Kafka cluster and prints the results.
//
// Package internal/client/loadgen generates the load. This package contains only the flags, defaults and output. The
// counterparts in Apache Kafka are kafka-producer-perf-test.sh, kafka-consumer-perf-test.sh and kafka-e2e-latency.sh.
package bench
