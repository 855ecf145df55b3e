package replica

import (
	"iter"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// StartVerification calls producerstate.Manager.StartVerification for a partition that this node leads.
func (m *Manager) StartVerification(
	tp kafka.TopicPartition, v producerstate.Verification,
) (producerstate.Guard, error) {
	r, err := m.Replica(tp)
	if err == nil {
		err = r.checkLeader()
	}
	if err != nil {
		return producerstate.NoGuard, err
	}
	r.writeMu.RLock() // The lock ensures that a future log that replaces this log inherits the guard.
	defer r.writeMu.RUnlock()
	return r.Log().StartVerification(v)
}

// OpenTransactions returns the producers with an open transaction in the partitions that this node leads and whose last
// stable offset is below the high watermark.
func (m *Manager) OpenTransactions() iter.Seq2[kafka.TopicPartition, producerstate.Entry] {
	return func(yield func(kafka.TopicPartition, producerstate.Entry) bool) {
		for _, r := range m.Replicas() {
			if log := r.Log(); log.HighWatermark() <= log.LastStableOffset() || r.checkLeader() != nil {
				continue
			}
			for _, e := range r.Log().OpenTransactions() {
				if !yield(r.TopicPartition(), e) {
					return
				}
			}
		}
	}
}
