// Package checkpoint reads and writes the small files of a log directory in Apache Kafka's formats: the offset
// checkpoints (to which Moldau adds a checksum), meta.properties, the clean-shutdown marker and partition.metadata.
//
// The offset checkpoints and the leader epoch checkpoint share a line format that consists of a version, a count and
// one entry per line. AppendEntries and ParseEntries implement it.
//
// A write that returns nil is durable, and a crash during a write leaves either the old or the new content. To achieve
// this, a file is written to name.tmp, synced and renamed, and then the directory is synced. The exceptions are
// LowerOffsets, which modifies a file in place, and WritePartitionMetadataUnsynced, whose partially written file is
// read as an unknown topic ID.
//
// Reading a file that exists but is malformed returns a *CorruptError. Package storage decides whether that takes a log
// directory offline, and when to write the files. This package has no state and no locks, so callers must not write the
// same file concurrently.
//
// The corresponding Kafka classes are OffsetCheckpointFile, CheckpointFile, MetaProperties (KIP-858 added
// directory.id), CleanShutdownFileHandler (KIP-966 added the broker epoch) and PartitionMetadataFile (KIP-516).
package checkpoint
