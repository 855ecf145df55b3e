// Package tiering moves the old records of partitions to an object store, and serves them from there (KIP-405).
//
// Package remotemeta defines the metadata of remote segments, metalog replicates it, layout maps segments to objects,
// and remoteread reads and caches them. This package decides and performs the work for each tiered replica. The
// decisions are the pure functions in plan.go. The work is split into tasks, so that a store that hangs cannot
// delay retention, and a long compaction cannot delay uploads:
//
//	task      runs on   work
//	maintain  all       applies retention, removes uploaded segments from disk, and starts the other tasks
//	upload    leader    copies the records that follow the end of the tier
//	purge     leader    deletes remote segments that have expired, were replaced, or were never finished
//	compact   leader    rewrites the remote segments of a compacted topic
//	keep      all       keeps a topic with remote segments tiered when the default changes
//
// # Invariants
//
//   - A replica removes a segment from disk only if finished remote segments with the same leader epochs cover it. It
//     learns this from __remote_log_metadata and not from its leader.
//   - Every upload has a new segment ID, so no object is overwritten. It is announced before the first object exists,
//     so a failed upload can be cleaned up.
//   - A finished segment is deleted only if all in-sync replicas have moved their log start offset past it, if segments
//     with precedence cover it, or if no replica needs it. A former leader that wakes up can bring about none of these.
//   - Nothing is written or deleted unless this cluster owns the store (see owner.go), and the cluster has claimed no
//     other one (see claim.go).
//
// # Compacted topics
//
// The tier is compacted like one more replica (ADR 15). A read may continue from the tier to any replica's disk, so a
// disk must never lack a tombstone for a value that the tier still has. Two rules ensure this. A replica compacts only
// records that have been uploaded, and it removes tombstones only where the tier has been compacted. The records that a
// log had before it was tiered, its seed, may already violate both rules. They are therefore uploaded from a single
// replica, and each replica removes them from disk all at once.
//
// The corresponding Kafka classes are RemoteLogManager and TierStateMachine.
package tiering
