// Package compaction decides which records a log with cleanup.policy=compact retains. It performs no I/O. Package
// storage reads and replaces the segments, and package cleaner schedules the work.
//
//	log start       first dirty offset   first uncleanable offset      log end
//	    |------ clean ------|------- dirty ---------|------ uncleanable -----|
//
// ComputeBacklog computes these ranges and returns them as a Backlog. A Pass then runs in two phases. It first indexes
// the dirty batches and records the latest offset of as many keys as fit into its memory. It then filters all batches
// from the start of the log and returns the retained part of each.
//
// Compaction maintains these invariants:
//
//   - A consumer that reads the committed records from the start sees the same last value for every key.
//   - A retained record keeps its offset, timestamp, key, value and headers. A retained batch keeps its first and last
//     offset. Nothing changes at or above the end offset of the Pass.
//   - A tombstone outlives the values that it deletes by delete.retention.ms, and a transaction marker outlives the
//     batches of its transaction by the same time (KIP-534).
//   - The retained batches preserve the last sequence number and the epoch of each active producer, the start offset of
//     each leader epoch, and the end offset of each segment.
//
// The corresponding Kafka classes are Cleaner, SkimpyOffsetMap, CleanedTransactionMetadata and LogToClean. The relevant
// KIPs are 58, 71, 98, 354 and 534.
package compaction
