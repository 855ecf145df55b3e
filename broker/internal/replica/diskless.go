package replica

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Resolver replaces the references of diskless topics with their batches (ADR 25). Package diskless/resolve implements
// it. Its methods take only offsets for which storage.Log.IsReferenced is true.
type Resolver interface {
	RemoteReader
	// Batch returns the batch that contains an offset.
	Batch(ctx context.Context, r *Replica, offset kafka.Offset) (record.Batch, error)
}

// SetResolver lets consumers read diskless topics. It must be called after SetTier, and before the first call of Apply.
func (m *Manager) SetResolver(r Resolver) { m.resolver = r }

// Destination returns the leader that must append a batch which this replica receives now. It fails if that leader is
// known to reject the batch, or if this replica is a follower that would not learn of its commit.
func (r *Replica) Destination(acks Acks) (kafka.NodeID, kafka.LeaderEpoch, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	state, err := r.core.Registration(), r.core.CheckLeader()
	switch {
	case r.isInSyncFollowerLocked():
		err = nil
	case err == nil && acks == AcksAll:
		err = r.core.CheckEnoughReplicas(r.Log().Config().MinInSyncReplicas)
	}
	return state.Leader, state.LeaderEpoch, cmp.Or(err, r.CheckWritable())
}

func (r *Replica) isInSyncFollowerLocked() bool {
	state := r.core.Registration()
	return r.core.Follows(state.LeaderEpoch) && state.Leader != kafka.NoNode && r.core.InISR(r.manager.options.NodeID)
}

// AppendValidated is like Append for a batch that storage.Log.Validate has accepted, or for a reference to one. It
// returns NOT_LEADER_OR_FOLLOWER unless this node leads the partition in the given epoch.
func (a *Appends) AppendValidated(
	r *Replica, batch record.Batch, epoch kafka.LeaderEpoch, acks Acks, as producerstate.Append,
) (Appended, error) {
	return r.appendWith((*storage.Log).AppendValidated, batch, epoch, acks, as, &a.wakeups)
}

// Epoch returns the leader epoch of the records. For a duplicate, it is that of the original.
func (a *Appended) Epoch() kafka.LeaderEpoch { return a.epoch }

// Forwarded returns the Appended for a batch that this follower has sent to the leader of the epoch sentIn. The leader
// has reported info, and the epoch of the records. The batch is acknowledged when this replica sees its commit.
func (r *Replica) Forwarded(info storage.AppendInfo, epoch, sentIn kafka.LeaderEpoch) Appended {
	return Appended{AppendInfo: info, replica: r, acks: AcksAll, epoch: epoch, isForwarded: true, sentIn: sentIn}
}

// forwardedAcknowledgedLocked implements Acknowledged for a result of Forwarded.
func (a *Appended) forwardedAcknowledgedLocked() (bool, error) {
	r := a.replica
	// A truncation can put other records below the high watermark, so the batch must be there before and afterwards.
	switch {
	case a.isStillInLog() && r.Log().HighWatermark() > a.LastOffset && a.isStillInLog():
		return true, nil
	case r.core.LeaderEpoch() != a.sentIn || !r.isInSyncFollowerLocked() || r.Log().Offline() != nil:
		return true, kerr.NotLeaderForPartition
	}
	return r.Log().LogStartOffset() > a.LastOffset, nil // The epoch of a deleted record is unknown.
}

func (r *Replica) isReferenced(offset kafka.Offset) bool {
	return r.manager.resolver != nil && offset >= 0 && r.Log().IsReferenced(offset)
}

// resolveMatch turns the result of a search on disk into a record. For a reference, that search finds only the batch.
func (r *Replica) resolveMatch(ctx context.Context, found storage.Found, timestamp int64) (storage.Found, error) {
	from := r.Log().LogStartOffset()
	if timestamp == MaxTimestamp {
		timestamp = found.Timestamp
		from = 0 // As in Kafka, this record may be below the log start offset.
	}
	for r.isReferenced(found.Offset) && found.Offset >= r.Log().LogStartOffset() {
		b, err := r.manager.resolver.Batch(ctx, r, found.Offset)
		if err != nil {
			return found, err
		}
		if match, ok, err := segment.FindTimestampIn(b, timestamp, from); ok || err != nil {
			return match, err
		}
		// The matching records of this batch have been deleted.
		if found, err = r.Log().OffsetForTimestampFrom(timestamp, b.NextOffset()); err != nil {
			return found, err
		}
	}
	return found, nil
}

// findRemoteTimestamp searches the whole log for a timestamp or for MaxTimestamp.
func (r *Replica) findRemoteTimestamp(ctx context.Context, timestamp int64) (storage.Found, error) {
	for {
		localStart := r.Log().LocalLogStartOffset()
		found, err := r.findLocalTimestamp(timestamp)
		if !errors.Is(err, ErrRemotePending) {
			return found, err
		}
		if remote, ok, err := r.findOffloadedTimestamp(ctx, timestamp, found.Timestamp); ok || err != nil {
			return remote, err
		}
		// Search again if the reference may have left the disk before it was resolved.
		found, err = r.resolveMatch(ctx, found, timestamp)
		if r.Log().LocalLogStartOffset() == localStart {
			return found, err
		}
	}
}

// mayLackStoredRecords reports whether the log is empty, or a restore may have replayed only a part of its journal.
func (r *Replica) mayLackStoredRecords() bool {
	if r.Log().Size() == 0 {
		return true
	}
	restore := r.manager.Image().Restore()
	return restore.Stage == metadata.RestoreHasTopics && restore.JournalUntilMs != 0
}
