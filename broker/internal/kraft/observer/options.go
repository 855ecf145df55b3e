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

// Options identifies the node and locates its metadata log and the controllers. Sizes and durations that are 0 take
// Kafka's defaults.
type Options struct {
	FS vfs.FS
	// Dir is metadata.log.dir. The log is stored in its subdirectory __cluster_metadata-0, which is created if it is
	// missing.
	Dir string
	// NodeID and DirectoryID identify this replica of the log. DirectoryID comes from the meta.properties file in Dir.
	NodeID      kafka.NodeID
	DirectoryID kafka.UUID
	ClusterID   string
	// Bootstrap is controller.quorum.bootstrap.servers, as a list of host:port addresses.
	Bootstrap []string
	// Voters is controller.quorum.voters. It applies only while the log does not store the voter set (kraft.version 0).
	Voters []record.Voter
	// Listener is the name of the controller listener to connect to, which is the first entry of
	// controller.listener.names.
	Listener string
	Logger   *slog.Logger
	// Dial opens connections to controllers. The default is net.Dialer.DialContext.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// SASL, if set, authenticates the connections to controllers.
	SASL sasl.Client

	// RequestTimeout is controller.quorum.request.timeout.ms. If the leader does not respond within this time, the
	// observer queries the other controllers too.
	RequestTimeout time.Duration
	// FetchBytes is controller.quorum.fetch.max.bytes, and FetchSnapshotBytes is
	// controller.quorum.fetch.snapshot.max.bytes.
	FetchBytes, FetchSnapshotBytes int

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
}

func (o Options) withDefaults() Options {
	o.RequestTimeout = cmp.Or(o.RequestTimeout, 2*time.Second)
	o.FetchBytes = cmp.Or(o.FetchBytes, 1<<20)
	o.FetchSnapshotBytes = cmp.Or(o.FetchSnapshotBytes, 1<<20)
	o.SegmentBytes = cmp.Or(o.SegmentBytes, 1<<30)
	o.SegmentAge = cmp.Or(o.SegmentAge, 7*24*time.Hour)
	o.RetentionBytes = cmp.Or(o.RetentionBytes, 100<<20)
	o.Retention = cmp.Or(o.Retention, 7*24*time.Hour)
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
		return errors.New("observer: no controller is configured")
	}
	return nil
}
