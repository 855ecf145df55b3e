package replica

import (
	"math"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/record"
)

// recordConsumerFetch records the consumer's position in the statistics of each partition that was read.
func (f *Fetch) recordConsumerFetch() {
	if f.fromFollower() {
		return
	}
	for i, r := range f.replicas {
		if got := &f.Results[i]; got.Err == nil && !got.Redirected {
			r.readers.RecordFetch(&f.Consumer, f.Partitions[i].Offset, got.HighWatermark)
		}
	}
}

// RecordThrottle records that a quota has throttled the consumer. It updates the consumer statistics of each partition
// in the fetch.
func (f *Fetch) RecordThrottle(delay time.Duration) {
	for _, r := range f.replicas {
		if r != nil {
			r.readers.RecordThrottle(&f.Consumer, delay)
		}
	}
}

// Observe returns statistics about the consumers of this replica, and about the records that a consumer at the given
// offset has not read yet, such as their age. It reads a few batch headers from the log.
func (r *Replica) Observe(from kafka.Offset) observed.Partition {
	log, now := r.Log(), r.manager.now()
	start := log.LogStartOffset()
	stable := log.LastStableOffset()
	end := log.HighWatermark()
	age := func(offset kafka.Offset) time.Duration {
		if offset >= end {
			return 0
		}
		ms, err := r.TimestampAt(offset)
		if err != nil || ms < 0 {
			return 0
		}
		return max(0, now.Sub(time.UnixMilli(ms)))
	}
	unread := firstVisibleOffset(log, min(max(from, start), end), stable)
	p := observed.Partition{
		LogStartOffset: int64(start), LastStableOffset: int64(stable), HighWatermark: int64(end),
		Unread: int64(unread), UnreadAge: age(unread), UnstableAge: age(stable),
	}
	if c := log.Config(); c.Cleanup.Delete {
		retention := time.Duration(min(c.RetentionMs, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		p.Retention = observed.Retention{Time: retention, Bytes: c.RetentionBytes, SizeBytes: r.TotalSize()}
	}
	r.readers.Describe(now, &p)
	return p
}

// maxSkippedBatches limits the number of transaction markers and aborted batches that firstVisibleOffset skips.
const maxSkippedBatches = 32

// firstVisibleOffset skips transaction markers and aborted batches from offset up to end, and returns the offset
// reached. Many consumers never commit an offset past such batches, so the batches must not count as consumer lag.
func firstVisibleOffset(log *storage.Log, offset, end kafka.Offset) kafka.Offset {
	b := make(record.Batch, record.HeaderSize)
	for n := 0; n < maxSkippedBatches && offset < end; n++ {
		slice, err := log.Read(offset, len(b), end, true)
		if err != nil || slice.Size < len(b) {
			slice.Release()
			break
		}
		_, err = slice.ReadAt(b, 0)
		slice.Release()
		if err != nil || b.Magic() != record.Magic || !b.IsControl() && !isAborted(log, b) {
			break
		}
		offset = b.NextOffset()
	}
	return offset
}

func isAborted(log *storage.Log, b record.Batch) bool {
	if !b.IsTransactional() {
		return false
	}
	// If the aborted transactions cannot be read, treat the batch as not aborted.
	aborted, _ := log.CollectAborted(b.BaseOffset(), b.NextOffset())
	return slices.ContainsFunc(aborted, func(txn storage.AbortedTxn) bool { return txn.ProducerID == b.ProducerID() })
}
