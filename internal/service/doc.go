// Package service hosts the HTTP services, such as the schema registry, the REST proxy and the console. It provides
// their ports, authentication, resource limits and Kafka clients.
//
// A Host serves a list of service Definitions. It opens each service at its first request, or at Host.Start if the
// service is eager. Before a service sees a request, the host has rejected cross-origin requests, read the body within
// its size limit, and determined the user's Identity. An identity has Kafka clients that log in with the user's own
// credentials, so the cluster applies ACLs, quotas and auditing as for any other client. Inside a broker the host also
// has a Node, which relays requests to other brokers, and an Authenticator for users without a password.
// Server serves the ports.
//
// Invariants:
//
//   - A user cannot do more over HTTP than with a Kafka client and the same credentials.
//   - Credentials stay in the memory of the process that received them.
//   - A host without eager services has no goroutine and no client before its first request.
//   - The numbers and sizes of requests, bodies, sessions and identities are bounded.
//
// Every shared resource is a fair.Pool, which divides it among principals and addresses. A service must not use a plain
// semaphore or a lock for anything that a client can hold for long. It creates a pool and passes it the request's
// context; see Host.Serve.
//
// To add a service, write a package with a function that returns its Definition, and add that to the list in
// internal/cli/serve.go. A service that wants its own port also needs a listener key in package config.
//
// The package has no users and no permissions of its own. Apache Kafka has no counterpart. Confluent's is rest-utils
// with the principal propagation of its security plugins.
package service
