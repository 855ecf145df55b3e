// Package mixed tests clusters that contain both Apache Kafka and Moldau nodes.
//
// Moldau brokers run under an Apache Kafka controller and under a Moldau controller. In both cases the tests cover
// topics, records, configuration changes, restarts, crashes and a controller outage. Other tests migrate whole clusters
// from Apache Kafka to Moldau and back under load, following docs/operations/migrate.md.
//
// The tests of tiered storage let a broker of each kind share one tier, and read a tier with the Java consumer while
// Moldau leaders are killed.
//
// Tests that use Apache Kafka need Java and its jars (see package apachekafka) and skip themselves without them. `make
// mixed` downloads the jars and runs the tests.
package mixed
