package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
)

// tailReplay is the progress of the replay of one partition.
type tailReplay struct {
	id   partitionID
	tail journal.Tail
	next kafka.Offset
	// apply receives the batches in their order.
	apply func(batches []byte) error
	err   error
}

func (r *tailReplay) hasEnded() bool { return r.err != nil || r.next >= r.tail.End }

// replayQueue lets the partitions of a broker share their passes over the journal. Each object has entries of many
// partitions, so separate passes would multiply the downloads.
type replayQueue struct {
	// turn is held during the passes.
	turn *semaphore.Weighted

	mu      sync.Mutex // mu guards waiting.
	waiting []*tailReplay
}

func newReplayQueue() *replayQueue { return &replayQueue{turn: semaphore.NewWeighted(1)} }

var errJournalChanged = errors.New("objects of the journal have disappeared during the restore, probably because " +
	"the old cluster is running and has a newer point: start again with new directories in log.dirs")

// replay applies the rest of a tail. All callers with the same queue must pass the same objects. If ctx ends,
// another caller may still apply the tail.
func (s *Service) replay(ctx context.Context, q *replayQueue, objects []objstore.Object, r *tailReplay) error {
	if r.hasEnded() {
		return nil
	}
	q.mu.Lock()
	q.waiting = append(q.waiting, r)
	q.mu.Unlock()
	if err := q.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer q.turn.Release(1)
	if r.hasEnded() {
		return r.err
	}
	open := map[partitionID][]*tailReplay{}
	q.mu.Lock()
	for _, other := range q.waiting {
		open[other.id] = append(open[other.id], other)
	}
	q.waiting = nil
	q.mu.Unlock()
	var err error
	// One pass suffices unless the object of a former leader has arrived late.
	for len(open) > 0 && err == nil {
		err = s.replayPass(ctx, objects, open)
	}
	for _, failed := range slices.Concat(slices.Collect(maps.Values(open))...) {
		failed.err = err
	}
	return r.err
}

// replayPass reads the journal once, and removes the replays that are complete or have failed from open.
func (s *Service) replayPass(ctx context.Context, objects []objstore.Object, open map[partitionID][]*tailReplay) error {
	stalled := errJournalChanged
	_, err := s.readJournal(ctx, objects, func(_ objstore.Object, o *journal.Object) error {
		for _, e := range o.Entries {
			id := partitionID{e.TopicID, e.Partition.Partition}
			for _, r := range open[id] {
				if batches, next := r.tail.Select(&e, r.next); next > r.next {
					r.err = r.apply(batches)
					r.next = next
					stalled = nil
				}
			}
			open[id] = slices.DeleteFunc(open[id], (*tailReplay).hasEnded)
			if len(open[id]) == 0 {
				delete(open, id)
			}
		}
		return nil
	})
	return cmp.Or(err, stalled)
}

// ReplayJournal implements tiering.Journal.
func (s *Service) ReplayJournal(
	ctx context.Context, r *replica.Replica, epoch kafka.LeaderEpoch,
) ([]kafka.ProducerID, error) {
	image, tp := s.opts.Replicas.Image(), r.TopicPartition()
	if image.Restore().Stage == metadata.RestoreHasTopics {
		return nil, s.replayAfterPoint(ctx, r, epoch, image.Restore())
	}
	completeAt, err := s.recoverLostPartition(ctx, r, epoch)
	if err != nil || image.MirroredTopic(tp.Topic).State.IsReadOnly() {
		return nil, err
	}
	return s.opts.Transactions.StillRunning(ctx, tp, r.Log().OpenTransactions(), completeAt)
}

// replayAfterPoint appends the batches that follow the restore point to the log of a restored partition.
func (s *Service) replayAfterPoint(
	ctx context.Context, r *replica.Replica, epoch kafka.LeaderEpoch, state metadata.Restore,
) error {
	if state.JournalUntilMs == 0 {
		return nil
	}
	c, err := s.read(ctx, state.Point)
	if err != nil {
		return err
	}
	plan, err := s.planJournal(ctx, c, state)
	if err != nil {
		return err
	}
	tail := plan.tails[idOf(r)]
	switch {
	case tail.End == 0, r.Log().LogEndOffset() < tail.Start && tail.LogStart < tail.Start:
		return nil // There is no tail, or moldau.restore.skip.damaged has dropped the records before it.
	}
	apply := func(batches []byte) error {
		return r.ChangeLog(func(l *storage.Log) error { return appendTail(l, epoch, tail, batches) })
	}
	err = s.replay(ctx, s.restoring.replays, plan.objects, &tailReplay{
		id: idOf(r), tail: tail, next: max(tail.Start, r.Log().LogEndOffset()), apply: apply,
	})
	if err != nil {
		return err
	}
	return finishTail(ctx, r, epoch, tail, nil)
}

// finishTail appends the last batches of a tail, if there are any, and makes the tail durable and committed.
func finishTail(
	ctx context.Context, r *replica.Replica, epoch kafka.LeaderEpoch, tail journal.Tail, last []byte,
) error {
	return r.ChangeLog(func(l *storage.Log) error {
		if err := appendTail(l, epoch, tail, last); err != nil {
			return err
		}
		l.SetHighWatermark(tail.End)
		return cmp.Or(l.Flush(ctx, l.LogEndOffset()), l.IncrementLogStartOffset(tail.LogStart), l.SyncLogStart())
	})
}

// appendTail appends batches of a tail to the log of a recovering leader. It first skips the deleted records.
func appendTail(l *storage.Log, epoch kafka.LeaderEpoch, tail journal.Tail, batches []byte) error {
	if start := tail.Start; l.LogEndOffset() < start {
		if len(batches) > 0 {
			start = min(start, record.Batch(batches).BaseOffset())
		}
		if err := l.RestartAsFollower(start, epoch); err != nil {
			return err
		}
	}
	if len(batches) == 0 {
		return nil
	}
	l.Follow(epoch) // The leader's own epoch must begin after the tail.
	if l.LastEpoch() > tail.LeaderEpoch {
		return nil // An earlier attempt has already aborted the open transactions.
	}
	_, err := l.AppendAsFollower(batches, epoch)
	return err
}

// schemasWithTail returns the partitions of _schemas with the records from the journal.
func (s *Service) schemasWithTail(ctx context.Context, c *content, image *metadata.Image) ([]copiedPartition, error) {
	if !s.leads(image, schemasPartition) {
		return c.schemas, nil
	}
	plan, err := s.planJournal(ctx, c, image.Restore())
	if err != nil {
		return nil, err
	}
	var first copiedPartition
	var others []copiedPartition
	for _, copied := range c.schemas {
		if copied.partition != schemasPartition.Partition {
			others = append(others, copied)
		} else if !plan.replacesSchemas {
			first.records = slices.Clone(copied.records)
		}
	}
	apply := func(batches []byte) (err error) {
		for b := range journal.Batches(batches) {
			err = cmp.Or(err, first.appendBatch(b))
		}
		return err
	}
	tail := plan.tails[schemasID]
	r := &tailReplay{id: schemasID, tail: tail, next: tail.Start, apply: apply}
	if err := s.replay(ctx, newReplayQueue(), plan.schemaObjects, r); err != nil {
		return nil, err
	}
	return append(others, first), nil
}
