// Package process runs each task of a Connect worker in a child process, so that a task that panics, hangs or uses too
// much memory affects no other task and never the broker.
//
// Runner starts the running executable again with an environment variable. The program's main function sees that with
// IsChild and calls Main, in which task.Local does the work. The child has its own connections to Kafka, so no record
// passes through the parent. Everything else is a call on a subprocess.Link; see protocol.go.
//
// Invariants:
//
//   - No secret is in the arguments, the initial environment or a file.
//   - The child exits as soon as the socket closes, and so never outlives its parent.
//   - A method of Runner returns only after its child has exited.
//
// A child runs as the same user as the worker. It is therefore no sandbox for malicious code. Apache Kafka has no
// counterpart, because its tasks are threads.
package process
