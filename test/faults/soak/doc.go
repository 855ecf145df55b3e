// Package soak runs the binary under a mixed load for a given duration, and checks that no data is lost and no resource
// leaks. Run it with "make soak DURATION=1h". The package contains only tests.
//
// The load consists of:
//
//   - short-lived idempotent producers for every codec,
//   - groups whose members join, leave and crash,
//   - topics with time-based and size-based retention that roll every few seconds,
//   - DeleteRecords requests and configuration changes,
//   - topics that are created, used and deleted.
//
// In the first part of the run, the broker is stopped or killed every few minutes. A long period without restarts
// follows, in which leaks become visible, and the restarts resume at the end. Package history continuously checks what
// the clients observe.
//
// The test samples the process (memory, goroutines, files, threads, CPU, disk) and the clients (throughput, latency),
// and writes a CSV file, a report and a chart to docs/internals/reliability. Values that the system does not provide,
// for example without /proc, are omitted.
package soak
