// Package snapshot keeps snapshots of the cluster's metadata in the directory of
// __cluster_metadata-0: Kafka's .checkpoint files, from which a node starts and by
// which it catches up when the log no longer has what it misses.
//
// Write and Read are the format. A Store is the files of one directory: it finds the
// newest one at a start, writes one when enough has been committed since the last,
// takes in those of other nodes, and deletes old ones with the log below them. Who
// feeds it, raft or Fetch, does not matter to it.
//
// What always holds:
//   - A file has its name only when it is complete and on disk.
//   - The newest snapshot and the log after it are all of the metadata.
//
// What a snapshot means for raft, and for the voters, is package quorum's business.
//
// In Apache Kafka: RecordsSnapshotWriter, RecordsSnapshotReader, SnapshotGenerator,
// Snapshots, and the snapshots of KafkaRaftLog. KIP-630.
package snapshot
