// Package broker runs a Kafka node inside a Go program. A node is a broker, a controller, or both.
//
// [Start] reads the configuration and returns a running [Node], and [Node.Shutdown] stops it. [Format] prepares the log
// directories of a node that belongs to a cluster with several controllers. docs/guides/embedding.md has a guide.
//
// A process may run several nodes. A node handles no signals, has no global state, and leaves no goroutine behind after
// Shutdown. It panics if an internal invariant is violated, because continuing could corrupt data.
//
// # Startup order
//
//  1. The node locks its log directories, opens its ports, and formats new directories. It rejects a start that would
//     create a new cluster next to existing partitions, before it has written anything.
//  2. A controller replays the metadata log and waits for the quorum to elect a leader. A node without the controller
//     role fetches the metadata from the controllers.
//  3. A broker registers with the active controller, recovers its logs, starts its coordinators, is unfenced, and
//     serves clients. Clients that connect earlier wait in the listen backlog.
//
// Shutdown runs these steps in reverse.
//
// # Structure
//
// This package only connects the subsystems in broker/internal. The three steps above correspond to the files
// shared_server.go, controller_server.go or observer.go, and broker_server.go. metadata_layer.go has the components
// that follow the metadata on every node.
//
// In Apache Kafka: KafkaRaftServer, SharedServer, ControllerServer, BrokerServer, StorageTool.
package broker
