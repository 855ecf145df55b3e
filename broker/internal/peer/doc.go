// Package peer speaks to other nodes.
//
// A Client sends requests by node id. It owns one connection to each node it has
// something to ask: made when there is a request, for the address that the node has
// then; ready after ApiVersions and, if need be, authentication; closed when it has
// been idle, when the address has changed, or when anything on it cannot be trusted. A
// connection carries one request at a time, as in Apache Kafka, and its goroutine calls
// back with the response. Who must not wait behind another has a Client of its own: a
// long poll, a heartbeat.
//
// What always holds: each request ends once, within RequestTimeout, in one of three
// ways: answered; ErrNotDelivered, and the node has not seen it; any other error, and
// it may have. A lost connection ends the request in flight, those that wait get the
// next one; if that cannot be made, because nobody listens or the node is registered no
// more, they end too. Disconnect ends all that waits for a node that is known to be gone.
// Nothing is sent twice. At MaxWaiting requests for a node Send refuses, and a response
// takes memory as its bytes come, up to MaxResponseBytes. Close ends everything and waits
// for the callbacks.
//
// ControllerChannel is what a broker asks of the active controller, wherever that is:
// the admin requests of clients, the broker's registration and heartbeats, changes of
// ISRs, blocks of producer ids. Where this node is the controller, Local calls its
// quorum, and there is no connection. A nil error means that the result is committed;
// NOT_CONTROLLER and REQUEST_TIMED_OUT leave open whether it will be.
//
// RaftChannel carries raft's messages between the controllers of the quorum, whose heartbeats
// and elections never wait for what is being appended.
//
// A Watcher notices at once when the listener of another node goes down, and Inbound knows whether that node is still
// connected to this controller. If both show that its process has ended, the active controller need not wait for the
// end of a broker's session, nor the voters for an election timeout.
//
// It decides nothing, and it checks no permissions: who may ask is settled before a
// request is forwarded.
//
// In Apache Kafka: NetworkClient, InterBrokerSendThread, NodeToControllerChannelManager,
// ForwardingManager, and the dispatch of ControllerApis. KIP-500, KIP-590, KIP-631.
package peer
