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

// follow has the partition fetched from its leader if that is another node, and from
// nobody else. It is called as update is.
func (r *Replica) follow(registration partition.Registration) {
	fetchers := r.manager.fetchers
	var next *replicaFetcher
	if registration.Leader != kafka.NoNode && registration.Leader != r.manager.options.NodeID && r.Log().Offline() == nil {
		next = fetchers.of(registration.Leader, r.TopicPartition())
	}
	if r.fetcher != nil && r.fetcher != next {
		r.fetcher.unfollow(r)
	}
	if r.fetcher = next; next != nil {
		next.follow(r, registration.LeaderEpoch)
	} else {
		r.lag.Store(0)
	}
}

// MaxLag is how many committed records at most a replica of this node lacks.
func (m *Manager) MaxLag() int64 {
	lag := int64(0)
	for _, r := range m.All() {
		lag = max(lag, r.lag.Load())
	}
	return lag
}

// Lag is how many committed records the replica lacked when its leader last answered.
func (r *Replica) Lag() int64 { return r.lag.Load() }

func (r *Replica) fetchKey() fetcher.Key {
	return fetcher.Key{TopicID: r.topicID, Partition: r.TopicPartition().Partition}
}

// fetchState is what the leader is told of the log.
func (r *Replica) fetchState() fetcher.State {
	return fetcher.State{LogEndOffset: r.Log().LogEndOffset(), LogStartOffset: r.Log().LogStartOffset(), LastFetchedEpoch: r.Log().LastEpoch()}
}

// isDurable reports whether the leader may take all of the log for replicated. With
// flush.messages that is what the disk has: then an acknowledged record survives even if all
// nodes lose their power at once.
func (r *Replica) isDurable() bool { return r.Log().DurableEnd() >= r.Log().LogEndOffset() }

// appendFetched appends what the leader has answered and takes over its high watermark
// and log start offset.
func (r *Replica) appendFetched(asked fetcher.Partition, p *kmsg.FetchResponseTopicPartition) error {
	if len(p.RecordBatches) > 0 {
		if err := r.startWithin(p.RecordBatches, asked.LeaderEpoch); err != nil {
			return err
		}
		r.writing.RLock()
		_, err := r.Log().AppendAsFollower(p.RecordBatches, asked.LeaderEpoch)
		r.writing.RUnlock()
		if err != nil {
			return err
		}
		r.stats.ReplicationBytesIn.Add(int64(len(p.RecordBatches)))
		if r.isThrottledFollower() {
			r.manager.throttles.follower.record(len(p.RecordBatches))
		}
	}
	r.lag.Store(max(p.HighWatermark-int64(r.Log().LogEndOffset()), 0))
	r.followHighWatermark(asked.LeaderEpoch, kafka.Offset(p.HighWatermark))
	// Nobody deletes what is not committed, but we may not know yet that it is.
	return r.write(func(l *storage.Log) error {
		return l.IncrementLogStartOffset(min(kafka.Offset(p.LogStartOffset), l.HighWatermark()))
	})
}

// startWithin makes place for a batch that the leader's log starts within: ours, which has
// begun anew there, is as yet without it.
func (r *Replica) startWithin(records []byte, epoch kafka.LeaderEpoch) error {
	b, _, err := record.Read(records)
	start, end := r.Log().LogStartOffset(), r.Log().LogEndOffset()
	if err != nil || start < end || b.BaseOffset() >= end || b.NextOffset() <= end {
		return nil //nolint:nilerr // AppendAsFollower tells what is wrong.
	}
	return r.write(func(l *storage.Log) error { return l.RestartAsFollower(b.BaseOffset(), epoch) })
}

// followHighWatermark takes over the high watermark that the leader of that epoch has told.
func (r *Replica) followHighWatermark(epoch kafka.LeaderEpoch, highWatermark kafka.Offset) {
	r.mu.RLock()
	before := r.Log().HighWatermark()
	now := before
	if r.core.Follows(epoch) {
		now = r.Log().SetHighWatermark(highWatermark)
	}
	r.mu.RUnlock()
	if now != before {
		r.wakeFetches() // Of consumers that read from a follower.
	}
}

// truncateDiverging cuts off what the leader does not have. It has told of the largest epoch
// up to our last one that it knows, and where that ends; the logs are the same up to there,
// or to where that epoch ends here (KIP-279).
func (r *Replica) truncateDiverging(asked fetcher.Partition, diverging *kmsg.FetchResponseTopicPartitionDivergingEpoch) error {
	offset := kafka.Offset(diverging.EndOffset)
	if _, ownEnd := r.Log().EndOffsetForEpoch(kafka.LeaderEpoch(diverging.Epoch)); ownEnd != kafka.UnknownOffset {
		offset = min(offset, ownEnd)
	}
	if end := r.Log().LogEndOffset(); offset < 0 || offset >= end { // To cut nothing would have us ask the same again, without a pause.
		return kafka.Errorf(kerr.InvalidRequest, "the leader of %v says that its log diverges at offset %d, and ours ends at %d", r.TopicPartition(), offset, end)
	}
	log := r.manager.options.Logger
	if highWatermark := r.Log().HighWatermark(); offset < highWatermark {
		log.Warn("Truncating committed records: a leader was elected that does not have them", "partition", r.TopicPartition().String(),
			"offset", int64(offset), "highWatermark", int64(highWatermark), "leader.epoch", int32(asked.LeaderEpoch))
	} else {
		log.Info("Truncating records that were never committed", "partition", r.TopicPartition().String(),
			"offset", int64(offset), "logEndOffset", int64(r.Log().LogEndOffset()), "leader.epoch", int32(asked.LeaderEpoch))
	}
	return r.write(func(l *storage.Log) error { return l.TruncateAsFollower(offset, asked.LeaderEpoch) })
}

// beginAnew has the log begin where the leader's does, if that has no record that follows
// ours: they were deleted there.
func (r *Replica) beginAnew(asked fetcher.Partition, leaderStart kafka.Offset) error {
	start, end := r.Log().LogStartOffset(), r.Log().LogEndOffset()
	if leaderStart <= end && start < end {
		return kafka.Errorf(kerr.OffsetOutOfRange, "the leader of %v has no offset %d, although its log starts at %d",
			r.TopicPartition(), asked.LogEndOffset, leaderStart)
	}
	r.manager.options.Logger.Info("Log begins anew where the leader's does", "partition", r.TopicPartition().String(),
		"offset", int64(leaderStart), "logEndOffset", int64(end))
	return r.write(func(l *storage.Log) error { return l.RestartAsFollower(leaderStart, asked.LeaderEpoch) })
}
