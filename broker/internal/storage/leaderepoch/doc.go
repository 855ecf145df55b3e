// Package leaderepoch records the start offset of each leader epoch of a partition. Followers and consumers use this
// history to find the part of their log that was never committed (KIP-101, KIP-279, KIP-320).
//
// A Cache holds the history of one partition, oldest epoch first. It is backed by the file leader-epoch-checkpoint in
// Apache Kafka's format. The package does not access the log. Package storage supplies the offsets and epochs.
//
// Epochs and start offsets both increase strictly from one entry to the next. A crash never removes entries from the
// file, because the file is only ever replaced by a synced one. The file may lag behind the memory, because changes are
// written by Flush and not by the append that causes them. This is safe if the owner of the log follows two rules:
//
//  1. Flush the cache before advancing the recovery point. Recovery replays only the epochs of later batches.
//  2. Truncate the cache to the log's offset range after opening it.
//
// The corresponding Kafka classes are LeaderEpochFileCache and LeaderEpochCheckpointFile.
package leaderepoch
