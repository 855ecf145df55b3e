// Package sasl tests logins with real counterparts: MIT's KDC, the Java client, librdkafka, franz-go,
// and Apache Kafka as a broker among Moldau's controllers. `make sasl` runs it; without -clients it is
// skipped.
package sasl
