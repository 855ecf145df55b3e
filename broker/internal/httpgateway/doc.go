// Package httpgateway serves the HTTP ports of a node: health checks, metrics, and the HTTP services of package
// service.
//
// The ports open early in the startup, so that /readyz can report its progress. The services start last and stop first,
// because they are Kafka clients of the broker. The gateway offers them three things that a remote client would not
// have: the broker's authorizer, a relay to the services of other brokers, and address tokens, which let the brokers
// see the address of an HTTP user.
//
// HTTP never admits a client that the chosen Kafka listener would reject (see admit). This is the only package in
// broker/internal that imports package service. Apache Kafka has no counterpart.
package httpgateway
