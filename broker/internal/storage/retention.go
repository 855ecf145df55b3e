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
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Retention deletes segments in three steps, each of which can be batched across many logs:
//
//  1. Raise the log start offset to the first retained record.
//  2. Checkpoint the log start offset.
//  3. Remove the segments below it from the log.
//
// In any other order, a power failure could restore some of the deleted files and leave a log with gaps.

// DeleteOldSegments applies retention and returns the number of deleted segments. It deletes the segments below the log
// start offset and, with cleanup.policy=delete, those that exceed retention.bytes or retention.ms. Only committed
// records that no holder keeps are deleted. The log start offset advances to the first retained record. The files are
// removed after file.delete.delay.ms.
func (l *Log) DeleteOldSegments(now time.Time) (int, error) {
	if _, err := l.rollExpired(now); err != nil {
		return 0, err
	}
	old, err := l.advanceStartForRetention(now)
	if err == nil && old.segments > 0 {
		err = l.SyncLogStart()
	}
	if err != nil {
		return 0, err
	}
	return old.segments, l.deleteExpired(old)
}

// expiredSegments describes the leading segments of a log that retention may delete, and the reasons.
type expiredSegments struct {
	segments int
	// start is the log start offset after the deletion.
	start kafka.Offset
	// belowStart, bySize and byTime are the numbers of segments that are deleted because of the log start offset,
	// retention.bytes and retention.ms. Each segment is counted only under the first reason that applies.
	belowStart, bySize, byTime int
	// excess is the number of bytes by which the log exceeds retention.bytes. newest is the largest timestamp of the
	// segments that exceed retention.ms.
	excess, newest int64
}

// reason formats the reasons for the deletion for a log message.
func (e *expiredSegments) reason(l *Log) string {
	var all []string
	add := func(segments int, format string, args ...any) {
		if segments > 0 {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	c := l.Config()
	add(e.belowStart, "their records were deleted")
	add(e.bySize, "retention.bytes=%d breached by %d bytes", c.RetentionBytes, e.excess)
	add(e.byTime, "retention.ms=%d breached, the largest timestamp is %s",
		c.RetentionMs, time.UnixMilli(e.newest).UTC().Format(time.RFC3339))
	return strings.Join(all, "; ")
}

// rollExpired rolls a new segment if all segments have expired, and reports whether it did.
func (l *Log) rollExpired(now time.Time) (rolled bool, err error) {
	if err := l.ensureWritable(); err != nil {
		return false, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkReadyLocked(); err != nil {
		return false, err
	}
	old, err := l.expiredLocked(now.UnixMilli())
	if err != nil || old.segments < len(l.segmentList()) {
		return false, l.readError(err)
	}
	err = l.rollLocked(l.LogEndOffset(), now.UnixMilli())
	if l.dir.recordIfTransient(err) {
		// The roll failed, probably because the disk is full. Add the new segment anyway, without completing the
		// indexes of the expired segment, which would need disk space.
		err = l.addSegmentLocked(l.LogEndOffset(), now.UnixMilli())
	}
	return err == nil, l.readError(err)
}

// advanceStartForRetention raises the log start offset as far as retention allows, and reports that to the function
// registered with OnChange. The segments that it returns may be deleted once the new offset is on disk.
func (l *Log) advanceStartForRetention(now time.Time) (expiredSegments, error) {
	start := l.LogStartOffset()
	defer func() { // This runs after the lock is released.
		if l.LogStartOffset() != start {
			l.notifyChange()
		}
	}()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkReadyLocked(); err != nil {
		return expiredSegments{}, err
	}
	old, err := l.expiredLocked(now.UnixMilli())
	if err == nil && old.segments > 0 && old.segments == len(l.segmentList())-1 && l.activeSegment().Size() == 0 {
		// Once all records are deleted, only the file name of the empty active segment records the log end offset. Sync
		// the directory, so that this file survives a crash.
		l.mu.Unlock()
		l.fileOpsMu.Lock()
		err = l.syncDirEntries()
		l.fileOpsMu.Unlock()
		l.mu.Lock()
		if err == nil {
			err = l.checkReadyLocked()
		}
		if err == nil {
			// Find the expired segments again, because the log may have been truncated while its lock was released for
			// the sync.
			old, err = l.expiredLocked(now.UnixMilli())
		}
	}
	if err == nil && old.segments == len(l.segmentList()) {
		// All segments have expired, including the active one. This happens if records with old timestamps were
		// appended after rollExpired ran. The active segment cannot be deleted, so skip this log until the next
		// retention check.
		old = expiredSegments{}
	}
	if err == nil && old.segments > 0 {
		err = l.incrementLogStartLocked(old.start)
	}
	if err != nil {
		return expiredSegments{}, l.readError(err)
	}
	return old, nil
}

// expiredLocked returns the leading segments that retention may delete.
func (l *Log) expiredLocked(nowMs int64) (expiredSegments, error) {
	high := l.HighWatermark()
	old, err := l.expiredBelowLocked(high, nowMs)
	if !l.IsTiered() {
		l.SetRetentionTarget(old.start)
	}
	if limit := l.Limit(Retention); limit < old.start {
		return l.expiredBelowLocked(limit, nowMs)
	}
	return old, err
}

// expiredBelowLocked returns the leading segments that have expired and have no records at or above limit.
func (l *Log) expiredBelowLocked(limit kafka.Offset, nowMs int64) (expiredSegments, error) {
	list, c, start := l.segmentList(), l.Config(), l.LogStartOffset()
	followsSource := l.Mode().FollowsSource
	deletes := c.Cleanup.Delete && !followsSource && !l.future.Load() && !l.IsTiered()
	excess := int64(-1)
	if deletes && c.RetentionBytes >= 0 {
		excess = l.Size() - c.RetentionBytes
	}
	// Differs from Kafka: on a full disk the active segment is also deleted if all its records are below the log
	// start offset, because the user deleted them to free space. In a mirrored log, no retention would do that.
	isUrgent := followsSource || l.dir.isFull()
	deletesActive := c.Cleanup.Delete && isUrgent
	old := expiredSegments{excess: excess}
	for i, s := range list {
		end := l.LogEndOffset()
		if i+1 < len(list) {
			end = list[i+1].BaseOffset()
		}
		last := i+1 == len(list)
		isEmptyActive := last && s.Size() == 0
		if end > limit || isEmptyActive {
			break
		}
		excess -= s.Size()
		switch {
		case end <= start && (!last || deletesActive):
			old.belowStart++
		case excess >= 0:
			old.bySize++
		case deletes && c.RetentionMs >= 0:
			newest, err := retentionTimestamp(s)
			if err != nil || newest >= nowMs-c.RetentionMs {
				return old, err
			}
			old.byTime++
			old.newest = max(old.newest, newest)
		default:
			return old, nil
		}
		old.segments++
		old.start = end
	}
	return old, nil
}

// retentionTimestamp returns the largest timestamp in a segment, in Unix milliseconds. If the records have no
// timestamps or are corrupt, it returns the file's modification time.
func retentionTimestamp(s *segment.Segment) (int64, error) {
	largest, err := s.LargestTimestamp()
	if corrupt := (*segment.CorruptError)(nil); errors.As(err, &corrupt) {
		largest = segment.TimestampOffset{Timestamp: record.NoTimestamp}
		err = nil
	}
	if err != nil || largest.Timestamp >= 0 {
		return largest.Timestamp, err
	}
	modified, err := s.ModTime()
	return modified.UnixMilli(), err
}

// deleteExpired removes the expired segments from the log. Their files get the suffix .deleted and are removed after
// file.delete.delay.ms.
func (l *Log) deleteExpired(old expiredSegments) error {
	if old.segments == 0 {
		return nil
	}
	// Block truncations while the expired segments are deleted. A truncation could create new segment files with the
	// same names as the files being deleted.
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	if err := l.finishSwapLocked(); err != nil {
		return l.readError(err)
	}
	return l.deleteSegmentsLocked(old.reason(l), func() kafka.Offset { return min(old.start, l.LogStartOffset()) })
}

// deleteSegmentsLocked removes the closed segments below an offset, which it gets from end while it holds l.mu. The
// caller must hold l.fileOpsMu.
func (l *Log) deleteSegmentsLocked(reason string, end func() kafka.Offset) error {
	gone, first, err := l.detachSegments(reason, end)
	if err != nil {
		return err
	}
	for _, s := range gone {
		if l.isLogStartCheckpointed(first) {
			if err = s.MarkDeleted(); err == nil {
				l.dir.scheduleDeletion(l.Config().FileDeleteDelayMs, s.Remove)
				continue
			}
			if !l.dir.recordIfTransient(err) {
				return l.readError(err)
			}
		}
		l.pendingRemoval = append(l.pendingRemoval, s)
	}
	err = l.removePending()
	if l.dir.recordIfTransient(err) {
		l.dir.scheduleDeletion(0, func() error {
			l.fileOpsMu.Lock()
			defer l.fileOpsMu.Unlock()
			return l.removePending()
		})
		return nil
	}
	if err == nil && len(gone) > 0 {
		// Delete the producer snapshots last, because recovery needs the one at the first remaining segment. No
		// directory sync is needed: a snapshot that a power failure restores is older than that one.
		l.mu.Lock()
		err = l.dir.ignoreTransient(l.producers.DeleteSnapshotsBefore(noDirSyncFS{l.dir.disk}, l.Dir(), first))
		l.mu.Unlock()
	}
	return l.readError(err)
}

// detachSegments removes the closed segments below end() from the segment list. It returns them, and the base offset
// of the first remaining segment.
func (l *Log) detachSegments(reason string, end func() kafka.Offset) ([]*segment.Segment, kafka.Offset, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkReadyLocked(); err != nil {
		return nil, 0, err
	}
	list := l.segmentList()
	n := floorSegmentIndex(list, end())
	if n == 0 {
		return nil, 0, nil // The log was truncated after the caller selected the segments.
	}
	var size int64
	for _, s := range list[:n] {
		size += s.Size()
	}
	gone, kept := list[:n:n], list[n:len(list):len(list)]
	atomicptr.Store(&l.segments, &kept)
	if l.RecoveryPoint() < kept[0].BaseOffset() {
		l.recovery.Store(int64(kept[0].BaseOffset()))
	}
	l.dir.env.logger.Info("Deleting old segments", "partition", l.name, "segments", n, "bytes", size,
		"logStartOffset", int64(l.LogStartOffset()), "reason", reason)
	return gone, kept[0].BaseOffset(), nil
}

// removePending removes the files of the segments in l.pendingRemoval. These segments are offloaded, or they have
// expired and a full disk prevented checkpointing the log start offset or renaming their files to .deleted.
//
// The segments are removed durably and in offset order, so that a power failure cannot leave gaps in the log. Removing
// the first one usually frees enough space to write the checkpoint.
func (l *Log) removePending() error {
	for len(l.pendingRemoval) > 0 {
		s := l.pendingRemoval[0]
		// Try to checkpoint the log start offset. If that fails, the segment is still removed, but with extra syncs
		// that make the removal crash-safe.
		_ = l.SyncLogStart()
		remove := s.RemoveInOrder
		if l.isLogStartCheckpointed(s.NextOffset()) {
			remove = s.Remove
		}
		if err := remove(); err != nil {
			return err
		}
		l.pendingRemoval = l.pendingRemoval[1:]
	}
	return nil
}

// isLogStartCheckpointed reports whether the checkpointed log start offset is at least offset.
func (l *Log) isLogStartCheckpointed(offset kafka.Offset) bool {
	l.dir.checkpointing.Lock()
	defer l.dir.checkpointing.Unlock()
	return offset <= l.checkpointedStart
}

// deletionQueue holds the file removals that are delayed by file.delete.delay.ms so that reads in progress can finish.
type deletionQueue struct {
	mu    sync.Mutex // mu guards items. It is a leaf lock.
	items []pendingDeletion
}

type pendingDeletion struct {
	atMs   int64
	remove func() error
}

func (d *deletionQueue) add(items ...pendingDeletion) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.items = append(d.items, items...)
}

// hasDue reports whether a deletion is due at atMs.
func (d *deletionQueue) hasDue(atMs int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.items, func(item pendingDeletion) bool { return item.atMs <= atMs })
}

// takeDue removes and returns the deletions that are due at nowMs.
func (d *deletionQueue) takeDue(nowMs int64) []pendingDeletion {
	d.mu.Lock()
	defer d.mu.Unlock()
	var due []pendingDeletion
	d.items = slices.DeleteFunc(d.items, func(item pendingDeletion) bool {
		if item.atMs <= nowMs {
			due = append(due, item)
		}
		return item.atMs <= nowMs
	})
	return due
}

// scheduleDeletion schedules remove to run after delayMs. On a full disk it runs immediately, and the operating system
// keeps the data of open files until their readers close them.
func (d *logDir) scheduleDeletion(delayMs int64, remove func() error) {
	d.pendingDeletions.add(pendingDeletion{atMs: d.env.nowMs() + delayMs, remove: remove})
	if d.isFull() || delayMs < idleCheckInterval.Milliseconds() {
		d.wakeUp()
	}
}

// hasNoDeletionSoon reports whether all pending deletions can wait for the next idleCheckInterval.
func (d *logDir) hasNoDeletionSoon() bool {
	return !d.pendingDeletions.hasDue(d.env.nowMs() + idleCheckInterval.Milliseconds())
}

// runPendingDeletions performs the deletions that are due, or all pending deletions if the disk is full.
func (d *logDir) runPendingDeletions() {
	if d.isFull() {
		d.removeDue(math.MaxInt64)
	} else {
		d.removeDue(d.env.nowMs())
	}
}

func (d *logDir) removeDue(nowMs int64) {
	var again []pendingDeletion
	for _, item := range d.pendingDeletions.takeDue(nowMs) {
		if d.err() != nil {
			return
		}
		err := item.remove()
		if d.recordIfTransient(err) {
			again = append(again, item)
		} else if err != nil && !isNotExist(err) {
			d.fail(err)
		}
	}
	d.pendingDeletions.add(again...)
}

// removePartitionDir removes the directory of a deleted partition. It first makes the rename to -delete durable.
// Otherwise a power failure could restore the old name with only some of the files.
func (d *logDir) removePartitionDir(path string) error {
	if err := d.syncDirEntries(); err != nil {
		return err
	}
	return d.disk.RemoveAll(path)
}

// expireProducers removes the state of producers that have been inactive for producer.id.expiration.ms.
func (l *Log) expireProducers(nowMs int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed.Load() {
		l.producers.RemoveExpired(nowMs)
	}
}
