// Package rest provides Kafka over HTTP. It implements the v2 and v3 APIs of Confluent's REST proxy, and adds a
// stateless endpoint for reading records. docs/reference/rest-api.md lists every endpoint.
//
// The function Routes returns the endpoint table. Each handler receives a call, which holds one request and the
// identity of its sender. The only state is that of v2 consumer instances. An instance exists on the node that created
// it, and other nodes forward its requests there.
//
// Invariants:
//   - Every request to the cluster is made as the calling user.
//   - Every record that is returned passes through a serde.View with the user's field mask.
//   - Records are fetched only while a client is waiting for them.
//   - A consumer instance serves only the principal that created it.
//   - Auto-commit covers only records that an earlier request has delivered.
//
// Package service handles authentication, CORS and request limits. At Confluent: kafka-rest.
package rest
