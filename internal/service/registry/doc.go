// Package registry implements a schema registry that is compatible with Confluent's REST API and with its topic
// _schemas. Package catalog contains the logic, and this package adds HTTP, authorization and storage. It uses only the
// Kafka protocol, so any number of registries can share the topic without knowing of each other. They can run inside
// brokers or next to any Kafka cluster.
//
// A write request first reads the topic to its end. The catalog then computes the records to append, and the registry
// sends them to the leader of _schemas-0 for exactly that end offset. The leader accepts one batch for each offset and
// fences all others. A fenced registry reads the new records and computes its records again (see
// docs/internals/adr/0008-registry-writes.md). As a result, an ID never identifies two schemas, even after a failover
// or a process pause.
//
// A lookup by ID is served from memory if the schema is known. The registry reports an ID as unknown only after the
// in-sync replicas have confirmed the current leader. While the partition has no leader, the registry still serves the
// data that it has already read.
//
// The registry also validates the schema IDs in produced batches (see inspect.go). docs/reference/registry-api.md lists
// the API.
package registry
