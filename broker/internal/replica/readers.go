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

// consumerFetched has the partitions that were read remember by whom.
func (f *Fetch) consumerFetched() {
	if f.fromFollower() {
		return
	}
	for i, r := range f.replicas {
		if got := &f.Results[i]; got.Err == nil && !got.Redirected {
			r.readers.Fetched(&f.Consumer, f.Wanted[i].Offset, got.HighWatermark)
		}
	}
}

// Throttled has the partitions of a fetch that is being answered remember that a quota makes its
// consumer wait.
func (f *Fetch) Throttled(delay time.Duration) {
	for _, r := range f.replicas {
		if r != nil {
			r.readers.Throttled(&f.Consumer, delay)
		}
	}
}

// Observe tells what the replica has seen of its consumers, and what one has yet to read that
// stands at an offset. It reads a few headers of batches.
func (r *Replica) Observe(from kafka.Offset) observed.Partition {
	log, now := r.Log(), r.manager.now()
	start, stable, end := log.LogStartOffset(), log.LastStableOffset(), log.HighWatermark()
	age := func(offset kafka.Offset) time.Duration {
		if offset >= end {
			return 0
		}
		ms, err := log.TimestampAt(offset)
		if err != nil || ms < 0 {
			return 0
		}
		return max(0, now.Sub(time.UnixMilli(ms)))
	}
	unread := firstVisible(log, min(max(from, start), end), stable)
	p := observed.Partition{
		LogStartOffset: int64(start), LastStableOffset: int64(stable), HighWatermark: int64(end),
		Unread: int64(unread), UnreadAge: age(unread), UnstableAge: age(stable),
	}
	if c := log.Config(); c.Cleanup.Delete {
		kept := time.Duration(min(c.RetentionMs, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		p.Retention = observed.Retention{Time: kept, Bytes: c.RetentionBytes, SizeBytes: log.Size()}
	}
	r.readers.Describe(now, &p)
	return p
}

// maxInvisible bounds the batches that firstVisible passes.
const maxInvisible = 32

// firstVisible passes markers and aborted batches, up to end: many consumers never commit
// beyond them, and are not behind for that.
func firstVisible(log *storage.Log, offset, end kafka.Offset) kafka.Offset {
	b := make(record.Batch, record.HeaderSize)
	for n := 0; n < maxInvisible && offset < end; n++ {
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
	aborted, _ := log.CollectAborted(b.BaseOffset(), b.NextOffset()) // In doubt it is a record to read.
	return slices.ContainsFunc(aborted, func(txn storage.AbortedTxn) bool { return txn.ProducerID == b.ProducerID() })
}
