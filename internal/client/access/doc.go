// Package access connects a Connect worker and its tasks to their Kafka cluster, and limits what they may do there.
// Clients decides which credentials a Kafka client gets. Host implements task.Host on top of an Authority, which knows
// the cluster's logins and ACLs.
//
// Invariants:
//
//   - A client whose connection a connector has changed has none of the worker's credentials.
//   - A cached permission or login is at most a few seconds old.
//
// Apache Kafka has no counterpart. There, every connector has the permissions of the worker.
package access
