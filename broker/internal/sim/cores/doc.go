// Package cores simulates a cluster that consists only of the state machines in the packages controller, metadata,
// partition, fetcher and leaderepoch. They run in one event loop on one goroutine. The seed determines the entire run,
// so a failure is reproducible and takes milliseconds. The package contains only tests.
//
// The I/O around the state machines is modeled. A log is a slice, and the quorum is a list of batches whose uncommitted
// tail can be lost in a failover. Package nodes tests the real implementations, and package quorum has its own Raft
// simulation.
//
// The models allow harsher faults than package nodes has. Individual messages are lost and reordered, processes pause
// together with their timers, and each process has a clock that can jump. The checks are also stricter. Whenever
// records or metadata are committed, every electable replica must have all committed records.
package cores
