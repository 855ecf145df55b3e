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
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// loader opens the log in one directory.
type loader struct {
	*Log
	env    *env
	folder folder
	known  known
	logger *slog.Logger
	limits segment.Limits
}

// loadLog opens the log in a directory that exists. Nothing above the recovery point is
// trusted unless the log was closed in order. A *segment.CorruptError says that the log
// is damaged: its records are as they were then.
func loadLog(d *logDir, tp kafka.TopicPartition, path string, c *config.Topic, k known) (*Log, error) {
	l := newLog(d, tp, path, c)
	ld := &loader{Log: l, env: d.env, known: k, logger: d.env.logger.With("partition", l.name), limits: l.limitsLocked()}
	if err := ld.load(); err != nil {
		return nil, err
	}
	if l.checkpointedCleaned = k.cleaned; k.cleaned <= l.LogEndOffset() {
		l.cleaned.Store(int64(k.cleaned))
	} else {
		d.cleanedChanged.Store(true) // It is not about these records.
	}
	l.folderChanged()
	l.checkLocked()
	return l, nil
}

// newLog returns a Log without segments.
func newLog(d *logDir, tp kafka.TopicPartition, path string, c *config.Topic) *Log {
	l := &Log{
		tp: tp, name: tp.String(), dir: d, path: segment.NewDir(d.disk, path, d.env.handles),
		producers: producerstate.New(tp, d.env.producerConfig),
	}
	l.settledSnapshot = kafka.UnknownOffset
	l.lastFlush.Store(d.env.nowMs())
	l.UpdateConfig(c)
	return l
}

// folderChanged says that the directory, or what is in it, is new. Without that the next sync
// would take it for one that an earlier sync of the whole disk had made durable.
func (l *Log) folderChanged() {
	l.names.Changed(l.dir.disk)
	l.folder.Changed(l.dir.disk)
}

// slowLoad is how long it may take to open a log without a line about it.
const slowLoad = time.Second

// begin returns a new log its first segment.
func (l *Log) begin(first *segment.Segment, topicID kafka.UUID) {
	first.NoTxnIndex()
	l.folderChanged()
	l.epochs = leaderepoch.New(l.dir.disk, filepath.Join(l.Dir(), leaderepoch.File))
	l.segments.Store(&[]*segment.Segment{first})
	if !topicID.IsZero() {
		l.topicID.Store(&topicID)
	}
}

func (l *loader) load() error {
	var err error
	if l.folder, err = scanFolder(l.dir, l.Dir()); err != nil {
		return err
	}
	l.lossless.Store(l.folder.lossless)
	if l.known.cleaned > 0 || l.Config().Cleanup.Compact {
		// Apache Kafka's followers have gaps between segments wherever their leaders had some.
		l.known.cleaned = max(l.known.cleaned, l.known.recoveryPoint)
	}
	if err := l.loadTopicID(); err != nil {
		return err
	}
	if err := l.loadEpochs(); err != nil {
		return err
	}
	if err := l.findMissing(); err != nil {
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
	if end < l.known.logStart && l.known.complete {
		l.logger.Warn("The checkpoint of the log start offset is wrong, since the log has all its records and ends before", "logEndOffset", int64(end), "logStartOffset", int64(l.known.logStart))
		l.known.logStart = l.startOfEpochs()
	}
	if end < l.known.logStart {
		l.logger.Warn("The log has lost writes that had been deleted already, and begins anew at its log start offset",
			"logEndOffset", int64(end), "logStartOffset", int64(l.known.logStart))
		if err := l.restartLocked(l.known.logStart); err != nil {
			return err
		}
		return l.env.fs.SyncDir(l.Dir())
	}
	l.setOffsets(end)
	l.epochs.TruncateFromEnd(end)
	l.epochs.TruncateFromStart(l.LogStartOffset())
	if err := errors.Join(l.checkEpochs(), l.restoreUnstableLocked(), l.active().CloseFiles()); err != nil {
		return err
	}
	if took := time.Since(started); took > slowLoad {
		l.logger.Info("Opening the log took long", "logEndOffset", int64(end), "took", took)
	}
	return nil
}

// loadTopicID reads partition.metadata. Without it the cluster's metadata says whose the
// log is.
func (l *loader) loadTopicID() error {
	if !l.folder.partitionMetadata {
		return nil
	}
	m, err := checkpoint.ReadPartitionMetadata(l.env.fs, l.Dir())
	if corrupt := (*checkpoint.CorruptError)(nil); errors.As(err, &corrupt) {
		l.logger.Warn("The file that names the topic's id is corrupt and written anew", "error", err)
		return nil
	}
	if err != nil {
		return err
	}
	if !m.TopicID.IsZero() {
		l.topicID.Store(&m.TopicID)
	}
	return nil
}

// loadEpochs reads the epoch history, which checkEpochs compares with the records. It is
// also the second place that tells where the log starts.
func (l *loader) loadEpochs() error {
	path := filepath.Join(l.Dir(), leaderepoch.File)
	epochs, err := leaderepoch.Open(l.dir.disk, path)
	if corrupt := (*checkpoint.CorruptError)(nil); errors.As(err, &corrupt) {
		l.logger.Warn("The leader epoch checkpoint is corrupt and built anew from the records", "error", err)
		epochs, err = leaderepoch.New(l.dir.disk, path), nil
	}
	if err != nil {
		return err
	}
	l.epochs = epochs
	if l.known.logStart == kafka.UnknownOffset {
		l.known.logStart = l.startOfEpochs()
	}
	return nil
}

// startOfEpochs is where the epoch history begins: with the log, as of the last time
// that it was written.
func (l *loader) startOfEpochs() kafka.Offset {
	if entries := l.epochs.Entries(); len(entries) > 0 {
		return entries[0].StartOffset
	}
	return 0
}

// checkEpochs compares the epoch history with the records where each epoch begins, and
// with the last one, and builds it anew from all of them if it is wrong: the file has no
// checksum, and a power failure may leave it empty.
func (l *loader) checkEpochs() error {
	start, end := l.LogStartOffset(), l.LogEndOffset()
	if start == end {
		return nil
	}
	samples := []kafka.Offset{end - 1}
	for i, e := range l.epochs.Entries() {
		if i > 0 || e.StartOffset > start {
			samples = append(samples, e.StartOffset-1, e.StartOffset)
		}
	}
	for _, offset := range samples {
		right, err := l.epochIsRight(min(max(offset, start), end-1))
		if err != nil {
			return err
		}
		if !right {
			l.logger.Warn("The leader epoch checkpoint does not agree with the records and is built anew from them", "offset", int64(offset))
			return l.replayEpochs()
		}
	}
	return nil
}

// epochIsRight reports whether the history knows the epoch of the batch that holds offset.
func (l *loader) epochIsRight(offset kafka.Offset) (right bool, err error) {
	right = true
	list := l.list()
	err = list[floor(list, offset)].Batches(offset, func(b record.Batch) (bool, error) {
		epoch, ok := l.epochs.EpochForOffset(max(b.BaseOffset(), l.LogStartOffset()))
		right = b.LeaderEpoch() < 0 || ok && epoch == b.LeaderEpoch()
		return false, nil
	})
	return right, err
}

func (l *loader) replayEpochs() error {
	l.epochs.Clear()
	for _, s := range l.list() {
		err := s.Batches(s.BaseOffset(), func(b record.Batch) (bool, error) {
			l.takeEpoch(b)
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	l.epochs.TruncateFromStart(l.LogStartOffset())
	return nil
}

func (l *Log) takeEpoch(b record.Batch) {
	if latest, ok := l.epochs.Latest(); !ok || b.LeaderEpoch() > latest {
		l.epochs.Assign(b.LeaderEpoch(), b.BaseOffset())
	}
}

// openSegments makes the list from the directory's files without reading them. An empty one
// below the recovery point is what a roll has left that failed, while the segment before
// went on, or what Apache Kafka's cleaner has: then the first one tells where the log starts.
func (l *loader) openSegments() error {
	nowMs := l.env.nowMs()
	files, start := l.folder.segments, kafka.UnknownOffset
	if len(files) > 1 && files[1].base <= l.known.cleaned {
		start = files[0].base
	}
	files = slices.DeleteFunc(files, func(f segmentFiles) bool { return f.size == 0 && f.base < l.known.vouched() && f.base != start })
	l.folder.segments = files
	list := make([]*segment.Segment, len(files), max(len(files), 1))
	for i, f := range files {
		next := f.base
		if i+1 < len(files) {
			next = files[i+1].base
		}
		list[i] = segment.Open(l.path, f.base, f.size, next, nowMs)
		if !f.txnIndex {
			list[i].NoTxnIndex()
		}
		if !f.index && !f.timeIndex {
			list[i].NoIndexFiles()
		}
	}
	if len(list) == 0 && l.known.vouched() > 0 {
		return &segment.CorruptError{File: l.Dir(), Err: fmt.Errorf("there is no .log file with records, but there were some up to offset %d", l.known.vouched())}
	}
	if len(list) == 0 {
		s, err := segment.Create(l.path, l.known.logStart, l.limits, nowMs)
		if l.dir.heals(err) {
			s, err = segment.New(l.path, l.known.logStart, nowMs), nil
		}
		if err != nil {
			return err
		}
		s.NoTxnIndex()
		list = append(list, s)
		l.folder.segments = append(l.folder.segments, segmentFiles{base: l.known.logStart, index: true, timeIndex: true})
	}
	l.segments.Store(&list)
	return l.rebuildSealedIndexes()
}

// rebuildSealedIndexes makes the index files of sealed segments that have lost
// them, but for those that a recovery reads anyway.
func (l *loader) rebuildSealedIndexes() error {
	list := l.list()
	end := len(list) - 1
	if !l.known.complete {
		end = l.firstUnsure()
	}
	for i, f := range l.folder.segments[:end] {
		if !f.lacksIndexes(l.limits) {
			continue
		}
		l.logger.Warn("An index file is missing and built anew", "segment", list[i].Path())
		next := list[i].NextOffset()
		rest, err := list[i].Recover(l.limits, f.base, func(record.Batch) error { return nil })
		if err == nil && rest.Bytes > 0 {
			_, err = l.judgeSegment(i, rest)
		}
		if err != nil {
			return err
		}
		list[i].SetNextOffset(next)
		if err := errors.Join(l.dir.postpone(list[i].Seal()), list[i].SyncIndexes()); err != nil {
			return err
		}
	}
	return nil
}

// findEnd makes the last segment ready and gives the log end offset. After an
// unclean shutdown it recovers what lies above the recovery point.
func (l *loader) findEnd() (kafka.Offset, error) {
	active := l.active()
	last := len(l.list()) - 1
	if !l.known.complete {
		end, err := l.recover(l.firstUnsure(), l.known.recoveryPoint)
		if err == nil {
			err = l.active().TrimIndexes()
		}
		return end, err
	}
	consistent := !l.folder.segments[last].lacksIndexes(l.limits)
	var err error
	if consistent {
		consistent, err = active.LoadTail(l.limits)
	}
	if err != nil {
		return 0, err
	}
	end := active.NextOffset()
	if consistent {
		if _, err := l.judgeSegment(last, segment.Rest{}); err != nil {
			return 0, err
		}
		l.known.recoveryPoint = end
		err = l.loadProducers(end)
	} else {
		l.logger.Warn("The last segment or its indexes are damaged although the shutdown was clean: reading all of it", "segment", active.Path())
		end, err = l.recover(last, active.BaseOffset())
	}
	return end, err
}

// firstUnsure is the index of the first segment that a recovery looks at. One that ends at
// the recovery point may have been sealed since: then its records are on disk, but
// perhaps not its indexes. Segments below the log start offset may have gone already.
func (l *loader) firstUnsure() int {
	return floor(l.list(), max(l.known.recoveryPoint-1, l.known.logStart))
}

// loadProducers finds the producers' state of a log that was shut down cleanly:
// in the snapshot that was left unless there are no producers.
func (l *loader) loadProducers(end kafka.Offset) error {
	start := max(l.known.logStart, l.list()[0].BaseOffset())
	if len(l.folder.snapshots) == 0 || end < start {
		l.producers.SetMapEndOffset(end)
		return nil
	}
	from, err := l.producers.LoadListed(l.env.fs, l.Dir(), l.folder.snapshots, start, end, l.env.nowMs())
	if err != nil {
		return err
	}
	return l.replayProducers(from, end)
}

// recover looks at every batch that is not below from, in the segments from the
// first given one on, and cuts the log where it is torn.
// Producers, epochs and aborted transactions are found again on the way.
func (l *loader) recover(first int, from kafka.Offset) (kafka.Offset, error) {
	list := l.list()
	base := list[first].BaseOffset()
	start := max(l.known.logStart, list[0].BaseOffset())
	from = max(from, base)
	l.producers.SetMapEndOffset(kafka.UnknownOffset)
	replayed := min(start, from)
	if len(l.folder.snapshots) > 0 {
		var err error
		if replayed, err = l.producers.LoadListed(l.env.fs, l.Dir(), l.folder.snapshots, replayed, from, l.env.nowMs()); err != nil {
			return 0, err
		}
	}
	if replayed < base {
		if err := l.replayProducers(replayed, base); err != nil {
			return 0, err
		}
		replayed = base
	}
	from = min(from, replayed) // What producers wrote since their snapshot is read anyway.
	// The file may still name epochs of records that were truncated.
	l.epochs.TruncateFromEnd(from)
	for i := first; i < len(list); i++ {
		s := list[i]
		if i > first {
			from = s.BaseOffset()
			if _, err := l.producers.TakeSnapshot(l.env.fs, l.Dir(), from); err != nil && !l.dir.heals(err) {
				return 0, err
			}
		}
		rest, err := l.recoverSegment(s, from)
		if err != nil {
			return 0, err
		}
		if list, err = l.removeFailedRolls(i); err != nil {
			return 0, err
		}
		found, err := l.judgeSegment(i, rest)
		if err != nil {
			return 0, err
		}
		if i+1 == len(list) || found == torn {
			return l.endAt(i, rest)
		}
		s.SetNextOffset(list[i+1].BaseOffset())
		if err := errors.Join(l.dir.postpone(s.Seal()), s.CloseFiles()); err != nil {
			return 0, err
		}
	}
	return l.active().NextOffset(), nil
}

// removeFailedRolls removes the empty segments whose offsets the i-th has gone on with, and gives
// those that are left. They are no sign of lost writes.
func (l *loader) removeFailedRolls(i int) ([]*segment.Segment, error) {
	list := l.list()
	for i+1 < len(list) && list[i+1].Size() == 0 && list[i+1].BaseOffset() < list[i].NextOffset() {
		if err := list[i+1].Remove(); err != nil {
			return nil, err
		}
		list = slices.Delete(list, i+1, i+2)
	}
	l.segments.Store(&list)
	return list, nil
}

// recoverSegment recovers the records of one segment that are not below from.
func (l *loader) recoverSegment(s *segment.Segment, from kafka.Offset) (segment.Rest, error) {
	if err := s.ForgetAborted(from); err != nil {
		return segment.Rest{}, err
	}
	done := from
	return s.Recover(l.limits, from, func(b record.Batch) error {
		if b.NextOffset() <= done {
			return nil // Trusted, or seen before the indexes proved wrong.
		}
		done = b.NextOffset()
		l.takeEpoch(b)
		if !b.HasProducerID() {
			return nil
		}
		completed, err := l.producers.Replay(b)
		if err != nil {
			return &segment.CorruptError{File: s.Path(), Err: fmt.Errorf("the batch at offset %d: %w", b.BaseOffset(), err)}
		}
		if completed == nil || !completed.Aborted {
			return nil
		}
		return l.appendAborted(s, completed.AbortedTxn())
	})
}

// endAt makes the i-th segment the last one, without the rest of its file: later ones
// follow records that are lost.
func (l *loader) endAt(i int, rest segment.Rest) (kafka.Offset, error) {
	list := l.list()
	if rest.Bytes > 0 {
		l.logger.Warn("Cut off the end of the log, where writes were lost above the recovery point",
			"segment", list[i].Path(), "position", list[i].Size(), "bytes", rest.Bytes, "reason", rest.Err)
		if err := list[i].Cut(); err != nil {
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
		// A second power failure must not bring them back beside new records of their offsets.
		if err := l.env.fs.SyncDir(l.Dir()); err != nil {
			return 0, err
		}
	}
	kept := list[: i+1 : i+1]
	l.segments.Store(&kept)
	end := kept[i].NextOffset()
	l.producers.SetMapEndOffset(end)
	return end, nil
}

// setOffsets publishes the bounds of a loaded log.
func (l *loader) setOffsets(end kafka.Offset) {
	start := max(l.known.logStart, l.list()[0].BaseOffset())
	l.logStart.Store(int64(start))
	l.logEnd.Store(int64(end))
	l.highWatermark.Store(int64(min(max(l.known.highWatermark, start), end)))
	l.checkpointed, l.checkpointedStart = l.known.recoveryPoint, l.known.logStart
	l.recovery.Store(int64(min(l.known.recoveryPoint, end)))
}

// notExist reports whether an error says that a file is gone.
func notExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
