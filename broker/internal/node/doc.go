// Package node connects the subsystems in broker/internal to a running node. Package broker is its public API. The
// tests in this directory run whole nodes and clusters, and use them through Kafka clients.
//
// A node starts in three steps:
//
//  1. The node locks its log directories, opens its ports, and formats new directories (shared_server.go). It rejects
//     a start that would create a new cluster next to existing partitions, before it has written anything.
//  2. A controller replays the metadata log and waits for the quorum to elect a leader (controller_server.go). A node
//     without the controller role fetches the metadata from the controllers (observer.go). On both, the components in
//     metadata_layer.go follow the metadata.
//  3. A broker registers with the active controller, recovers its logs, starts its coordinators, is unfenced, and
//     serves clients (broker_server.go). Clients that connect earlier wait in the listen backlog.
//
// Shutdown runs these steps in reverse.
//
// The corresponding classes in Apache Kafka are KafkaRaftServer, SharedServer, ControllerServer, BrokerServer and
// StorageTool.
package node
