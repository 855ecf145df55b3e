package replica

import (
	"context"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// losslessMarks queues the replicas whose log needs its lossless mark set or removed (see storage.Log.IsLossless).
// Changing the mark requires a sync, which must not delay the goroutine that applies metadata.
type losslessMarks struct {
	*workQueue[struct{}]
}

// enqueueIfStale queues the replica if its log's lossless mark must change.
func (l losslessMarks) enqueueIfStale(r *Replica) {
	if r.needsLosslessMark() != r.Log().IsLossless() {
		l.put(struct{}{}, r)
	}
}

// needsLosslessMark reports whether the log should have the lossless mark. A log gets the mark only while the replica
// is in the ISR, because only then is it known to have recovered any records lost in an earlier crash. A partition
// without a leader is not written, so its log keeps the mark for the next election even if flush.messages has changed.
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

// runLosslessMarks sets and removes the lossless marks of the queued replicas until ctx is done.
func (m *Manager) runLosslessMarks(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.lossless.wake:
		}
		for r := range m.lossless.take() {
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
				// The topic configuration may have changed again while the mark was being written.
				m.lossless.enqueueIfStale(r)
			} else if !r.isRetired() {
				m.options.Logger.Warn("Updating the lossless mark of a log failed",
					"partition", r.TopicPartition().String(), "error", err)
			}
		}
	}
}
