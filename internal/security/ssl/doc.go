// Package ssl builds crypto/tls configurations from Kafka's ssl.* settings. Nodes, their HTTP servers and the command
// line all use it.
//
// Load reads a key store and a trust store (PEM, PKCS12 or JKS) into an immutable Context. A renewed certificate needs
// a new Context. A CA issues certificates, and Hint suggests how to fix a failed handshake.
//
// Invariants:
//   - Connections never use a version before TLS 1.2, or a cipher suite outside ssl.cipher.suites.
//   - Distinguished names are formatted as in Java, so that existing ACLs keep working.
//   - No error contains a password or a key.
//
// Certificate revocation lists and hardware tokens are not supported.
//
// In Apache Kafka: SslFactory, DefaultSslEngineFactory, SslPrincipalMapper. KIPs: 226, 371, 651, 978.
package ssl
