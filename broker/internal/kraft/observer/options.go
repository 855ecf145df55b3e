package observer

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/security/sasl"
)

// Options says who the node is, where its copy of the metadata log is, and where the
// controllers are. Sizes and times that are 0 have Kafka's defaults.
type Options struct {
	FS vfs.FS
	// Dir is the metadata log directory (metadata.log.dir); the log lies in its directory
	// __cluster_metadata-0, which is created if it is missing.
	Dir string
	// NodeID and DirectoryID identify this replica of the log. DirectoryID is that of Dir's
	// meta.properties.
	NodeID      kafka.NodeID
	DirectoryID kafka.UUID
	ClusterID   string
	// Bootstrap is controller.quorum.bootstrap.servers: host:port each.
	Bootstrap []string
	// Voters is controller.quorum.voters. It counts as long as the log does not name voters
	// itself (kraft.version 0).
	Voters []record.Voter
	// Listener is the name of the controllers' listener that this node uses: the first of
	// controller.listener.names.
	Listener string
	Logger   *slog.Logger
	// Dial opens connections to controllers; that of net.Dialer by default.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// SASL, if set, logs in at them.
	SASL sasl.Client

	// RequestTimeout is controller.quorum.request.timeout.ms: a leader that has not answered
	// by then is not waited for.
	RequestTimeout time.Duration
	// FetchBytes is controller.quorum.fetch.max.bytes, FetchSnapshotBytes
	// controller.quorum.fetch.snapshot.max.bytes.
	FetchBytes, FetchSnapshotBytes int

	// SegmentBytes is metadata.log.segment.bytes, SegmentAge metadata.log.segment.ms.
	SegmentBytes int64
	SegmentAge   time.Duration
	// RetentionBytes is metadata.max.retention.bytes, Retention
	// metadata.max.retention.ms; negative is without bound.
	RetentionBytes int64
	Retention      time.Duration
	// SnapshotBytes is metadata.log.max.record.bytes.between.snapshots,
	// SnapshotInterval metadata.log.max.snapshot.interval.ms (0 is never by time).
	SnapshotBytes    int64
	SnapshotInterval time.Duration
	// CheckpointInterval is log.flush.offset.checkpoint.interval.ms.
	CheckpointInterval time.Duration
}

func (o Options) withDefaults() Options {
	o.RequestTimeout = cmp.Or(o.RequestTimeout, 2*time.Second)
	o.FetchBytes = cmp.Or(o.FetchBytes, 1<<20)
	o.FetchSnapshotBytes = cmp.Or(o.FetchSnapshotBytes, 1<<20)
	o.SegmentBytes = cmp.Or(o.SegmentBytes, 1<<30)
	o.SegmentAge = cmp.Or(o.SegmentAge, 7*24*time.Hour)
	o.RetentionBytes = cmp.Or(o.RetentionBytes, 100<<20)
	o.Retention = cmp.Or(o.Retention, 7*24*time.Hour)
	o.SnapshotBytes = cmp.Or(o.SnapshotBytes, 20<<20)
	o.CheckpointInterval = cmp.Or(o.CheckpointInterval, time.Minute)
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

func (o Options) validate() error {
	switch {
	case o.Dir == "":
		return errors.New("observer: Dir is empty")
	case o.NodeID < 0:
		return errors.New("observer: NodeID is negative")
	case len(o.Bootstrap) == 0 && len(o.Voters) == 0:
		return errors.New("observer: no controller is named")
	}
	return nil
}
