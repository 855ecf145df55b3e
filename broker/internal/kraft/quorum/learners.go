package quorum

import (
	"context"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"moldau.dev/moldau/internal/kafka"
)

// A controller that is no voter, not yet or not any more, needs the log: its broker has the metadata
// from nowhere else, and would go on to lead, and be elected, by what it knew last. So it asks the
// voters for a pre-vote, which changes nothing for them, and is what one does that has not heard
// of its removal. The leader among them sends it the log, as a learner of which only it knows.
// A pre-vote has its sender's directory id as its context: by that it can be made a voter.

const (
	maxLearners = 100
	// learnerPatience is after how many election timeouts a silent learner is forgotten.
	learnerPatience = 10
)

// askForLog looks for the leader if this node has no vote and hears of none.
func (q *Quorum) askForLog() {
	now := q.o.Now()
	if _, votes := q.conf.byRaftID(q.id); votes || q.o.Transport == nil || now.Before(q.askAgain) {
		return
	}
	q.askAgain = now.Add(q.o.ElectionTimeout)
	_ = q.node.ForgetLeader() // It is a local message: no error.
	for _, v := range q.conf.voters {
		if v.ID != q.o.NodeID {
			q.askVoterForLog(v)
		}
	}
}

// Follow asks a leader for the log that this node's own log does not name: a new one names nobody.
func (q *Quorum) Follow(ctx context.Context, leader Voter) {
	q.call(ctx, func() { q.askVoterForLog(leader) })
}

func (q *Quorum) askVoterForLog(v Voter) {
	term := q.node.BasicStatus().HardState.GetTerm() + 1
	q.o.Transport.Send(v, &raftpb.Message{Type: raftpb.MsgPreVote.Enum(), From: new(q.id), To: new(raftIDOf(v)), Term: &term, Context: q.o.DirectoryID[:]})
}

// teach has the leader send the log to who asks for a pre-vote, if that has no vote.
func (q *Quorum) teach(m *raftpb.Message) {
	id := m.GetFrom()
	if _, votes := q.conf.byRaftID(id); !votes && q.deciding() && len(q.learners()) < maxLearners {
		q.addLearner(id)
		var directory kafka.UUID
		copy(directory[:], m.GetContext())
		q.directories[id] = directory
	}
}

// addLearner begins anew with one that is a learner already: it has to show that it is there, and what it has.
func (q *Quorum) addLearner(id uint64) {
	q.applyChange(raftpb.ConfChangeRemoveNode, id)
	q.applyChange(raftpb.ConfChangeAddLearnerNode, id)
}

// learners returns the others that are sent the log and have no vote.
func (q *Quorum) learners() (ids []uint64) {
	q.node.WithProgress(func(id uint64, kind raft.ProgressType, _ tracker.Progress) {
		if kind == raft.ProgressTypeLearner && id != q.id {
			ids = append(ids, id)
		}
	})
	return ids
}

// forgetLearners stops sending the log to those who do not answer, and to all if this node does not lead.
func (q *Quorum) forgetLearners() {
	for _, id := range q.learners() {
		joins := q.joining != nil && raftIDOf(q.joining.voter) == id
		if !q.elected || !joins && q.o.Now().Sub(q.heard[id]) > learnerPatience*q.o.ElectionTimeout {
			q.applyChange(raftpb.ConfChangeRemoveNode, id)
			delete(q.heard, id)
			delete(q.caughtUp, id)
			delete(q.directories, id)
		}
	}
}
