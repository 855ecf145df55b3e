package quorum

import (
	"cmp"
	"errors"
	"log/slog"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// Options configures a Quorum.
type Options struct {
	FS vfs.FS
	// Dir is metadata.log.dir. The log is stored in its subdirectory __cluster_metadata-0, which is created if it is
	// missing.
	Dir string
	// NodeID and DirectoryID identify this controller. DirectoryID comes from the meta.properties file in Dir.
	NodeID      kafka.NodeID
	DirectoryID kafka.UUID
	// Voters is controller.quorum.voters. It applies only while the snapshot and the log do not store the voter set
	// (kraft.version 0). Directory IDs are ignored.
	Voters []Voter
	// Listeners lists this node's controller endpoints. When the node becomes the leader, it updates its entry in the
	// voter set if the endpoints differ. If Listeners is empty, the entry is not updated.
	Listeners []Endpoint
	// Core is the controller state machine. The Quorum owns it after Open.
	Core *controller.Core
	// Bootstrap holds the records that the first leader appends to an empty log, unless the bootstrap snapshot written
	// by Format has its own records.
	Bootstrap []metadata.Record
	// Transport sends messages to the other voters. It may be nil for a single-voter quorum.
	Transport Transport
	Logger    *slog.Logger
	// Now returns the current time. The default is time.Now.
	Now func() time.Time

	// SegmentBytes is metadata.log.segment.bytes, and SegmentAge is metadata.log.segment.ms.
	SegmentBytes int64
	SegmentAge   time.Duration
	// RetentionBytes is metadata.max.retention.bytes, and Retention is metadata.max.retention.ms. A negative value
	// means no limit.
	RetentionBytes int64
	Retention      time.Duration
	// SnapshotBytes is metadata.log.max.record.bytes.between.snapshots, or 0 if that is not set. SnapshotInterval is
	// metadata.log.max.snapshot.interval.ms, where 0 disables time-based snapshots.
	SnapshotBytes    int64
	SnapshotInterval time.Duration
	// CheckpointInterval is log.flush.offset.checkpoint.interval.ms.
	CheckpointInterval time.Duration
	// MaxIdleInterval is metadata.max.idle.interval.ms, the interval at which an idle leader appends a NoOpRecord. The
	// value 0 disables these records.
	MaxIdleInterval time.Duration
	// OnlyVoterWritesNoOps makes MaxIdleInterval also apply to a quorum with one voter.
	//
	// Differs from Kafka: the only voter of a quorum writes no NoOp records unless metadata.max.idle.interval.ms is set
	// explicitly. No other voter reads them, and an idle node then does not sync its disk twice per second.
	OnlyVoterWritesNoOps bool
	// ElectionTimeout is controller.quorum.election.timeout.ms. A follower starts an election after one to two timeouts
	// without a message from the leader.
	ElectionTimeout time.Duration
	// FirstElectionTimeout, if not 0, replaces ElectionTimeout until the node has seen an epoch. It lets test clusters
	// start quickly. Production nodes must not set it: voters that were formatted by mistake would then elect one of
	// themselves before the voter with the metadata starts its election.
	FirstElectionTimeout time.Duration

	// entryBytes overrides raft's size limits, so that tests can make raft split entries in the middle of a batch.
	entryBytes uint64
}

// These are the defaults of the corresponding Kafka configs.
const (
	defaultSegmentBytes    = 1 << 30
	defaultSegmentAge      = 7 * 24 * time.Hour
	defaultRetentionBytes  = 100 << 20
	defaultRetention       = 7 * 24 * time.Hour
	defaultElectionTimeout = time.Second
	defaultCheckpoint      = time.Minute
)

// withDefaults replaces sizes and durations that are 0 with Kafka's defaults. It leaves SnapshotBytes,
// SnapshotInterval and MaxIdleInterval unchanged, because 0 has a meaning for them.
func (o Options) withDefaults() Options {
	o.SegmentBytes = cmp.Or(o.SegmentBytes, defaultSegmentBytes)
	o.SegmentAge = cmp.Or(o.SegmentAge, defaultSegmentAge)
	o.RetentionBytes = cmp.Or(o.RetentionBytes, defaultRetentionBytes)
	o.Retention = cmp.Or(o.Retention, defaultRetention)
	o.ElectionTimeout = cmp.Or(o.ElectionTimeout, defaultElectionTimeout)
	o.CheckpointInterval = cmp.Or(o.CheckpointInterval, defaultCheckpoint)
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	return o
}

func (o Options) validate() error {
	switch {
	case o.Dir == "":
		return errors.New("quorum: Dir is empty")
	case o.NodeID < 0:
		return errors.New("quorum: NodeID is negative")
	case o.Core == nil:
		return errors.New("quorum: Core is nil")
	}
	return nil
}
