// Package certs is `moldau certs`: a certificate authority in a directory, for trying TLS and for
// small clusters, and a look into any key store.
//
// It never replaces the authority, and replaces other files in one step, since running nodes read
// them. Apache Kafka leaves all this to keytool and openssl.
package certs
