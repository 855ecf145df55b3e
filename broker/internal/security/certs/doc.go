// Package certs manages the TLS certificates of a node. It keeps one ssl.Context for each TLS listener that the node
// serves or connects to.
//
// A Keyring loads the key stores and trust stores at startup, and reloads them when a dynamic config or a file changes.
// It logs warnings for certificates that are about to expire.
//
// If a new store is unusable, the previous one stays in use. Reloading does not affect open connections.
//
// In Apache Kafka: SslFactory as a ListenerReconfigurable. KIPs: 226, 687, 978.
package certs
