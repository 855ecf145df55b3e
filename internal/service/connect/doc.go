// Package connect hosts a Kafka Connect worker, either as a service of a node (Definition) or as a process of its own
// (Run). It puts package worker, the REST API and the child processes of tasks together, and supplies the logins, the
// permissions and the metrics.
//
// Invariants:
//
//   - In a node, the worker has no clients, topics or processes until a connector is created.
//   - A connector has the permissions of its creator, and never those of a broker.
//   - Connectors may use no file unless the operator allows it, or no other machine can reach the node.
//
// In Apache Kafka: ConnectDistributed and ConnectRestServer.
package connect
