package quorum

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/internal/kafka/record"
)

// The cost of a controller operation, and of applying its records, grows with the number of partitions. If raft had to
// wait for that work, a busy leader would miss its heartbeats. Its successor would get the same requests and lose its
// leadership in the same way, so a large cluster would never recover from an outage.
//
// The quorum loop therefore offloads all such work to another goroutine, one piece at a time. Meanwhile the loop
// serves raft: it ticks, votes, writes entries, and advances the commit index. It starts no operation, runs no call,
// and applies no records. The offloaded work owns the controller core and the right to change the metadata image. It
// must not use any other state of the loop.
//
// This node may lose its leadership during offloaded work. It cannot become the active controller again before the
// work has returned, because the activation is offloaded work too. The activation reloads the core, which discards
// whatever the interrupted operation has changed.

// offloading is the loop's state for offloaded work.
type offloading struct {
	// isOffloading is true while offloaded work runs.
	isOffloading bool
	// coreUpdates holds the functions that wait for the end of that work (see updateCore).
	coreUpdates []func(*controller.Core)
	// serveRaft serves raft until done is closed or an error occurs. Simulations replace it.
	serveRaft func(done <-chan struct{}) error
}

// offload runs work on another goroutine, and serves raft until work has returned. An error is fatal for the loop.
func (q *Quorum) offload(work func()) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	q.isOffloading = true
	defer func() {
		<-done
		q.isOffloading = false
		for _, update := range q.coreUpdates {
			update(q.core())
		}
		q.coreUpdates = nil
	}()
	return q.serveRaft(done)
}

// serveRaftUntil handles raft's messages and ticks until done is closed or ctx is done.
func (q *Quorum) serveRaftUntil(ctx context.Context, clock *raftClock, done <-chan struct{}) error {
	for {
		var err error
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return nil
		case m := <-q.inbound:
			err = q.receive(m, clock)
		case <-clock.after(time.Now(), q.tickBatch()):
			err = q.onClock(clock)
		}
		if err == nil {
			err = q.handleNextReady(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// updateCore calls update with the core. If offloaded work owns the core, the call follows when that work has returned.
func (q *Quorum) updateCore(update func(*controller.Core)) {
	if q.isOffloading {
		q.coreUpdates = append(q.coreUpdates, update)
		return
	}
	update(q.core())
}

// runOnCore runs an operation on the core of the active controller. Unless the result has an error, it replays the
// result's records on the core and proposes them to raft.
//
// The error of the result may also be NOT_CONTROLLER if this node has lost its leadership meanwhile, errTooLarge, or
// KAFKA_STORAGE_ERROR for a full disk. Nothing has been proposed then. The second return value is fatal for the loop.
func (q *Quorum) runOnCore(decide Operation) (controller.Result, error) {
	now := q.updateSessions()
	core, base, epoch := q.core(), q.proposedEnd, q.leadership.epoch
	core.SetNextOffset(base)
	var result controller.Result
	var batches []record.Batch
	err := q.offload(func() {
		result = decide(core, now)
		if result.Err == nil {
			batches, result.Err = encodeResult(result, base, epoch, now.UnixMilli())
		}
	})
	switch {
	case err != nil:
		return result, err
	case !q.isStillActive():
		return controller.Result{Err: errNotController(q.leadership.leader)}, nil
	case result.Err != nil || len(batches) == 0:
		return result, nil
	}
	return q.propose(result, batches)
}

// propose replays the records of a result on the core, and passes their batches to raft. It returns what runOnCore
// returns.
func (q *Quorum) propose(result controller.Result, batches []record.Batch) (controller.Result, error) {
	size := q.unwrittenBytes
	for _, b := range batches {
		size += int64(len(b))
	}
	switch err := q.checkDiskSpace(size, priorityOf(result)); {
	case isDiskFull(err):
		return controller.Result{Err: err}, nil
	case err != nil:
		return result, err
	}
	// Replay first, so that records which contradict the metadata never enter the log.
	var replayErr error
	if err := q.offload(func() { replayErr = q.core().Replay(result.Records...) }); err != nil {
		return result, err
	}
	if replayErr != nil {
		return result, fmt.Errorf("the controller cannot replay its own records: %w", replayErr)
	}
	if !q.isStillActive() {
		return controller.Result{Err: errNotController(q.leadership.leader)}, nil
	}
	for _, b := range batches {
		if err := q.proposeBatch(b); err != nil {
			return result, err
		}
	}
	return result, nil
}

// isStillActive reports whether this node has remained the active controller during offloaded work. It asks raft too,
// because a full disk may keep the loop from processing the Ready that reports the loss of the leadership.
func (q *Quorum) isStillActive() bool {
	return q.active && q.node.BasicStatus().RaftState == raft.StateLeader
}
