package backup

import (
	"context"

	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/backup/journal"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
)

// A diskless partition that has lost all its replicas gets a leader with an empty log. That leader continues the tier
// with the batches from the journal, before it serves requests.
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
	// objects lists the objects of the journal that have these entries, oldest first.
	objects []objstore.Object
	replays *replayQueue
}

// recoverLostPartition appends the batches from the journal to the log of a recovering leader. It can be repeated.
func (s *Service) recoverLostPartition(ctx context.Context, r *replica.Replica, epoch kafka.LeaderEpoch) error {
	log, id := r.Log(), idOf(r)
	if !s.writesJournal() || !s.isDiskless(r.TopicPartition().Topic) || log.LastEpoch() >= epoch {
		return nil
	}
	lost, err := s.summaryFor(ctx, lostLeader{r, epoch})
	if err != nil || lost.summaries[id] == nil {
		return err
	}
	base := journal.Base{End: log.LogEndOffset(), LeaderEpoch: log.LastEpoch(), LastEpoch: max(log.LastEpoch(), 0)}
	tail := lost.summaries[id].Tail(base)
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
		return err
	}
	if tail.Start < tail.End {
		s.opts.Logger.Info("Recovered the records of a diskless partition from the journal",
			"partition", r.TopicPartition().String(), "from", int64(tail.Start), "to", int64(tail.End))
	}
	if gap := describeGap(tail); gap != "" {
		s.opts.Logger.Error("The journal cannot recover all records of a diskless partition",
			"partition", r.TopicPartition().String(), "missing", gap)
	}
	return nil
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
				pending[lostLeader{r, epoch}], wanted[idOf(r)] = lost, true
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

// summarize adds this cluster's entries of the wanted partitions to a summary.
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
	unusable, err := s.readJournal(ctx, listed, func(object objstore.Object, o *journal.Object) error {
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
			isNeeded = true
		}
		if isNeeded {
			lost.objects = append(lost.objects, object)
		}
		return stored.err
	})
	if len(unusable) > 0 {
		s.opts.Logger.Warn("Some objects of the journal are unreadable, so recovered partitions may lack records",
			"objects", abbreviate(unusable))
	}
	return err
}
