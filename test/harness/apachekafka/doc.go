// Package apachekafka runs Apache Kafka nodes and command-line tools for tests. The nodes listen on free loopback
// ports.
//
// The package needs Java and a directory of Apache Kafka's jars, named by the environment variable KAFKA_LIBS. The jars
// of the tools are in its subdirectory "tools". The two pom.xml files of this package list the jars, and `make
// exchange` downloads them. If Java or the jars are missing, Find returns ErrNotInstalled and the calling test skips
// itself.
//
// JVM flags limit the memory of each process, and the caller's context limits its run time. Processes are stopped by
// PID only. The package does not depend on Moldau, so any test that compares the two brokers can use it.
package apachekafka
