package storage

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// ending says what a stop has left of the end of a log.
//
// A process that is killed leaves all that it wrote. A power failure may leave any part
// of what was written since the last sync: later pages without earlier ones, names of
// files without their content. But a disk that loses writes invents no bytes: what was
// not written reads as zeros, or lies beyond the end of its file. So there are three
// endings, and whoever finds records missing must know which it is.
type ending int

const (
	// whole is a log that has everything.
	whole ending = iota
	// torn is a log that has lost writes above its recovery point. Nobody was promised
	// them: they are cut off, with all that follows them, as in Kafka.
	torn
	// damaged is a log that lacks what was on disk, or has bytes that nobody wrote.
	// Nothing of it is cut, deleted or replaced, since it may be the only copy: the log
	// stays offline until its files are restored or repaired (moldau log repair).
	damaged
)

// known is what others than a log's own files vouch for.
type known struct {
	// recoveryPoint is the offset below which every record is on disk.
	recoveryPoint kafka.Offset
	// complete says that the log was closed in order: nothing can be torn.
	complete bool
	// logStart is UnknownOffset if its checkpoint is damaged.
	logStart      kafka.Offset
	highWatermark kafka.Offset
	// cleaned is the offset below which compaction may have left gaps.
	cleaned kafka.Offset
}

// vouched is the offset up to which there must be records. Those below the log start offset
// are missed by nobody.
func (k *known) vouched() kafka.Offset {
	if k.recoveryPoint <= k.logStart {
		return 0
	}
	return k.recoveryPoint
}

// judge says what it means that records end at end, before rest, where they should go on
// to due.
func (k *known) judge(end, due kafka.Offset, rest segment.Rest) ending {
	switch {
	case end == due && rest.Bytes == 0:
		return whole
	case k.complete, end < k.vouched(), rest.Bytes > 0 && !rest.Unwritten:
		return damaged
	default:
		return torn
	}
}

// judgeSegment judges the end of the i-th segment. It must reach the next one, the last
// segment the recovery point. damage is nil unless it is damaged.
func (l *loader) judgeSegment(i int, rest segment.Rest) (found ending, damage error) {
	list := l.list()
	s := list[i]
	end := s.NextOffset()
	due := max(end, l.known.vouched())
	if i+1 < len(list) {
		due = list[i+1].BaseOffset()
		// Below the log start offset a power failure may bring back some of the segments that
		// were deleted. And no segment can have lost more offsets than it can hold.
		if due > end && (due <= max(l.known.cleaned, l.known.logStart) || due-s.BaseOffset() > math.MaxInt32) {
			due = end
		}
	}
	found = l.known.judge(end, due, rest)
	if end > due && list[i+1].Size() > 0 {
		found = damaged // Both have records of the same offsets.
	}
	if found != damaged {
		return found, nil
	}
	reason := rest.Err
	if reason == nil {
		reason = fmt.Errorf("the next record on disk would be that of offset %d", due)
	}
	return damaged, &segment.CorruptError{File: s.Path(), Position: s.Size(), Err: fmt.Errorf("the record of offset %d is missing: %w", end, reason)}
}

// findMissing returns an error if the directory has lost a .log file, or its content, whose
// indexes tell that it had records which must be there.
func (l *loader) findMissing() error {
	for _, base := range l.folder.missing {
		end := l.known.recoveryPoint // Of the records that must be there.
		if l.known.complete {
			end = math.MaxInt64
		}
		for _, f := range l.folder.segments {
			if f.base > base {
				end = min(end, f.base)
			}
		}
		if end <= max(base, l.known.logStart) {
			continue // They were deleted, or never reached the disk.
		}
		name := l.path.Join(segment.FileName(base, segment.LogSuffix))
		return &segment.CorruptError{File: name, Err: errors.New("the file is gone or empty, but its indexes tell that it had records")}
	}
	return nil
}

// keepDamaged returns a damaged log its place among the others. It cannot be used, but
// its checkpoints are kept, and it can be deleted.
func keepDamaged(d *logDir, tp kafka.TopicPartition, path string, c *config.Topic, k known, damage error) *Log {
	l := newLog(d, tp, path, c)
	l.damage = damage
	l.closed.Store(true)
	l.epochs = leaderepoch.New(d.disk, filepath.Join(path, leaderepoch.File))
	ld := &loader{Log: l, env: d.env, known: k}
	if err := ld.loadTopicID(); err != nil {
		d.env.logger.Warn("Cannot read whose log this is", "partition", l.name, "error", err)
	}
	list := []*segment.Segment{segment.New(l.path, max(k.logStart, 0), d.env.nowMs())}
	if f, _, err := listFolder(d.env, path); err == nil && len(f.segments) > 0 {
		list = list[:0]
		for _, s := range f.segments {
			list = append(list, segment.Open(l.path, s.base, s.size, s.base, d.env.nowMs()))
		}
	}
	l.segments.Store(&list)
	end := max(k.recoveryPoint, k.logStart, 0)
	l.logStart.Store(max(int64(k.logStart), 0))
	l.highWatermark.Store(int64(min(max(k.highWatermark, k.logStart, 0), end)))
	l.logEnd.Store(int64(end))
	l.recovery.Store(int64(end))
	l.cleaned.Store(int64(min(k.cleaned, end)))
	l.checkpointed, l.checkpointedStart = k.recoveryPoint, k.logStart
	return l
}

// Damage tells why a log that is damaged cannot be used; nil for any other.
func (l *Log) Damage() error { return l.damage }
