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
			f.Consumer.LacksEpoch = f.Partitions[i].CurrentLeaderEpoch < 0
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

// ConsumersWithoutEpochs returns the consumers that have fetched from this replica within the given period, and that
// would not notice a truncation (KIP-320).
func (r *Replica) ConsumersWithoutEpochs(period time.Duration) []observed.Client {
	return r.readers.WithoutEpochs(r.manager.now().Add(-period))
}

// Observe returns statistics about the consumers of this replica, and about the records that a consumer at the given
// offset has not read yet, such as their age. It reads up to maxSkippedBatches batch headers from the log.
func (r *Replica) Observe(from kafka.Offset, isolation Isolation) observed.Partition {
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
	unread, isKnown := firstVisibleOffset(log, min(max(from, start), end), isolation, maxSkippedBatches)
	p := observed.Partition{
		LogStartOffset: int64(start), LastStableOffset: int64(stable), HighWatermark: int64(end),
		Unread: int64(unread), UnreadAge: age(unread), UnstableAge: age(stable), IsUnreadUnknown: !isKnown,
	}
	if c := log.Config(); c.Cleanup.Delete {
		retention := time.Duration(min(c.RetentionMs, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		p.Retention = observed.Retention{Time: retention, Bytes: c.RetentionBytes, SizeBytes: r.TotalSize()}
	}
	r.readers.Describe(now, &p)
	return p
}

const (
	// maxSkippedBatches limits the batches that one request skips in a partition. If it searches from many offsets,
	// each search may still skip minSkippedBatches.
	maxSkippedBatches, minSkippedBatches = 4096, 32
	// searchSize is the size in bytes of the slices whose batch headers a search reads without using the index.
	searchSize = 1 << 20
)

// firstVisibleOffset returns the offset of the first record that a consumer would receive from offset on. It skips
// transaction markers, and with ReadCommitted also aborted batches. Many consumers never commit an offset past such
// batches, so the batches must not count as consumer lag. ok is false if there are more than limit batches to skip.
//
// A batch that cannot be read, for example because it is in the object store, counts as visible.
func firstVisibleOffset(
	log *storage.Log, offset kafka.Offset, isolation Isolation, limit int,
) (_ kafka.Offset, ok bool) {
	end := log.HighWatermark()
	if isolation == ReadCommitted {
		end = log.LastStableOffset()
	}
	var slice storage.Slice
	defer func() { slice.Release() }()
	b, position := make(record.Batch, record.HeaderSize), 0
	for n := 0; offset < end; n++ {
		if position+len(b) > slice.Size {
			slice.Release()
			var err error
			if slice, err = log.Read(offset, searchSize, end, true); err != nil || slice.Size < len(b) {
				break
			}
			position = 0
		}
		if _, err := slice.ReadAt(b, int64(position)); err != nil || b.Magic() != record.Magic || b.Size() < len(b) {
			break
		}
		if !b.IsControl() && (isolation != ReadCommitted || !isAborted(log, b)) {
			break
		}
		if n == limit {
			return offset, false
		}
		offset = b.NextOffset()
		position += b.Size()
	}
	return offset, true
}

func isAborted(log *storage.Log, b record.Batch) bool {
	if !b.IsTransactional() {
		return false
	}
	// If the aborted transactions cannot be read, treat the batch as not aborted.
	aborted, _ := log.CollectAborted(b.BaseOffset(), b.NextOffset())
	return slices.ContainsFunc(aborted, func(txn storage.AbortedTxn) bool { return txn.ProducerID == b.ProducerID() })
}
