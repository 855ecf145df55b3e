// Package streams compares Moldau's stream processing library with Kafka Streams.
//
// TestRandomTopologiesMatchTopologyTestDriver runs random topologies and inputs through package task and through
// Kafka's TopologyTestDriver. It compares the records that every operator emits, the records of repartition topics, and
// the final content of changelogs. Only our side restarts from its changelogs on the way. A failing case is reduced to
// a minimal one. differences_test.go lists the bugs of Kafka Streams that the comparison leaves out.
//
// TestApplicationsAsProcesses runs applications under continuous load, against Moldau and against Apache Kafka. A Java
// application is continued in Go and then in Java again, and its committed output is compared with a model. A word
// count stays exact through kill -9, SIGSTOP and a change of its topology.
//
// `make streams-test` runs the tests, which need Java 25 and Maven.
package streams
