// Package certs implements 'moldau certs'. It keeps a certificate authority (CA) in a directory, for TLS tests and
// small clusters, and it inspects key stores.
//
// The commands never overwrite the CA. They replace other files atomically, because running nodes read them. Apache
// Kafka leaves these tasks to keytool and openssl.
package certs
