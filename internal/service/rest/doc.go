// Package rest is Kafka over HTTP: the APIs v2 and v3 of Confluent's REST proxy, and a way to read
// records that keeps no state. docs/compat/rest.md lists every endpoint.
//
// routes is the table of them; each is a method of call, which is one request with the identity of
// its sender. The only state is that of v2's consumer instances. One lives on the node that made it,
// and the others find it there.
//
// What always holds: every request to the cluster is made as the user; no record leaves but through
// a serde.View with the user's mask; nothing is fetched that nobody waits for; an instance serves
// only the principal that made it, and commits by itself only what an earlier request has given out.
//
// Login, CORS and the bounds on requests are package web's. At Confluent: kafka-rest.
package rest
