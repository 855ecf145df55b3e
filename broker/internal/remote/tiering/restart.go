package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/remote/tiering/remoteread"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// This file lets a replica continue its log after records that only the tier has.

// followerBackoff is the delay before a follower fetches again after it could not start from the tier.
const followerBackoff = time.Second

// StartFollower implements replica.Tier.
func (m *Manager) StartFollower(r *replica.Replica, leader kafka.NodeID, epoch kafka.LeaderEpoch, done func()) {
	m.spawn(func() {
		defer done()
		p := m.partitionOf(r)
		f := follower{partition: p, leader: leader, epoch: epoch}
		err := m.followerStarts.Do(m.ctx, func() error { return f.start(m.ctx) })
		r.Stats().RemoteFollowerStart.Record(0, err)
		if _, current, _ := r.Leadership(); err != nil && current == epoch && m.ctx.Err() == nil {
			m.opts.Logger.Warn("Cannot start a follower after the records that its leader has offloaded, retrying",
				"partition", p.id.String(), "leader", int32(leader), "error", err)
			_ = pause.For(m.ctx, followerBackoff) // An early end only means that the Manager is closing.
		}
	})
}

// follower is one attempt of a replica to skip the records that its leader has offloaded.
type follower struct {
	*partition
	leader kafka.NodeID
	epoch  kafka.LeaderEpoch
}

func (f follower) start(ctx context.Context) error {
	start, _, err := f.listOffset(ctx, replica.EarliestTimestamp)
	if err != nil {
		return err
	}
	// The leader may have compacted its disk up to the end of the tier, and removed markers that the producer state at
	// an earlier offset still expects.
	query := replica.EarliestLocalTimestamp
	if f.m.settings().StartAtTierEnd || f.replica.Log().Config().Cleanup.Compact || f.view().CleanedEnd > 0 {
		query = replica.EarliestPendingUpload
	}
	target, epoch, err := f.listOffset(ctx, query)
	if err != nil {
		return err
	}
	if target < 0 {
		return errors.New("the leader does not know the end of the tier yet")
	}
	o := storage.Offloaded{Start: start, End: target}
	if start < target {
		if o, err = f.describeOffloaded(ctx, o, epoch); err != nil {
			return err
		}
	}
	f.m.opts.Logger.Info("Starting a follower after the records in the object store",
		"partition", f.id.String(), "logStartOffset", int64(o.Start), "offset", int64(o.End))
	return f.replica.ChangeLog(func(l *storage.Log) error { return l.RestartAfter(o, f.epoch) })
}

// describeOffloaded completes o from the tier. It may raise o.End to the end of a remote segment. epoch is the leader
// epoch of offset o.End in the leader's log.
func (f follower) describeOffloaded(
	ctx context.Context, o storage.Offloaded, epoch kafka.LeaderEpoch,
) (_ storage.Offloaded, err error) {
	if epoch > 0 {
		previous, end, err := f.epochEnd(ctx, epoch-1)
		if err != nil {
			return o, err
		}
		if end >= o.End {
			epoch = previous
		}
	}
	if err := f.m.meta.Sync(ctx, f.id); err != nil {
		return o, err
	}
	// A segment with the leader's epoch at one offset also has the leader's records at all lower offsets.
	segments := f.m.segments(f.id)
	matching := slices.DeleteFunc(slices.Clone(segments), func(s *remotemeta.Segment) bool {
		return s.State != remotemeta.CopyFinished || o.End <= s.Start || o.End > s.End || s.EpochAt(o.End-1) != epoch
	})
	if len(matching) == 0 {
		return o, fmt.Errorf("%w for offset %d in leader epoch %d", remoteread.ErrGap, o.End-1, epoch)
	}
	last := slices.MinFunc(matching, func(a, b *remotemeta.Segment) int { return cmp.Compare(a.End, b.End) })
	if last.End > o.End {
		lastEpoch := last.EpochAt(last.End - 1)
		found, end, err := f.epochEnd(ctx, lastEpoch)
		if err != nil {
			return o, err
		}
		if found == lastEpoch && end >= last.End {
			o.End = last.End
		}
	}
	if o.Epochs, err = f.historyOf(ctx, last); err != nil {
		return o, err
	}
	o.Producers, err = f.producersAt(ctx, remotemeta.NewView(segments, o.Epochs), last, o.End)
	return o, err
}

func (p *partition) historyOf(ctx context.Context, s *remotemeta.Segment) ([]leaderepoch.Entry, error) {
	remote, err := p.m.cache.Open(ctx, p.id, s)
	if err != nil {
		return nil, err
	}
	return remote.History(ctx)
}

// producersAt returns the producer snapshot at an offset in a remote segment. A segment has only the snapshot at its
// end. The offset is lower if an unclean election has removed the segment's last records from the log. The snapshot is
// then built from that of an earlier segment.
func (p *partition) producersAt(
	ctx context.Context, view *remotemeta.View, s *remotemeta.Segment, offset kafka.Offset,
) ([]byte, error) {
	remote, err := p.m.cache.Open(ctx, p.id, s)
	if err != nil {
		return nil, err
	}
	if offset == s.End {
		return remote.Producers(ctx)
	}
	state := producerstate.New(p.replica.TopicPartition(), nil)
	if previous, ok := view.At(s.Start - 1); ok {
		snapshot, err := p.producersAt(ctx, view, previous.Segment, s.Start)
		if err != nil {
			return nil, err
		}
		if state, err = producerstate.FromSnapshot(p.replica.TopicPartition(), nil, snapshot, 0); err != nil {
			return nil, err
		}
	}
	replication := remoteread.Purpose{Kind: admission.Download, IsUrgent: true}
	err = remote.Batches(ctx, replication, s.Start, offset, func(b record.Batch) (bool, error) {
		_, err := state.Replay(b)
		return true, err
	})
	return state.Snapshot(), err
}

func (f follower) listOffset(ctx context.Context, timestamp int64) (kafka.Offset, kafka.LeaderEpoch, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(f.m.opts.NodeID)
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: f.id.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
		{Partition: f.id.Partition, CurrentLeaderEpoch: int32(f.epoch), Timestamp: timestamp},
	}}}
	resp, err := f.m.brokers.Do(ctx, f.leader, req)
	if err != nil {
		return 0, 0, err
	}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			return kafka.Offset(p.Offset), kafka.LeaderEpoch(p.LeaderEpoch), kerr.ErrorForCode(p.ErrorCode)
		}
	}
	return 0, 0, kerr.UnknownServerError
}

// epochEnd returns the leader's largest epoch that is not above the given one, and its end offset.
func (f follower) epochEnd(ctx context.Context, epoch kafka.LeaderEpoch) (kafka.LeaderEpoch, kafka.Offset, error) {
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(f.m.opts.NodeID)
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic: f.id.Topic,
		Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{
			{Partition: f.id.Partition, CurrentLeaderEpoch: int32(f.epoch), LeaderEpoch: int32(epoch)},
		},
	}}
	resp, err := f.m.brokers.Do(ctx, f.leader, req)
	if err != nil {
		return 0, 0, err
	}
	for _, t := range resp.(*kmsg.OffsetForLeaderEpochResponse).Topics {
		for _, p := range t.Partitions {
			return kafka.LeaderEpoch(p.LeaderEpoch), kafka.Offset(p.EndOffset), kerr.ErrorForCode(p.ErrorCode)
		}
	}
	return 0, 0, kerr.UnknownServerError
}

// recoverLeader lets a leader without records take over those in the tier, and then ends its recovery. It can be
// repeated after a failure or a crash.
//
// Differs from Kafka: after all replicas of a tiered partition were lost, the log continues at the end of the tier.
// Kafka starts again at offset 0, and deletes the remote segments.
func (t *term) recoverLeader(ctx context.Context) error {
	o, err := t.offloadedRecords(ctx)
	if err != nil {
		return err
	}
	formerEnd := t.replica.Log().LogEndOffset()
	err = t.replica.ChangeLog(func(l *storage.Log) error {
		if l.Size() == 0 && o.End > l.LogEndOffset() {
			t.m.opts.Logger.Info("Continuing an empty log after its records in the object store",
				"partition", t.id.String(), "logStartOffset", int64(o.Start), "offset", int64(o.End))
			return l.RestartAfter(o, t.epoch)
		}
		return nil
	})
	if err != nil {
		return err
	}
	running, err := t.m.opts.Journal.ReplayJournal(ctx, t.replica, t.epoch)
	if err != nil {
		return err
	}
	t.reportLostReferences(formerEnd)
	var epochStart kafka.Offset
	err = t.replica.ChangeLog(func(l *storage.Log) (err error) {
		lead, mirrored := l.Lead, t.m.opts.Replicas.Image().MirroredTopic(t.id.Topic)
		if !mirrored.AppendsLocally() {
			lead = l.LeadMirror // The source's batches have lower epochs.
		}
		if epochStart, err = lead(t.epoch); err != nil {
			return err
		}
		return t.abortOpenTransactions(ctx, l, running)
	})
	if err == nil {
		t.replica.EndRecovery(t.epoch, epochStart)
	}
	return err
}

// reportLostReferences logs that a diskless partition has, or may have, lost all its replicas. formerEnd is the end of
// its log before the recovery.
func (t *term) reportLostReferences(formerEnd kafka.Offset) {
	const hint = "give diskless topics three replicas, because the journal lacks their last seconds, and needs " +
		"periodic backups"
	switch log := t.replica.Log(); {
	case !log.Config().Tier.Diskless, t.m.opts.Replicas.Image().Restore().Stage == metadata.RestoreHasTopics:
	case formerEnd < log.LogEndOffset():
		t.m.opts.Logger.Error("A diskless partition has no replica with references; any records from this offset on "+
			"are lost, and their offsets will be used again",
			"partition", t.id.String(), "offset", int64(log.LogEndOffset()), "hint", hint)
	case formerEnd == 0:
		t.m.opts.Logger.Warn("A diskless partition has no replica with references; if it had records, they are lost",
			"partition", t.id.String(), "hint", hint)
	}
}

// offloadedRecords describes the records that the tier has, so that an empty log can continue after them. With
// moldau.restore.skip.damaged, it leaves out the last segments if their indexes are missing or damaged.
func (t *term) offloadedRecords(ctx context.Context) (o storage.Offloaded, _ error) {
	segments := slices.Clone(t.m.segments(t.id))
	for _, s := range segments {
		o.Start = max(o.Start, s.Extras().LogStart)
	}
	o.End = o.Start
	segments = slices.DeleteFunc(segments, func(s *remotemeta.Segment) bool {
		return s.State != remotemeta.CopyFinished
	})
	sorts.SortStableFunc(segments, func(a, b *remotemeta.Segment) int { // The newest comes first.
		return cmp.Or(cmp.Compare(b.EpochAt(b.End-1), a.EpochAt(a.End-1)), cmp.Compare(b.End, a.End))
	})
	log, limit := t.replica.Log(), kafka.Offset(math.MaxInt64)
	for _, last := range segments {
		if last.End > limit {
			continue // It may end with records that an unclean election has removed.
		}
		if last.End <= max(o.Start, log.LogEndOffset()) {
			break
		}
		err := t.m.followerStarts.Do(ctx, func() (err error) {
			if o.Epochs, err = t.historyOf(ctx, last); err == nil {
				o.Producers, err = t.producersAt(ctx, nil, last, last.End)
			}
			return err
		})
		switch {
		case err == nil:
			// The next step of the maintenance raises the log start offset to the first segment.
			o.End = last.End
			o.Start = max(o.Start, log.LogStartOffset())
			if len(o.Epochs) > 0 {
				o.Start = max(o.Start, o.Epochs[0].StartOffset)
			}
			return o, nil
		case !remoteread.IsDamage(err):
			return o, err
		case !t.m.opts.Config().Backup.SkipDamaged:
			return o, fmt.Errorf("%w; repair the object, or give up its records with "+
				"moldau.restore.skip.damaged=true (in a restore, 'moldau restore --skip-damaged')", err)
		}
		if err := t.m.checkSameStore(ctx); err != nil {
			return o, err
		}
		limit = last.Start
		t.m.opts.Logger.Warn("Dropping the last segment of a partition, because it is missing or damaged",
			"partition", t.id.String(), "startOffset", int64(last.Start), "endOffset", int64(last.End), "error", err)
	}
	return storage.Offloaded{Start: o.Start, End: o.Start}, nil
}

// abortOpenTransactions durably aborts the open transactions of a recovered log, except those of the running producers.
// Their coordinators will send no markers, because those were lost with the rest of the log.
func (t *term) abortOpenTransactions(ctx context.Context, l *storage.Log, running []kafka.ProducerID) error {
	if t.m.opts.Replicas.Image().MirroredTopic(t.id.Topic).State.IsReadOnly() {
		return nil // The mirror copies the lost markers again.
	}
	hasEnded := func(p producerstate.Entry) bool { return !slices.Contains(running, p.ProducerID) }
	if err := l.AbortTransactions(hasEnded, t.epoch, time.Now().UnixMilli()); err != nil {
		return err
	}
	return l.Flush(ctx, l.LogEndOffset())
}
