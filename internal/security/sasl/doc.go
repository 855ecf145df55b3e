// Package sasl is both sides of the mechanisms by which Kafka's clients and nodes log in: PLAIN
// (RFC 4616), SCRAM-SHA-256 and -512 (RFC 5802) with delegation tokens (KIP-48), OAUTHBEARER
// (RFC 7628; KIP-255, KIP-768, KIP-1139) and GSSAPI (RFC 4752).
//
// Options are Kafka's settings for one mechanism, with its JAAS entry. OpenServer makes a Server
// of them, whose Exchange with a client ends in an Identity or a Refusal; OpenClient makes a Client,
// which is franz-go's, and which Login takes through a connection of any other kind.
//
// What always holds: neither what a client is told, nor when, says whether a user exists. No
// error holds a password, a key or a token. Clients cannot make the process flood an identity
// provider, and while that or the KDC is away, keys, tokens and
// tickets are used for as long as they hold.
//
// It knows no connections: broker/internal/security/authn has the order of requests. There are no security
// layers and no channel binding, as in Apache Kafka.
//
// In Apache Kafka: org.apache.kafka.common.security.{plain,scram,oauthbearer,kerberos}, JaasContext.
package sasl
