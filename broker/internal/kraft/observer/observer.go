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
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Observer replicates the cluster metadata from the quorum leader. Its methods are safe for concurrent use.
type Observer struct {
	o   Options
	dir string // The directory of __cluster_metadata-0.
	log *metadatalog.Log

	// Metadata holds the committed metadata, and Snapshots manages its snapshots on disk.
	Metadata  *loader.Loader
	Snapshots *snapshot.Store

	controllers *controllerAddresses
	client      *peer.Client
	gauges      gauges
	caughtUp    chan struct{} // Closed when the node first reaches the leader's high watermark.

	// Only Run uses the fields below.
	discovery *leaderDiscovery
	// applied holds the offset, epoch and voter set as of the last applied batch. It becomes the header of the next
	// snapshot.
	applied snapshot.Header
	results chan fetchResult
	fetches sync.WaitGroup
	// applyFailures counts the consecutive responses from the leader that could not be applied.
	applyFailures int
	// failingSince is the time of the first of these failures.
	failingSince time.Time
	leaderLoss   leaderLoss
	// stateDirty indicates that the leader or its epoch has not been written to disk yet.
	stateDirty bool
}

// gauges holds the state that metrics and getters read without a lock.
type gauges struct {
	leader, epoch atomic.Int32
	kraftVersion  atomic.Int32
	stalled       atomicptr.Of[error]
}

// Open loads the newest snapshot and opens the log. The metadata stays at the snapshot until a leader reports its high
// watermark.
func Open(o Options) (*Observer, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	x := &Observer{o: o, Metadata: loader.New(), caughtUp: make(chan struct{}), results: make(chan fetchResult)}
	if err := x.open(); err != nil {
		if x.log != nil {
			err = errors.Join(err, x.log.Close())
		}
		err = fmt.Errorf("open the metadata log in %s: %w", x.dir, err)
		if corrupt := (*segment.CorruptError)(nil); errors.As(err, &corrupt) {
			err = fmt.Errorf("%w. The controllers have a complete copy: "+
				"move the directory away, and this broker will fetch the log again", err)
		}
		return nil, err
	}
	return x, nil
}

func (x *Observer) open() (err error) {
	if x.dir, err = metadatalog.CreateDir(x.o.FS, x.o.Dir); err != nil {
		return err
	}
	state, err := quorum.ReadState(x.o.FS, x.dir)
	if err != nil {
		return err
	}
	options := metadatalog.Options{
		FS:           x.o.FS,
		Dir:          x.dir,
		SegmentBytes: x.o.SegmentBytes,
		SegmentAge:   x.o.SegmentAge,
		Logger:       x.o.Logger,
		Now:          time.Now,
		IsObserver:   true,
	}
	options.Partitions = func() int { return x.Metadata.Image().NumPartitions() }
	snapshots, newest, err := snapshot.Open(snapshot.Options{
		FS:             x.o.FS,
		Dir:            x.dir,
		Logger:         x.o.Logger,
		Now:            time.Now,
		Bytes:          x.o.SnapshotBytes,
		Interval:       x.o.SnapshotInterval,
		RetentionBytes: x.o.RetentionBytes,
		Retention:      x.o.Retention,
	}, func(id snapshot.ID) error { return metadatalog.Reset(options, id.Offset) })
	if err != nil {
		return err
	}
	x.Snapshots = snapshots
	x.applied = newest.Header
	// Run log recovery from offset 0 instead of from the snapshot's offset, because the records before that offset may
	// not have been synced to disk.
	if x.log, err = metadatalog.Open(options, 0, snapshots.Oldest().Offset); err != nil {
		return err
	}
	if start, end := x.log.LogStartOffset(), x.log.LogEndOffset(); x.applied.Offset < start || x.applied.Offset > end {
		if err := x.log.TruncateFullyAndStartAt(x.applied.Offset); err != nil {
			return err
		}
	}
	x.log.SetHighWatermark(x.applied.Offset)
	if newest.Image.Offset() >= 0 {
		x.Metadata.Load(newest.Image)
	}
	x.controllers = newControllerAddresses(x.o, x.Metadata)
	x.controllers.learnVoters(x.applied)
	x.gauges.kraftVersion.Store(int32(x.applied.KRaftVersion))
	leader := state.Leader
	if _, known := x.controllers.address(leader); !known {
		// Ignore the persisted leader if its address is unknown, because a request to it would fail and only cause a
		// back-off.
		leader = kafka.NoNode
	}
	x.discovery = newLeaderDiscovery(leader, max(state.Epoch, x.logEnd().Epoch))
	x.gauges.leader.Store(int32(kafka.NoNode))
	x.gauges.epoch.Store(int32(x.discovery.epoch))
	x.client = peer.New(peer.Options{
		ClientID:        fmt.Sprintf("raft-client-%d", x.o.NodeID),
		ClusterID:       x.o.ClusterID,
		Address:         x.controllers.address,
		Dial:            x.o.Dial,
		SASL:            x.o.SASL,
		RequestTimeout:  x.o.RequestTimeout,
		SetupTimeout:    x.o.RequestTimeout,
		SetupTimeoutMax: x.o.RequestTimeout,
	})
	return nil
}

// logEnd returns the log end offset and the epoch of the last record.
func (x *Observer) logEnd() snapshot.ID {
	end := x.log.LogEndOffset()
	if epoch, ok := x.log.EpochForOffset(end - 1); ok && end > x.log.LogStartOffset() {
		return snapshot.ID{Offset: end, Epoch: epoch}
	}
	return x.applied.ID // The log is empty, so its end is the end of the snapshot.
}

// Run replicates the metadata until ctx is done, and then returns nil. It returns an error if the disk fails, if the
// log contains records that this version does not understand, or if the controllers have lost committed metadata. Run
// must be called at most once.
func (x *Observer) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return x.Metadata.Run(ctx) })
	g.Go(func() error { return x.Snapshots.Run(ctx, retention{x.log}) })
	g.Go(func() error { return x.checkpoint(ctx) })
	g.Go(func() error { return x.follow(ctx) })
	return g.Wait()
}

// checkpoint periodically flushes the log, so that the next start has little to recover.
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

// retention wraps the metadata log so that it implements the snapshot.Log interface.
type retention struct{ log *metadatalog.Log }

var _ snapshot.Log = retention{}

// Size implements snapshot.Log.
func (r retention) Size() int64 { return r.log.Size() }

// DeleteBefore implements snapshot.Log.
func (r retention) DeleteBefore(_ context.Context, s snapshot.Header) error {
	return r.log.DeleteBefore(s.Offset)
}

// Close closes the connections and the log. It must not be called while Run is running.
func (x *Observer) Close() error {
	x.client.Close()
	return x.log.Close()
}

// WaitCaughtUp blocks until this node has reached the leader's high watermark for the first time. If ctx ends first,
// the error includes the result of LeaderError.
func (x *Observer) WaitCaughtUp(ctx context.Context) error {
	select {
	case <-x.caughtUp:
		return nil
	case <-ctx.Done():
		return errors.Join(ctx.Err(), x.LeaderError())
	}
}

// Leader returns the active controller and its epoch. The ID is kafka.NoNode if no leader is known to be reachable.
func (x *Observer) Leader() (kafka.NodeID, kafka.LeaderEpoch) {
	return kafka.NodeID(x.gauges.leader.Load()), kafka.LeaderEpoch(x.gauges.epoch.Load())
}

// Address returns the host:port of a controller, and reports whether it is known.
func (x *Observer) Address(id kafka.NodeID) (string, bool) { return x.controllers.address(id) }

// LeaderError returns an error that explains why no leader is known, or nil if there is a leader.
func (x *Observer) LeaderError() error {
	if leader, _ := x.Leader(); leader != kafka.NoNode {
		return nil
	}
	return x.controllers.diagnose()
}

// StallError returns the error that keeps this node from applying new metadata, or nil if there is none.
func (x *Observer) StallError() error {
	if err := atomicptr.Load(&x.gauges.stalled); err != nil {
		return *err
	}
	return nil
}

// KRaftVersion returns the level of the kraft.version feature. It is 1 if the log stores the voter set, and 0 if
// controller.quorum.voters defines it.
func (x *Observer) KRaftVersion() int16 { return int16(x.gauges.kraftVersion.Load()) }

// HighWatermark returns the exclusive end offset of the committed records in the local log.
func (x *Observer) HighWatermark() kafka.Offset { return x.log.HighWatermark() }

// LogEndOffset returns the exclusive end offset of the local log.
func (x *Observer) LogEndOffset() kafka.Offset { return x.log.LogEndOffset() }

// Voters returns the voter set from the log or from controller.quorum.voters. The caller must not modify it.
func (x *Observer) Voters() []record.Voter { return x.controllers.voterList() }
