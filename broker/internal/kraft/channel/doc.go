// Package channel carries requests to the KRaft controllers and Raft messages between them.
//
// ControllerChannel sends a broker's requests to the active controller: forwarded admin requests, the broker's
// registration and heartbeats, ISR changes and producer ID allocations. If this node is the active controller, Local
// calls the quorum directly and no connection is used. A nil error means that the result is committed. After
// NOT_CONTROLLER or REQUEST_TIMED_OUT, the change may or may not be committed later.
//
// RaftChannel carries Raft messages between the controllers of the quorum. Appends use a connection of their own, so
// that they never delay heartbeats and elections.
//
// Inbound tracks which nodes have an open connection to this controller. If a peer.Watcher finds that the listener
// of a node is down and the node has no such connection, its process has ended. The active controller then need not
// wait for the broker's session to expire, and the voters need not wait for an election timeout.
//
// The package makes no metadata decisions and checks no ACLs. Callers authorize a request before they forward it.
//
// In Apache Kafka: NodeToControllerChannelManager, ForwardingManager, KafkaNetworkChannel, and the dispatch of
// ControllerApis. KIP-500, KIP-590, KIP-631.
package channel
