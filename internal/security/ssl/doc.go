// Package ssl makes configurations of crypto/tls from Kafka's ssl.* keys, for nodes, their HTTP
// servers and the command line alike.
//
// Load reads key store and trust store (PEM, PKCS12 or JKS) into a Context, which never changes:
// a renewed certificate is a new Context. An Authority issues certificates, and Hint says what
// to do about a handshake that has failed.
//
// What always holds:
//   - nothing older than TLS 1.2 is spoken, and no cipher suite outside ssl.cipher.suites;
//   - a certificate's name is written as Java writes it, so that ACLs carry over;
//   - no error holds a password or a key.
//
// It does not look at revocation lists, and knows no hardware tokens.
//
// In Apache Kafka: SslFactory, DefaultSslEngineFactory, SslPrincipalMapper. KIPs: 226, 371, 651, 978.
package ssl
