package storage

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// This file is all that a Log knows about tiered storage. Package tiering makes the decisions.
//
// The first records of a tiered log may be offloaded, which means that they exist only in an object store:
//
//	log start           local log start                    log end
//	    |---- offloaded ------|----------- on disk -----------|
//
// The leader epoch cache covers both ranges, and the producer snapshot at the local log start summarizes the first.

// ErrOffloaded is returned by a read below the local log start offset.
var ErrOffloaded = kerr.OffsetMovedToTieredStorage

// LocalLogStartOffset returns the first offset that can be read from disk.
func (l *Log) LocalLogStartOffset() kafka.Offset {
	return max(l.LogStartOffset(), l.segmentList()[0].BaseOffset())
}

// HasOffloaded reports whether some records of the log are not on disk.
func (l *Log) HasOffloaded() bool { return l.segmentList()[0].BaseOffset() > l.LogStartOffset() }

// IsTiered reports whether package tiering manages the log. Such a log does not apply retention by itself, and is
// compacted only as far as the holders Upload and TierCleaner allow.
func (l *Log) IsTiered() bool { return l.Config().Tier.Enabled || l.HasOffloaded() }

// SegmentExtent describes a segment on disk.
type SegmentExtent struct {
	// Start and End are the offset range, and Size is in bytes.
	Start, End kafka.Offset
	Size       int64
	// TimestampMs is the time from which retention.ms counts, in Unix milliseconds. LocalTimestampMs is the same for
	// local.retention.ms. It is the time of the last write if TimestampMs lies in the future, so that the clock of a
	// producer cannot keep a log on disk (KAFKA-20609).
	TimestampMs, LocalTimestampMs int64
	// References describes the references of a diskless topic, as far as they are readable.
	References segment.References
}

// EachSegment calls visit for the segments in offset order. An error says nothing about the disk, because the log has
// probably changed.
func (l *Log) EachSegment(visit func(SegmentExtent)) (err error) {
	list, nowMs := l.segmentList(), l.dir.env.nowMs()
	for i, s := range list {
		e := SegmentExtent{Start: s.BaseOffset(), End: s.NextOffset(), Size: s.Size()}
		if i+1 < len(list) {
			e.End = list[i+1].BaseOffset()
		}
		if e.Size > 0 {
			if e.TimestampMs, err = retentionTimestamp(s); err != nil {
				return err
			}
		}
		e.LocalTimestampMs = e.TimestampMs
		if e.TimestampMs > nowMs {
			modified, err := s.ModTime()
			if err != nil {
				return err
			}
			e.LocalTimestampMs = modified.UnixMilli()
		}
		e.References, _ = s.References() // The upload of the segment reports any damage.
		visit(e)
	}
	return nil
}

// Offload removes the closed segments below end from disk, without changing the log start offset. The caller must know
// that an object store has their records.
func (l *Log) Offload(ctx context.Context, end kafka.Offset) error {
	truncations := l.truncations.Load()
	// Recovery cannot derive the producer state and the leader epochs from the records once these are gone.
	if err := l.Flush(ctx, end); err != nil {
		return err
	}
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	first := l.floorSegment(end)
	if err := cmp.Or(l.checkUsable(), l.finishSwapLocked(), first.Sync(), l.epochs.FlushUpTo(end)); err != nil {
		return l.ioError("offload", err)
	}
	if err := l.syncDirEntries(); err != nil {
		return l.ioError("offload", err)
	}
	return l.deleteSegmentsLocked("they are in the object store", func() kafka.Offset {
		if l.truncations.Load() != truncations {
			return 0
		}
		return first.BaseOffset()
	})
}

// Offloaded describes the records of a log that are not on disk.
type Offloaded struct {
	// Start is the log start offset, and End the offset at which the log continues on disk.
	Start, End kafka.Offset
	// Epochs is the leader epoch history below End, and Producers is the producer snapshot at End.
	Epochs    []leaderepoch.Entry
	Producers []byte
}

// RestartAfter removes all records and lets the log continue after records that are in an object store. It returns the
// errors of RestartAsFollower. After an error or a crash, the log may be empty at o.Start instead.
func (l *Log) RestartAfter(o Offloaded, currentLeaderEpoch kafka.LeaderEpoch) error {
	if o.Start >= o.End {
		return l.RestartAsFollower(o.End, currentLeaderEpoch)
	}
	if _, err := producerstate.FromSnapshot(l.tp, nil, o.Producers, 0); err != nil {
		return err
	}
	if err := l.RestartAsFollower(o.Start, currentLeaderEpoch); err != nil {
		return err
	}
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	// The log is empty and has no writer, so nothing waits for the lock during the syncs except a change of the leader.
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkWritableLocked(currentLeaderEpoch); err != nil {
		return err
	}
	if l.LogEndOffset() != o.Start {
		return ErrLogChanged
	}
	err := l.skipToLocked(o)
	if err != nil && l.LogEndOffset() == o.Start {
		l.epochs.Clear()
	}
	return l.ioError("restart", err)
}

// skipToLocked moves the end of an empty log to o.End. Recovery discards epochs and snapshots beyond the log end
// offset, so they are written first, and the new segment file makes them valid.
func (l *Log) skipToLocked(o Offloaded) error {
	for _, e := range o.Epochs {
		l.epochs.Assign(e.Epoch, e.StartOffset)
	}
	l.epochs.TruncateFromEnd(o.End)
	l.epochs.TruncateFromStart(o.Start)
	disk, nowMs := l.dir.disk, l.dir.env.nowMs()
	snapshot := filepath.Join(l.Dir(), producerstate.SnapshotFileName(o.End))
	if err := cmp.Or(l.epochs.Flush(), vfs.WriteFileAtomic(disk, snapshot, o.Producers)); err != nil {
		return err
	}
	l.producers.SetMapEndOffset(kafka.UnknownOffset)
	_, err := l.producers.Load(disk, l.Dir(), o.Start, o.End, nowMs)
	if err == nil {
		err = l.replaceEmptyLocked(o.End, nowMs)
	}
	if err != nil {
		l.producers = producerstate.New(l.tp, l.dir.env.producerConfig)
		return err
	}
	l.logEnd.Store(int64(o.End))
	l.highWatermark.Store(int64(o.End))
	l.recovery.Store(int64(o.End))
	l.updateUnstableLocked()
	l.dir.highWatermarksChanged.Store(true)
	// Make the removal of the old file durable before the new one exists, because recovery would report the gap.
	if err := disk.SyncDir(l.Dir()); err != nil {
		return err
	}
	if err := l.activeSegment().TruncateFiles(l.limitsLocked()); err != nil {
		return err
	}
	l.dirEntries.Changed(disk)
	return disk.SyncDir(l.Dir())
}

// ProducerSnapshot is the producer state after the records below Offset, in the format of a .snapshot file.
type ProducerSnapshot struct {
	Offset kafka.Offset
	Data   []byte
}

// ProducersAt returns the producer state at a batch boundary on disk. It replays the records after the nearest earlier
// snapshot. That is a file of the log or known, which may be the zero value or an earlier result.
func (l *Log) ProducersAt(offset kafka.Offset, known ProducerSnapshot) (ProducerSnapshot, error) {
	state, from, err := l.nearestProducers(offset, known)
	if err != nil {
		return ProducerSnapshot{}, err
	}
	if state == nil {
		state = producerstate.New(l.tp, l.dir.env.producerConfig)
	}
	if err := l.replayInto(state, from, offset); err != nil {
		return ProducerSnapshot{}, l.ReportCorruption(err)
	}
	state.RemoveExpired(l.dir.env.nowMs())
	return ProducerSnapshot{Offset: offset, Data: state.Snapshot()}, nil
}

// nearestProducers loads the snapshot from which ProducersAt replays, and returns its offset. If there is none, it
// returns nil and the first offset on disk.
func (l *Log) nearestProducers(
	offset kafka.Offset, known ProducerSnapshot,
) (state *producerstate.Manager, from kafka.Offset, err error) {
	config, nowMs := l.dir.env.producerConfig, l.dir.env.nowMs()
	from = l.segmentList()[0].BaseOffset()
	if known.Data != nil && known.Offset >= from && known.Offset <= offset {
		if state, err = producerstate.FromSnapshot(l.tp, config, known.Data, nowMs); err != nil {
			return nil, 0, err
		}
		from = known.Offset
	}
	l.mu.Lock()
	files := l.producers.SnapshotOffsets()
	l.mu.Unlock()
	for _, at := range slices.Backward(files) {
		if at > offset || at < from {
			continue
		}
		data, err := vfs.ReadFile(l.dir.disk, filepath.Join(l.Dir(), producerstate.SnapshotFileName(at)))
		if err != nil && !isNotExist(err) {
			return nil, 0, err
		}
		if loaded, err := producerstate.FromSnapshot(l.tp, config, data, nowMs); err == nil {
			return loaded, at, nil
		}
	}
	return state, from, nil
}

// producerStateAt is like ProducersAt, but returns the decoded state.
func (l *Log) producerStateAt(offset kafka.Offset) (*producerstate.Manager, error) {
	snapshot, err := l.ProducersAt(offset, ProducerSnapshot{})
	if err != nil {
		return nil, err
	}
	return producerstate.FromSnapshot(l.tp, l.dir.env.producerConfig, snapshot.Data, l.dir.env.nowMs())
}

// replayInto applies the batches in the offset range [from, end) to a producer state.
func (l *Log) replayInto(state *producerstate.Manager, from, end kafka.Offset) error {
	list := l.segmentList()
	for _, s := range list[floorSegmentIndex(list, from):] {
		if max(from, s.BaseOffset()) >= end {
			break
		}
		err := s.ForEachBatch(max(from, s.BaseOffset()), func(b record.Batch) (bool, error) {
			if b.BaseOffset() >= end {
				return false, nil
			}
			if _, err := state.Replay(b); err != nil {
				return false, &segment.CorruptError{File: s.Path(), Err: err}
			}
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	state.SetMapEndOffset(end)
	return nil
}

// LastRecords returns the last record of each known producer, which compaction must retain.
func (l *Log) LastRecords() map[kafka.ProducerID]producerstate.LastRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producers.LastRecords(l.HighWatermark())
}

// ReportCorruption starts the repair of a segment if err is a *segment.CorruptError that names it. It returns err.
func (l *Log) ReportCorruption(err error) error {
	if corrupt, ok := errors.AsType[*segment.CorruptError](err); ok {
		l.reportSuspect(corrupt)
	}
	return err
}

// offloadedPart describes the records below the local log start offset.
func (l *Log) offloadedPart() (Offloaded, error) {
	o := Offloaded{Start: l.LogStartOffset(), End: l.LocalLogStartOffset(), Epochs: l.Epochs()}
	state, err := l.producerStateAt(o.End)
	if err != nil {
		return o, err
	}
	// Compaction deletes the snapshot at o.End. A copy of the log must still learn of the aborted transactions that are
	// open there, or it could not hide their offloaded records.
	aborted, err := l.CollectAborted(o.End, o.End)
	for _, t := range aborted {
		state.Reopen(t)
	}
	o.Producers = state.Snapshot()
	return o, err
}
