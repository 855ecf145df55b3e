package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// The journal is useful only after a restore point that has its partitions, and only until the next one. This file
// requests such points, and decides when the journal and the objects of diskless topics may be deleted.

// maxPointDoublings limits the time between two requested points to 128 intervals of the journal.
const maxPointDoublings = 7

// overduePointIntervals is the number of intervals of the journal after which the status reports a missing point. It
// covers the longest time between two requested points, and the backup itself.
const overduePointIntervals = 200

// RequestPoint asks the responsible broker for a restore point that is newer than the one with the given ID, which is
// empty if there is none. The broker may ignore the request, so the caller must repeat it.
var RequestPoint = rpc.Method[string, struct{}]{Name: "backup-request"}

// pointBases holds the diskless partitions of a restore point that this cluster's journal continues.
type pointBases struct {
	id    string
	bases map[partitionID]journal.Base
}

// runPointRequests requests restore points while the journal needs one, until ctx is done.
func (s *Service) runPointRequests(ctx context.Context) {
	var waits pointWaits
	for pause.For(ctx, s.journalInterval()) == nil {
		if err := s.requestPointIfNeeded(ctx, &waits); err != nil {
			s.opts.Logger.Debug("Cannot request a restore point for diskless topics; retrying", "error", err)
		}
		wasOverdue := s.isPointOverdue()
		s.writer.pointWaitMs.Store(waits.longest().Milliseconds())
		if s.isPointOverdue() && !wasOverdue {
			s.opts.Logger.Warn("A restore point for diskless topics is overdue", "error", errPointOverdue)
		}
	}
}

func (s *Service) isPointOverdue() bool {
	return s.writer.pointWaitMs.Load() > overduePointIntervals*s.journalInterval().Milliseconds()
}

// pointWaits holds the partitions that need a new restore point, with the time since which they do.
type pointWaits map[partitionID]time.Time

// update makes w hold the partitions of the cursors that do not continue the point.
func (w *pointWaits) update(led []cursor, point *pointBases) {
	current := pointWaits{}
	for _, c := range led {
		id := idOf(c.replica)
		if base, ok := point.bases[id]; !ok || !c.continues(base) {
			current[id] = cmp.Or((*w)[id], time.Now())
		}
	}
	*w = current
}

func (w *pointWaits) longest() (longest time.Duration) {
	for _, since := range *w {
		longest = max(longest, time.Since(since))
	}
	return longest
}

func (s *Service) requestPointIfNeeded(ctx context.Context, waits *pointWaits) error {
	led := s.ledCursors(ctx)
	image := s.opts.Metadata.Image()
	if len(led) == 0 || IsRestoring(image, s.opts.Config()) || s.opts.Tier.CheckWritable() != nil {
		clear(*waits)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	point, err := s.newestBases(ctx)
	if err != nil {
		waits.update(led, s.writer.point.Load())
		return err
	}
	waits.update(led, point)
	responsible := image.JobBroker()
	if len(*waits) == 0 || responsible == kafka.NoNode {
		return nil
	}
	ctx, cancel = context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	replies := peer.CallEach(ctx, s.brokers, []kafka.NodeID{responsible}, RequestPoint, point.id, s.RequestPoint)
	_, err = resultsOf(replies)
	return errors.Join(err, s.opts.Catalog.Refresh(ctx))
}

// ledCursors returns copies of the cursors of the diskless partitions that this broker leads.
func (s *Service) ledCursors(ctx context.Context) (led []cursor) {
	if s.writer.turn.Acquire(ctx, 1) != nil {
		return nil
	}
	defer s.writer.turn.Release(1)
	for r, c := range s.writer.cursors {
		if topic := r.TopicPartition().Topic; c.isDue(false) && s.isDiskless(topic) && !isApplicationState(topic) {
			led = append(led, *c)
		}
	}
	return led
}

// newestBases updates and returns journalWriter.point. A damaged point has no partitions.
func (s *Service) newestBases(ctx context.Context) (*pointBases, error) {
	m, point := s.opts.Catalog.Newest(), &pointBases{bases: map[partitionID]journal.Base{}}
	if m == nil {
		return point, nil
	}
	if known := s.writer.point.Load(); known.id == m.ID {
		return known, nil
	}
	point.id = m.ID
	c, err := readContent(ctx, s.opts.Catalog, m)
	if err != nil && !errors.Is(err, restorepoint.ErrDamaged) {
		return nil, err
	}
	if err == nil && (m.ClusterID == s.opts.ClusterID || m.ID == s.opts.Metadata.Image().Restore().Point) {
		topics := c.disklessTopics(s.opts.Config())
		point.bases = c.bases()
		maps.DeleteFunc(point.bases, func(id partitionID, _ journal.Base) bool { return !topics[id.topicID] })
	}
	s.writer.point.Store(point)
	return point, nil
}

// RequestPoint implements the method RequestPoint. Each point adds a segment to all active partitions, so the time
// between two points doubles with each one in the last hour.
func (s *Service) RequestPoint(ctx context.Context, newestID string) (none struct{}, _ error) {
	s.mu.Lock()
	isRunning, hasFailed, idle := s.running != nil, s.lastFailure != nil, time.Since(s.lastEnded)
	s.mu.Unlock()
	doublings := 0
	for _, p := range s.opts.Catalog.Points() {
		if time.Since(p.Started) < time.Hour {
			doublings++
		}
	}
	if hasFailed {
		doublings = max(doublings, maxPointDoublings-2)
	}
	if isRunning || idle < s.journalInterval()<<min(doublings, maxPointDoublings) {
		return none, nil
	}
	if err := s.opts.Catalog.Refresh(ctx); err != nil {
		return none, err
	}
	if m := s.opts.Catalog.Newest(); m != nil && m.ID != newestID {
		return none, nil
	}
	_, err := s.Start()
	return none, err
}

// sightings holds the ID of the last point that had begun when this broker first saw an object, by the object's key.
//
// An object of the journal has only committed batches, and an unused object of records gets no new batches. A point
// that begins later thus makes both obsolete. If a broker forgets its sightings, the objects only stay longer.
type sightings map[string]string

// keptUntilNextPoint returns a function that reports whether a restore may need an object that existed before this
// call. seen forgets the objects for which the function is not called.
func (s *Service) keptUntilNextPoint(ctx context.Context, seen *sightings) (func(objstore.Object) bool, error) {
	if s.opts.Config().Backup.Interval == 0 {
		return func(objstore.Object) bool { return false }, nil
	}
	if err := s.opts.Catalog.Refresh(ctx); err != nil {
		return nil, err
	}
	var begun, complete string
	if m := s.opts.Catalog.Newest(); m != nil && m.ClusterID == s.opts.ClusterID {
		complete = m.ID
	}
	if points := s.opts.Catalog.Points(); len(points) > 0 {
		begun = points[0].ID
	}
	earlier, current := *seen, sightings{}
	*seen = current
	return func(o objstore.Object) bool {
		since, ok := earlier[o.Key]
		if !ok {
			since = begun
		}
		current[o.Key] = since
		return complete <= since
	}, nil
}

// KeptObjects implements diskless.Options.Kept. Neither it nor its result may be called concurrently, and the result
// only for objects that no log refers to.
func (s *Service) KeptObjects(ctx context.Context) (func(objstore.Object, record.ObjectID) bool, error) {
	isKept, err := s.keptUntilNextPoint(ctx, &s.unusedObjects)
	if err != nil {
		return nil, err
	}
	return func(o objstore.Object, _ record.ObjectID) bool { return isKept(o) }, nil
}

// runJournalCleanup deletes the obsolete part of the journal while this broker is responsible, until ctx is done.
func (s *Service) runJournalCleanup(ctx context.Context) {
	var seen sightings
	hasFailed := false
	for pause.For(ctx, s.opts.Config().Store.Diskless.CleanupInterval) == nil {
		image := s.opts.Metadata.Image()
		if !s.isResponsible(image) || IsRestoring(image, s.opts.Config()) || s.opts.Tier.CheckWritable() != nil {
			continue
		}
		err := s.cleanUpJournal(ctx, &seen)
		if err != nil && !hasFailed && ctx.Err() == nil {
			s.opts.Logger.Warn("Cannot delete the old journal of diskless topics; the broker will retry", "error", err)
		}
		hasFailed = err != nil
	}
}

func (s *Service) cleanUpJournal(ctx context.Context, seen *sightings) error {
	listed, err := s.listJournal(ctx)
	if len(listed) == 0 {
		return err
	}
	isKept, err := s.keptUntilNextPoint(ctx, seen)
	if err != nil {
		return err
	}
	obsolete := slices.DeleteFunc(listed, isKept)
	if len(obsolete) == 0 {
		return nil
	}
	if err := s.opts.Tier.ConfirmOwner(ctx); err != nil {
		return err
	}
	deletions, ctx := errgroup.WithContext(ctx)
	deletions.SetLimit(concurrentJournalRequests)
	for _, o := range obsolete {
		deletions.Go(func() error { return s.opts.Tier.Store().Delete(ctx, o.Key) })
	}
	return deletions.Wait()
}
