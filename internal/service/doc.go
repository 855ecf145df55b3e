// Package service is the ground on which schema registry, REST proxy and console stand: their
// ports, who may come in, and their way to the cluster.
//
// A Host has the three Services, and opens each at its first request. Before a service sees a
// request, the host has turned foreign web pages away, read the body within its bound, and found
// the Identity of who asks. An identity is a Kafka client that has logged in with that person's
// own credentials: the cluster decides, counts and audits as for any other client. Inside a broker
// there is a Node as well, which relays requests to other brokers. Server serves the ports.
//
// What always holds: nobody can do more by HTTP than with a Kafka client and the same credentials;
// credentials stay in the memory of the process that got them; a host that nobody has asked has no
// goroutine and no client; requests, bodies, sessions and identities have bounds.
//
// Every shared resource is a fair.Pool, which divides it among principals and addresses. A service must not use a
// plain semaphore or a lock for anything that a client can hold for long. It creates a pool and passes it the
// request's context; see Host.Serve.
//
// It has no users and no rights of its own. Apache Kafka has nothing like it; Confluent's
// counterpart is rest-utils with the principal propagation of its security plugins.
package service
