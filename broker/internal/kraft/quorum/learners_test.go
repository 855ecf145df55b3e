package quorum

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/internal/kafka/record"
)

// A removed voter must keep receiving the log, because the broker on the same node has no other source of metadata.
func TestRemovedVoterKeepsReplicating(t *testing.T) {
	s := newSimulation(t, 1, 3, 3)
	s.converge()
	removed := s.nodes[s.leader().id%3+1]
	for _, then := range []func(){
		func() {
			s.leader().q.removeVoter(&operation{done: make(chan struct{})}, removed.id, removed.voter.DirectoryID)
		},
		func() { s.leader().q.transferLeadership(func() {}) },
		func() { s.crash(removed) },
	} {
		then()
		s.converge()
		s.checkEnd()
		leader := s.leader()
		got, _ := removed.q.Leader()
		if got != leader.id || removed.q.applied != leader.q.applied || len(leader.q.conf.voters) != 2 {
			t.Fatalf("the removed voter follows %d up to %+v, but leader %d is at %+v",
				got, removed.q.applied, leader.id, leader.q.applied)
		}
	}
}

func TestDeposedLeaderAdoptsVoterAddedByNewLeader(t *testing.T) {
	s := newSimulation(t, 1, 4, 3)
	s.converge()
	old := s.leader()
	old.q.addVoter(&operation{done: make(chan struct{})}, s.nodes[4].voter)
	s.runPendingWork(old)
	end := old.q.log.end
	voters := record.Voters{Voters: append(simVoters(), s.nodes[4].voter)}
	b := record.NewControlBatch(end.offset, end.epoch+1, 1, record.ControlRecord{
		Type:  record.ControlVoters,
		Value: voters.Value(),
	})
	term := new(uint64(end.epoch + 1))
	old.q.step(&raftpb.Message{
		Type:    raftpb.MsgApp.Enum(),
		From:    new(s.nodes[old.id%3+1].q.id),
		To:      new(old.q.id),
		Term:    term,
		Index:   new(end.index()),
		LogTerm: new(uint64(end.epoch)),
		Entries: []*raftpb.Entry{{Index: new(end.index() + 1), Term: term, Data: b}},
	})
	s.runPendingWork(old) // runPendingWork also checks that raft's voter set matches the one in the log.
	if len(old.q.conf.voters) != 4 {
		t.Errorf("the voters are %v", old.q.conf.voters)
	}
}
