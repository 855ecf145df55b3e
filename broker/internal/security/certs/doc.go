// Package certs keeps the certificates of a node: one ssl.Context for each listener with TLS that
// the node has, or connects to.
//
// A Keyring loads them at the start, and again when a dynamic configuration or a file has
// changed; it warns of those that are about to expire.
//
// What always holds: a store that cannot be used leaves the one before in place, and
// connections that are open go on as they began.
//
// In Apache Kafka: SslFactory as a ListenerReconfigurable. KIPs: 226, 687, 978.
package certs
