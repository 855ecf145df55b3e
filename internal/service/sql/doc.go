// Package sql hosts the streaming SQL engine, either as a service of a node (Definition) or in a process of its own
// (Standalone). It puts the engine, the REST API and the PostgreSQL protocol together, and implements api.Host.
//
// Invariants:
//
//   - A node has no SQL process and no SQL clients until it gets a statement, or the cluster has SQL definitions.
//   - A statement has the permissions of its user, and never those of a broker.
//   - Only other engines of the service can reach Engine.HandlePeer, which reveals the state of all queries.
//
// In ksqlDB: KsqlRestApplication.
package sql
