// Package authn stands between the connections of a listener with SASL and the APIs, and lets through
// only what comes from a client that has logged in.
//
// Logins has the listeners with their mechanisms; each connection has a conversation:
//
//	         ApiVersions, once    SaslHandshake          the mechanism's last message
//	greeting ───────────────► choosing ──────► proving ─────────────────────────────► admitted
//	                                              ▲        SaslHandshake (KIP-368)        │
//	                                              └───────────────────────────────────────┘
//
// What always holds: of a client that is not admitted only ApiVersions reaches the APIs, and no frame
// is larger than sasl.server.max.receive.size. A connection has one attempt: after a refusal nothing
// more is read, the answer comes after connection.failed.authentication.delay.ms, and the log has a
// line with the hint. Neither principal nor mechanism of a connection ever change. No request that
// comes after the end of a session is served.
//
// A connection is closed when the SCRAM credential or delegation token that it logged in with is removed from the
// metadata (sessions.go). A SASL name cannot take a principal that identifies nodes by certificate (nodes.go).
//
// The mechanisms are in internal/security/sasl.
//
// In Apache Kafka: SaslServerAuthenticator, SaslChannelBuilder, CredentialProvider.
package authn
