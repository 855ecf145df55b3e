// Package httpgateway serves the HTTP ports of a node: health checks, metrics, and the HTTP services of package
// service.
//
// The ports open early in the startup, so that /readyz can report its progress. The services start last and stop first,
// because they are Kafka clients of the broker. The gateway offers them what a remote client would not have:
//
//   - The broker's authorizer, and a relay to the services of other brokers.
//   - Address tokens, which let the brokers see the address of an HTTP user.
//   - An authenticator, which logs in users by a login token or a client certificate (ADR 22).
//
// HTTP never admits a client that could not log in to Kafka (see admit and certificateListeners). This is the only
// package in broker/internal that imports package service. Apache Kafka has no counterpart.
package httpgateway
