package storage

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// A segment is deleted in three steps, which many logs do together. Retention moves the log
// start offset up to the first record that is kept; that is made durable; and only then the
// segments below it leave the log, or a power failure that brings back some of their names
// would leave a log with gaps.

// DeleteOldSegments deletes the oldest segments that retention allows to go:
// those below the log start offset in any case, and with cleanup.policy=delete
// those beyond retention.bytes and retention.ms. Only committed records are
// deleted, and the log start offset moves up to the first that is kept. It gives
// the number of segments; their files go after file.delete.delay.ms.
func (l *Log) DeleteOldSegments(now time.Time) (int, error) {
	if _, err := l.rollExpired(now); err != nil {
		return 0, err
	}
	old, err := l.expire(now)
	if err == nil && old.segments > 0 {
		err = l.SyncLogStart()
	}
	if err != nil {
		return 0, err
	}
	return old.segments, l.deleteExpired(old)
}

// expired says which segments of a log may go, and why.
type expired struct {
	segments int
	bytes    int64
	// start is where the log begins without them.
	start kafka.Offset
	// Of how many segments that is the reason, the first that holds.
	belowStart, bySize, byTime int
	// excess is by how many bytes the log was too large, and newest the largest timestamp of
	// the segments that are too old.
	excess, newest int64
}

// reason is for the log.
func (e *expired) reason(l *Log) string {
	var all []string
	add := func(segments int, format string, args ...any) {
		if segments > 0 {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	c := l.Config()
	add(e.belowStart, "their records were deleted")
	add(e.bySize, "retention.bytes=%d breached by %d bytes", c.RetentionBytes, e.excess)
	add(e.byTime, "retention.ms=%d breached, the largest timestamp is %s", c.RetentionMs, time.UnixMilli(e.newest).UTC().Format(time.RFC3339))
	return strings.Join(all, "; ")
}

// rollExpired begins a new segment if all there are may go, and reports whether it did.
func (l *Log) rollExpired(now time.Time) (rolled bool, err error) {
	if err := l.ready(); err != nil {
		return false, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.readyLocked(); err != nil {
		return false, err
	}
	old, err := l.expiredLocked(now.UnixMilli())
	if err != nil || old.segments < len(l.list()) {
		return false, l.readError(err)
	}
	err = l.rollLocked(l.LogEndOffset(), now.UnixMilli())
	if l.dir.heals(err) {
		// The segment that goes need not be complete, which takes space.
		err = l.addSegmentLocked(l.LogEndOffset(), now.UnixMilli())
	}
	return err == nil, l.readError(err)
}

// expire moves the log start offset up to where retention lets the log begin. What it gives
// may be deleted as soon as that is on disk.
func (l *Log) expire(now time.Time) (expired, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.readyLocked(); err != nil {
		return expired{}, err
	}
	old, err := l.expiredLocked(now.UnixMilli())
	if err == nil && old.segments == len(l.list())-1 && l.active().Size() == 0 {
		// The name of the empty segment alone will tell where the offsets go on.
		l.mu.Unlock()
		l.finishing.Lock()
		err = l.syncNames()
		l.finishing.Unlock()
		l.mu.Lock()
		if err == nil {
			err = l.readyLocked()
		}
		if err == nil { // The log may have been truncated meanwhile.
			old, err = l.expiredLocked(now.UnixMilli())
		}
	}
	if err == nil && old.segments == len(l.list()) {
		old = expired{} // Records have come meanwhile: the next time.
	}
	if err == nil && old.segments > 0 {
		err = l.incrementLogStartLocked(old.start)
	}
	if err != nil {
		return expired{}, l.readError(err)
	}
	return old, nil
}

// expiredLocked returns the leading segments that may go.
func (l *Log) expiredLocked(nowMs int64) (expired, error) {
	list, c := l.list(), l.settings.Load().config
	start, high := l.LogStartOffset(), l.HighWatermark()
	excess, deletes := int64(-1), c.Cleanup.Delete && !l.future.Load()
	if deletes && c.RetentionBytes >= 0 {
		excess = l.Size() - c.RetentionBytes
	}
	old := expired{excess: excess}
	for i, s := range list {
		end := l.LogEndOffset()
		if i+1 < len(list) {
			end = list[i+1].BaseOffset()
		}
		last := i+1 == len(list)
		if end > high || last && s.Size() == 0 {
			break
		}
		excess -= s.Size()
		switch {
		// Differs from Kafka: on a full disk the last segment goes as well when all of its
		// records were deleted, since that is what they were deleted for.
		case end <= start && (!last || c.Cleanup.Delete && l.dir.full()):
			old.belowStart++
		case excess >= 0:
			old.bySize++
		case deletes && c.RetentionMs >= 0:
			newest, err := newestOf(s)
			if err != nil || newest >= nowMs-c.RetentionMs {
				return old, err
			}
			old.byTime++
			old.newest = max(old.newest, newest)
		default:
			return old, nil
		}
		old.segments++
		old.bytes += s.Size()
		old.start = end
	}
	return old, nil
}

// newestOf returns the largest timestamp of a segment (ms). Records without timestamp, or
// damaged ones, are as old as the file.
func newestOf(s *segment.Segment) (int64, error) {
	largest, err := s.LargestTimestamp()
	if corrupt := (*segment.CorruptError)(nil); errors.As(err, &corrupt) {
		largest, err = segment.TimestampOffset{Timestamp: record.NoTimestamp}, nil
	}
	if err != nil || largest.Timestamp >= 0 {
		return largest.Timestamp, err
	}
	modified, err := s.Modified()
	return modified.UnixMilli(), err
}

// deleteExpired takes the segments out of the log that expire has given. Their files get the
// suffix .deleted, and are removed after file.delete.delay.ms.
func (l *Log) deleteExpired(old expired) error {
	if old.segments == 0 {
		return nil
	}
	l.finishing.Lock() // A truncation may create files with these names.
	defer l.finishing.Unlock()
	if err := l.finishSwapLocked(); err != nil {
		return l.readError(err)
	}
	gone, err := l.takeOut(old)
	if err != nil {
		return err
	}
	for _, s := range gone {
		if l.startIsOnDisk(old.start) {
			if err = s.MarkDeleted(); err == nil {
				l.dir.doom(l.Config().FileDeleteDelayMs, s.Remove)
				continue
			}
			if !l.dir.heals(err) {
				return l.readError(err)
			}
		}
		l.leaving = append(l.leaving, s)
	}
	err = l.removeLeaving()
	if l.dir.heals(err) {
		l.dir.doom(0, func() error {
			l.finishing.Lock()
			defer l.finishing.Unlock()
			return l.removeLeaving()
		})
		return nil
	}
	return l.readError(err)
}

// takeOut returns the segments that are out of the list then.
func (l *Log) takeOut(old expired) ([]*segment.Segment, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.readyLocked(); err != nil {
		return nil, err
	}
	list, n := l.list(), 0
	for start := min(old.start, l.LogStartOffset()); n+1 < len(list) && list[n+1].BaseOffset() <= start; {
		n++
	}
	if n == 0 {
		return nil, nil // The log has begun anew meanwhile.
	}
	gone, kept := list[:n:n], list[n:len(list):len(list)]
	l.segments.Store(&kept)
	if l.RecoveryPoint() < kept[0].BaseOffset() {
		l.recovery.Store(int64(kept[0].BaseOffset()))
	}
	l.dir.env.logger.Info("Deleting old segments", "partition", l.name, "segments", n, "bytes", old.bytes,
		"logStartOffset", int64(old.start), "reason", old.reason(l))
	// The snapshot of the first segment that stays is what a replay starts at.
	// Should an older one come back after a power failure, it is below the log
	// start offset and ignored: there is nothing to sync.
	return gone, l.readError(l.dir.postpone(l.producers.DeleteSnapshotsBefore(unsynced{l.dir.disk}, l.Dir(), kept[0].BaseOffset())))
}

// removeLeaving removes the files of segments that a full disk has kept from being marked as
// deleted: the log start offset is not in its checkpoint, or there is no room for longer names.
// So they go one after the other, or what a power failure leaves of them would look like a log
// that has lost some. With the space of the first the checkpoint can mostly be written.
func (l *Log) removeLeaving() error {
	for len(l.leaving) > 0 {
		s := l.leaving[0]
		_ = l.SyncLogStart() // It is looked at next.
		remove := s.RemoveInOrder
		if l.startIsOnDisk(s.NextOffset()) {
			remove = s.Remove
		}
		if err := remove(); err != nil {
			return err
		}
		l.leaving = l.leaving[1:]
	}
	return nil
}

// startIsOnDisk reports whether a start would know that the log begins at offset or above.
func (l *Log) startIsOnDisk(offset kafka.Offset) bool {
	l.dir.checkpointing.Lock()
	defer l.dir.checkpointing.Unlock()
	return offset <= l.checkpointedStart
}

// doomed is what waits to be removed until nobody can be reading it any more
// (file.delete.delay.ms).
type doomed struct {
	mu    sync.Mutex // Guards items; leaf lock.
	items []doomedItem
}

type doomedItem struct {
	atMs   int64
	remove func() error
}

func (d *doomed) add(items ...doomedItem) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.items = append(d.items, items...)
}

// due takes out the items whose time has come.
func (d *doomed) due(nowMs int64) []doomedItem {
	d.mu.Lock()
	defer d.mu.Unlock()
	var due []doomedItem
	d.items = slices.DeleteFunc(d.items, func(item doomedItem) bool {
		if item.atMs <= nowMs {
			due = append(due, item)
		}
		return item.atMs <= nowMs
	})
	return due
}

// doom has something removed after a delay. A full disk cannot wait: then it goes at once, and
// the system keeps what somebody is reading until he is done.
func (d *logDir) doom(delayMs int64, remove func() error) {
	d.doomed.add(doomedItem{atMs: d.env.nowMs() + delayMs, remove: remove})
	if d.full() {
		d.wakeUp()
	}
}

// removeDoomed removes what is due.
func (d *logDir) removeDoomed() {
	if d.full() {
		d.removeDue(math.MaxInt64)
	} else {
		d.removeDue(d.env.nowMs())
	}
}

func (d *logDir) removeDue(nowMs int64) {
	var again []doomedItem
	for _, item := range d.doomed.due(nowMs) {
		if d.err() != nil {
			return
		}
		err := item.remove()
		if d.heals(err) {
			again = append(again, item)
		} else if err != nil && !notExist(err) {
			d.fail(err)
		}
	}
	d.doomed.add(again...)
}

// removeFolder removes the directory of a deleted partition. Its new name, and those of all that
// were deleted with it, must be on disk before, or a power failure brings back the old one
// with some of the files.
func (d *logDir) removeFolder(path string) error {
	if err := d.syncNames(); err != nil {
		return err
	}
	return d.disk.RemoveAll(path)
}

// expireProducers forgets producers that have been silent for too long.
func (l *Log) expireProducers(nowMs int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed.Load() {
		l.producers.RemoveExpired(nowMs)
	}
}
