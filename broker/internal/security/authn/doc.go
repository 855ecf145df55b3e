// Package authn authenticates the connections of SASL listeners. It passes requests on to the API handlers only after
// the client has authenticated.
//
// Logins holds the listeners and their mechanisms. Each connection has a conversation, which is a state machine:
//
//	initial -> awaitingHandshake        on one ApiVersions request (optional)
//	awaitingHandshake -> authenticating on SaslHandshake
//	authenticating -> authenticated     on the mechanism's last message
//	authenticated -> authenticating     on SaslHandshake, to re-authenticate (KIP-368)
//
// Invariants:
//
//   - Before a client has authenticated, only ApiVersions reaches the API handlers, and frames are limited to
//     sasl.server.max.receive.size.
//   - A connection has one attempt. After a failure, nothing more is read, the response is delayed by
//     connection.failed.authentication.delay.ms, and the reason is logged with a hint.
//   - The principal and the mechanism of a connection never change after a SASL login.
//   - A request that arrives after the session has expired is never served.
//
// A connection is closed when the SCRAM credential or delegation token that it authenticated with is removed from the
// metadata (sessions.go). A SASL user cannot claim a principal that identifies nodes by certificate (nodes.go).
//
// A Proof lets a login outlive its connection (proof.go), and a ticket logs in a connection that an HTTP service opens
// for such a login (ticket.go). See ADR 22.
//
// The mechanisms are implemented in internal/security/sasl.
//
// In Apache Kafka: SaslServerAuthenticator, SaslChannelBuilder, CredentialProvider.
package authn
