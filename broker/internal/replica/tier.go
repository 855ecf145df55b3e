package replica

import (
	"context"
	"errors"
	"time"

	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// Tier lets replicas reach their records in an object store. Package tiering implements it. Only the methods with
// a context block.
type Tier interface {
	// RemoteReader reads the offsets below the local log start offset.
	RemoteReader
	// FindTimestamp returns the first offloaded record whose timestamp is at least the given one.
	FindTimestamp(ctx context.Context, r *Replica, timestamp int64) (storage.Found, bool, error)
	// FindLargest returns the first offloaded record with the largest timestamp, if that is not below atLeast.
	FindLargest(ctx context.Context, r *Replica, atLeast int64) (storage.Found, bool, error)
	// End returns the offset that follows the uploaded records, even if they have been deleted. It returns false if
	// none are known.
	End(r *Replica) (kafka.Offset, bool)
	// OffloadedBytes returns the size of the records below the local log start offset.
	OffloadedBytes(r *Replica) int64
	// SegmentTimestamp returns the largest timestamp of the remote segment that contains an offset. It returns false if
	// there is no such segment.
	SegmentTimestamp(r *Replica, offset kafka.Offset) (int64, bool)
	// StableOffsetAt returns a lower bound of the last stable offset that the log had when it ended at an offset.
	StableOffsetAt(ctx context.Context, r *Replica, end kafka.Offset) (kafka.Offset, error)
	// StartFollower makes the log continue at an offset that the leader has on disk, and then calls done. After a
	// failure it also calls done, and the next fetch shows that the follower must try again.
	StartFollower(r *Replica, leader kafka.NodeID, epoch kafka.LeaderEpoch, done func())
	// AwaitRelease returns when the Tier no longer prevents storage.Deletion in the replicas, or when ctx is done.
	AwaitRelease(ctx context.Context, replicas ...*Replica)
	// Wake tells the Tier that a replica waits for Replica.EndRecovery.
	Wake()
	// FetchMaxWait returns remote.fetch.max.wait.ms.
	FetchMaxWait() time.Duration
}

// SetTier enables tiered storage. It must be called before the first call of Apply.
func (m *Manager) SetTier(t Tier) { m.tier = t }

// TotalSize returns the size of the log in bytes, including its offloaded records.
func (r *Replica) TotalSize() int64 {
	size := r.Log().Size()
	if r.manager.resolver != nil {
		references, _ := r.Log().References() // After an error, the size is too low.
		size += references.Bytes
	}
	if tier := r.manager.tier; tier != nil && r.Log().HasOffloaded() {
		size += tier.OffloadedBytes(r)
	}
	return size
}

// TimestampAt is like storage.Log.TimestampAt. For an offloaded record it returns the largest timestamp of the record's
// segment, which needs no request to the object store and is the time from which retention counts.
func (r *Replica) TimestampAt(offset kafka.Offset) (int64, error) {
	timestamp, err := r.Log().TimestampAt(offset)
	if tier := r.manager.tier; tier != nil && errors.Is(err, storage.ErrOffloaded) {
		if largest, ok := tier.SegmentTimestamp(r, offset); ok {
			return largest, nil
		}
	}
	return timestamp, err
}

// StableOffsetAt is like storage.Log.StableOffsetAt. If that needs the tier, it returns a lower bound.
func (r *Replica) StableOffsetAt(ctx context.Context, end kafka.Offset) (kafka.Offset, error) {
	stable, err := r.Log().StableOffsetAt(end)
	if tier := r.manager.tier; tier != nil && errors.Is(err, storage.ErrOffloaded) {
		return tier.StableOffsetAt(ctx, r, end)
	}
	return stable, err
}

// startFromTier stops fetching a partition whose next records the leader has offloaded, until the Tier has moved the
// end of the local log past them.
func (f *replicaFetcher) startFromTier(r *Replica, requested fetcher.Partition) {
	epoch := &requested.LeaderEpoch
	f.mu.Lock()
	atomicptr.Store(&r.tierStart, epoch)
	f.core.Suspend(requested)
	f.mu.Unlock()
	f.manager.tier.StartFollower(r, f.leader, *epoch, func() {
		atomicptr.CompareAndSwap(&r.tierStart, epoch, nil)
		r.resumeFetching(*epoch)
	})
}

// resumeFetching lets the replica fetch again, unless the given leader epoch has ended.
func (r *Replica) resumeFetching(epoch kafka.LeaderEpoch) {
	r.manager.applyMu.Lock()
	defer r.manager.applyMu.Unlock()
	if _, current, _ := r.Leadership(); current == epoch && r.fetcher != nil {
		r.fetcher.mu.Lock()
		r.fetcher.urgent = true // Do not wait for the end of the current long poll.
		r.fetcher.mu.Unlock()
		r.fetcher.followDurable(r, epoch)
		r.fetcher.fetch()
	}
}

// ChangeLog calls change with the replica's log, which does not move to another log directory during the call.
func (r *Replica) ChangeLog(change func(*storage.Log) error) error { return r.writeLog(change) }

// AdvanceLogStart raises the log start offset in the given leader epoch, and tells the followers.
func (r *Replica) AdvanceLogStart(epoch kafka.LeaderEpoch, offset kafka.Offset) error {
	if _, err := r.checkAppend(epoch, AcksLeader); err != nil {
		return err
	}
	return r.writeLog(func(l *storage.Log) error { return l.IncrementLogStartOffset(offset) })
}

// LowWatermark returns the lowest log start offset in the ISR, or 0 if this node is not the leader. A leader that has
// been replaced without noticing cannot raise it unless its ISR has no follower, because none fetches from it.
func (r *Replica) LowWatermark() kafka.Offset {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.core.CheckLeader() != nil {
		return 0
	}
	return max(r.core.LowWatermark(r.Log().LogStartOffset(), r.core.InISR), 0)
}

// CommittedEnd returns the high watermark of the leader of the given epoch. It returns OFFSET_NOT_AVAILABLE if a former
// leader may have had a higher one.
func (r *Replica) CommittedEnd(epoch kafka.LeaderEpoch) (kafka.Offset, error) {
	latest, unavailable, err := r.latestOffset(OffsetQuery{CurrentLeaderEpoch: epoch, Replica: kafka.NoNode})
	return latest.Offset, errors.Join(err, unavailable)
}

// AwaitsRecovery reports whether this node has become the leader without having any records, and must take over the
// records in the object store before it serves requests. This happens in a restore, and after all replicas were lost.
func (r *Replica) AwaitsRecovery() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.core.IsHeld()
}

// EndRecovery lets the leader of the given epoch serve requests. epochStart is the first offset of that epoch.
func (r *Replica) EndRecovery(epoch kafka.LeaderEpoch, epochStart kafka.Offset) {
	r.mu.Lock()
	r.core.Release(epoch, epochStart)
	r.manager.isr.add(r, r.core.ProposeRecovered())
	r.mu.Unlock()
	r.moveHighWatermark()
	r.wakeAll(nil)
}

// tieredOffset implements the ListOffsets queries LatestTieredTimestamp and EarliestPendingUpload.
func (r *Replica) tieredOffset(query int64) OffsetResult {
	log := r.Log()
	if r.manager.tier == nil || !log.IsTiered() {
		return noOffset
	}
	switch end, ok := r.manager.tier.End(r); {
	case ok && query == LatestTieredTimestamp:
		return r.offsetWithEpoch(end - 1)
	case ok:
		return r.offsetWithEpoch(max(end, log.LogStartOffset()))
	case query == EarliestPendingUpload && !log.HasOffloaded():
		return r.offsetWithEpoch(log.LogStartOffset())
	default:
		return noOffset
	}
}

// findOffloadedTimestamp searches the tier for a timestamp, or for a MaxTimestamp that is at least that on disk.
//
// Differs from Kafka: ListOffsets with MAX_TIMESTAMP also considers the records that exist only in the object store.
// Kafka searches only the local segments, so its result changes when a segment leaves the disk.
func (r *Replica) findOffloadedTimestamp(ctx context.Context, timestamp, onDisk int64) (storage.Found, bool, error) {
	if timestamp == MaxTimestamp {
		return r.manager.tier.FindLargest(ctx, r, onDisk)
	}
	return r.manager.tier.FindTimestamp(ctx, r, timestamp)
}
