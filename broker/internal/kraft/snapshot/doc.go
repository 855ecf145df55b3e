// Package snapshot stores snapshots of the cluster metadata as Kafka's .checkpoint files in the directory of
// __cluster_metadata-0. A node starts from a snapshot, and fetches one when the leader's log no longer contains the
// records that it needs.
//
// Write and Read implement the file format. A Store manages the snapshots of one directory. It finds the newest
// snapshot at startup, writes a new one after enough records have been committed, installs snapshots from other nodes,
// and deletes old snapshots together with the log that they cover. Voters and observers use it in the same way.
//
// Invariants:
//   - A snapshot file gets its final name only when it is complete and durable.
//   - The newest snapshot and the log after it together contain all metadata.
//
// Package quorum handles the effects of a snapshot on Raft and on the voter set.
//
// In Apache Kafka: RecordsSnapshotWriter, RecordsSnapshotReader, SnapshotGenerator, Snapshots, and the snapshots of
// KafkaRaftLog. KIP-630.
package snapshot
