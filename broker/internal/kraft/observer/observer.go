package observer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Observer is this node's copy of the cluster's metadata, which it has from the leader of the
// quorum. Its methods may be called from any goroutine; the fields marked so belong to Run.
type Observer struct {
	o   Options
	dir string // The directory of __cluster_metadata-0.
	log *metadatalog.Log

	// Metadata is what is committed, and Snapshots what this node has of them on disk.
	Metadata  *loader.Loader
	Snapshots *snapshot.Store

	controllers *controllers
	client      *peer.Client
	gauges      gauges
	caughtUp    chan struct{} // Closed when all has been applied that was committed.

	// The fields below belong to Run.
	quest *quest
	// applied describes a snapshot of what is in the Image.
	applied snapshot.Header
	answers chan answer
	asking  sync.WaitGroup
	// setbacks counts the answers of a leader, one after the other, that were of no use.
	setbacks int
	lost     lost
	// unnoted says that the leader or its epoch is not on disk yet.
	unnoted bool
}

// gauges is the node's state for metrics and for cheap questions.
type gauges struct {
	leader, epoch atomic.Int32
	kraftVersion  atomic.Int32
	stalled       atomic.Pointer[error]
}

// Open loads the newest snapshot and opens the log after it. The metadata is that of the
// snapshot until a leader tells what is committed.
func Open(o Options) (*Observer, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	x := &Observer{o: o, Metadata: loader.New(), caughtUp: make(chan struct{}), answers: make(chan answer)}
	if err := x.open(); err != nil {
		if x.log != nil {
			err = errors.Join(err, x.log.Close())
		}
		err = fmt.Errorf("open the metadata log in %s: %w", x.dir, err)
		if corrupt := (*segment.CorruptError)(nil); errors.As(err, &corrupt) {
			err = fmt.Errorf("%w. The controllers have all of it: move the directory away, and this broker fetches it again", err)
		}
		return nil, err
	}
	return x, nil
}

func (x *Observer) open() (err error) {
	if x.dir, err = metadatalog.CreateFolder(x.o.FS, x.o.Dir); err != nil {
		return err
	}
	state, err := quorum.ReadState(x.o.FS, x.dir)
	if err != nil {
		return err
	}
	options := metadatalog.Options{FS: x.o.FS, Dir: x.dir, SegmentBytes: x.o.SegmentBytes, SegmentAge: x.o.SegmentAge, Logger: x.o.Logger, Now: time.Now}
	options.Partitions = func() int { return x.Metadata.Image().NumPartitions() }
	snapshots, newest, image, err := snapshot.Open(snapshot.Options{
		FS: x.o.FS, Dir: x.dir, Logger: x.o.Logger, Now: time.Now, Bytes: x.o.SnapshotBytes, Interval: x.o.SnapshotInterval,
		RetentionBytes: x.o.RetentionBytes, Retention: x.o.Retention,
	}, func(id snapshot.ID) error { return metadatalog.Begin(options, id.Offset) })
	if err != nil {
		return err
	}
	x.Snapshots, x.applied = snapshots, newest.Header
	// The snapshot vouches for nothing: what came before it need not be on disk.
	if x.log, err = metadatalog.Open(options, 0, snapshots.Oldest().Offset); err != nil {
		return err
	}
	if start, end := x.log.LogStartOffset(), x.log.LogEndOffset(); x.applied.Offset < start || x.applied.Offset > end {
		if err := x.log.TruncateFullyAndStartAt(x.applied.Offset); err != nil {
			return err
		}
	}
	x.log.SetHighWatermark(x.applied.Offset)
	if image.Offset() >= 0 {
		x.Metadata.Load(image)
	}
	x.controllers = newControllers(x.o, x.Metadata)
	x.controllers.learnVoters(x.applied)
	x.gauges.kraftVersion.Store(int32(x.applied.KRaftVersion))
	leader := state.Leader
	if _, known := x.controllers.address(leader); !known {
		leader = kafka.NoNode // To ask it first would be in vain, and cost a pause.
	}
	x.quest = newQuest(leader, max(state.Epoch, x.end().Epoch))
	x.gauges.leader.Store(int32(kafka.NoNode))
	x.gauges.epoch.Store(int32(x.quest.epoch))
	x.client = peer.New(peer.Options{
		ClientID: fmt.Sprintf("raft-client-%d", x.o.NodeID), ClusterID: x.o.ClusterID, Address: x.controllers.address, Dial: x.o.Dial, SASL: x.o.SASL,
		RequestTimeout: x.o.RequestTimeout, SetupTimeout: x.o.RequestTimeout, SetupTimeoutMax: x.o.RequestTimeout,
	})
	return nil
}

// end gives where the log ends: the offset that follows, and the epoch of the last record.
func (x *Observer) end() snapshot.ID {
	end := x.log.LogEndOffset()
	if epoch, ok := x.log.EpochForOffset(end - 1); ok && end > x.log.LogStartOffset() {
		return snapshot.ID{Offset: end, Epoch: epoch}
	}
	return x.applied.ID // The log is empty, and goes on from the snapshot.
}

// Run follows the metadata until ctx ends (it then returns nil) or it cannot go on: the disk
// has failed, the metadata has records that this version does not know, or the controllers
// have lost what was committed. It must be called once; Close may be called after it has
// returned.
func (x *Observer) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return x.Metadata.Run(ctx) })
	g.Go(func() error { return x.Snapshots.Run(ctx, retention{x.log}) })
	g.Go(func() error { return x.checkpoint(ctx) })
	g.Go(func() error { return x.follow(ctx) })
	return g.Wait()
}

// checkpoint brings the log to disk from time to time, so that a start has little to check.
func (x *Observer) checkpoint(ctx context.Context) error {
	ticker := time.NewTicker(x.o.CheckpointInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			err := x.log.Flush(ctx, x.log.LogEndOffset())
			if err == nil {
				err = x.log.Checkpoint()
			}
			if err != nil && x.log.Failure() != nil {
				return fmt.Errorf("checkpoint the metadata log: %w", err)
			}
		}
	}
}

// retention is the log as the snapshots see it.
type retention struct{ *metadatalog.Log }

var _ snapshot.Log = retention{}

// DeleteBefore implements snapshot.Log.
func (r retention) DeleteBefore(_ context.Context, s snapshot.Header) error {
	return r.Log.DeleteBefore(s.Offset)
}

// Close closes the files. Run must have returned, or never been called.
func (x *Observer) Close() error {
	x.client.Close()
	return x.log.Close()
}

// WaitCaughtUp returns when this node has all that was committed when the leader was found.
// With ctx's error it says what was in the way.
func (x *Observer) WaitCaughtUp(ctx context.Context) error {
	select {
	case <-x.caughtUp:
		return nil
	case <-ctx.Done():
		return errors.Join(ctx.Err(), x.Trouble())
	}
}

// Leader returns the active controller and its epoch; kafka.NoNode if none is known to answer.
func (x *Observer) Leader() (kafka.NodeID, kafka.LeaderEpoch) {
	return kafka.NodeID(x.gauges.leader.Load()), kafka.LeaderEpoch(x.gauges.epoch.Load())
}

// Address gives host:port of a controller.
func (x *Observer) Address(id kafka.NodeID) (string, bool) { return x.controllers.address(id) }

// Trouble says why there is no leader; nil while there is one.
func (x *Observer) Trouble() error {
	if leader, _ := x.Leader(); leader != kafka.NoNode {
		return nil
	}
	return x.controllers.trouble()
}

// Stalled says why the cluster's metadata go on without this node; nil if they do not.
func (x *Observer) Stalled() error {
	if err := x.gauges.stalled.Load(); err != nil {
		return *err
	}
	return nil
}

// KRaftVersion returns the level of the feature kraft.version: 1 if the log names the voters,
// 0 if controller.quorum.voters does.
func (x *Observer) KRaftVersion() int16 { return int16(x.gauges.kraftVersion.Load()) }

// HighWatermark returns the end of what is committed, as far as it has come here; exclusive.
func (x *Observer) HighWatermark() kafka.Offset { return x.log.HighWatermark() }

// LogEndOffset returns the end of this node's copy, exclusive.
func (x *Observer) LogEndOffset() kafka.Offset { return x.log.LogEndOffset() }

// Voters returns the voters as this node knows them: by the log, or by
// controller.quorum.voters. They must not be changed.
func (x *Observer) Voters() []record.Voter { return x.controllers.known() }
