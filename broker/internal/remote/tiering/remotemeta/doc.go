// Package remotemeta defines the records of the topic __remote_log_metadata, and the state that results from replaying
// them. It performs no I/O.
//
// Each remote segment passes through four states, and each change is one Record:
//
//	CopyStarted -> CopyFinished -> DeleteStarted -> DeleteFinished
//
// The objects of a segment are written in the first state, may be read in the second, and are removed in the third.
//
// An Index holds the segments of all partitions. They may overlap, because two leaders can upload the same offsets and
// because compaction replaces segments. They may also contain records that an unclean election has removed from the
// log. A View resolves both, and names exactly one segment for each offset.
//
// The records are Apache Kafka's (KIP-405). Moldau's additions are in one tagged field, which Kafka skips. The
// corresponding Kafka classes are RemoteLogSegmentMetadata, RemoteLogMetadataSerde and RemoteLogMetadataCache.
package remotemeta
