package storage

import (
	"errors"
	"io/fs"
	"slices"
	"sort"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Slice is a range of a segment's file; see segment.Slice.
type Slice = segment.Slice

// Found is the answer to a lookup by timestamp: all fields are -1 when there is
// no such record.
type Found = segment.Found

var notFound = Found{Offset: kafka.UnknownOffset, Timestamp: record.NoTimestamp, LeaderEpoch: kafka.NoLeaderEpoch}

// Read gives up to maxBytes of whole batches that starts with the batch of
// offset from, of one segment; the last batch may be cut, the first may begin
// before from. Batches that reach upTo or beyond are left out. With minOne the
// first batch comes whole whatever its size; without, and too large, nothing.
// OFFSET_OUT_OF_RANGE when from is not within log start and end offset.
func (l *Log) Read(from kafka.Offset, maxBytes int, upTo kafka.Offset, minOne bool) (Slice, error) {
	if err := l.usable(); err != nil {
		return Slice{}, err
	}
	slice, err := l.read(from, maxBytes, upTo, minOne)
	if err == nil || isProtocol(err) {
		return slice, err
	}
	err = l.settle(func() error {
		slice, err = l.read(from, maxBytes, upTo, minOne)
		return err
	})
	return slice, err
}

// ReadForConsumer is Read without the placeholders that compaction leaves for the sake of replicas,
// unless nothing else takes the reader further. Apache Kafka has none within a log, and kafka-go
// does not get past two of them, nor past an answer that is one.
func (l *Log) ReadForConsumer(from kafka.Offset, maxBytes int, upTo kafka.Offset, minOne bool) (Slice, error) {
	slice, err := l.Read(from, maxBytes, upTo, minOne)
	for err == nil && (l.Config().Cleanup.Compact || l.cleaned.Load() > 0) {
		if from, err = slice.AvoidPlaceholders(); err != nil {
			slice.Release()
			return Slice{}, l.readError(err)
		}
		if from == kafka.UnknownOffset || from >= upTo {
			break
		}
		slice.Release()
		slice, err = l.Read(from, maxBytes, upTo, minOne)
	}
	return slice, err
}

// settle tries a failed read again under the lock: a truncation or a deletion
// may have pulled the file away under it.
func (l *Log) settle(read func() error) error {
	if err := l.ready(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.readError(read())
}

func isProtocol(err error) bool {
	protocol := (*kerr.Error)(nil)
	return errors.As(err, &protocol)
}

// readError gives CORRUPT_MESSAGE for bytes that make no sense, which concern
// this partition alone, and what ioError gives for the rest.
func (l *Log) readError(err error) error {
	if corrupt := (*segment.CorruptError)(nil); errors.As(err, &corrupt) {
		l.dir.env.logger.Error("Stored records are corrupt", "partition", l.name, "error", err)
		return kafka.Errorf(kerr.CorruptMessage, "the log of %v is corrupt", l.tp)
	}
	if errors.Is(err, fs.ErrNotExist) && l.closed.Load() {
		return errClosed
	}
	return l.ioError("read from", err)
}

func (l *Log) read(from kafka.Offset, maxBytes int, upTo kafka.Offset, minOne bool) (Slice, error) {
	if start, end := l.LogStartOffset(), l.LogEndOffset(); from < start || from > end {
		return Slice{}, kafka.Errorf(kerr.OffsetOutOfRange, "offset %d is not within %d and %d, the offsets of %v", from, start, end, l.tp)
	} else if from >= upTo || from == end {
		return Slice{}, nil
	}
	list := l.list()
	for i := floor(list, from); i < len(list) && list[i].BaseOffset() < upTo; i++ {
		slice, found, err := list[i].Read(from, maxBytes, upTo, minOne)
		if err != nil || found {
			return slice, err
		}
	}
	return Slice{}, nil
}

// floor returns the index of the segment that holds offset, or would.
func floor(list []*segment.Segment, offset kafka.Offset) int {
	n := len(list)
	if n == 0 || list[n-1].BaseOffset() <= offset {
		return max(n-1, 0) // Most reads are at the end.
	}
	return max(sort.Search(n, func(i int) bool { return list[i].BaseOffset() > offset })-1, 0)
}

// OffsetForTimestamp returns the first record whose timestamp is at least
// timestamp (ms). It may lie above the high watermark.
func (l *Log) OffsetForTimestamp(timestamp int64) (Found, error) {
	return l.lookUp(func() (Found, error) { return l.findTimestamp(timestamp) })
}

// MaxTimestampOffset returns the first record that has the largest timestamp of
// the log.
func (l *Log) MaxTimestampOffset() (Found, error) { return l.lookUp(l.findLargest) }

// lookUp searches the indexes, again under the lock if a truncation came in between.
func (l *Log) lookUp(find func() (Found, error)) (found Found, err error) {
	if err := l.ready(); err != nil {
		return notFound, err
	}
	before := l.truncations.Load()
	if found, err = find(); err == nil && l.truncations.Load() == before {
		return found, nil
	}
	err = l.settle(func() error {
		found, err = find()
		return err
	})
	return found, err
}

func (l *Log) findTimestamp(timestamp int64) (Found, error) {
	start := l.LogStartOffset()
	list := l.list()
	for _, s := range list[floor(list, start):] {
		found, ok, err := s.FindTimestamp(timestamp, max(start, s.BaseOffset()))
		if err != nil {
			return notFound, err
		}
		if ok {
			return found, nil
		}
	}
	return notFound, nil
}

func (l *Log) findLargest() (Found, error) {
	best := notFound
	for _, s := range slices.Backward(l.list()) { // Mostly the last one has it, and no other is read.
		largest, err := s.LargestTimestamp()
		if err != nil {
			return notFound, err
		}
		if largest.Timestamp < best.Timestamp {
			continue
		}
		found, ok, err := s.FindLargest()
		if err != nil {
			return notFound, err
		}
		if ok && found.Timestamp >= best.Timestamp {
			best = found
		}
	}
	return best, nil
}
