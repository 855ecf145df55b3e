package replica

import (
	"iter"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// StartVerification starts to verify that a partition led by this node belongs to the producer's transaction (KIP-890).
// It returns the verification guard that the later append must present.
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
	// Hold the lock so that a move to another log directory cannot replace the log now and lose the new verification
	// guard (KIP-890).
	r.writeMu.RLock()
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
