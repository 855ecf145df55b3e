package quorum

import (
	"context"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"moldau.dev/moldau/internal/kafka"
)

// A controller that is not a voter, because it is joining or was removed, still needs the metadata log. The broker on
// the same node has no other source of metadata, and would otherwise act on stale metadata.
//
// Such a controller requests the log by sending pre-vote requests to the voters. Pre-votes are harmless, and a removed
// voter that has not learned of its removal sends them anyway. The leader reacts by adding the sender as a raft learner
// and replicating the log to it. Learners are kept only in the leader's memory. The Context field of the pre-vote holds
// the sender's directory ID, which the leader needs to promote it to a voter.

const (
	maxLearners = 100
	// learnerExpiry is how long the leader keeps a learner that sends no messages, in election timeouts.
	learnerExpiry = 10
)

// requestLog asks the leader to replicate the log to this node, by sending pre-vote requests to all voters. It does so
// only if this node is not a voter and has not heard from a leader recently.
func (q *Quorum) requestLog() {
	now := q.o.Now()
	if _, votes := q.conf.byRaftID(q.id); votes || q.o.Transport == nil || now.Before(q.nextLogRequest) {
		return
	}
	q.nextLogRequest = now.Add(q.o.ElectionTimeout)
	_ = q.node.ForgetLeader() // Ignore the error, because ForgetLeader is a local operation that cannot fail.
	for _, v := range q.conf.voters {
		if v.ID != q.o.NodeID {
			q.requestLogFrom(v)
		}
	}
}

// Follow asks leader to replicate the metadata log to this node, even if leader is not in this node's voter set. A new
// node needs this, because its log lists no voters yet.
func (q *Quorum) Follow(ctx context.Context, leader Voter) {
	q.runOnLoop(ctx, func() { q.requestLogFrom(leader) })
}

func (q *Quorum) requestLogFrom(v Voter) {
	term := q.node.BasicStatus().HardState.GetTerm() + 1
	q.o.Transport.Send(v, &raftpb.Message{
		Type:    raftpb.MsgPreVote.Enum(),
		From:    new(q.id),
		To:      new(raftIDOf(v)),
		Term:    &term,
		Context: q.o.DirectoryID[:],
	})
}

// acceptLearner makes the leader replicate the log to the sender of a pre-vote, if the sender is not a voter.
func (q *Quorum) acceptLearner(m *raftpb.Message) {
	id := m.GetFrom()
	if _, votes := q.conf.byRaftID(id); !votes && q.canExecute() && len(q.learners()) < maxLearners {
		q.addLearner(id)
		var directory kafka.UUID
		copy(directory[:], m.GetContext())
		q.directories[id] = directory
	}
}

// addLearner adds a learner to raft. It resets the progress of an existing learner, so that raft probes its log again.
func (q *Quorum) addLearner(id uint64) {
	q.applyChange(raftpb.ConfChangeRemoveNode, id)
	q.applyChange(raftpb.ConfChangeAddLearnerNode, id)
}

// learners returns the raft IDs of the other nodes that receive the log but are not voters.
func (q *Quorum) learners() (ids []uint64) {
	q.node.WithProgress(func(id uint64, kind raft.ProgressType, _ tracker.Progress) {
		if kind == raft.ProgressTypeLearner && id != q.id {
			ids = append(ids, id)
		}
	})
	return ids
}

// expireLearners removes the learners that have stopped responding, or all learners if this node is not the leader.
func (q *Quorum) expireLearners() {
	for _, id := range q.learners() {
		joins := q.joining != nil && raftIDOf(q.joining.voter) == id
		switch {
		case !q.elected, !joins && q.o.Now().Sub(q.lastHeard[id]) > learnerExpiry*q.o.ElectionTimeout:
			q.applyChange(raftpb.ConfChangeRemoveNode, id)
			delete(q.lastHeard, id)
			delete(q.caughtUp, id)
			delete(q.directories, id)
		}
	}
}
