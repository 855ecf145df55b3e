package quorum

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/kafka"
)

// apply takes in committed batches: they are in the Image before anybody hears that
// they are committed.
func (q *Quorum) apply(entries []*raftpb.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	for end := kafka.Offset(entries[len(entries)-1].GetIndex()); q.applied.offset < end; {
		// Raft may hold its own form of an entry; the log has the batch.
		batches, err := q.log.read(q.applied.offset, end, maxApplyBytes)
		if err != nil {
			return err
		}
		if last := batches[len(batches)-1]; last.NextOffset() > end { // It waits for its last entry.
			end = last.BaseOffset()
			continue
		}
		if err := q.Metadata.Commit(batches); err != nil {
			return err
		}
		b, size := batches[len(batches)-1], int64(0)
		for _, b := range batches {
			size += int64(len(b))
		}
		q.applied = logPosition{offset: b.NextOffset(), epoch: b.LeaderEpoch()}
		q.log.records.SetHighWatermark(q.applied.offset)
		q.gauges.highWatermark.Store(int64(q.applied.offset))
		q.noteApplied(b.MaxTimestamp())
		q.Snapshots.Committed(q.snapshotHeader(b.MaxTimestamp()), q.Metadata.Image(), size)
	}
	q.endEmptyStart()
	q.complete()
	return q.activate()
}

// snapshotHeader describes a snapshot of what is applied.
func (q *Quorum) snapshotHeader(timestamp int64) snapshot.Header {
	voters := q.log.voters.before(q.applied.offset)
	h := snapshot.Header{ID: q.applied.id(), Timestamp: timestamp, KRaftVersion: voters.kraftVersion}
	if voters.kraftVersion > 0 {
		h.Voters = voters.voters
	}
	return h
}

// complete answers the operations whose records are committed.
func (q *Quorum) complete() {
	n := 0
	for n < len(q.parked) && q.parked[n].until <= q.applied.offset {
		q.parked[n].finish(q.parked[n].response, nil)
		n++
	}
	clear(q.parked[:n])
	q.parked = q.parked[n:]
}

// activate makes an elected node the active controller as soon as the beginning of
// its own epoch is committed: then everything before is, too, and is in the Image.
func (q *Quorum) activate() error {
	if !q.elected || q.active || q.applied.index() < q.activateAt || q.node.BasicStatus().RaftState != raft.StateLeader {
		return nil // It may have lost the election while its disk was full.
	}
	q.core().Load(q.Metadata.Image())
	q.tail = q.log.end.offset
	if err := q.announceVoters(); err != nil {
		return err
	}
	q.core().SetNextOffset(q.tail)
	now := q.o.Now()
	q.active, q.idleSince = true, now
	q.scheduleTick(now, now.Add(maxCoreTick))
	result := q.core().Activate(now, q.bootstrap)
	if result.Err != nil {
		return fmt.Errorf("activate the controller: %w", result.Err)
	}
	return q.propose(result)
}
