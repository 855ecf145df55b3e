package replica

import (
	"context"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// losslessMarks queues the replicas whose marker file moldau.lossless must be created or removed. The file states that
// a power failure cannot lose acknowledged records of the log. Changing it requires an fsync, so it is done in the
// background instead of on the goroutine that applies metadata.
type losslessMarks struct {
	*workQueue[struct{}]
}

// enqueueIfStale queues the replica for a background update if its moldau.lossless marker file must be created or
// removed. That file states that a power failure cannot lose acknowledged records of the log.
func (l losslessMarks) enqueueIfStale(r *Replica) {
	if r.needsLosslessMark() != r.Log().IsLossless() {
		putWork(l.workQueue, struct{}{}, r)
	}
}

// needsLosslessMark reports whether the log should have the marker file moldau.lossless. The file states that a power
// failure cannot lose acknowledged records of the log.
//
// The marker is created only while the replica is in the ISR, because the replica has then recovered any records lost
// in an earlier crash. While the partition has no leader, no records are written. The marker is then kept for the next
// election, even if flush.messages has changed.
func (r *Replica) needsLosslessMark() bool {
	r.mu.RLock()
	registration := r.core.Registration()
	r.mu.RUnlock()
	log := r.Log()
	if registration.Leader == kafka.NoNode {
		return log.IsLossless()
	}
	inISR := slices.Contains(registration.ISR, r.manager.options.NodeID)
	return log.Config().FlushMessages == 1 && len(registration.Replicas) > 1 && (inISR || log.IsLossless())
}

// runLosslessMarks creates and removes the marker files that declare logs safe against power failures, until ctx is
// done.
func (m *Manager) runLosslessMarks(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.lossless.wake:
		}
		for r := range takeWork(m.lossless.workQueue) {
			var err error
			switch log, wanted := r.Log(), r.needsLosslessMark(); {
			case wanted == log.IsLossless():
			case wanted:
				err = log.MarkLossless(ctx)
			default:
				err = log.UnmarkLossless()
			}
			if ctx.Err() != nil {
				return nil
			} else if err == nil {
				// The flush.messages setting may have changed while the marker file moldau.lossless was being updated,
				// so check again whether the log needs the file.
				m.lossless.enqueueIfStale(r)
			} else if !r.isRetired() {
				m.options.Logger.Warn("Updating the lossless mark of a log failed",
					"partition", r.TopicPartition().String(), "error", err)
			}
		}
	}
}
