package replica

import (
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Timestamps tells how old the committed records from each of these offsets on are. It reads the header of one batch
// for each, and leaves out what has no record, no timestamp, or cannot be read.
func (m *Manager) Timestamps(tp kafka.TopicPartition, offsets observed.Offsets) observed.Timestamps {
	r, err := m.Replica(tp)
	if err != nil {
		return nil
	}
	found := observed.Timestamps{}
	for _, offset := range offsets {
		first := max(kafka.Offset(offset), r.Log().LogStartOffset()) // Retention may have overtaken the group.
		if _, done := found[offset]; done || first >= r.Log().HighWatermark() {
			continue
		}
		if timestamp, err := r.Log().TimestampAt(first); err == nil && timestamp >= 0 {
			found[offset] = timestamp
		}
	}
	return found
}
