package storage

import (
	"math"

	"moldau.dev/moldau/internal/kafka"
)

// SetIndexEnd reports that the index of a delay topic has applied all records below end. The initial value is 0.
func (l *Log) SetIndexEnd(end kafka.Offset) { l.indexEnd.Store(int64(end)) }

// IndexLimit returns the offset from which a delay topic must keep its tombstones, and keep its records on disk, for
// its index. It is math.MaxInt64 for other topics.
func (l *Log) IndexLimit() kafka.Offset {
	if !l.Config().Queue.IsDelayTopic() {
		return math.MaxInt64
	}
	return kafka.Offset(l.indexEnd.Load())
}

// NextSequence returns the sequence number that a producer's next batch must have. It returns 0 and false if the log
// knows no batch of that producer epoch.
func (l *Log) NextSequence(id kafka.ProducerID, epoch kafka.ProducerEpoch) (int32, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producers.NextSequence(id, epoch)
}
