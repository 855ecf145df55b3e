package quorum

import (
	"slices"
	"sort"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// recentBytes limits the tail of the log that is cached in memory for raft.
const recentBytes = 4 << 20

// recentBatches is the tail of the log in memory, bounded by recentBytes.
type recentBatches struct {
	batches []record.Batch
	size    int
}

func (r *recentBatches) push(b record.Batch) {
	r.batches = append(r.batches, b)
	r.size += len(b)
	drop := 0
	for r.size > recentBytes && drop < len(r.batches)-1 {
		r.size -= len(r.batches[drop])
		drop++
	}
	r.batches = slices.Delete(r.batches, 0, drop)
}

// from returns the cached batch that contains offset and all later batches, or nil if offset is not cached. The slice
// is valid until the cache is next modified.
func (r *recentBatches) from(offset kafka.Offset) []record.Batch {
	if len(r.batches) == 0 || offset < r.batches[0].BaseOffset() {
		return nil
	}
	return r.batches[sort.Search(len(r.batches), func(i int) bool { return r.batches[i].NextOffset() > offset }):]
}

func (r *recentBatches) truncate(end kafka.Offset) {
	for n := len(r.batches); n > 0 && r.batches[n-1].NextOffset() > end; n-- {
		r.size -= len(r.batches[n-1])
		r.batches = r.batches[:n-1]
	}
}
