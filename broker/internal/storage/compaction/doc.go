// Package compaction decides what a log with cleanup.policy=compact keeps. It is a pure core:
// package storage reads and replaces the segments, package cleaner says when.
//
//	log start        first dirty offset     first uncleanable offset      log end
//	    |------ clean ------|------- dirty ---------|------ uncleanable -----|
//
// Assess finds these parts, the Backlog. A Pass then sees the dirty batches, and remembers the
// latest offset of as many keys as its memory holds; after that it sees all batches from the
// log's start on, and gives what stays of each.
//
// What always holds:
//
//   - Who reads the committed records from the start finds the same last value for every key.
//   - A record that stays has its offset, timestamp, key, value and headers; a batch its first
//     and last offset. Nothing changes from the end of the Pass on.
//   - A tombstone outlives the values that it deletes, and a marker the batches of its
//     transaction, by delete.retention.ms (KIP-534).
//   - The batches that stay tell the last sequence and the epoch of each active producer, where
//     each leader epoch begins, and where each segment ends.
//
// Kafka's classes: Cleaner, SkimpyOffsetMap, CleanedTransactionMetadata, LogToClean.
// KIPs: 58, 71, 98, 354, 534.
package compaction
