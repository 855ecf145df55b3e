package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/base/wakeup"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

const (
	// journalObjectBytes is the size at which a broker begins another object of the journal.
	journalObjectBytes = 4 << 20
	// finalJournalTimeout limits how long the journal delays a shutdown.
	finalJournalTimeout = 2 * time.Second
)

var errJournalDisabled = errors.New("no journal is written, so a restore cannot recover the newest records of " +
	"diskless topics: set moldau.backup.interval.ms above 0")

var errPointOverdue = errors.New("the journal needs a new restore point, so a restore may lack records of diskless " +
	"topics: run 'moldau backup create', which also shows why backups fail")

// errUnreadableLog names no partition, because users who may not describe the topic can see the status.
var errUnreadableLog = errors.New("a partition cannot be read for the journal: the log of the broker names it")

// journalWriter is the state with which a broker writes the journal.
type journalWriter struct {
	// wake starts a round before its time. It has capacity 1.
	wake wakeup.Signal
	// point describes the newest restore point. It is never nil.
	point atomic.Pointer[pointBases]
	// behindSinceMs is the Unix time at which a round found the first batches that are not written yet, or 0.
	behindSinceMs atomic.Int64
	failure       atomic.Pointer[error]
	// pointWaitMs is the longest time for which a partition has needed a restore point, as of the last check.
	pointWaitMs atomic.Int64

	// turn is held during a round, and guards the fields below.
	turn *semaphore.Weighted
	// cursors has the journaled replicas, including the followers. It is nil before the first round.
	cursors map[*replica.Replica]*cursor
	// process and sequence make the keys of the objects unique.
	process  kafka.UUID
	sequence int64
}

func newJournalWriter() *journalWriter {
	w := &journalWriter{wake: wakeup.NewSignal(), turn: semaphore.NewWeighted(1), process: kafka.NewUUID()}
	w.point.Store(&pointBases{})
	return w
}

func (s *Service) journalInterval() time.Duration {
	return s.opts.Config().Store.Diskless.JournalInterval
}

// runJournal writes the journal periodically until ctx is done.
func (s *Service) runJournal(ctx context.Context) {
	for s.writer.turn.Acquire(ctx, 1) == nil {
		due := time.After(s.journalInterval())
		_ = s.writeRoundLocked(ctx, false) // JournalStatus reports the error.
		s.writer.turn.Release(1)
		select {
		case <-due:
		case <-s.writer.wake:
		case <-ctx.Done():
			return
		}
	}
}

// FinishJournal writes the last committed batches of a broker that is shutting down. It only logs a failure.
func (s *Service) FinishJournal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, finalJournalTimeout)
	defer cancel()
	if s.writer.turn.Acquire(ctx, 1) == nil {
		defer s.writer.turn.Release(1)
		_ = s.writeRoundLocked(ctx, true)
	}
	return nil
}

// FlushJournal implements tiering.Journal.
func (s *Service) FlushJournal(ctx context.Context, r *replica.Replica, end kafka.Offset) error {
	if !r.Log().Config().Tier.Diskless && !hasReferences(r) {
		return nil
	}
	if err := s.writer.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.writer.turn.Release(1)
	_, epoch, _ := r.Leadership()
	isWritten := func() bool {
		c := s.writer.cursors[r]
		return c != nil && c.leaderEpoch == epoch && c.next >= end
	}
	if isWritten() {
		return nil
	}
	err := s.writeRoundLocked(ctx, false)
	if isWritten() || s.writer.cursors[r] == nil {
		return nil
	}
	return cmp.Or(err, storage.ErrLogChanged)
}

// JournalStatus sets the fields of a status that describe the journal.
func (s *Service) JournalStatus(status *storetag.DisklessStatus) {
	status.JournalLagMs = s.writer.pointWaitMs.Load() // A restore cannot use the journal of such a partition.
	if since := s.writer.behindSinceMs.Load(); since != 0 {
		status.JournalLagMs = max(time.Now().UnixMilli()-since, status.JournalLagMs)
	}
	if failure := s.writer.failure.Load(); failure != nil {
		status.JournalError = (*failure).Error()
	} else if c := s.opts.Config(); c.Backup.Interval == 0 && !c.Store.ReadOnly && s.hasDisklessTopics() {
		status.JournalError = errJournalDisabled.Error()
	} else if s.isPointOverdue() {
		status.JournalError = errPointOverdue.Error()
	}
}

func hasReferences(r *replica.Replica) bool {
	_, ok := r.Log().FirstReference()
	return ok
}

// isDiskless reports whether producers write references to a topic. A mirror writes ordinary batches.
func (s *Service) isDiskless(topic string) bool {
	return s.opts.TopicConfig(topic).Tier.Diskless && !s.opts.Replicas.Image().MirroredTopic(topic).State.IsReadOnly()
}

func (s *Service) hasDisklessTopics() bool {
	for t := range s.opts.Replicas.Image().Topics() {
		if s.isDiskless(t.Name) {
			return true
		}
	}
	return false
}

func (s *Service) writesJournal() bool {
	return s.opts.Config().Backup.Interval > 0 && s.mayWriteDiskless()
}

// mayWriteDiskless reports whether this broker supports diskless topics, and may write to the store.
func (s *Service) mayWriteDiskless() bool {
	return s.opts.SupportsDiskless && !s.opts.Config().Store.ReadOnly
}

// journaledReplicasLocked returns the replicas of the diskless topics, and that of _schemas, without which their
// records could not be decoded. A topic that is no longer diskless remains until its references have left the disk.
func (s *Service) journaledReplicasLocked() []*replica.Replica {
	if !s.writesJournal() {
		return nil
	}
	hasDiskless := s.hasDisklessTopics()
	if !hasDiskless && len(s.writer.cursors) == 0 {
		return nil
	}
	return slices.DeleteFunc(s.opts.Replicas.Replicas(), func(r *replica.Replica) bool {
		switch tp := r.TopicPartition(); {
		case r.Log().Offline() != nil, s.opts.Replicas.Image().MirroredTopic(tp.Topic).State.IsReadOnly():
			return true
		case tp == schemasPartition:
			return !hasDiskless || IsRestoring(s.opts.Replicas.Image(), s.opts.Config())
		default:
			return !s.isDiskless(tp.Topic) && (s.writer.cursors[r] == nil || !hasReferences(r))
		}
	})
}

// updateCursorsLocked adds the cursors of newly journaled replicas, and removes the obsolete ones.
func (s *Service) updateCursorsLocked() {
	old, current := s.writer.cursors, map[*replica.Replica]*cursor{}
	for _, r := range s.journaledReplicasLocked() {
		current[r] = old[r]
		if current[r] == nil {
			current[r] = s.newCursor(r, old == nil)
		}
	}
	for r, c := range old {
		if current[r] == nil && c.unsubscribe != nil {
			c.unsubscribe()
		}
	}
	s.writer.cursors = current
}

func (s *Service) newCursor(r *replica.Replica, isFirstRound bool) *cursor {
	c := &cursor{replica: r, leaderEpoch: kafka.NoLeaderEpoch}
	if r.TopicPartition() == schemasPartition {
		// Write a schema at once, so that it is in the journal before the records of other brokers that use it.
		c.unsubscribe = r.OnHighWatermark(func(kafka.Offset) { s.writer.wake.Notify() })
	} else if !isFirstRound {
		c.gapEnd = s.tierEnd(r) // The topic may not have been diskless until now.
	}
	return c
}

// tierEnd returns the first offset of a replica that is not known to be uploaded.
func (s *Service) tierEnd(r *replica.Replica) (end kafka.Offset) {
	if r.Log().IsTiered() {
		if uploaded, ok := s.opts.Tier.End(r); ok {
			end = uploaded
		}
	}
	return max(end, r.Log().LocalLogStartOffset())
}

// writeRoundLocked brings the journal up to the high watermarks, and records the result for JournalStatus.
func (s *Service) writeRoundLocked(ctx context.Context, isFinal bool) error {
	s.updateCursorsLocked()
	round := journalRound{service: s, advanced: map[*cursor]cursor{}, readAfter: time.Now()}
	err := round.run(ctx, isFinal)
	switch {
	case err == nil:
		s.writer.behindSinceMs.Store(0)
		s.writer.failure.Store(nil)
	case errors.Is(ctx.Err(), context.Canceled):
	case s.writer.failure.Swap(&err) == nil:
		s.opts.Logger.Warn("Cannot write the journal, so a restore would lack the newest records of diskless topics",
			"error", err, "hint", "'moldau store status' shows the state")
	}
	return err
}

// journalRound collects the entries of the next object of the journal.
type journalRound struct {
	service *Service
	entries []journal.Entry
	size    int
	// readAfter is a time before the entries were read.
	readAfter time.Time
	// advanced holds the values that the cursors get when the entries are stored.
	advanced map[*cursor]cursor
}

func (r *journalRound) run(ctx context.Context, isFinal bool) error {
	var readErr error // A damaged log must not stop the journal of the others.
	for _, c := range r.service.writer.cursors {
		if !c.isDue(isFinal) {
			continue
		}
		for working, end := *c, c.replica.Log().HighWatermark(); ; {
			e, err := working.read(r.service.tierEnd(c.replica), end,
				r.service.writer.point.Load().bases[idOf(c.replica)])
			if err != nil {
				readErr = errUnreadableLog
				r.markUnreadable(c, err)
			}
			if e == nil {
				break
			}
			r.advanced[c] = working
			if err := r.add(ctx, e); err != nil {
				return err
			}
		}
	}
	return cmp.Or(r.store(ctx), readErr)
}

// markUnreadable records that the log of a cursor cannot be read. It logs that once until the cursor advances.
func (r *journalRound) markUnreadable(c *cursor, err error) {
	r.markBehind()
	if !c.isUnreadable {
		r.service.opts.Logger.Warn("Cannot read a partition for the journal",
			"partition", c.replica.TopicPartition().String(), "error", err)
	}
	c.isUnreadable = true
}

func (r *journalRound) markBehind() {
	r.service.writer.behindSinceMs.CompareAndSwap(0, time.Now().UnixMilli())
}

// add collects an entry, and stores the object if it is full.
func (r *journalRound) add(ctx context.Context, e *journal.Entry) error {
	const overhead = 100
	r.entries = append(r.entries, *e)
	r.size = r.size + overhead + len(e.Topic) + len(e.Batches)
	if r.size < journalObjectBytes {
		return nil
	}
	return r.store(ctx)
}

// store writes the collected entries. Every attempt has a new key, because repeated entries do no harm.
func (r *journalRound) store(ctx context.Context) error {
	if len(r.entries) == 0 {
		return nil
	}
	r.markBehind()
	ctx, cancel := context.WithTimeout(ctx, r.service.opts.Config().Store.Diskless.UploadTimeout)
	defer cancel()
	image := r.service.opts.Replicas.Image()
	object := journal.Object{
		Cluster: r.service.journalCluster(image.Restore()), Broker: r.service.opts.NodeID,
		TimeMs:         r.readAfter.UnixMilli(),
		NextProducerID: image.NextProducerID(), Entries: r.entries,
	}
	r.service.writer.sequence++
	key := fmt.Sprintf("%s%d-%x-%012d", journal.Prefix,
		r.service.opts.NodeID, r.service.writer.process[:8], r.service.writer.sequence)
	err := r.service.opts.Tier.CheckWritable()
	if err != nil && IsRestoring(image, r.service.opts.Config()) {
		err = r.service.opts.Tier.ConfirmOwner(ctx) // Another broker has just taken over the store.
	}
	if err == nil {
		data := object.Encode()
		err = r.service.opts.Tier.Store().Create(ctx, key, bytes.NewReader(data), int64(len(data)))
	}
	if err == nil {
		err = r.service.opts.Tier.ConfirmUpload(ctx)
	}
	if err != nil {
		return fmt.Errorf("write the journal: %w", err)
	}
	for c, value := range r.advanced {
		*c = value
	}
	clear(r.advanced)
	r.entries = nil
	r.size = 0
	r.readAfter = time.Now()
	return nil
}

func (s *Service) journalCluster(state metadata.Restore) journal.Cluster {
	return journal.Cluster{ID: s.opts.ClusterID, RestoredFrom: state.Point, RestoredMs: state.StartedMs}
}
