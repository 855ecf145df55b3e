// Package properties turns the connection properties of Kafka's Java clients into options for franz-go:
// bootstrap.servers, security.protocol, ssl.* and sasl.*.
//
// In Apache Kafka: CommonClientConfigs, SslConfigs and SaslConfigs.
package properties
