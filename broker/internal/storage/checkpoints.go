package storage

import (
	"errors"
	"io/fs"
	"path/filepath"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
)

// checkpoints holds the offsets read from the checkpoint files of a log directory, by partition.
type checkpoints struct {
	// Each offset map is nil if its checkpoint file is missing or corrupt.
	recoveryPoint, logStart, highWatermark, cleaned map[kafka.TopicPartition]kafka.Offset
}

// readCheckpoints reads the directory's checkpoint files. A corrupt file is treated as empty. In that case recovery
// reads more than necessary, and the log start offset comes from the leader epoch cache.
func (d *logDir) readCheckpoints() (checkpoints, error) {
	var c checkpoints
	for _, f := range []struct {
		name string
		into *map[kafka.TopicPartition]kafka.Offset
	}{
		{checkpoint.RecoveryPointFile, &c.recoveryPoint},
		{checkpoint.LogStartOffsetFile, &c.logStart},
		{checkpoint.HighWatermarkFile, &c.highWatermark},
		{checkpoint.CleanerOffsetFile, &c.cleaned},
	} {
		offsets, err := checkpoint.ReadOffsets(d.env.fs, filepath.Join(d.path, f.name))
		if corrupt := (*checkpoint.CorruptError)(nil); errors.As(err, &corrupt) {
			d.env.logger.Warn("Ignoring a corrupt checkpoint file", "dir", d.path, "file", f.name, "error", err)
			err = nil
		}
		if err != nil {
			return c, err
		}
		*f.into = offsets
	}
	d.startOffsetsChanged.Store(c.logStart == nil)
	d.anyCleaned = len(c.cleaned) > 0
	return c, nil
}

func (c *checkpoints) forPartition(tp kafka.TopicPartition) knownState {
	k := knownState{
		recoveryPoint: c.recoveryPoint[tp],
		logStart:      c.logStart[tp],
		highWatermark: c.highWatermark[tp],
		cleaned:       c.cleaned[tp],
	}
	if c.logStart == nil {
		k.logStart = kafka.UnknownOffset
	}
	return k
}

// writeRecoveryPoints checkpoints the recovery points of the directory's logs. If it fails, the old file is kept.
func (d *logDir) writeRecoveryPoints() error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	return d.writeRecoveryPointsLocked()
}

func (d *logDir) writeRecoveryPointsLocked() error {
	d.recoveryPointsChanged.Store(false)
	logs := d.logs()
	offsets := make(map[kafka.TopicPartition]kafka.Offset, len(logs))
	for _, l := range logs {
		offsets[l.tp] = l.RecoveryPoint()
	}
	if err := d.syncDerivedStateLocked(logs); err != nil {
		d.recoveryPointsChanged.Store(true)
		return err
	}
	for _, l := range logs {
		// The recovery point may have changed during the sync above, so checkpoint the lower of its old and new values.
		// A lower new value comes from a truncation. A higher one is not safe to write yet, because the leader epochs
		// and transaction index entries of the newer records may not be durable.
		offsets[l.tp] = min(offsets[l.tp], l.RecoveryPoint())
	}
	if err := d.write(checkpoint.RecoveryPointFile, offsets); err != nil {
		for _, l := range logs {
			// A failed write may have left either the old or the new recovery point in the checkpoint file, so assume
			// the higher one.
			l.checkpointed = max(l.checkpointed, offsets[l.tp])
		}
		d.recoveryPointsChanged.Store(true)
		return err
	}
	for _, l := range logs {
		l.checkpointed = offsets[l.tp]
	}
	return nil
}

// syncDerivedStateLocked syncs each log's leader epoch checkpoint and transaction indexes up to the log's recovery
// point. This is needed because recovery rebuilds these files only from the records above the recovery point.
//
// Usually there is nothing to do, because every sync of a log writes these files too. They lag behind only if the disk
// was full, or if raising the log start offset has removed leader epochs.
func (d *logDir) syncDerivedStateLocked(logs []*Log) error {
	behind := map[*leaderepoch.Cache]kafka.Offset{}
	var incomplete []*Log
	for _, l := range logs {
		if l.damage != nil || l.deleted.Load() {
			continue
		}
		wrote, err := l.writeAborted(l.checkpointed)
		if err == nil && wrote {
			err = l.syncFiles(l.checkpointed, l.RecoveryPoint())
		}
		if err != nil {
			return err
		}
		if end := l.RecoveryPoint(); l.epochs.NeedsFlush(end) {
			behind[l.epochs] = end
			incomplete = append(incomplete, l)
		}
	}
	if d.disk.ShouldSyncAll(len(behind)) {
		if err := d.flushEpochs(behind); !isNotExist(err) {
			return err
		}
		// The combined write of all leader epoch checkpoints failed because a log was deleted concurrently. Fall back
		// to writing them one at a time.
	}
	for _, l := range incomplete {
		if err := l.epochs.FlushUpTo(behind[l.epochs]); err != nil && (!isNotExist(err) || !l.deleted.Load()) {
			return err
		}
	}
	return nil
}

// flushEpochs writes the leader epoch caches of many logs, each up to the given offset, with a single sync.
func (d *logDir) flushEpochs(ends map[*leaderepoch.Cache]kafka.Offset) error {
	d.flushingEpochs.Lock()
	defer d.flushingEpochs.Unlock()
	return leaderepoch.FlushTogether(d.disk, ends)
}

// raiseRecoveryPoint rewrites the recovery point checkpoint if the checkpointed recovery point of l is below offset.
func (d *logDir) raiseRecoveryPoint(l *Log, offset kafka.Offset) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	if l.checkpointed >= offset {
		return nil
	}
	return d.writeRecoveryPointsLocked()
}

// lowerRecoveryPoint rewrites the recovery point checkpoint after a truncation has lowered the recovery point of l. One
// write serves all concurrent callers.
//
// If there is no space for a new file, the old file is modified in place. Removing the file is not safe, because
// recovery needs the other logs' recovery points to distinguish damage from unsynced writes.
func (d *logDir) lowerRecoveryPoint(l *Log) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	if l.RecoveryPoint() >= l.checkpointed {
		return nil
	}
	err := d.writeRecoveryPointsLocked()
	if !d.recordIfTransient(err) {
		return err
	}
	logs := d.logs()
	lower := make(map[kafka.TopicPartition]kafka.Offset, len(logs))
	for _, l := range logs {
		lower[l.tp] = l.RecoveryPoint()
	}
	err = checkpoint.LowerOffsets(d.disk, filepath.Join(d.path, checkpoint.RecoveryPointFile), lower)
	if err == nil {
		for _, l := range logs {
			l.checkpointed = min(l.checkpointed, lower[l.tp])
		}
	}
	return err
}

// lowerLogStart rewrites the log start offset checkpoint if a truncation has moved the log start offset below the
// checkpointed value. It is called at the end of a truncation.
func (d *logDir) lowerLogStart(l *Log) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	start := l.LogStartOffset()
	if start >= l.checkpointedStart && !d.logStartsUncertain {
		return nil
	}
	err := d.writeLogStartsLocked(l)
	if !d.recordIfTransient(err) || d.manager == nil {
		return err
	}
	err = checkpoint.LowerOffsets(d.disk, filepath.Join(d.path, checkpoint.LogStartOffsetFile),
		map[kafka.TopicPartition]kafka.Offset{l.tp: start})
	if err == nil {
		l.checkpointedStart = min(l.checkpointedStart, start)
	}
	return err
}

// removeStaleCheckpointEntry rewrites the checkpoints if they still have an entry for a partition whose log was
// deleted, so that a new log of that partition does not inherit the old offsets.
func (d *logDir) removeStaleCheckpointEntry(tp kafka.TopicPartition) error {
	if !d.staleEntries[tp] {
		return nil
	}
	for _, write := range []func() error{
		d.writeRecoveryPoints, d.writeLogStarts, d.writeHighWatermarks, d.writeCleanerOffsets,
	} {
		if err := write(); err != nil {
			return err
		}
	}
	clear(d.staleEntries)
	return nil
}

// recordStaleCheckpointEntries records the partitions that appear in the checkpoints but have no log in the directory.
// entries is the directory listing.
func (m *Manager) recordStaleCheckpointEntries(d *logDir, c checkpoints, entries []fs.DirEntry) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for tp := range c.cleaned {
		if l := m.logs[tp]; l == nil || l.dir != d {
			d.staleEntries[tp] = true
		}
	}
	for _, offsets := range []map[kafka.TopicPartition]kafka.Offset{c.recoveryPoint, c.logStart, c.highWatermark} {
		for tp := range offsets {
			if l := m.logs[tp]; l == nil || l.dir != d {
				d.staleEntries[tp] = true
				d.missingLogs[tp] = max(c.recoveryPoint[tp], c.highWatermark[tp])
			}
		}
	}
	if d.clean {
		return
	}
	// After a crash, the checkpoints may still list a partition whose directory was renamed for a deletion or a move.
	for _, entry := range entries {
		if tp, state, ok := ParseDirName(entry.Name()); ok && (state == DirDeleted || state == DirFuture) {
			delete(d.missingLogs, tp)
		}
	}
}

// writeLogStarts checkpoints the log start offsets. It includes offsets that equal the base offset of the first
// segment, because deleted segments may reappear after a power failure. On a full disk it returns the I/O error and
// keeps the old file.
func (d *logDir) writeLogStarts() error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	return d.writeLogStartsLocked(nil)
}

// writeLogStartsLocked writes the log start offset checkpoint. A log whose truncation is unfinished keeps its
// previously checkpointed offset. The argument truncated, if not nil, is exempt from this rule because its segment
// files have already been truncated.
func (d *logDir) writeLogStartsLocked(truncated *Log) error {
	d.startOffsetsChanged.Store(false)
	logs := d.logs()
	offsets := make(map[kafka.TopicPartition]kafka.Offset)
	for _, l := range logs {
		start := l.LogStartOffset()
		if l.isTruncating() && l != truncated {
			start = l.checkpointedStart
		}
		if start > 0 {
			offsets[l.tp] = start
		}
	}
	err := d.write(checkpoint.LogStartOffsetFile, offsets)
	d.logStartsUncertain = err != nil
	if err != nil {
		d.startOffsetsChanged.Store(true)
		return err
	}
	for _, l := range logs {
		l.checkpointedStart = offsets[l.tp]
	}
	return nil
}

// SyncLogStart blocks until the log start offset, or a higher one, is on disk, so that deleted records do not reappear
// after a crash. One write serves all concurrent callers in the log directory. A full disk does not prevent deleting
// records, so in that case SyncLogStart returns nil and the checkpoint is written once there is space.
//
// Differs from Kafka: DeleteRecords stores the new log start offset on disk before it responds, unless the disk is
// full. Kafka checkpoints the offset up to a minute later, so deleted records reappear if it is killed before then.
func (l *Log) SyncLogStart() error {
	d := l.dir
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	if err := l.checkUsable(); err != nil {
		return err
	}
	if l.checkpointedStart >= l.LogStartOffset() {
		return nil
	}
	if err := d.ignoreTransient(d.writeLogStartsLocked(nil)); err != nil {
		return d.handleError(err)
	}
	return nil
}

// writeHighWatermarks checkpoints the high watermarks. On a full disk it returns the I/O error and keeps the old file.
func (d *logDir) writeHighWatermarks() error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	d.highWatermarksChanged.Store(false)
	logs := d.logs()
	offsets := make(map[kafka.TopicPartition]kafka.Offset, len(logs))
	for _, l := range logs {
		offsets[l.tp] = l.HighWatermark()
	}
	err := d.write(checkpoint.HighWatermarkFile, offsets)
	if err != nil {
		d.highWatermarksChanged.Store(true)
	}
	return err
}

// writeCleanerOffsets checkpoints the offset up to which each log is compacted. An offset that is too low only costs
// time. An offset that is too high would let the cleaner remove tombstones before the values that they delete.
func (d *logDir) writeCleanerOffsets() error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	return d.writeCleanerOffsetsLocked()
}

func (d *logDir) writeCleanerOffsetsLocked() error {
	d.cleanedChanged.Store(false)
	logs := d.logs()
	offsets := make(map[kafka.TopicPartition]kafka.Offset)
	for _, l := range logs {
		if cleaned := kafka.Offset(l.cleaned.Load()); cleaned > 0 {
			offsets[l.tp] = cleaned
			d.anyCleaned = true
			// Until the write succeeds, the checkpoint file may hold the old or the new cleaner offset. Record the
			// higher one.
			l.checkpointedCleaned = max(l.checkpointedCleaned, cleaned)
		}
	}
	if d.anyCleaned {
		if err := d.write(checkpoint.CleanerOffsetFile, offsets); err != nil {
			d.cleanedChanged.Store(true)
			return err
		}
	}
	d.anyCleaned = len(offsets) > 0
	for _, l := range logs {
		l.checkpointedCleaned = offsets[l.tp]
	}
	return nil
}

// lowerCleanerOffset rewrites the cleaner offset checkpoint if its entry is above the offset up to which the log is now
// compacted, as after a truncation.
func (d *logDir) lowerCleanerOffset(l *Log) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	cleaned := kafka.Offset(l.cleaned.Load())
	if cleaned >= l.checkpointedCleaned {
		return nil
	}
	err := d.writeCleanerOffsetsLocked()
	if !d.recordIfTransient(err) {
		return err
	}
	err = checkpoint.LowerOffsets(d.disk, filepath.Join(d.path, checkpoint.CleanerOffsetFile),
		map[kafka.TopicPartition]kafka.Offset{l.tp: cleaned})
	if err == nil {
		l.checkpointedCleaned = cleaned
	}
	return err
}

// write replaces a checkpoint file.
func (d *logDir) write(name string, offsets map[kafka.TopicPartition]kafka.Offset) error {
	if d.manager == nil && name != checkpoint.RecoveryPointFile {
		// A log that was opened without a Manager has only a recovery point checkpoint. Its owner is responsible for
		// persisting the other offsets.
		return nil
	}
	return checkpoint.WriteOffsets(d.env.fs, filepath.Join(d.path, name), offsets)
}
