// Package purgatory holds delayed operations without a goroutine for each. Examples are a Produce request that waits
// for replication and a Fetch request that waits for data.
//
// An Operation watches keys, which are typically partitions. Each key holds a List of its operations. After a goroutine
// has changed the state that a key represents, it calls List.Check, which tries to complete these operations on that
// same goroutine. An operation that is still incomplete at its deadline expires. Wait offers the same mechanism to a
// handler that can block its own goroutine.
//
// The package maintains these invariants:
//   - An operation ends exactly once, either because TryComplete returns true or through OnExpire, regardless of how
//     many goroutines race to end it.
//   - A state change that is followed by Check is never missed.
//   - An operation is removed from the lists of all its keys when it ends, so completed operations never accumulate.
//   - No lock of this package is held while a callback runs.
//   - Operations that watch different keys on different CPUs share no lock. Each key has its own List, and each CPU has
//     its own heap of deadlines.
//
// The package starts no goroutines. One call of Run serves all deadlines of a purgatory.
//
// The corresponding classes in Apache Kafka are DelayedOperationPurgatory, DelayedOperation and SystemTimer.
package purgatory
