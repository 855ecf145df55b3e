// Package clientmetrics receives the metrics that clients push (KIP-714).
//
// A Manager sends each client instance its subscription, which is derived from the metadata, and enforces the push
// interval. It keeps the gauges and sums of the latest push as Series for /metrics. It also passes each push to a
// Forwarder, which posts it to an OTLP/HTTP receiver.
//
// Any client that can connect may push, so pushed data is not trusted. Only subscribed metrics are kept, and the broker
// sets the attributes that identify the client. The numbers of instances and series, their sizes, the memory for
// decoding and the forwarding queue are all bounded. Clients never wait for the receiver. Without subscriptions or a
// receiver, the telemetry APIs are not advertised.
//
// In Apache Kafka: ClientMetricsManager, and a plug-in that implements ClientTelemetryExporter.
package clientmetrics
