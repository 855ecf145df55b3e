package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// loader opens and recovers the log in one partition directory.
type loader struct {
	log     *Log
	env     *env
	listing dirListing
	known   knownState
	logger  *slog.Logger
	limits  segment.Limits
	// startOfEpochs is the start offset of the first leader epoch in the checkpoint, or -1 if there is none.
	startOfEpochs kafka.Offset
}

// loadLog opens the log in an existing partition directory. It verifies the records above the recovery point unless the
// log was closed cleanly. If the log is damaged, it returns a *segment.CorruptError and leaves the records unchanged.
func loadLog(d *logDir, tp kafka.TopicPartition, path string, c *config.Topic, k knownState) (*Log, error) {
	l := newLog(d, tp, path, c)
	ld := &loader{
		log:    l,
		env:    d.env,
		known:  k,
		logger: d.env.logger.With("partition", l.name),
		limits: l.limitsLocked(),
	}
	if err := ld.load(); err != nil {
		return nil, err
	}
	l.checkpointedCleaned = k.cleaned
	if k.cleaned <= l.LogEndOffset() {
		l.cleaned.Store(int64(k.cleaned))
	} else {
		d.cleanedChanged.Store(true) // The cleaner offset is stale, so rewrite its checkpoint.
	}
	l.markDirChanged()
	l.assertInvariantsLocked()
	return l, nil
}

// newLog returns a Log without segments.
func newLog(d *logDir, tp kafka.TopicPartition, path string, c *config.Topic) *Log {
	l := &Log{
		tp: tp, name: tp.String(), dir: d, path: segment.NewDir(d.disk, path, d.env.handles),
		producers: producerstate.New(tp, d.env.producerConfig),
	}
	l.idleSnapshot = kafka.UnknownOffset
	l.commit.node.log = l
	l.lastFlush.Store(d.env.nowMs())
	l.UpdateConfig(c)
	return l
}

// markDirChanged marks the partition directory and its entries as unsynced, so that the log's next sync includes them.
// Without this they would be assumed to be durable.
func (l *Log) markDirChanged() {
	l.dirEntries.Changed(l.dir.disk)
	l.partitionDir.Changed(l.dir.disk)
}

// slowLoadThreshold is the duration above which opening a log is logged as slow.
const slowLoadThreshold = time.Second

// initSegments initializes a new log with its first segment.
func (l *Log) initSegments(first *segment.Segment, topicID kafka.UUID) {
	first.MarkNoTxnIndex()
	l.markDirChanged()
	l.epochs = leaderepoch.New(l.dir.disk, filepath.Join(l.Dir(), leaderepoch.File))
	atomicptr.Store(&l.segments, &[]*segment.Segment{first})
	if !topicID.IsZero() {
		atomicptr.Store(&l.topicID, &topicID)
	}
}

func (l *loader) load() error {
	var err error
	if l.listing, err = scanPartitionDir(l.log.dir, l.log.Dir()); err != nil {
		return err
	}
	l.log.lossless.Store(l.listing.lossless)
	if l.known.cleaned > 0 || l.log.Config().Cleanup.Compact {
		// On an Apache Kafka follower, compaction on the leader may have left gaps between any segments.
		l.known.cleaned = max(l.known.cleaned, l.known.recoveryPoint)
	}
	if err := l.loadTopicID(); err != nil {
		return err
	}
	if err := l.loadEpochs(); err != nil {
		return err
	}
	if err := l.checkMissingSegments(); err != nil {
		return err
	}
	if err := l.removeOrphans(); err != nil {
		return err
	}
	if err := l.openSegments(); err != nil {
		return err
	}
	started := time.Now()
	end, err := l.findEnd()
	if err != nil {
		return err
	}
	if end < l.known.logStart && l.known.cleanShutdown {
		l.logger.Warn("Ignoring the log start offset checkpoint because it is beyond the end of a cleanly closed log",
			"logEndOffset", int64(end), "logStartOffset", int64(l.known.logStart))
		l.known.logStart = l.firstEpochStart()
	}
	if end < l.known.logStart {
		l.logger.Warn("The log lost writes that were already deleted. It restarts empty at its log start offset.",
			"logEndOffset", int64(end), "logStartOffset", int64(l.known.logStart))
		if err := l.log.restartLocked(l.known.logStart); err != nil {
			return err
		}
		return l.env.fs.SyncDir(l.log.Dir())
	}
	l.setOffsets(end)
	l.log.epochs.TruncateFromEnd(end)
	l.log.epochs.TruncateFromStart(l.log.LogStartOffset())
	err = errors.Join(l.checkEpochs(), l.log.restoreUnstableLocked(), l.log.activeSegment().CloseFiles())
	if err != nil {
		return err
	}
	if took := time.Since(started); took > slowLoadThreshold {
		l.logger.Info("Opening the log was slow", "logEndOffset", int64(end), "took", took)
	}
	return nil
}

// loadTopicID reads the topic ID from partition.metadata. If the file is missing or corrupt, the ID is later taken from
// the cluster metadata.
func (l *loader) loadTopicID() error {
	if !l.listing.partitionMetadata {
		return nil
	}
	m, err := checkpoint.ReadPartitionMetadata(l.env.fs, l.log.Dir())
	if corrupt := (*checkpoint.CorruptError)(nil); errors.As(err, &corrupt) {
		l.logger.Warn("The partition.metadata file is corrupt and will be rewritten", "error", err)
		return nil
	}
	if err != nil {
		return err
	}
	if !m.TopicID.IsZero() {
		atomicptr.Store(&l.log.topicID, &m.TopicID)
	}
	return nil
}

// loadEpochs reads the leader epoch checkpoint, which checkEpochs later compares with the records. The first epoch
// entry is also the fallback for an unknown log start offset.
func (l *loader) loadEpochs() error {
	path := filepath.Join(l.log.Dir(), leaderepoch.File)
	epochs, err := leaderepoch.Open(l.log.dir.disk, path)
	if corrupt := (*checkpoint.CorruptError)(nil); errors.As(err, &corrupt) {
		l.logger.Warn("Rebuilding a corrupt leader epoch checkpoint from the records", "error", err)
		epochs = leaderepoch.New(l.log.dir.disk, path)
		err = nil
	}
	if err != nil {
		return err
	}
	l.log.epochs = epochs
	l.startOfEpochs = kafka.UnknownOffset
	if _, ok := epochs.Latest(); ok {
		l.startOfEpochs = l.firstEpochStart()
	}
	if l.known.logStart == kafka.UnknownOffset {
		l.known.logStart = l.firstEpochStart()
	}
	return nil
}

// firstEpochStart returns the start offset of the first leader epoch entry, which was the log start offset when the
// epoch checkpoint was last written.
func (l *loader) firstEpochStart() kafka.Offset {
	if entries := l.log.epochs.Entries(); len(entries) > 0 {
		return entries[0].StartOffset
	}
	return 0
}

// checkEpochs compares the leader epoch cache with the records at each epoch boundary and with the last record. On a
// mismatch it rebuilds the cache from all records. The check is needed because the checkpoint file has no checksum and
// a power failure may leave it empty.
func (l *loader) checkEpochs() error {
	start, end := l.log.LocalLogStartOffset(), l.log.LogEndOffset()
	if start == end {
		return nil
	}
	samples := []kafka.Offset{end - 1}
	for i, e := range l.log.epochs.Entries() {
		if i > 0 || e.StartOffset > start {
			samples = append(samples, e.StartOffset-1, e.StartOffset)
		}
	}
	for _, offset := range samples {
		matches, err := l.epochMatches(min(max(offset, start), end-1))
		if err != nil {
			return err
		}
		if !matches {
			l.logger.Warn("Rebuilding the leader epoch checkpoint because it does not match the records",
				"offset", int64(offset))
			return l.replayEpochs()
		}
	}
	return nil
}

// epochMatches reports whether the leader epoch cache agrees with the batch that contains offset.
func (l *loader) epochMatches(offset kafka.Offset) (matches bool, err error) {
	matches = true
	list := l.log.segmentList()
	err = list[floorSegmentIndex(list, offset)].ForEachBatch(offset, func(b record.Batch) (bool, error) {
		epoch, ok := l.log.epochs.EpochForOffset(max(b.BaseOffset(), l.log.LogStartOffset()))
		isSameEpoch := ok && epoch == b.LeaderEpoch()
		matches = b.LeaderEpoch() < 0 || isSameEpoch
		return false, nil
	})
	if _, corrupt := errors.AsType[*segment.CorruptError](err); corrupt {
		// A damaged batch on the way says nothing about the cache. Keep the log online, so that it can be repaired.
		return true, nil
	}
	return matches, err
}

func (l *loader) replayEpochs() error {
	if l.log.HasOffloaded() {
		l.log.epochs.TruncateFromEnd(l.log.LocalLogStartOffset())
	} else {
		l.log.epochs.Clear()
	}
	for _, s := range l.log.segmentList() {
		err := s.ForEachBatch(s.BaseOffset(), func(b record.Batch) (bool, error) {
			l.log.epochs.Observe(b.LeaderEpoch(), b.BaseOffset())
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	l.log.epochs.TruncateFromStart(l.log.LogStartOffset())
	return nil
}

// openSegments builds the segment list from the directory listing without reading the files. It skips empty segments
// below the recovery point, which are left by a failed roll or by Apache Kafka's cleaner. An empty first segment of a
// compacted log is kept, because it determines the log start offset.
func (l *loader) openSegments() error {
	nowMs := l.env.nowMs()
	files, start := l.listing.segments, kafka.UnknownOffset
	if len(files) > 1 && files[1].base <= l.known.cleaned {
		start = files[0].base
	}
	files = slices.DeleteFunc(files, func(f segmentFiles) bool {
		return f.size == 0 && f.base < l.known.requiredEnd() && f.base != start
	})
	l.listing.segments = files
	list := make([]*segment.Segment, len(files), max(len(files), 1))
	for i, f := range files {
		next := f.base
		if i+1 < len(files) {
			next = files[i+1].base
		}
		list[i] = segment.Open(l.log.path, f.base, f.size, next, nowMs)
		if !f.txnIndex {
			list[i].MarkNoTxnIndex()
		}
		if !f.index && !f.timeIndex {
			list[i].MarkNoIndexFiles()
		}
	}
	if len(list) == 0 && l.known.requiredEnd() > 0 {
		return &segment.CorruptError{
			File: l.log.Dir(),
			Err: fmt.Errorf("no .log file has records, but the log had records up to offset %d",
				l.known.requiredEnd()),
		}
	}
	if len(list) == 0 {
		s, err := segment.Create(l.log.path, l.known.logStart, l.limits, nowMs)
		if l.log.dir.recordIfTransient(err) {
			s = segment.New(l.log.path, l.known.logStart, nowMs)
			err = nil
		}
		if err != nil {
			return err
		}
		s.MarkNoTxnIndex()
		list = append(list, s)
		l.listing.segments = append(l.listing.segments, segmentFiles{
			base:      l.known.logStart,
			index:     true,
			timeIndex: true,
		})
	}
	atomicptr.Store(&l.log.segments, &list)
	return l.rebuildSealedIndexes()
}

// rebuildSealedIndexes rebuilds the missing index files of sealed segments. It skips the segments that crash recovery
// reads anyway.
func (l *loader) rebuildSealedIndexes() error {
	list := l.log.segmentList()
	end := len(list) - 1
	if !l.known.cleanShutdown {
		end = l.firstToRecover()
	}
	for i, f := range l.listing.segments[:end] {
		if !f.isMissingIndexes(l.limits) {
			continue
		}
		l.logger.Warn("Rebuilding a missing index file", "segment", list[i].Path())
		next := list[i].NextOffset()
		trailing, err := list[i].Recover(l.limits, f.base, func(record.Batch) error { return nil })
		if err == nil && trailing.Bytes > 0 {
			_, err = l.checkSegmentEnd(i, trailing)
		}
		if err != nil {
			return err
		}
		list[i].SetNextOffset(next)
		if err := errors.Join(l.log.dir.ignoreTransient(list[i].Seal()), list[i].SyncIndexes()); err != nil {
			return err
		}
	}
	return nil
}

// findEnd prepares the last segment for appends and returns the log end offset. After an unclean shutdown it recovers
// the records above the recovery point.
func (l *loader) findEnd() (kafka.Offset, error) {
	active := l.log.activeSegment()
	last := len(l.log.segmentList()) - 1
	if !l.known.cleanShutdown {
		end, err := l.recover(l.firstToRecover(), l.known.recoveryPoint)
		if err == nil {
			err = l.log.activeSegment().TrimIndexes()
		}
		return end, err
	}
	consistent := !l.listing.segments[last].isMissingIndexes(l.limits)
	var err error
	if consistent {
		consistent, err = active.LoadTail(l.limits)
	}
	if err != nil {
		return 0, err
	}
	end := active.NextOffset()
	if consistent {
		if _, err := l.checkSegmentEnd(last, segment.TrailingBytes{}); err != nil {
			return 0, err
		}
		l.known.recoveryPoint = end
		err = l.loadProducers(end)
	} else {
		l.logger.Warn(
			"The last segment or its indexes are damaged although the shutdown was clean. Scanning the whole segment.",
			"segment", active.Path())
		end, err = l.recover(last, active.BaseOffset())
	}
	return end, err
}

// firstToRecover returns the index of the first segment that recovery must check. A segment that ends exactly at the
// recovery point is checked too, because its indexes may have been written after the last sync. Segments below the log
// start offset are skipped, because some may already be deleted.
func (l *loader) firstToRecover() int {
	return floorSegmentIndex(l.log.segmentList(), max(l.known.recoveryPoint-1, l.known.logStart))
}

// loadProducers loads the producer state of a cleanly closed log from its snapshot. If there is no snapshot, the log
// has no producers.
func (l *loader) loadProducers(end kafka.Offset) error {
	start := l.startOffset()
	if len(l.listing.snapshots) == 0 || end < start {
		l.log.producers.SetMapEndOffset(end)
		return nil
	}
	from, err := l.log.producers.LoadListed(l.env.fs, l.log.Dir(), l.listing.snapshots, start, end, l.env.nowMs())
	if err != nil {
		return err
	}
	return l.log.replayInto(l.log.producers, from, end)
}

// recover verifies every batch at or above from, starting with the segment at index first, and truncates the log at the
// first torn write. It also rebuilds the producer state, the leader epochs and the aborted transactions. It returns the
// log end offset.
func (l *loader) recover(first int, from kafka.Offset) (kafka.Offset, error) {
	list := l.log.segmentList()
	base := list[first].BaseOffset()
	start := l.startOffset()
	from = max(from, base)
	l.log.producers.SetMapEndOffset(kafka.UnknownOffset)
	replayed := min(start, from)
	if len(l.listing.snapshots) > 0 {
		var err error
		replayed, err = l.log.producers.LoadListed(l.env.fs, l.log.Dir(), l.listing.snapshots, replayed, from,
			l.env.nowMs())
		if err != nil {
			return 0, err
		}
	}
	if replayed < base {
		if err := l.log.replayInto(l.log.producers, replayed, base); err != nil {
			return 0, err
		}
		replayed = base
	}
	// Start recovery no later than the producer snapshot, because the batches after it must be read to rebuild the
	// producer state.
	from = min(from, replayed)
	// Drop the leader epochs that recovery will rebuild from the batches, because the epoch checkpoint may contain
	// epochs of truncated records.
	l.log.epochs.TruncateFromEnd(from)
	for i := first; i < len(list); i++ {
		s := list[i]
		if i > first {
			from = s.BaseOffset()
			_, err := l.log.producers.TakeSnapshot(l.env.fs, l.log.Dir(), from)
			if err != nil && !l.log.dir.recordIfTransient(err) {
				return 0, err
			}
		}
		trailing, err := l.recoverSegment(s, from)
		if err != nil {
			return 0, err
		}
		if list, err = l.removeFailedRolls(i); err != nil {
			return 0, err
		}
		found, err := l.checkSegmentEnd(i, trailing)
		if err != nil {
			return 0, err
		}
		if i+1 == len(list) || found == tailTorn {
			return l.truncateAfterSegment(i, trailing)
		}
		s.SetNextOffset(list[i+1].BaseOffset())
		if err := errors.Join(l.log.dir.ignoreTransient(s.Seal()), s.CloseFiles()); err != nil {
			return 0, err
		}
	}
	return l.log.activeSegment().NextOffset(), nil
}

// removeFailedRolls removes the empty segments whose base offsets lie within the offset range of segment i, and returns
// the remaining segments. A failed segment roll leaves such a file behind, so it is not a sign of data loss.
func (l *loader) removeFailedRolls(i int) ([]*segment.Segment, error) {
	list := l.log.segmentList()
	for i+1 < len(list) && list[i+1].Size() == 0 && list[i+1].BaseOffset() < list[i].NextOffset() {
		if err := list[i+1].Remove(); err != nil {
			return nil, err
		}
		list = slices.Delete(list, i+1, i+2)
	}
	atomicptr.Store(&l.log.segments, &list)
	return list, nil
}

// recoverSegment recovers the records of one segment, starting at offset from.
func (l *loader) recoverSegment(s *segment.Segment, from kafka.Offset) (segment.TrailingBytes, error) {
	if err := s.RemoveAbortedFrom(from); err != nil {
		return segment.TrailingBytes{}, err
	}
	done := from
	return s.Recover(l.limits, from, func(b record.Batch) error {
		if b.NextOffset() <= done {
			// Skip the batch if it is below the recovery point or was already applied. Recovery visits batches twice if
			// it finds a corrupt index and rescans the segment.
			return nil
		}
		done = b.NextOffset()
		l.log.epochs.Observe(b.LeaderEpoch(), b.BaseOffset())
		if !b.HasProducerID() {
			return nil
		}
		completed, err := l.log.producers.Replay(b)
		if err != nil {
			return &segment.CorruptError{
				File: s.Path(),
				Err:  fmt.Errorf("the batch at offset %d: %w", b.BaseOffset(), err),
			}
		}
		if completed == nil || !completed.Aborted {
			return nil
		}
		return l.log.appendAborted(s, completed.AbortedTxn())
	})
}

// truncateAfterSegment makes segment i the last segment. It truncates the segment's trailing bytes and removes all
// later segments, because they follow lost records.
func (l *loader) truncateAfterSegment(i int, trailing segment.TrailingBytes) (kafka.Offset, error) {
	list := l.log.segmentList()
	if trailing.Bytes > 0 {
		l.logger.Warn("Truncating the log because writes above the recovery point were lost",
			"segment", list[i].Path(), "position", list[i].Size(), "bytes", trailing.Bytes, "reason", trailing.Err)
		if err := list[i].DropTrailingBytes(); err != nil {
			return 0, err
		}
	}
	for _, s := range list[i+1:] {
		l.logger.Warn("Removing a segment that follows lost writes", "segment", s.Path(), "bytes", s.Size())
		if err := s.Remove(); err != nil {
			return 0, err
		}
	}
	if i+1 < len(list) {
		// Sync the removal, so that a second power failure cannot restore segments that overlap new records.
		if err := l.env.fs.SyncDir(l.log.Dir()); err != nil {
			return 0, err
		}
	}
	kept := list[: i+1 : i+1]
	atomicptr.Store(&l.log.segments, &kept)
	end := kept[i].NextOffset()
	l.log.producers.SetMapEndOffset(end)
	return end, nil
}

// startOffset returns the log start offset. It is below the first segment if the log may have offloaded records.
func (l *loader) startOffset() kafka.Offset {
	first := l.log.segmentList()[0].BaseOffset()
	switch {
	case l.log.Config().Tier.Enabled:
		first = 0
	case l.env.hasTier && l.startOfEpochs != kafka.UnknownOffset:
		// The topic may have been tiered before. Kafka does not checkpoint the log start offset of other topics if it
		// equals the first base offset, but the leader epochs show it.
		first = min(first, l.startOfEpochs)
	}
	return max(l.known.logStart, first)
}

// setOffsets sets the log start offset, log end offset, high watermark and recovery point of a loaded log.
func (l *loader) setOffsets(end kafka.Offset) {
	start := l.startOffset()
	l.log.logStart.Store(int64(start))
	l.log.logEnd.Store(int64(end))
	l.log.highWatermark.Store(int64(min(max(l.known.highWatermark, l.log.LocalLogStartOffset()), end)))
	l.log.checkpointed = l.known.recoveryPoint
	l.log.checkpointedStart = l.known.logStart
	l.log.recovery.Store(int64(min(l.known.recoveryPoint, end)))
}

// isNotExist reports whether err indicates that a file does not exist.
func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
