// Package registry is a schema registry with Confluent's API and its topic _schemas. It is the shell
// around package catalog, and speaks only Kafka's protocol: any number of registries, in brokers
// or beside any Kafka cluster, can share the topic without knowing of each other.
//
// A request catches up with the topic, has the catalog decide, and offers the records to the leader
// of _schemas-0 for the very offset up to which it has read. The leader writes one batch for each
// offset and fences all others, whose registries read on and decide again
// (docs/adr/0008-registry-writes.md). So no id stands for two schemas through any failover or pause.
//
// A schema that is known is given by its id from memory. That an id is unknown is said only when the
// in-sync replicas have confirmed who leads. While there is no leader, what is known is still answered.
//
// It also judges the schema ids of batches that are produced (inspect.go). docs/compat/registry.md
// lists the API.
package registry
