package replica

import (
	"context"
	"slices"
	"sync"

	"moldau.dev/moldau/internal/kafka"
)

// losslessMarks queues the replicas whose log must gain or lose its lossless mark (see storage.Log.IsLossless). The
// mark needs a sync, which must not delay the goroutine that applies the metadata.
type losslessMarks struct {
	mu      sync.Mutex // Guards waiting; leaf lock.
	waiting map[*Replica]struct{}
	wake    chan struct{} // Capacity 1: a replica is waiting.
}

func newLosslessMarks() *losslessMarks {
	return &losslessMarks{waiting: map[*Replica]struct{}{}, wake: make(chan struct{}, 1)}
}

// check queues the replica if its log's mark is not what it should be.
func (l *losslessMarks) check(r *Replica) {
	if r.wantsLosslessMark() == r.Log().IsLossless() {
		return
	}
	l.mu.Lock()
	l.waiting[r] = struct{}{}
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (l *losslessMarks) take() map[*Replica]struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.waiting
	l.waiting = map[*Replica]struct{}{}
	return taken
}

// wantsLosslessMark reports whether the log should have the mark. A log gets it only while the replica is in the ISR,
// because only then is it known to have recovered what an earlier crash took. Without a leader nothing is written, so
// the log keeps the mark for the coming election even if flush.messages has been changed.
func (r *Replica) wantsLosslessMark() bool {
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

// runLosslessMarks sets and removes marks until ctx ends.
func (m *Manager) runLosslessMarks(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.lossless.wake:
		}
		for r := range m.lossless.take() {
			var err error
			switch log, wanted := r.Log(), r.wantsLosslessMark(); {
			case wanted == log.IsLossless():
			case wanted:
				err = log.MarkLossless(ctx)
			default:
				err = log.UnmarkLossless()
			}
			if ctx.Err() != nil {
				return nil
			} else if err == nil {
				m.lossless.check(r) // The configuration may have changed again.
			} else if !r.isRetired() {
				m.options.Logger.Warn("Updating the lossless mark of a log failed",
					"partition", r.TopicPartition().String(), "error", err)
			}
		}
	}
}
