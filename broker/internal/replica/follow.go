package replica

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// follow assigns the replica to the fetcher for its leader, or stops fetching if no other node is the leader. The
// caller must hold Manager.applyMu.
func (r *Replica) follow(registration partition.Registration) {
	fetchers := r.manager.fetchers
	var next *replicaFetcher
	if registration.Leader != kafka.NoNode && registration.Leader != r.manager.options.NodeID &&
		r.Log().Offline() == nil {
		next = fetchers.fetcherFor(registration.Leader, r)
	}
	if r.fetcher != nil && r.fetcher != next {
		r.fetcher.unfollow(r)
	}
	r.fetcher = next
	if next != nil {
		next.follow(r, registration.LeaderEpoch)
	} else {
		r.lag.Store(0)
	}
}

// stopFetching removes the replica from its fetcher. The caller must hold Manager.applyMu.
func (r *Replica) stopFetching() { r.follow(partition.Registration{Leader: kafka.NoNode}) }

// MaxLag returns the largest Lag of all replicas on this node.
func (m *Manager) MaxLag() int64 {
	lag := int64(0)
	for _, r := range m.Replicas() {
		lag = max(lag, r.lag.Load())
	}
	return lag
}

// Lag returns the number of offsets by which the replica was behind the leader's high watermark at the last fetch
// response.
func (r *Replica) Lag() int64 { return r.lag.Load() }

func (r *Replica) fetchKey() fetcher.Key {
	return fetcher.Key{TopicID: r.topicID, Partition: r.TopicPartition().Partition}
}

// fetchState returns the state of the log that fetch requests report to the leader.
func (r *Replica) fetchState() fetcher.State {
	return fetcher.State{
		LogEndOffset:     r.Log().LogEndOffset(),
		LogStartOffset:   r.Log().LogStartOffset(),
		LastFetchedEpoch: r.Log().LastEpoch(),
	}
}

// isDurable reports whether the whole log may be reported to the leader as replicated. With flush.messages, records
// must be synced first, so that an acknowledged record survives a power failure of all nodes.
//
// Differs from Kafka: if the controller moves a replica by itself, the new replica syncs its copy to disk before it
// joins the ISR. The old replica is deleted at that moment, so a power failure could otherwise lose records of any age.
func (r *Replica) isDurable() bool {
	log := r.Log()
	end := log.LogEndOffset()
	if c := r.ownCatchUp(); c != nil && log.RecoveryPoint() < min(kafka.Offset(c.syncEnd.Load()), end) {
		return false
	}
	return log.DurableEnd() >= end
}

// appendFetched appends the records of a fetch response, and adopts the leader's high watermark and log start offset.
func (r *Replica) appendFetched(requested fetcher.Partition, p *kmsg.FetchResponseTopicPartition) error {
	if len(p.RecordBatches) > 0 {
		if err := r.alignEmptyLog(p.RecordBatches, requested.LeaderEpoch); err != nil {
			return err
		}
		r.writeMu.RLock()
		_, err := r.Log().AppendAsFollower(p.RecordBatches, requested.LeaderEpoch)
		r.writeMu.RUnlock()
		if err != nil {
			return err
		}
		r.counts.replicationBytesIn.Add(int64(len(p.RecordBatches)))
		if r.isThrottledFollower() {
			r.manager.throttles.follower.record(len(p.RecordBatches))
		}
	}
	if c := r.ownCatchUp(); c != nil {
		c.advance(requested.LogEndOffset, kafka.Offset(p.HighWatermark))
		c.record(r.manager.now(), len(p.RecordBatches))
		end := r.Log().LogEndOffset()
		c.advance(end, kafka.Offset(p.HighWatermark))
		if end >= kafka.Offset(p.HighWatermark) {
			c.syncEnd.CompareAndSwap(0, int64(end)) // The next fetch would let this replica join the ISR.
		}
	}
	r.lag.Store(max(p.HighWatermark-int64(r.Log().LogEndOffset()), 0))
	r.followHighWatermark(requested.LeaderEpoch, kafka.Offset(p.HighWatermark))
	// Adopt the leader's log start offset, but only up to the local high watermark, which may still be below it.
	return r.writeLog(func(l *storage.Log) error {
		return l.IncrementLogStartOffset(min(kafka.Offset(p.LogStartOffset), l.HighWatermark()))
	})
}

// alignEmptyLog handles the case that the leader's log start offset lies in the middle of a batch. If the follower's
// log is empty and starts inside the first fetched batch, alignEmptyLog moves its start back to the batch's base
// offset, so that the whole batch can be appended.
func (r *Replica) alignEmptyLog(records []byte, epoch kafka.LeaderEpoch) error {
	b, _, err := record.Read(records)
	start, end := r.Log().LogStartOffset(), r.Log().LogEndOffset()
	if err != nil || start < end || b.BaseOffset() >= end || b.NextOffset() <= end {
		return nil //nolint:nilerr // AppendAsFollower reports a corrupt batch.
	}
	return r.writeLog(func(l *storage.Log) error { return l.RestartAsFollower(b.BaseOffset(), epoch) })
}

// followHighWatermark adopts the leader's high watermark, unless the leader epoch has changed.
func (r *Replica) followHighWatermark(epoch kafka.LeaderEpoch, highWatermark kafka.Offset) {
	r.mu.RLock()
	before := r.Log().HighWatermark()
	now := before
	if r.core.Follows(epoch) {
		now = r.Log().SetHighWatermark(highWatermark)
	}
	r.mu.RUnlock()
	if now != before {
		r.wakeFetches() // Wake the consumers that fetch from this follower, because its high watermark has advanced.
		r.waiting.produces.Check()
	}
}

// truncateDiverging removes the records that the leader does not have. The leader reports a diverging epoch and its end
// offset. This is the leader's largest epoch that does not exceed the follower's last epoch. The logs match up to the
// lower of that epoch's end offsets on the leader and on the follower (KIP-279).
func (r *Replica) truncateDiverging(
	requested fetcher.Partition, diverging *kmsg.FetchResponseTopicPartitionDivergingEpoch,
) error {
	offset := kafka.Offset(diverging.EndOffset)
	if _, ownEnd := r.Log().EndOffsetForEpoch(kafka.LeaderEpoch(diverging.Epoch)); ownEnd != kafka.UnknownOffset {
		offset = min(offset, ownEnd)
	}
	end := r.Log().LogEndOffset()
	if offset < 0 || offset >= end {
		// Fail if the diverging epoch in the leader's response does not cause any records to be truncated. Otherwise
		// the follower would repeat the same fetch in a busy loop.
		return kafka.Errorf(kerr.InvalidRequest,
			"the leader of %v reports divergence at offset %d, but the local log ends at %d",
			r.TopicPartition(), offset, end)
	}
	log := r.manager.options.Logger
	if highWatermark := r.Log().HighWatermark(); offset < highWatermark {
		log.Warn("Truncating committed records because the new leader does not have them",
			"partition", r.TopicPartition().String(),
			"offset", int64(offset), "highWatermark", int64(highWatermark),
			"leader.epoch", int32(requested.LeaderEpoch))
	} else {
		log.Info("Truncating records that were never committed", "partition", r.TopicPartition().String(),
			"offset", int64(offset), "logEndOffset", int64(r.Log().LogEndOffset()),
			"leader.epoch", int32(requested.LeaderEpoch))
	}
	truncate := (*storage.Log).TruncateAsFollower
	if r.rules().truncatesCommitted {
		truncate = (*storage.Log).TruncateCommitted
	}
	return r.writeLog(func(l *storage.Log) error { return truncate(l, offset, requested.LeaderEpoch) })
}

// restartAtLeaderStart empties the log and restarts it at the leader's log start offset. This is necessary if the
// leader has deleted the records that follow the local log end offset.
func (r *Replica) restartAtLeaderStart(requested fetcher.Partition, leaderStart kafka.Offset) error {
	start, end := r.Log().LogStartOffset(), r.Log().LogEndOffset()
	if leaderStart <= end && start < end {
		return kafka.Errorf(kerr.OffsetOutOfRange, "the leader of %v has no offset %d, although its log starts at %d",
			r.TopicPartition(), requested.LogEndOffset, leaderStart)
	}
	r.manager.options.Logger.Info("Restarting the log at the leader's log start offset",
		"partition", r.TopicPartition().String(),
		"offset", int64(leaderStart), "logEndOffset", int64(end))
	return r.writeLog(func(l *storage.Log) error { return l.RestartAsFollower(leaderStart, requested.LeaderEpoch) })
}
