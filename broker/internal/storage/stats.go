package storage

import (
	"io/fs"
	"sync/atomic"

	"moldau.dev/moldau/broker/internal/base/histogram"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// LoadProgress tracks the progress of Open. The zero value is ready to use.
type LoadProgress struct {
	found, opened atomic.Int64
}

// Logs returns the number of logs that have been opened so far, and the number of partition directories found so far.
// When Open returns, the two are equal unless a log directory has failed.
func (l *LoadProgress) Logs() (opened, found int) {
	return int(l.opened.Load()), int(l.found.Load())
}

// addFound counts the partition directories in the listing of a log directory and returns the count. It also adds the
// count to the total number of logs to open.
func (l *LoadProgress) addFound(entries []fs.DirEntry) (logs int) {
	for _, e := range entries {
		tp, ok := parsePartitionDir(e.Name())
		if ok && tp.Topic != kafka.ClusterMetadataTopic && !IsSystemDir(e.Name()) {
			logs++
		}
	}
	l.found.Add(int64(logs))
	return logs
}

// FlushTimes returns a histogram of the durations of segment syncs.
func (m *Manager) FlushTimes() histogram.Snapshot { return m.env.flushes.Snapshot() }

// NumSegments returns the number of segments.
func (l *Log) NumSegments() int { return len(l.segmentList()) }

// NumProducers returns the number of producers in the log's producer state.
// It does not wait for a write, and repeats its last result during one.
func (l *Log) NumProducers() int {
	if l.mu.TryLock() {
		l.numProducers.Store(int32(l.producers.Len()))
		l.mu.Unlock()
	}
	return int(l.numProducers.Load())
}

// TimestampAt returns the timestamp, in Unix milliseconds, of the batch that contains offset, or of the next batch if
// offset is in a gap. This is the timestamp of the batch's first record or, with LogAppendTime, its append time. It
// returns -1 if there is no such batch or the batch has no timestamp. Only the batch header is read.
func (l *Log) TimestampAt(offset kafka.Offset) (int64, error) {
	slice, err := l.Read(offset, record.HeaderSize, l.LogEndOffset(), true)
	if err != nil || slice.Size < record.HeaderSize {
		slice.Release()
		return record.NoTimestamp, err
	}
	defer slice.Release()
	var header [record.HeaderSize]byte
	if _, err := slice.ReadAt(header[:], 0); err != nil {
		return record.NoTimestamp, l.readError(err)
	}
	b := record.Batch(header[:])
	_, hasHorizon := b.DeleteHorizon()
	switch {
	case b.Magic() != record.Magic:
		return record.NoTimestamp, nil
	case b.TimestampType() == record.LogAppendTime, hasHorizon, b.Count() == 0:
		// With LogAppendTime, a delete horizon or an empty batch, the base timestamp is not a record's timestamp. Use
		// the max timestamp instead.
		return b.MaxTimestamp(), nil
	}
	return b.BaseTimestamp(), nil
}
