// Package lifecycle manages a broker's membership in the cluster. The broker registers with the controller, stays
// fenced until it has caught up with the metadata and is ready to serve, keeps its session alive with heartbeats, and
// requests a controlled shutdown before it stops.
//
// Invariants:
//   - Each process has one incarnation ID and one broker epoch, so other nodes can distinguish its requests from those
//     of an earlier process.
//   - There are no fixed delays. If the controller responds immediately, the broker serves after two round trips: the
//     registration and the first heartbeat.
//
// The package does not elect leaders or move partitions. The controller does that, based on the heartbeats.
//
// In Apache Kafka: kafka.server.BrokerLifecycleManager and ControllerRegistrationManager. KIP-631, KIP-858, KIP-966.
package lifecycle
