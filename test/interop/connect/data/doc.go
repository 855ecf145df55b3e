// Package data compares the converters and transforms with those of Kafka, Debezium and Confluent.
//
// testdata/java.txt holds the results of the Java classes for a table of cases. An ordinary test compares Moldau's
// results with that file. With the tag e2e and the flag -jars, another test runs the cases in one JVM and compares
// directly, and -update then rewrites the file. The jars are those of ../debezium/pom.xml.
//
// Confluent's converters are not on Maven Central. Their cases keep the recorded results, which are from version 8.0.0,
// unless the directory also has their jars.
package data
