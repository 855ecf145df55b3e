// Package metadatalog is a node's copy of the log __cluster_metadata-0 on disk, as voters
// and observers of the metadata quorum both keep it.
//
// A Log is a storage.Log with what the metadata log needs beside: it is read in whole
// batches that have been checked, and takes space from the disk ahead of its end, so that
// a full disk can still be told of deleted topics.
//
// What is committed, and who may write, is not known here: package quorum knows it from
// raft, package observer from the leader. Snapshots are files of package snapshot in the
// same directory.
//
// In Apache Kafka: KafkaRaftLog.
package metadatalog
