// Package debezium compares Moldau's change capture connectors with Debezium's. Both capture the same database, and
// hand their offsets to each other. The tests need the tag e2e, Java 25, and the jars of pom.xml in -jars.
package debezium
