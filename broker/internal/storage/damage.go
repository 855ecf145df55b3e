package storage

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// tailState describes the state in which a shutdown or crash left the end of a log.
//
// A killed process loses none of its writes. A power failure may lose any part of the writes since the last sync: later
// pages may survive without earlier ones, and a file may exist without its content. But lost writes never produce new
// bytes. Unwritten data reads as zeros or lies beyond the end of the file. Recovery uses this to distinguish lost
// writes from damage when it finds records missing.
type tailState int

const (
	// tailIntact means that the log has all its records.
	tailIntact tailState = iota
	// tailTorn means that the log has lost writes above its recovery point. Those writes were never guaranteed to be
	// durable, so the log is truncated at the first lost write, as in Kafka.
	tailTorn
	// tailDamaged means that records which were on disk are missing, or that the log contains bytes that were never
	// written to it. The files are not truncated, deleted or replaced, because they may be the only copy. The log stays
	// offline until its files are restored or repaired with "moldau log repair".
	tailDamaged
)

// knownState holds the facts about a log that come from outside its own files, such as the checkpoints and the
// clean-shutdown marker.
type knownState struct {
	// recoveryPoint is the offset below which every record is on disk.
	recoveryPoint kafka.Offset
	// cleanShutdown indicates that the log was closed cleanly, so it cannot have torn writes.
	cleanShutdown bool
	// logStart is the log start offset, or kafka.UnknownOffset if its checkpoint is damaged.
	logStart      kafka.Offset
	highWatermark kafka.Offset
	// cleaned is the offset below which compaction may have left gaps.
	cleaned kafka.Offset
}

// requiredEnd returns the offset that the log must reach if no synced records are lost. This is normally the recovery
// point. It is 0 if the recovery point is at or below the log start offset, because all synced records have then been
// deleted.
func (k *knownState) requiredEnd() kafka.Offset {
	if k.recoveryPoint <= k.logStart {
		return 0
	}
	return k.recoveryPoint
}

// classifyTail classifies the end of a segment as intact, torn by a crash, or damaged. end is the offset after the last
// valid record, and due is the expected end offset. trailing describes the bytes after the last valid record.
func (k *knownState) classifyTail(end, due kafka.Offset, trailing segment.TrailingBytes) tailState {
	switch {
	case end == due && trailing.Bytes == 0:
		return tailIntact
	case k.cleanShutdown, end < k.requiredEnd(), trailing.Bytes > 0 && !trailing.Unwritten:
		return tailDamaged
	default:
		return tailTorn
	}
}

// checkSegmentEnd classifies the end of segment i as intact, torn by a crash, or damaged. The segment's records must
// reach the base offset of the next segment. Those of the last segment must reach the recovery point. The error is
// non-nil only for damage.
func (l *loader) checkSegmentEnd(i int, trailing segment.TrailingBytes) (found tailState, damage error) {
	list := l.log.segmentList()
	s := list[i]
	end := s.NextOffset()
	due := max(end, l.known.requiredEnd())
	if i+1 < len(list) {
		due = list[i+1].BaseOffset()
		// An offset gap before the next segment is not damage in these cases:
		//
		//   - It is in the compacted part of the log.
		//   - It is below the log start offset, where a power failure may have restored only some of the deleted
		//     segments.
		//   - The next base offset is too far away to be stored as a 32-bit offset relative to this segment.
		if due > end && (due <= max(l.known.cleaned, l.known.logStart) || due-s.BaseOffset() > math.MaxInt32) {
			due = end
		}
	}
	found = l.known.classifyTail(end, due, trailing)
	if end > due && list[i+1].Size() > 0 {
		found = tailDamaged // The segment's records overlap the offsets of the next segment.
	}
	if found != tailDamaged {
		return found, nil
	}
	reason := trailing.Err
	if reason == nil {
		reason = fmt.Errorf("the records should continue up to offset %d", due)
	}
	return tailDamaged, &segment.CorruptError{
		File:     s.Path(),
		Position: s.Size(),
		Err:      fmt.Errorf("the record at offset %d is missing: %w", end, reason),
	}
}

// checkMissingSegments returns an error if a .log file is missing or empty although its indexes show that it held
// records that the log must still have.
func (l *loader) checkMissingSegments() error {
	for _, base := range l.listing.missing {
		// The records from the missing segment's base offset up to end were synced, so they are expected to exist.
		end := l.known.recoveryPoint
		if l.known.cleanShutdown {
			end = math.MaxInt64
		}
		for _, f := range l.listing.segments {
			if f.base > base {
				end = min(end, f.base)
			}
		}
		if end <= max(base, l.known.logStart) {
			continue // The missing segment is harmless, because its records were either deleted or never synced.
		}
		name := l.log.path.Join(segment.FileName(base, segment.LogSuffix))
		return &segment.CorruptError{
			File: name,
			Err:  errors.New("the file is missing or empty, but its indexes show that it had records"),
		}
	}
	return nil
}

// newDamagedLog returns an offline Log for a damaged partition directory. The log cannot be read or written, but it
// keeps its checkpoint entries and can be deleted.
func newDamagedLog(d *logDir, tp kafka.TopicPartition, path string, c *config.Topic, k knownState, damage error) *Log {
	l := newLog(d, tp, path, c)
	l.damage = damage
	l.closed.Store(true)
	l.epochs = leaderepoch.New(d.disk, filepath.Join(path, leaderepoch.File))
	listing, _, listErr := listPartitionDir(d.env, path)
	ld := &loader{log: l, env: d.env, known: k, listing: listing, logger: d.env.logger.With("partition", l.name)}
	if err := ld.loadTopicID(); err != nil {
		ld.logger.Warn("Cannot read the topic ID of a damaged log", "error", err)
	}
	list := []*segment.Segment{segment.New(l.path, max(k.logStart, 0), d.env.nowMs())}
	if listErr == nil && len(listing.segments) > 0 {
		list = list[:0]
		for _, s := range listing.segments {
			list = append(list, segment.Open(l.path, s.base, s.size, s.base, d.env.nowMs()))
		}
	}
	atomicptr.Store(&l.segments, &list)
	end := max(k.recoveryPoint, k.logStart, 0)
	l.logStart.Store(max(int64(k.logStart), 0))
	l.highWatermark.Store(int64(min(max(k.highWatermark, k.logStart, 0), end)))
	l.logEnd.Store(int64(end))
	l.recovery.Store(int64(end))
	l.cleaned.Store(int64(min(k.cleaned, end)))
	l.checkpointed = k.recoveryPoint
	l.checkpointedStart = k.logStart
	return l
}

// Damage returns the reason why the log is damaged, or nil if it is not.
func (l *Log) Damage() error { return l.damage }
