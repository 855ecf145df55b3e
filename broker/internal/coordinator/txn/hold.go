package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/internal/base/atomicptr"
)

// errHeld indicates that a commit must wait for the end of a CommitHold.
var errHeld = errors.New("commits are held")

// CommitHold delays the commits of the transactions that this broker coordinates. While all brokers have one, every
// transaction has either all of its commit markers or none, so a backup can record consistent offsets. Aborts continue,
// because a restore aborts all open transactions anyway.
type CommitHold struct {
	// lease closes ended when the hold expires.
	lease *time.Timer
	ended chan struct{}
}

// HoldCommits makes EndTxn wait before it decides to commit, and returns when the markers of all earlier commits are
// committed. The hold ends by itself after lease, so a caller that dies cannot block the producers. It fails if another
// hold is active, or if ctx ends first.
func (s *Service) HoldCommits(ctx context.Context, lease time.Duration) (*CommitHold, error) {
	h := &CommitHold{ended: make(chan struct{})}
	if previous := atomicptr.Load(&s.hold); previous.isActive() || !atomicptr.CompareAndSwap(&s.hold, previous, h) {
		return nil, errors.New("another backup holds the transaction commits")
	}
	h.lease = time.AfterFunc(lease, func() { close(h.ended) })
	if err := s.awaitCommits(ctx); err != nil {
		h.Release()
		return nil, err
	}
	return h, nil
}

// HoldsCommits reports whether a CommitHold is active.
func (s *Service) HoldsCommits() bool { return atomicptr.Load(&s.hold).isActive() }

// Release ends the hold, and reports whether it was active until now.
func (h *CommitHold) Release() (wasActive bool) {
	wasActive = h.lease.Stop()
	if wasActive {
		close(h.ended)
	}
	return wasActive
}

func (h *CommitHold) isActive() bool {
	if h == nil {
		return false
	}
	select {
	case <-h.ended:
		return false
	default:
		return true
	}
}

// awaitCommits waits until no transaction is in the state PrepareCommit. EndTxn checks the hold on the same event loops
// on which this function reads the state. A concurrent EndTxn is therefore either held, or visible here.
func (s *Service) awaitCommits(ctx context.Context) error {
	for _, tp := range s.runtime.Partitions() {
		for {
			var committing string
			var ended <-chan struct{}
			if err := s.runtime.Write(ctx, tp, func(sh *shard, _ time.Time) (txnstate.Result, error) {
				for id, t := range sh.All() {
					if t.State == txnstate.PrepareCommit {
						committing = id
						ended = sh.markersWrittenChan(id)
						break
					}
				}
				return txnstate.Result{}, nil
			}); err != nil {
				return fmt.Errorf("read the transactions in %v: %w", tp, err)
			}
			if ended == nil {
				break
			}
			select {
			case <-ended:
			case <-ctx.Done():
				return fmt.Errorf("the transaction %q is still committing: "+
					"make sure that its partitions have a leader and enough in-sync replicas", committing)
			}
		}
	}
	return nil
}
