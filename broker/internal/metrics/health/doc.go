// Package health computes the liveness and the readiness of a node, which the node serves at /healthz and /readyz.
//
// Apache Kafka has no such endpoints. Its closest counterpart is the metric BrokerState.
package health
