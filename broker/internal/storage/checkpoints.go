package storage

import (
	"errors"
	"io/fs"
	"path/filepath"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
)

// checkpoints is what the files say, by partition.
type checkpoints struct {
	recoveryPoint, logStart, highWatermark, cleaned map[kafka.TopicPartition]kafka.Offset // nil without file.
}

// readCheckpoints reads the files. One that is corrupt counts as empty: then more is
// recovered than need be, and where a log starts is found elsewhere.
func (d *logDir) readCheckpoints() (checkpoints, error) {
	var c checkpoints
	for _, f := range []struct {
		name string
		into *map[kafka.TopicPartition]kafka.Offset
	}{{checkpoint.RecoveryPointFile, &c.recoveryPoint}, {checkpoint.LogStartOffsetFile, &c.logStart}, {checkpoint.HighWatermarkFile, &c.highWatermark}, {checkpoint.CleanerOffsetFile, &c.cleaned}} {
		offsets, err := checkpoint.ReadOffsets(d.env.fs, filepath.Join(d.path, f.name))
		if corrupt := (*checkpoint.CorruptError)(nil); errors.As(err, &corrupt) {
			d.env.logger.Warn("A checkpoint file is corrupt and ignored", "dir", d.path, "file", f.name, "error", err)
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

func (c *checkpoints) of(tp kafka.TopicPartition) known {
	k := known{recoveryPoint: c.recoveryPoint[tp], logStart: c.logStart[tp], highWatermark: c.highWatermark[tp], cleaned: c.cleaned[tp]}
	if c.logStart == nil {
		k.logStart = kafka.UnknownOffset
	}
	return k
}

// writeRecoveryPoints checkpoints the recovery points of the directory's logs. After an
// error the old file stays.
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
	if err := d.completeLocked(logs); err != nil {
		d.recoveryPointsChanged.Store(true)
		return err
	}
	for _, l := range logs { // What syncs have passed meanwhile is perhaps not complete.
		offsets[l.tp] = min(offsets[l.tp], l.RecoveryPoint())
	}
	if err := d.write(checkpoint.RecoveryPointFile, offsets); err != nil {
		for _, l := range logs {
			l.checkpointed = max(l.checkpointed, offsets[l.tp]) // Either may be on disk.
		}
		d.recoveryPointsChanged.Store(true)
		return err
	}
	for _, l := range logs {
		l.checkpointed = offsets[l.tp]
	}
	return nil
}

// completeLocked writes what a start would find again in the records above a recovery point,
// and misses below: leader epochs and aborted transactions. Syncs write them, too, but for
// those that a full disk has kept out, and epochs that only the log start offset has changed.
func (d *logDir) completeLocked(logs []*Log) error {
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
		if end := l.RecoveryPoint(); l.epochs.Behind(end) {
			behind[l.epochs] = end
			incomplete = append(incomplete, l)
		}
	}
	if d.disk.PreferWhole(len(behind)) {
		if err := d.flushEpochs(behind); !notExist(err) {
			return err
		}
		// One of the logs was deleted meanwhile.
	}
	for _, l := range incomplete {
		if err := l.epochs.FlushUpTo(behind[l.epochs]); err != nil && (!notExist(err) || !l.deleted.Load()) {
			return err
		}
	}
	return nil
}

// flushEpochs writes the leader epochs of many logs, each up to its end, with one sync.
func (d *logDir) flushEpochs(ends map[*leaderepoch.Cache]kafka.Offset) error {
	d.flushingEpochs.Lock()
	defer d.flushingEpochs.Unlock()
	return leaderepoch.FlushTogether(d.disk, ends)
}

// raiseRecoveryPoint rewrites the checkpoint if a start would recover the log below offset.
func (d *logDir) raiseRecoveryPoint(l *Log, offset kafka.Offset) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	if l.checkpointed >= offset {
		return nil
	}
	return d.writeRecoveryPointsLocked()
}

// lowerRecoveryPoint rewrites the checkpoint if it lies above the log's recovery point, which
// only a truncation makes possible. Of callers that come together the first writes for all.
// Without space for a new file the old one is changed: it must not go, or a start would take
// what is damaged in other logs for lost writes.
func (d *logDir) lowerRecoveryPoint(l *Log) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	if l.RecoveryPoint() >= l.checkpointed {
		return nil
	}
	err := d.writeRecoveryPointsLocked()
	if !d.heals(err) {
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

// lowerLogStart does the same for the log start offset, at the end of a truncation.
func (d *logDir) lowerLogStart(l *Log) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	start := l.LogStartOffset()
	if start >= l.checkpointedStart && !d.startsUnsure {
		return nil
	}
	err := d.writeLogStartsLocked(l)
	if !d.heals(err) || d.manager == nil {
		return err
	}
	err = checkpoint.LowerOffsets(d.disk, filepath.Join(d.path, checkpoint.LogStartOffsetFile), map[kafka.TopicPartition]kafka.Offset{l.tp: start})
	if err == nil {
		l.checkpointedStart = min(l.checkpointedStart, start)
	}
	return err
}

// forgetDeleted rewrites the checkpoints if they name the partition although it has
// no log: what they say must not be taken for that of a new one.
func (d *logDir) forgetDeleted(tp kafka.TopicPartition) error {
	if !d.outdated[tp] {
		return nil
	}
	for _, write := range []func() error{d.writeRecoveryPoints, d.writeLogStarts, d.writeHighWatermarks, d.writeCleaned} {
		if err := write(); err != nil {
			return err
		}
	}
	clear(d.outdated)
	return nil
}

// noteOutdated takes note of the partitions that the checkpoints name and that
// have no log in the directory, which has these entries.
func (m *Manager) noteOutdated(d *logDir, c checkpoints, entries []fs.DirEntry) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for tp := range c.cleaned {
		if l := m.logs[tp]; l == nil || l.dir != d {
			d.outdated[tp] = true
		}
	}
	for _, offsets := range []map[kafka.TopicPartition]kafka.Offset{c.recoveryPoint, c.logStart, c.highWatermark} {
		for tp := range offsets {
			if l := m.logs[tp]; l == nil || l.dir != d {
				d.outdated[tp], d.gone[tp] = true, max(c.recoveryPoint[tp], c.highWatermark[tp])
			}
		}
	}
	if d.clean {
		return
	}
	// After a crash the checkpoints may be about a directory that has another name.
	for _, entry := range entries {
		if tp, state, ok := ParseFolderName(entry.Name()); ok && (state == FolderDeleted || state == FolderFuture) {
			delete(d.gone, tp)
		}
	}
}

// writeLogStarts checkpoints the log start offsets, also those that the first
// segment's name tells: those before may come back after a power failure. On a
// full disk the error is that of the disk and the old file stays.
func (d *logDir) writeLogStarts() error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	return d.writeLogStartsLocked(nil)
}

// writeLogStartsLocked keeps the old offset of a log while it is being truncated, but for
// the one whose files are cut.
func (d *logDir) writeLogStartsLocked(cut *Log) error {
	d.startOffsetsChanged.Store(false)
	logs := d.logs()
	offsets := make(map[kafka.TopicPartition]kafka.Offset)
	for _, l := range logs {
		start := l.LogStartOffset()
		if l.truncating() && l != cut {
			start = l.checkpointedStart
		}
		if start > 0 {
			offsets[l.tp] = start
		}
	}
	err := d.write(checkpoint.LogStartOffsetFile, offsets)
	d.startsUnsure = err != nil
	if err != nil {
		d.startOffsetsChanged.Store(true)
		return err
	}
	for _, l := range logs {
		l.checkpointedStart = offsets[l.tp]
	}
	return nil
}

// SyncLogStart returns when the log start offset is on disk, or one above it: what
// a crash leaves does not begin below it. Of callers that come together the first
// writes for all logs of the directory. A disk that is full does not keep records
// from being deleted: the checkpoint follows when there is space.
//
// Differs from Kafka: it checkpoints the offset a minute later, and deleted records
// come back if it is killed before.
func (l *Log) SyncLogStart() error {
	d := l.dir
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if l.checkpointedStart >= l.LogStartOffset() {
		return nil
	}
	if err := d.postpone(d.writeLogStartsLocked(nil)); err != nil {
		return d.trouble(err)
	}
	return nil
}

// writeHighWatermarks checkpoints the high watermarks. On a full disk the error is
// that of the disk and the old file stays.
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

// writeCleaned checkpoints up to where the logs are compacted. An offset that is too low costs
// time; one that is too high would have tombstones removed before the values that they delete.
func (d *logDir) writeCleaned() error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	return d.writeCleanedLocked()
}

func (d *logDir) writeCleanedLocked() error {
	d.cleanedChanged.Store(false)
	logs := d.logs()
	offsets := make(map[kafka.TopicPartition]kafka.Offset)
	for _, l := range logs {
		if cleaned := kafka.Offset(l.cleaned.Load()); cleaned > 0 {
			offsets[l.tp], d.anyCleaned = cleaned, true
			l.checkpointedCleaned = max(l.checkpointedCleaned, cleaned) // After an error either may be on disk.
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

// lowerCleaned is lowerRecoveryPoint for the cleaner's checkpoint.
func (d *logDir) lowerCleaned(l *Log) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	cleaned := kafka.Offset(l.cleaned.Load())
	if cleaned >= l.checkpointedCleaned {
		return nil
	}
	err := d.writeCleanedLocked()
	if !d.heals(err) {
		return err
	}
	err = checkpoint.LowerOffsets(d.disk, filepath.Join(d.path, checkpoint.CleanerOffsetFile), map[kafka.TopicPartition]kafka.Offset{l.tp: cleaned})
	if err == nil {
		l.checkpointedCleaned = cleaned
	}
	return err
}

// write replaces a checkpoint file.
func (d *logDir) write(name string, offsets map[kafka.TopicPartition]kafka.Offset) error {
	if d.manager == nil && name != checkpoint.RecoveryPointFile {
		return nil // The owner of a log that is Alone knows the rest.
	}
	return checkpoint.WriteOffsets(d.env.fs, filepath.Join(d.path, name), offsets)
}
