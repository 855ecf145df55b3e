// Package listeners opens the sockets of a node's configured listeners, and checks that its advertised addresses are
// reachable. Package network serves the connections.
//
// In Apache Kafka: the Acceptor of SocketServer.
package listeners
