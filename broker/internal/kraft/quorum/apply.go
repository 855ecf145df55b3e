package quorum

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
)

// apply applies the committed batches to the image, and only then completes the operations that wait for them.
func (q *Quorum) apply() error {
	q.hasNewCommits = false
	defer q.updateGauges()
	for end := q.committed; q.applied.offset < end; {
		// Read the batches from the log, because raft's in-memory entries may differ from the stored batches.
		batches, err := q.log.read(q.applied.offset, end, maxApplyBytes)
		if err != nil {
			return err
		}
		last := batches[len(batches)-1]
		if last.NextOffset() > end { // Apply a batch only when all of its records are committed.
			end = last.BaseOffset()
			continue
		}
		var commitErr error
		if err := q.offload(func() { commitErr = q.Metadata.Commit(batches) }); err != nil || commitErr != nil {
			return errors.Join(commitErr, err)
		}
		b, size := batches[len(batches)-1], int64(0)
		for _, b := range batches {
			size += int64(len(b))
		}
		q.applied = logPosition{offset: b.NextOffset(), epoch: b.LeaderEpoch()}
		q.log.records.SetHighWatermark(q.applied.offset)
		q.gauges.highWatermark.Store(int64(q.applied.offset))
		q.recordApplied(b.MaxTimestamp())
		q.Snapshots.RecordCommit(q.snapshotHeader(b.MaxTimestamp()), q.Metadata.Image(), size)
	}
	q.endEmptyStart()
	q.completeCommitted()
	return q.activate()
}

// snapshotHeader returns the header for a snapshot of the applied records.
func (q *Quorum) snapshotHeader(timestamp int64) snapshot.Header {
	voters := q.log.voters.before(q.applied.offset)
	h := snapshot.Header{ID: q.applied.id(), Timestamp: timestamp, KRaftVersion: voters.kraftVersion}
	if voters.kraftVersion > 0 {
		h.Voters = voters.voters
	}
	return h
}

// completeCommitted completes the operations whose records are committed.
func (q *Quorum) completeCommitted() {
	n := 0
	for n < len(q.uncommitted) && q.uncommitted[n].commitOffset <= q.applied.offset {
		q.uncommitted[n].finish(q.uncommitted[n].response, nil)
		n++
	}
	clear(q.uncommitted[:n])
	q.uncommitted = q.uncommitted[n:]
}

// activate makes an elected leader the active controller once the first entry of its epoch is committed. All earlier
// records are then committed too, and are in the image.
func (q *Quorum) activate() error {
	if !q.elected || q.active || q.applied.index() < q.activateAt ||
		q.node.BasicStatus().RaftState != raft.StateLeader {
		// Do not activate the controller unless raft still reports this node as the leader. It may have lost its
		// leadership while a full disk blocked its writes.
		return nil
	}
	q.proposedEnd = q.log.end.offset
	if err := q.announceVoters(); err != nil {
		return err
	}
	now := q.o.Now()
	q.active = true
	q.idleSince = now
	q.scheduleTick(now, now.Add(maxCoreTick))
	image, bootstrap := q.Metadata.Image(), q.bootstrap
	result, err := q.runOnCore(func(c *controller.Core, now time.Time) controller.Result {
		c.Load(image)
		return c.Activate(now, bootstrap)
	})
	if err == nil && result.Err != nil && q.isStillActive() {
		err = fmt.Errorf("activate the controller: %w", result.Err)
	}
	return err
}
