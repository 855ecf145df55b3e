package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// A diskless partition that has lost all its replicas gets a leader with an empty log. That leader continues the tier
// with the batches from the journal, before it serves requests. If the journal or the newest restore point shows that
// the partition had more records than it can recover, it waits for the operator.
//
// The cleanup finds the objects of these batches unused in the meantime, but it does not delete them. It waits for a
// restore point that begins later (see sightings), and no backup can succeed before the leader serves requests. The
// cleanup then still needs a second round, in which the leader reports the references again.

// lostPartitions lets the recovering leaders of a broker share their passes over the journal, because a lost disk
// affects many partitions at once.
type lostPartitions struct {
	// turn is held while the journal is summarized, and guards pending.
	turn *semaphore.Weighted
	// pending holds the last summary for each leader that has not taken it yet.
	pending map[lostLeader]*lostSummary
}

type lostLeader struct {
	replica *replica.Replica
	epoch   kafka.LeaderEpoch
}

// lostSummary describes the entries of all partitions that awaited their recovery at one time.
type lostSummary struct {
	summaries map[partitionID]*journal.Summary
	// cuts holds the partitions of the newest restore point, which began at pointStarted.
	cuts         map[partitionID]tiering.CutPartition
	pointStarted time.Time
	// unusable lists the keys of the journal's unreadable objects, which may have entries of any partition.
	unusable []string
	// objects lists the objects of the journal that have these entries, oldest first.
	objects []objstore.Object
	replays *replayQueue
}

// recoverLostPartition appends the batches from the journal to the log of a recovering leader. It returns the latest
// time at which the partition is known to have had no further committed records, or zero. It can be repeated.
func (s *Service) recoverLostPartition(
	ctx context.Context, r *replica.Replica, epoch kafka.LeaderEpoch,
) (completeAt time.Time, _ error) {
	log, id := r.Log(), idOf(r)
	// Without periodic backups there is no journal, but there can be restore points.
	if !s.mayWriteDiskless() || !s.isDiskless(r.TopicPartition().Topic) || log.LastEpoch() >= epoch {
		return time.Time{}, nil
	}
	lost, err := s.summaryFor(ctx, lostLeader{r, epoch})
	if err != nil {
		return time.Time{}, err
	}
	tail, completeAt := lost.tailOf(id, log)
	missing := lost.describeMissing(id, tail)
	if missing != "" && !s.opts.Config().Backup.SkipDamaged {
		return time.Time{}, fmt.Errorf("the partition has lost all replicas, and stays offline because it cannot "+
			"recover %s; repair the store, or restore the cluster with 'moldau restore'; to give up these records, "+
			"restart broker %d with moldau.restore.skip.damaged=true", missing, s.opts.NodeID)
	}
	// Append all batches at once. A leader that is interrupted with a part of them would not recover the others.
	var batches []byte
	err = s.replay(ctx, lost.replays, lost.objects, &tailReplay{
		id: id, tail: tail, next: tail.Start,
		apply: func(next []byte) error {
			batches = append(batches, next...)
			return nil
		},
	})
	if err == nil {
		err = finishTail(ctx, r, epoch, tail, batches)
	}
	if err != nil {
		return time.Time{}, err
	}
	if tail.Start < tail.End {
		s.opts.Logger.Info("Recovered the records of a diskless partition from the journal",
			"partition", r.TopicPartition().String(), "from", int64(tail.Start), "to", int64(tail.End))
	}
	if missing != "" {
		s.opts.Logger.Error("A diskless partition drops records, because moldau.restore.skip.damaged is set",
			"partition", r.TopicPartition().String(), "missing", missing)
	}
	return completeAt, nil
}

// tailOf returns the continuation of a log that ends with the tier, and the time that recoverLostPartition returns.
func (l *lostSummary) tailOf(id partitionID, log *storage.Log) (tail journal.Tail, completeAt time.Time) {
	base := journal.Base{End: log.LogEndOffset(), LeaderEpoch: log.LastEpoch(), LastEpoch: max(log.LastEpoch(), 0)}
	summary, newestEpoch := l.summaries[id], base.LeaderEpoch
	if summary != nil && summary.LeaderEpoch() >= newestEpoch {
		newestEpoch = summary.LeaderEpoch()
	} else {
		summary = nil // The tier has the records of a later leader.
	}
	cut := l.cuts[id]
	if cut.LeaderEpoch < newestEpoch {
		cut = tiering.CutPartition{} // A later leader may have given up the records of the point.
	}
	if cut.LogStart > base.End {
		base = journal.Base{End: cut.LogStart, LeaderEpoch: kafka.NoLeaderEpoch}
	}
	tail = journal.Tail{Start: base.End, End: base.End}
	if summary != nil {
		tail = summary.Tail(base)
		completeAt = summary.CompleteAt(tail.End)
	}
	if cut.End > 0 && cut.End <= tail.End && l.pointStarted.After(completeAt) {
		completeAt = l.pointStarted
	}
	// The cleanup deletes the entries that precede the point, so only the point may know these offsets.
	tail.LogStart = max(tail.LogStart, cut.LogStart)
	tail.KnownEnd = max(tail.KnownEnd, cut.End)
	return tail, completeAt
}

// describeMissing names the records that a partition may lack after a tail. It returns "" if there are none.
func (l *lostSummary) describeMissing(id partitionID, tail journal.Tail) string {
	gap := describeGap(tail)
	switch {
	case gap != "" && !tail.HasDiverged && tail.End < l.cuts[id].End:
		return fmt.Sprintf("offsets %d to %d, because %s lacks the segments of the newest restore point",
			tail.End, tail.KnownEnd-1, kafka.RemoteLogMetadataTopic)
	case gap == "" && len(l.unusable) > 0:
		return "any records in the unreadable objects " + abbreviate(l.unusable)
	}
	return gap
}

// summaryFor returns the result of a journal scan that started after the partition began to wait for recovery.
func (s *Service) summaryFor(ctx context.Context, leader lostLeader) (*lostSummary, error) {
	if err := s.lost.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.lost.turn.Release(1)
	if s.lost.pending[leader] == nil {
		lost := &lostSummary{summaries: map[partitionID]*journal.Summary{}, replays: newReplayQueue()}
		pending, wanted := map[lostLeader]*lostSummary{leader: lost}, map[partitionID]bool{idOf(leader.replica): true}
		for _, r := range s.opts.Replicas.Replicas() {
			if _, epoch, _ := r.Leadership(); r.AwaitsRecovery() {
				pending[lostLeader{r, epoch}] = lost
				wanted[idOf(r)] = true
			}
		}
		if err := s.summarize(ctx, lost, wanted); err != nil {
			return nil, err
		}
		s.lost.pending = pending
	}
	defer delete(s.lost.pending, leader)
	return s.lost.pending[leader], nil
}

// summarize adds this cluster's entries of the wanted partitions, and its newest restore point, to a summary.
func (s *Service) summarize(ctx context.Context, lost *lostSummary, wanted map[partitionID]bool) error {
	// The wrong store would seem to have an empty journal.
	if err := s.opts.Tier.ConfirmOwner(ctx); err != nil {
		return err
	}
	listed, err := s.listJournal(ctx)
	if err != nil {
		return err
	}
	stored, err := listStoredObjects(ctx, s.opts.Tier.Store())
	if err != nil {
		return err
	}
	self := s.journalCluster(s.opts.Replicas.Image().Restore())
	lost.unusable, err = s.readJournal(ctx, listed, func(object objstore.Object, o *journal.Object) error {
		isNeeded := false
		for _, e := range o.Entries {
			id := partitionID{e.TopicID, e.Partition.Partition}
			if !wanted[id] || o.Cluster != self {
				continue
			}
			if lost.summaries[id] == nil {
				lost.summaries[id] = new(journal.Summary)
			}
			lost.summaries[id].Add(&e, func(b record.Batch) bool { return stored.has(ctx, b.Location()) })
			lost.summaries[id].AddTime(&e, time.UnixMilli(o.TimeMs))
			isNeeded = true
		}
		if isNeeded {
			lost.objects = append(lost.objects, object)
		}
		return stored.err
	})
	if err != nil {
		return err
	}
	// Read the point last, so that it is at least as new as the one for which the cleanup has deleted entries.
	return s.addNewestPoint(ctx, lost)
}

// addNewestPoint adds the newest intact restore point that this cluster has created, or was restored from.
func (s *Service) addNewestPoint(ctx context.Context, lost *lostSummary) error {
	if err := s.opts.Catalog.Refresh(ctx); err != nil {
		return err
	}
	restoredFrom := s.opts.Replicas.Image().Restore().Point
	for _, p := range s.opts.Catalog.Points() {
		var c *content
		err := p.Damage
		if err == nil {
			switch {
			case p.Manifest == nil, p.Manifest.ClusterID != s.opts.ClusterID && p.ID != restoredFrom:
				continue
			}
			c, err = readContent(ctx, s.opts.Catalog, p.Manifest)
		}
		if errors.Is(err, restorepoint.ErrDamaged) {
			s.opts.Logger.Warn("Checking recovered partitions against an older restore point", "error", err)
			continue
		} else if err != nil {
			return err
		}
		lost.cuts = indexPartitions(c.partitions)
		lost.pointStarted = p.Started
		break
	}
	return nil
}
