package quorum

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// handleReady processes a raft.Ready. It syncs the hard state and the entries to disk before it sends messages. It
// only notes which records are committed, because it also runs during offloaded work. If the disk is full, it saves rd
// in q.blockedWrite and returns nil, so that the caller can retry with the same rd.
//
// Differs from Kafka: a controller whose disk is full retries the write until there is space. A Kafka controller exits.
func (q *Quorum) handleReady(ctx context.Context, rd raft.Ready) error {
	err := q.persist(ctx, rd)
	switch {
	case q.isTransient(err):
		if q.blockedWrite == nil {
			q.logger.Error(
				"The metadata log cannot be written, and this controller takes no part in the quorum until it can",
				"dir", q.dir, "error", err)
			q.blockedWrite = &blockedWrite{ready: rd, since: q.o.Now(), err: err}
		}
		return nil
	case err != nil:
		return err
	case q.blockedWrite != nil:
		q.blockedWrite = nil
		atomicptr.Store(&q.gauges.stalled, nil)
		q.logger.Info("The metadata log can be written again", "dir", q.dir)
	}
	q.send(rd.Messages)
	if q.raftIDsChanged {
		return q.restartRaft()
	}
	if rd.SoftState != nil {
		q.onLeaderChange(*rd.SoftState)
	}
	if n := len(rd.CommittedEntries); n > 0 {
		q.committed = max(q.committed, kafka.Offset(rd.CommittedEntries[n-1].GetIndex()))
		q.hasNewCommits = true
	}
	q.node.Advance(rd)
	q.updateGauges()
	return nil
}

// blockedWrite holds a raft.Ready that could not be persisted because the disk is full.
type blockedWrite struct {
	ready raft.Ready
	since time.Time
	err   error
}

// checkStalled marks this node as unable to apply new metadata (see StallError) if a full disk has blocked writes to
// its log for more than three election timeouts.
//
// It is called for each message from the leader. Such a message shows that the quorum is making progress without this
// node, because a leader without a majority steps down within two election timeouts.
func (q *Quorum) checkStalled() {
	if u := q.blockedWrite; u != nil && q.o.Now().Sub(u.since) > 3*q.o.ElectionTimeout {
		atomicptr.Store(&q.gauges.stalled, &u.err)
	}
}

// StallError returns the error that prevents this node from applying the metadata that the rest of the cluster commits.
// It returns nil if the node is not stalled.
func (q *Quorum) StallError() error {
	if err := atomicptr.Load(&q.gauges.stalled); err != nil {
		return *err
	}
	return nil
}

func (q *Quorum) persist(ctx context.Context, rd raft.Ready) error {
	err := q.saveState(rd)
	if err != nil {
		// Save the leader epoch before its records, because Open treats records of an unknown epoch as corruption.
		return err
	}
	if !raft.IsEmptySnap(rd.Snapshot) {
		if err := q.installSnapshot(rd.Snapshot); err != nil {
			return err
		}
	}
	return q.saveEntries(ctx, rd.Entries)
}

// saveState writes quorum-state if the epoch, the vote or the leader has changed. A single voter is the leader as soon
// as it has voted for itself, so one write records both.
func (q *Quorum) saveState(rd raft.Ready) error {
	next := q.state
	if !raft.IsEmptyHardState(rd.HardState) {
		term, vote := rd.HardState.GetTerm(), rd.HardState.GetVote()
		if term > math.MaxInt32 {
			return fmt.Errorf("the leader epoch %d exceeds the range of Kafka's file formats", term)
		}
		if epoch := kafka.LeaderEpoch(term); epoch != next.epoch {
			next = noQuorumState()
			next.epoch = epoch
			q.grantedVotes = nil
		}
		if vote != raft.None {
			next.voted = nodeOf(vote)
			next.votedDirectory = kafka.UUID{}
			if v, ok := q.conf.byRaftID(vote); ok {
				next.votedDirectory = v.DirectoryID
			}
		}
		if vote == q.id && q.isOnlyVoter() {
			next.leader = q.o.NodeID
		}
	}
	if rd.SoftState != nil && rd.SoftState.Lead != raft.None {
		next.leader = nodeOf(rd.SoftState.Lead)
	}
	if next == q.state {
		return nil
	}
	if err := writeQuorumState(q.o.FS, q.dir, next, q.conf); err != nil {
		return fmt.Errorf("write %s: %w", quorumStateFile, err)
	}
	q.state = next
	return nil
}

// saveEntries appends the batches of the entries and syncs them. It converts the entries that raft created itself into
// control batches. Only the leader sees such entries, because its messages carry the converted batch.
func (q *Quorum) saveEntries(ctx context.Context, entries []*raftpb.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	end := q.log.end
	if first := entries[0].GetIndex(); first <= end.index() {
		if err := q.truncate(first); err != nil {
			return fmt.Errorf("truncate to index %d: %w", first, err)
		}
		end = q.log.end
	}
	var batches []record.Batch
	offset, size := end.offset, int64(0)
	for _, e := range entries {
		if isFiller(e) {
			continue
		}
		if e.GetIndex() != uint64(offset)+1 {
			return fmt.Errorf("raft entry %d does not follow the log, which ends at %d", e.GetIndex(), offset)
		}
		b, err := q.batchOf(e, offset)
		if err != nil {
			return fmt.Errorf("raft entry %d: %w", e.GetIndex(), err)
		}
		batches = append(batches, b)
		offset = b.NextOffset()
		size += int64(len(b))
	}
	if !q.active {
		// Check for disk space before appending. The active controller skips the check here, because it has already
		// done it before proposing the records.
		if err := q.log.records.EnsureSpace(size, metadatalog.PriorityCritical); err != nil {
			return err
		}
	}
	began := q.o.Now()
	if err := q.log.append(ctx, batches); err != nil {
		return err
	}
	q.log.records.MinPriority() // Preallocate disk space again in case the append rolled a new segment.
	q.recordAppend(int64(offset-end.offset), began)
	q.proposedEnd = max(q.proposedEnd, offset)
	q.unwrittenBytes = 0
	q.reconfigure()
	return nil
}

// truncate removes the raft entries at index first and later, because they conflict with the log of a new leader.
func (q *Quorum) truncate(first uint64) error {
	if err := q.log.truncate(kafka.Offset(first - 1)); err != nil {
		return err
	}
	q.proposedEnd = q.log.end.offset
	// Update raft's voter set right after the truncation. Otherwise, if a new Voters record is appended at the offset
	// of a truncated one, the change of voters would go unnoticed.
	q.reconfigure()
	return nil
}

// batchOf returns the record batch to store at offset for the raft entry e. For the empty entry that raft appends after
// an election, it returns a LeaderChange control batch.
func (q *Quorum) batchOf(e *raftpb.Entry, offset kafka.Offset) (record.Batch, error) {
	epoch := kafka.LeaderEpoch(e.GetTerm())
	if len(e.GetData()) == 0 { // An empty entry is the one that raft appends after winning an election.
		q.activateAt = e.GetIndex()
		return q.leaderChangeBatch(offset, epoch, q.o.Now().UnixMilli()), nil
	}
	b, rest, err := record.Read(e.GetData())
	if err == nil {
		err = b.Check()
	}
	if err != nil || len(rest) > 0 {
		return nil, fmt.Errorf("its data is not one record batch: %w", err)
	}
	if b.BaseOffset() != offset || b.LeaderEpoch() != epoch {
		return nil, fmt.Errorf("got a batch with offset %d and epoch %d, expected offset %d and epoch %d",
			b.BaseOffset(), b.LeaderEpoch(), offset, epoch)
	}
	return b, nil
}

// leaderChangeBatch returns the control batch with which a leader starts its epoch.
func (q *Quorum) leaderChangeBatch(offset kafka.Offset, epoch kafka.LeaderEpoch, nowMs int64) record.Batch {
	granted := slices.Compact(sorts.Sorted(slices.Values(append(slices.Clone(q.grantedVotes), q.o.NodeID))))
	change := record.LeaderChange{LeaderID: q.o.NodeID, Voters: q.conf.nodes(), GrantingVoters: granted}
	return record.NewControlBatch(offset, epoch, nowMs, record.ControlRecord{
		Type:  record.ControlLeaderChange,
		Value: change.Value(),
	})
}

// send passes raft's outgoing messages to the transport.
func (q *Quorum) send(messages []*raftpb.Message) {
	for _, m := range messages {
		if q.o.Transport == nil {
			continue
		}
		to := q.voterOf(m.GetTo())
		q.pack(m)
		if carriesHistory(m) {
			q.addHistory(m)
		}
		if m.GetType() == raftpb.MsgPreVote {
			// Always send the directory ID with a pre-vote. This node may have been removed from the voter set without
			// knowing it, and the leader then needs the ID to add it as a learner.
			m.Context = q.o.DirectoryID[:]
		}
		if carriesMinPriority(m) {
			m.RejectHint = new(uint64(q.log.records.MinPriority()))
		}
		if m.GetType() == raftpb.MsgSnap {
			// Record when the snapshot was sent, so that it can be resent after a timeout. Only the leader sends
			// snapshots, and the snapshotsSent map is never nil on the leader.
			q.snapshotsSent[m.GetTo()] = q.o.Now()
		}
		q.transmit(to, m)
	}
}

// voterOf returns the Voter that has the given raft ID. If the voter is unknown, for example because this node is still
// joining the quorum, only the ID field of the result is set.
func (q *Quorum) voterOf(raftID uint64) Voter {
	if v, ok := q.conf.byRaftID(raftID); ok {
		return v
	}
	if q.joining != nil && raftIDOf(q.joining.voter) == raftID {
		return q.joining.voter
	}
	return Voter{ID: nodeOf(raftID)}
}

// onLeaderChange updates the loop's state after raft has reported a new leader or role.
func (q *Quorum) onLeaderChange(s raft.SoftState) {
	q.recordRole(s)
	q.leadership.leader = nodeOf(s.Lead)
	elected := s.RaftState == raft.StateLeader
	switch {
	case elected && !q.elected:
		q.elected = true
		q.fullDisks.reset()
		q.caughtUp = map[uint64]catchUp{}
		q.directories = map[uint64]kafka.UUID{}
		q.snapshotsSent = map[uint64]time.Time{}
		q.lastHeard = map[uint64]time.Time{}
		q.leadership.epoch = kafka.LeaderEpoch(q.node.BasicStatus().HardState.GetTerm())
		q.logger.Info("Elected leader of the metadata quorum", "leaderEpoch", int32(q.leadership.epoch))
	case !elected:
		q.deactivate(q.leadership.leader)
		q.elected = false
		q.activateAt = 0
		q.endJoin()
		q.expireLearners()
		q.endTransfer()
	}
	if leader := q.leadership.leader; leader != kafka.NoNode && !elected {
		for _, op := range q.waiting {
			op.finish(nil, errNotController(leader))
		}
		q.waiting = nil
	}
}

// deactivate ends this node's term as the active controller and fails the uncommitted operations. Their records may
// still be committed by the next leader.
func (q *Quorum) deactivate(leader kafka.NodeID) {
	if !q.active {
		return
	}
	q.active = false
	q.updateCore((*controller.Core).Deactivate)
	for _, op := range q.uncommitted {
		op.finish(nil, errNotController(leader))
	}
	q.uncommitted = nil
}
