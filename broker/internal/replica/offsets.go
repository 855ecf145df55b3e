package replica

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/purgatory"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// These ListOffsets timestamps have a special meaning.
const (
	LatestTimestamp        int64 = -1
	EarliestTimestamp      int64 = -2
	MaxTimestamp           int64 = -3
	EarliestLocalTimestamp int64 = -4
	LatestTieredTimestamp  int64 = -5
	EarliestPendingUpload  int64 = -6
	debuggingReplica             = kafka.NodeID(-2)
	highWatermarkAsOffset        = kafka.Offset(-1)
	noTimestamp            int64 = -1
)

// OffsetQuery is the part of a ListOffsets request for one partition.
type OffsetQuery struct {
	Timestamp          int64
	CurrentLeaderEpoch kafka.LeaderEpoch
	Isolation          Isolation
	// Replica is kafka.NoNode for a consumer, -2 for a debugging client, or the ID of a follower.
	Replica kafka.NodeID
}

// OffsetResult is the result of an OffsetQuery. Offset is kafka.UnknownOffset if no record matches.
type OffsetResult struct {
	Offset      kafka.Offset
	Timestamp   int64
	LeaderEpoch kafka.LeaderEpoch
}

var noOffset = OffsetResult{Offset: kafka.UnknownOffset, Timestamp: noTimestamp, LeaderEpoch: kafka.NoLeaderEpoch}

// ListOffset returns the offset for a timestamp, which may be a special value such as LatestTimestamp. A new leader's
// high watermark may be stale until it reaches the start of the leader epoch. Until then, queries that depend on the
// high watermark return OFFSET_NOT_AVAILABLE (KIP-207). If the object store must be searched, ListOffset returns
// ErrRemotePending, and the caller must call ListRemoteOffset.
func (m *Manager) ListOffset(tp kafka.TopicPartition, q OffsetQuery) (OffsetResult, error) {
	return m.listOffset(tp, q, (*Replica).findLocalTimestamp)
}

// ListRemoteOffset is like ListOffset, but blocks while it searches the object store.
func (m *Manager) ListRemoteOffset(ctx context.Context, tp kafka.TopicPartition, q OffsetQuery) (OffsetResult, error) {
	return m.listOffset(tp, q, func(r *Replica, timestamp int64) (storage.Found, error) {
		return r.findRemoteTimestamp(ctx, timestamp)
	})
}

func (m *Manager) listOffset(
	tp kafka.TopicPartition, q OffsetQuery, find func(*Replica, int64) (storage.Found, error),
) (OffsetResult, error) {
	r, err := m.Replica(tp)
	if err != nil {
		return noOffset, err
	}
	latest, unavailable, err := r.latestOffset(q)
	if err != nil {
		return noOffset, err
	}
	switch q.Timestamp {
	case LatestTimestamp:
		if unavailable != nil {
			return noOffset, unavailable
		}
		return latest, nil
	case EarliestTimestamp:
		return r.offsetWithEpoch(r.Log().LogStartOffset()), nil
	case EarliestLocalTimestamp:
		return r.offsetWithEpoch(r.Log().LocalLogStartOffset()), nil
	case LatestTieredTimestamp, EarliestPendingUpload:
		return r.tieredOffset(q.Timestamp), nil
	}
	found, err := find(r, q.Timestamp)
	if err != nil {
		return noOffset, err
	}
	result := OffsetResult(found)
	if result.Offset == kafka.UnknownOffset || result.Offset >= latest.Offset {
		return noOffset, unavailable
	}
	return result, nil
}

// AwaitHighWatermark blocks until ListOffset would no longer return OFFSET_NOT_AVAILABLE for the partition. It returns
// false if the deadline passes or ctx is done first.
func (m *Manager) AwaitHighWatermark(ctx context.Context, tp kafka.TopicPartition, deadline time.Time) bool {
	r, err := m.Replica(tp)
	return err != nil || m.produces.Wait(ctx, deadline, func() bool {
		r.mu.RLock()
		defer r.mu.RUnlock()
		return r.offsetNotAvailable() == nil
	}, &r.waiting.produces)
}

// latestOffset returns the end offset that is visible to the requesting client. For a consumer, unavailable is
// OFFSET_NOT_AVAILABLE if this leader's high watermark has not yet reached the start of its epoch (KIP-207). The caller
// decides whether to return that error.
func (r *Replica) latestOffset(q OffsetQuery) (latest OffsetResult, unavailable, err error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if err := r.checkReadable(q.CurrentLeaderEpoch, q.Replica != debuggingReplica); err != nil {
		return noOffset, nil, err
	}
	end := r.Log().LogEndOffset()
	if q.Replica == kafka.NoNode {
		end = r.ReadEnd(q.Isolation)
		unavailable = r.offsetNotAvailable()
	}
	return OffsetResult{Offset: end, Timestamp: noTimestamp, LeaderEpoch: r.core.LeaderEpoch()}, unavailable, nil
}

// offsetWithEpoch returns an offset, and its leader epoch if the leader epoch cache has an entry for it.
func (r *Replica) offsetWithEpoch(offset kafka.Offset) OffsetResult {
	epoch, _ := r.Log().EpochForOffset(offset)
	return OffsetResult{Offset: offset, Timestamp: noTimestamp, LeaderEpoch: epoch}
}

// findLocalTimestamp searches the records on disk for a timestamp or for MaxTimestamp. If the log has other records
// too, or if the result may be a reference, it returns the result with ErrRemotePending.
func (r *Replica) findLocalTimestamp(timestamp int64) (found storage.Found, err error) {
	if timestamp == MaxTimestamp {
		found, err = r.Log().MaxTimestampOffset()
	} else {
		found, err = r.Log().OffsetForTimestamp(timestamp)
	}
	// Check for offloaded records only now, so that a segment that is offloaded meanwhile is not missed.
	if err == nil && r.manager.tier != nil && (r.isReferenced(found.Offset) || r.Log().HasOffloaded()) {
		err = ErrRemotePending
	}
	return found, err
}

// EpochEnd implements OffsetForLeaderEpoch. It returns the largest epoch that does not exceed the requested epoch, and
// the end offset of that epoch (KIP-279).
func (m *Manager) EpochEnd(
	tp kafka.TopicPartition, current, requested kafka.LeaderEpoch,
) (kafka.LeaderEpoch, kafka.Offset, error) {
	r, err := m.Replica(tp)
	if err != nil {
		return kafka.NoLeaderEpoch, kafka.UnknownOffset, err
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	if err := r.checkReadable(current, true); err != nil {
		return kafka.NoLeaderEpoch, kafka.UnknownOffset, err
	}
	epoch, end := r.Log().EndOffsetForEpoch(requested)
	return epoch, end, nil
}

// ActiveProducers returns the producer state entries of this node's replica, which may be a follower.
func (m *Manager) ActiveProducers(tp kafka.TopicPartition) ([]producerstate.Entry, error) {
	r, err := m.Replica(tp)
	if err != nil {
		return nil, err
	}
	return r.Log().ActiveProducers(), nil
}

// Deletion is one partition's part of a DeleteRecords request.
type Deletion struct {
	TopicPartition kafka.TopicPartition
	// Offset is the new log start offset; -1 means the high watermark.
	Offset kafka.Offset
	// LowWatermark and Err are the result, which DeleteRecords sets.
	LowWatermark kafka.Offset
	Err          error

	replica *Replica
}

// DeleteRecords advances the log start offsets of the partitions and stores the results in deletions. It blocks until
// all live replicas have done the same, or until the timeout passes (REQUEST_TIMED_OUT).
func (m *Manager) DeleteRecords(ctx context.Context, timeout time.Duration, deletions []Deletion) {
	deadline := m.now().Add(timeout)
	m.awaitHolds(ctx, min(timeout/2, maxHoldWait), deletions)
	for i := range deletions {
		if d := &deletions[i]; d.Err == nil {
			d.Err = m.deleteRecords(d)
		}
	}
	var lists []*purgatory.List
	for i := range deletions {
		d := &deletions[i]
		if d.Err == nil {
			d.Err = d.replica.Log().SyncLogStart()
		}
		if d.Err != nil {
			d.LowWatermark = kafka.UnknownOffset
			d.replica = nil
			continue
		}
		lists = append(lists, &d.replica.waiting.deletes)
	}
	m.deletes.Wait(ctx, deadline, func() bool {
		for i := range deletions {
			if deletions[i].isPending() {
				return false
			}
		}
		return true
	}, lists...)
	for i := range deletions {
		if d := &deletions[i]; d.isPending() {
			d.Err = kerr.RequestTimedOut
		}
	}
}

// maxHoldWait limits awaitHolds. A client may close its connection long before the timeout in its request.
const maxHoldWait = 10 * time.Second

// awaitHolds waits until no holder needs the records of the deletions. deleteRecords rejects the partitions that are
// still held after the timeout. Deleting their records would fail a running backup, whose saved group offsets may need
// them, so a single client could prevent all backups.
func (m *Manager) awaitHolds(ctx context.Context, timeout time.Duration, deletions []Deletion) {
	if m.tier == nil {
		return
	}
	var replicas []*Replica
	for _, d := range deletions {
		if r, err := m.Replica(d.TopicPartition); err == nil && d.Err == nil && r.isDeletionHeld() {
			replicas = append(replicas, r)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	m.tier.AwaitRelease(ctx, replicas...)
}

func (r *Replica) isDeletionHeld() bool { return r.Log().Limit(storage.Deletion) != storage.NoLimit }

func (m *Manager) deleteRecords(d *Deletion) error {
	r, err := m.Replica(d.TopicPartition)
	if err != nil {
		return err
	}
	if err := cmp.Or(r.checkLeader(), r.CheckWritable()); err != nil {
		return err
	}
	if policy := r.Log().Config().Cleanup; policy.Compact && !policy.Delete {
		return kafka.Errorf(kerr.PolicyViolation, "records of %v cannot be deleted: its cleanup.policy is %v",
			d.TopicPartition, policy)
	}
	if d.Offset == highWatermarkAsOffset {
		d.Offset = r.Log().HighWatermark()
	}
	if d.Offset < 0 || d.Offset > r.Log().HighWatermark() {
		return kafka.Errorf(kerr.OffsetOutOfRange, "cannot delete the records of %v below %d: the high watermark is %d",
			d.TopicPartition, d.Offset, r.Log().HighWatermark())
	}
	if r.isDeletionHeld() {
		return kafka.Errorf(kerr.RequestTimedOut, "a backup has not uploaded the records of %v yet", d.TopicPartition)
	}
	if err := r.writeLog(func(l *storage.Log) error { return l.IncrementLogStartOffset(d.Offset) }); err != nil {
		return err
	}
	d.replica = r
	d.LowWatermark = kafka.UnknownOffset
	return nil
}

// isPending reports whether a DeleteRecords request must keep waiting, because a live replica has not yet advanced its
// log start offset. It updates d.LowWatermark, and sets d.Err if this node has lost the leadership.
func (d *Deletion) isPending() bool {
	if d.Err != nil || d.replica == nil || d.LowWatermark >= d.Offset {
		return false
	}
	r := d.replica
	r.mu.RLock()
	defer r.mu.RUnlock()
	d.Err = r.core.CheckLeader()
	if d.Err != nil {
		d.LowWatermark = kafka.UnknownOffset
		return false
	}
	d.LowWatermark = r.core.LowWatermark(r.Log().LogStartOffset(), r.manager.isAlive)
	return d.LowWatermark < d.Offset
}
