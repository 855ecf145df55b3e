// Package sasl tests SASL authentication against real implementations: the MIT Kerberos KDC, the Java client,
// librdkafka, franz-go, and an Apache Kafka broker with Moldau controllers. Run it with "make sasl". The tests are
// skipped without the -clients flag.
package sasl
