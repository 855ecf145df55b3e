package replica

import (
	"context"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// losslessMarks queues the replicas whose marker file moldau.lossless must be created or removed. The file records that
// the log keeps all acknowledged records after a power failure. Changing it requires a sync, which must not delay the
// goroutine that applies metadata.
type losslessMarks struct {
	*workQueue[struct{}]
}

// enqueueIfStale queues the replica if the marker file that declares its log safe against power failures must be
// created or removed.
func (l losslessMarks) enqueueIfStale(r *Replica) {
	if r.needsLosslessMark() != r.Log().IsLossless() {
		l.put(struct{}{}, r)
	}
}

// needsLosslessMark reports whether the log should be marked as keeping all acknowledged records after a power failure.
// A log gets the mark only while the replica is in the ISR, because only then is it known to have recovered any records
// lost in an earlier crash. A partition without a leader is not written, so its log keeps the mark for the next
// election even if flush.messages has changed.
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
				// Check the replica again, because flush.messages may have changed while its marker file was being
				// updated.
				m.lossless.enqueueIfStale(r)
			} else if !r.isRetired() {
				m.options.Logger.Warn("Updating the lossless mark of a log failed",
					"partition", r.TopicPartition().String(), "error", err)
			}
		}
	}
}
