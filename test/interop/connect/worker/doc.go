// Package worker compares Moldau's Connect worker with Apache Kafka's. Both run against an Apache Kafka broker. One
// test sends the same REST requests to both and compares the responses. Another hands running connectors from Java to
// Moldau and back, and checks that no record is lost or duplicated.
//
// The tests need Java 25, the broker's jars in KAFKA_LIBS, and the jars of pom.xml in the directory that -jars names.
package worker
