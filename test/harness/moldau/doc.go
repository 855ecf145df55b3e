// Package moldau runs the moldau binary as a child process for tests, and controls it with signals as an operator
// would.
//
// Main passes the path of the binary to the tests. Launch starts a Process without waiting, and Start waits until the
// node is ready. A Process keeps its most recent log lines and is stopped by PID only. NewCluster configures several
// nodes. Tests that need no processes use moldautest instead.
//
// Package test/harness/apachekafka does the same for Apache Kafka.
package moldau
