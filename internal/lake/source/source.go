// Package source is the interface between a broker and the writer of its Iceberg tables, which is in package lake.
//
// The broker implements the interface and imports nothing else of the writer. Programs that embed a broker therefore
// do not link the libraries for Iceberg and Parquet.
package source

import (
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/history"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/objstore"
)

// KeyPrefix begins the keys of all tables in the object store. The keys of segments cannot collide with it, because
// they begin with TOPIC-PARTITION.
const KeyPrefix = "iceberg/"

// Broker is a broker that has an object store. Its methods are safe for concurrent use, and none of them blocks.
type Broker interface {
	// Store returns the cluster's object store.
	Store() objstore.Store
	// CheckWritable returns an error unless the cluster owns the store and may write to it.
	CheckWritable() error
	// Settings returns the current settings, including the dynamic ones.
	Settings() tableconfig.Broker
	// Topics returns the names of all topics in the cluster that have iceberg.enable=true, in order. The channel is
	// closed when the list may have changed.
	Topics() (names []string, changed <-chan struct{})
	// Topic returns the current state of a topic. It returns false unless the topic exists and has iceberg.enable=true.
	Topic(name string) (Topic, bool)
	// Publish reports the progress of a topic's table, and replaces the previous report. From then on, retention and
	// compaction may remove the records below p.Offsets from this broker's replicas. The broker forgets the report when
	// the topic is deleted or loses iceberg.enable.
	Publish(topicID kafka.UUID, p Progress)
}

// Topic is a topic that has a table.
type Topic struct {
	Name   string
	ID     kafka.UUID
	Config tableconfig.Topic
	// HasReplica is true if this broker has a replica of any partition.
	HasReplica bool
	// Led lists the partitions that this broker leads, in order.
	Led []Partition
}

// Partition is a partition that this broker leads.
type Partition struct {
	Index       int32
	LeaderEpoch kafka.LeaderEpoch
	// Start is the log start offset, including tiered records. Stable is the last stable offset.
	Start, Stable kafka.Offset
}

// Progress is what the writer on one broker knows about a table. It must not be modified after it is published.
type Progress struct {
	Table storetag.Table
	// Offsets maps a partition to its first offset that is not yet in the table. A missing partition is at offset 0.
	Offsets map[int32]kafka.Offset
	// LeaderEpochs maps a partition to the leader epoch of its last record in the table, if that is known.
	LeaderEpochs map[int32]kafka.LeaderEpoch
	// Histories maps a partition to the records that the table has, if they are known.
	Histories map[int32]history.History
	// CompleteAt is the last time at which the table is known to have had all stable records of the partitions that
	// this broker leads. Until that happens, it is the time at which the writer began to work on the table.
	CompleteAt time.Time
	// Err is the reason why the writer on this broker cannot make progress. It is nil after a success.
	Err error
	// Warnings describe problems that do not stop the table, such as a failed merge.
	Warnings []string
	Counters Counters
}

// Counters count the work of one broker on one table since the writer began to work on it.
type Counters struct {
	// Records and Bytes count the records that were committed to the table, and the size of their keys and values.
	Records, Bytes int64
	// ErrorRows counts the records among them that could not be decoded.
	ErrorRows int64
	// Commits counts new snapshots, and Conflicts counts the commits that lost against another broker's commit.
	Commits, Conflicts int64
	// Failures counts failed attempts to write or to maintain the table.
	Failures int64
	// MergedFiles counts the files that merges have replaced, and RemovedFiles the unused files that were deleted.
	MergedFiles, RemovedFiles int64
	// MissingOffsets counts the offsets that were deleted from the log, for example by DeleteRecords, before they
	// reached the table.
	MissingOffsets int64
	// LostOffsets counts the offsets that the log has lost after they reached the table.
	LostOffsets int64
	// CPUTime is the CPU time of the conversion and the maintenance.
	CPUTime time.Duration
}
