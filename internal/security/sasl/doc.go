// Package sasl implements the client and server sides of Kafka's SASL mechanisms: PLAIN (RFC 4616), SCRAM-SHA-256 and
// SCRAM-SHA-512 (RFC 5802) with delegation tokens (KIP-48), OAUTHBEARER (RFC 7628; KIP-255, KIP-768, KIP-1139) and
// GSSAPI (RFC 4752).
//
// Options holds Kafka's settings for one mechanism, including its JAAS entry. OpenServer creates a Server, whose
// Exchange with a client ends in an Identity or a Rejection. OpenClient creates a Client, which is a franz-go
// mechanism. Login runs a Client over a connection that franz-go does not manage.
//
// Invariants:
//   - Neither the content nor the timing of a response reveals whether a user exists.
//   - No error contains a password, a key or a token.
//   - Clients cannot make the process flood an identity provider with requests.
//   - While the identity provider or the KDC is unavailable, cached keys, tokens and tickets are used until they
//     expire.
//
// The package does not handle connections. broker/internal/security/authn enforces the order of requests. As in Apache
// Kafka, security layers and channel binding are not supported.
//
// In Apache Kafka: org.apache.kafka.common.security.{plain,scram,oauthbearer,kerberos}, JaasContext.
package sasl
