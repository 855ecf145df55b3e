// Package listeners opens the sockets of a node's configured listeners, and checks that its advertised addresses are
// reachable. Dynamic adds and removes listeners while the broker runs. Package network serves the connections.
//
// In Apache Kafka: the Acceptor of SocketServer.
package listeners
