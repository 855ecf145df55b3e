package storage

import (
	"math"
	"path/filepath"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// This file holds the durability work of the flush pipeline, which flush.go describes. It syncs the files of a log and
// advances the recovery point.

// syncPoint is a snapshot of a log that is taken before a sync. If the sync succeeds and the log was not truncated in
// the meantime, all records below end are durable.
type syncPoint struct {
	end         kafka.Offset
	truncations uint32
}

// syncPoint captures the log's state before a sync of the records below target. If target is in the active segment, the
// sync will cover all records appended so far. Otherwise it will cover only the segments before the active segment.
func (l *Log) syncPoint(target kafka.Offset) syncPoint {
	p := syncPoint{truncations: l.truncations.Load(), end: l.LogEndOffset()}
	if active := l.activeSegment().BaseOffset(); target <= active {
		p.end = min(p.end, active)
	}
	return p
}

// advanceRecoveryPoint raises the recovery point to p.end after a successful sync, which allows the records below it
// to be acknowledged. This is the only place where a running log's recovery point advances over existing records. It
// ignores p if the log was truncated since p was taken, because the offsets may now belong to unsynced records.
func (l *Log) advanceRecoveryPoint(p syncPoint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.truncations.Load() == p.truncations && !l.isTruncating() && p.end > l.RecoveryPoint() {
		l.recovery.Store(int64(p.end))
		l.dir.recoveryPointsChanged.Store(true)
	}
	l.lastFlush.Store(l.dir.env.nowMs())
}

// syncTo syncs the records from the recovery point up to at least target, and advances the recovery point. It first
// finishes any interrupted truncation.
func (l *Log) syncTo(target kafka.Offset) error {
	if err := l.finishTruncation(); err != nil {
		return err
	}
	p := l.syncPoint(target)
	if p.end <= l.RecoveryPoint() {
		return nil
	}
	began := time.Now()
	l.dir.renaming.RLock()
	err := l.syncFiles(l.RecoveryPoint(), p.end)
	l.dir.renaming.RUnlock()
	if err != nil {
		return err
	}
	took := time.Since(began)
	l.dir.env.flushes.Observe(took)
	l.dir.flusher.observe(took)
	l.advanceRecoveryPoint(p)
	return nil
}

// syncWholeDisk syncs many logs of one directory with one sync of the file system, and completes the sync of each log.
// If that sync fails, it syncs each log individually.
func syncWholeDisk(logs []*Log) {
	d := logs[0].dir
	points := make([]syncPoint, len(logs))
	errs := make([]error, len(logs))
	epochs := make(map[*leaderepoch.Cache]kafka.Offset, len(logs))
	d.renaming.RLock()
	for i, l := range logs {
		points[i] = l.syncPoint(math.MaxInt64)
		errs[i] = l.checkUsable()
		if errs[i] == nil {
			_, err := l.writeAborted(l.RecoveryPoint())
			errs[i] = d.ignoreTransient(err)
			epochs[l.epochs] = points[i].end
		}
	}
	began := time.Now()
	err := d.flushEpochs(epochs)
	d.renaming.RUnlock()
	if err == nil {
		err = d.disk.Sync()
	}
	d.env.flushes.Observe(time.Since(began))
	for i, l := range logs {
		switch {
		case errs[i] != nil:
		case err != nil:
			// Fall back to syncing each log separately, because a single log may have caused the error, for example by
			// being deleted concurrently.
			errs[i] = l.syncTo(points[i].end)
		default:
			l.advanceRecoveryPoint(points[i])
		}
		if l.completeSync(errs[i]) {
			d.flusher.enqueue(l, foreground)
		}
	}
}

// syncFiles makes the records in [from, end) durable, together with their aborted transactions, leader epochs and
// directory entries. On a full disk it skips the aborted transactions and leader epochs, because recovery can rebuild
// them from the records. syncDerivedStateLocked writes them before the recovery point is checkpointed.
func (l *Log) syncFiles(from, end kafka.Offset) error {
	if _, err := l.writeAborted(from); l.dir.ignoreTransient(err) != nil {
		return err
	}
	list := l.segmentList()
	// Also sync a segment that ends exactly at offset from. It has no unsynced records, but a segment roll may have
	// changed its files since the last sync.
	for i := floorSegmentIndex(list, from-1); i < len(list) && list[i].BaseOffset() < end; i++ {
		err := list[i].Sync()
		if err == nil && (i+1 < len(list) || l.closed.Load()) {
			err = list[i].SyncIndexes()
		}
		if err != nil && l.ignoreDeleted(list[i], err) != nil {
			return err
		}
	}
	err := l.dir.ignoreTransient(l.epochs.FlushUpTo(end))
	if err == nil {
		err = l.syncDirEntries()
	}
	if l.deleted.Load() {
		return nil // Ignore errors for a deleted log, because its partition directory has been renamed.
	}
	return err
}

// writeAborted retries writing the transaction index entries whose write failed with a transient error. It covers the
// segment that contains offset from and all later segments, and reports whether there were any such entries.
func (l *Log) writeAborted(from kafka.Offset) (wrote bool, err error) {
	list := l.segmentList()
	for _, s := range list[floorSegmentIndex(list, from):] {
		some, err := s.WriteAborted()
		if some {
			wrote = true
			l.dirEntries.Changed(l.dir.disk)
		}
		if err != nil {
			return wrote, l.ignoreDeleted(s, err)
		}
	}
	return wrote, nil
}

// ignoreDeleted returns nil if the log was deleted or s is no longer one of its segments, and err otherwise. Retention,
// compaction and truncation remove segments, and a removed segment does not need to be synced.
func (l *Log) ignoreDeleted(s *segment.Segment, err error) error {
	if l.deleted.Load() || !slices.Contains(l.segmentList(), s) {
		return nil
	}
	return err
}

// syncDirEntries syncs the partition directory, which makes the names of its files durable. It then syncs
// partition.metadata and the parent log directory, if they have unsynced changes.
func (l *Log) syncDirEntries() error {
	disk := l.dir.disk
	if err := l.dirEntries.Sync(disk, func() error { return disk.SyncDir(l.Dir()) }); err != nil {
		return err
	}
	return l.partitionDir.Sync(disk, func() error {
		if err := vfs.SyncFile(disk, filepath.Join(l.Dir(), checkpoint.PartitionMetadataFile)); err != nil {
			return err
		}
		return disk.SyncDir(l.dir.path)
	})
}
