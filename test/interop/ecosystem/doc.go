// Package ecosystem runs what is built on transactions and compaction, with the same script on
// Apache Kafka and on Moldau: Kafka Streams with exactly_once_v2 and either group protocol, Kafka Connect with an
// exactly-once source, and a foreign schema registry. Each is killed, and so is the broker, and must
// find its state again in topics that the cleaner has been through. Kafka Streams also runs on three nodes of
// Moldau, of which its coordinator is killed.
//
// `make ecosystem` runs it; it needs Java 17 and Maven. REGISTRY is a program that starts a
// registry with Confluent's API, such as Karapace, given the broker's address and an HTTP port;
// without one that part is skipped.
package ecosystem
