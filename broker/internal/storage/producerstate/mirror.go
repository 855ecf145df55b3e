package producerstate

import "moldau.dev/moldau/internal/kafka"

// Mirrored describes the part of a log that was copied from another cluster (ADR 24).
type Mirrored struct {
	// End is the offset, and EndMs the Unix time, at which mirroring ended.
	End   kafka.Offset
	EndMs int64
	// AmbiguousIDs is the end of the producer IDs that both clusters may have allocated.
	AmbiguousIDs kafka.ProducerID
}

// ForgetMirrored removes what the mirrored batches have contributed to the state of the ambiguous producer IDs. It
// keeps the effects of later batches, so every new leader can call it. The mirrored transactions must have ended.
func (m *Manager) ForgetMirrored(part Mirrored, nowMs int64) {
	for id, p := range m.producers {
		if id >= part.AmbiguousIDs {
			continue
		}
		hadBatches := p.n > 0
		for p.n > 0 && p.batch(0).LastOffset < part.End {
			p.first = (p.first + 1) % maxRecentBatches
			p.n--
		}
		if p.n == 0 && !p.inTxn() && (hadBatches || p.lastTimestamp <= part.EndMs) {
			delete(m.producers, id)
			delete(m.senders, id)
		} else if p.inTxn() && nowMs-part.EndMs < m.config.expirationMs() {
			p.coordinatorEpoch = noCoordinatorEpoch // It may be that of a coordinator in the other cluster.
		}
	}
}

// Commit describes a producer's last commit marker.
type Commit struct {
	ProducerID kafka.ProducerID    `json:"id"`
	Epoch      kafka.ProducerEpoch `json:"epoch"`
	// AtMs is the Unix time of the marker.
	AtMs int64 `json:"atMs"`
}

// LastCommits returns the last commit of each producer, in no particular order. A snapshot does not tell how a
// transaction has ended, so the last activity of a transactional producer before a snapshot counts as a commit.
func (m *Manager) LastCommits() (all []Commit) {
	for id, p := range m.producers {
		if p.commitMs > 0 {
			all = append(all, Commit{id, p.commitEpoch, p.commitMs})
		}
	}
	return all
}

// FirstOpenOffset returns the first offset of the oldest open transaction, or limit if that is lower or there is none.
func (m *Manager) FirstOpenOffset(limit kafka.Offset) kafka.Offset {
	for _, p := range m.OpenTransactions() {
		limit = min(limit, p.CurrentTxnFirstOffset)
	}
	return limit
}
