// Package metadatalog stores a node's copy of the __cluster_metadata-0 log on disk. Both voters and observers of the
// metadata quorum use it.
//
// A Log is a storage.Log with two additions. It is read in whole, validated batches. It also preallocates disk space
// beyond its end, so that topic deletions can still be recorded when the disk is full.
//
// The package does not know which records are committed or which node may write. Package quorum learns that from Raft,
// and package observer from the leader. Package snapshot stores its files in the same directory.
//
// In Apache Kafka: KafkaRaftLog.
package metadatalog
