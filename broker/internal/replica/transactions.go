package replica

import (
	"iter"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// StartVerification is called before the leader asks the transaction coordinator whether this partition was added to
// the producer's transaction (KIP-890). It returns a token, Kafka's VerificationGuard, that the caller must pass to the
// append afterwards.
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
	// Hold the lock so that a move to another log directory cannot swap the log now. The new log would lack the
	// transaction verification state (KIP-890) that is created here.
	r.writeMu.RLock()
	defer r.writeMu.RUnlock()
	return r.Log().StartVerification(v)
}

// OpenTransactions returns the producers with an open transaction in the partitions that this node leads. It skips
// partitions whose last stable offset has reached the high watermark, and mirrored partitions, whose transactions
// belong to another cluster. Only one goroutine may use it at a time.
func (m *Manager) OpenTransactions() iter.Seq2[kafka.TopicPartition, producerstate.Entry] {
	return func(yield func(kafka.TopicPartition, producerstate.Entry) bool) {
		var open []*Replica
		m.runCheck(transactionCheck, func(r *Replica) bool {
			// Read the high watermark first, because the last stable offset follows it if no transaction is open.
			hasOpen := r.Log().HighWatermark() > r.Log().LastStableOffset()
			if hasOpen && r.checkLeader() == nil && r.rules().markerErr == nil {
				open = append(open, r)
			}
			return hasOpen && !r.isRetired()
		})
		for _, r := range open {
			for _, e := range r.Log().OpenTransactions() {
				if !yield(r.TopicPartition(), e) {
					return
				}
			}
		}
	}
}
