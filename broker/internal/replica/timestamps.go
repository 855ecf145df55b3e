package replica

import (
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Timestamps returns the timestamp of the first batch that a consumer would receive at each of the offsets. It reads a
// few batch headers per offset. It omits offsets whose batch has no timestamp or cannot be read.
func (m *Manager) Timestamps(tp kafka.TopicPartition, offsets observed.Offsets) observed.Timestamps {
	r, err := m.Replica(tp)
	if err != nil {
		return nil
	}
	found, log := observed.Timestamps{}, r.Log()
	for _, offset := range offsets {
		if _, done := found[offset]; done {
			continue
		}
		// Read from the log start offset if retention has deleted the record at the requested offset.
		first := firstVisibleOffset(log, max(kafka.Offset(offset), log.LogStartOffset()), log.LastStableOffset())
		if first >= log.HighWatermark() {
			found[offset] = observed.NoRecord
		} else if timestamp, err := r.TimestampAt(first); err == nil && timestamp >= 0 {
			found[offset] = timestamp
		}
	}
	return found
}
