// Package peer is the client with which a node sends requests to other nodes.
//
// A Client addresses requests by node ID and keeps at most one connection to each node. It opens the connection for
// the first request, to the node's current address, and then performs ApiVersions and, if configured, SASL
// authentication. It closes the connection when it is idle, when the node's address changes, and after any protocol
// error. As in Apache Kafka, a connection carries one request at a time. The only exception is the request with which
// EndLongPoll ends a follower's long poll. The connection's goroutine runs the response callback. Traffic that must not
// queue behind other requests, such as a long poll or a heartbeat, needs its own Client.
//
// Invariants:
//
//   - Each request completes exactly once, within its timeout, in one of three ways: with a response; with
//     ErrNotDelivered, if the node has certainly not received it; or with another error, if the node may have.
//   - A lost connection fails the request in flight. Queued requests use the next connection. They fail too if that
//     connection cannot be opened, because the node is not listening or is no longer registered.
//   - No request is sent twice.
//   - Send rejects a request if MaxWaiting requests are queued for the node. Memory for a response is allocated as its
//     bytes arrive, up to MaxResponseBytes.
//   - Disconnect fails all requests to the given nodes. Close fails all requests and waits for their callbacks.
//
// A Watcher detects immediately when the listener of another node goes down.
//
// In Apache Kafka: NetworkClient and InterBrokerSendThread.
package peer
