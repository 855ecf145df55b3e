// Package clientmetrics takes in the metrics that clients push (KIP-714).
//
// A Manager tells each client instance what the subscriptions in the metadata want of it, and holds
// it to their interval. Of a push it keeps the gauges and sums as Series, for /metrics, until the next
// one, and hands the whole to a Forwarder, which posts it to a receiver of OTLP over HTTP.
//
// Anybody who can connect may push, so nothing that a client says is trusted: only what a subscription
// asks for goes on, who has sent it is the broker's word, and instances, series, their sizes, the
// memory for decoding and the queue to the receiver have bounds. No client waits for the receiver.
// Without subscriptions nothing runs, and clients are not told of the APIs.
//
// In Apache Kafka: ClientMetricsManager, and a plug-in that implements ClientTelemetryExporter.
package clientmetrics
