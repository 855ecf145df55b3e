package delay

import (
	"maps"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// retryWindow is the time within which the requests arrive that a producer has sent before it saw an error.
	retryWindow = 30 * time.Second
	// maxRetries bounds the memory of retries. Further batches are not remembered.
	maxRetries = 1 << 16
)

// retries remembers the producers whose first batch in a partition was rejected with a temporary error.
//
// A log accepts any sequence number from a producer that it does not know. If it accepted the second batch, the retry
// of the first would be out of order. Java would repeat it until it times out, and librdkafka would report a success
// for records that were never stored.
type retries struct {
	mu      sync.Mutex
	first   map[retryKey]rejectedBatch
	sweptAt time.Time
}

type retryKey struct {
	partition kafka.TopicPartition
	producer  kafka.ProducerID
	epoch     kafka.ProducerEpoch
}

type rejectedBatch struct {
	sequence int32
	at       time.Time
}

func (r *retries) add(tp kafka.TopicPartition, b record.Batch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.sweptAt) >= retryWindow {
		r.sweptAt = time.Now()
		maps.DeleteFunc(r.first, func(_ retryKey, b rejectedBatch) bool { return time.Since(b.at) >= retryWindow })
	}
	if len(r.first) < maxRetries {
		r.first[retryKey{tp, b.ProducerID(), b.ProducerEpoch()}] = rejectedBatch{b.BaseSequence(), time.Now()}
	}
}

// hasEarlier reports whether the producer of b must first retry an earlier batch.
func (r *retries) hasEarlier(tp kafka.TopicPartition, b record.Batch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	first, ok := r.first[retryKey{tp, b.ProducerID(), b.ProducerEpoch()}]
	return ok && first.sequence < b.BaseSequence() && time.Since(first.at) < retryWindow
}
