// Package databases compares Moldau's MongoDB connectors and its SQL sink with the Java connectors of MongoDB and
// Debezium. Both versions of a task run against the same server, without a worker.
//
// The tests need the build tag e2e, the servers of package dataserver, and the flag -jars with a directory that has the
// jars of pom.xml.
package databases
