package replica

import (
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Timestamps returns the timestamp of the first batch that a consumer would receive at each of the offsets. It reads
// only batch headers. It omits offsets whose batch has no timestamp, cannot be read, or follows too many skipped ones.
func (m *Manager) Timestamps(tp kafka.TopicPartition, offsets observed.Offsets) observed.Waiting {
	r, err := m.Replica(tp)
	if err != nil {
		return observed.Waiting{}
	}
	found, log := observed.Waiting{Committed: observed.Timestamps{}, Aborted: observed.Timestamps{}}, r.Log()
	add := func(to observed.Timestamps, offset int64, first kafka.Offset) {
		if first >= log.HighWatermark() {
			to[offset] = observed.NoRecord
		} else if timestamp, err := r.TimestampAt(first); err == nil && timestamp >= 0 {
			to[offset] = timestamp
		}
	}
	offsets = slices.Compact(sorts.Sorted(slices.Values(offsets)))
	for _, offset := range offsets {
		limit := max(minSkippedBatches, maxSkippedBatches/len(offsets))
		// Read from the log start offset if retention has deleted the record at the requested offset.
		first, ok := firstVisibleOffset(log, max(kafka.Offset(offset), log.LogStartOffset()), ReadUncommitted, limit)
		if !ok {
			continue
		}
		committed, ok := firstVisibleOffset(log, first, ReadCommitted, limit)
		if ok {
			add(found.Committed, offset, committed)
		}
		if committed > first {
			add(found.Aborted, offset, first)
		}
	}
	return found
}
