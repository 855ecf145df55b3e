package quorum

import (
	"fmt"
	"testing"

	"moldau.dev/moldau/internal/base/testtier"
)

// proposeUpgrade makes the leader propose the upgrade of kraft.version.
func (s *simulation) proposeUpgrade(leader *simNode) {
	var voters []Voter
	for _, id := range s.ids {
		voters = append(voters, s.nodes[id].voter)
	}
	// A leader that cannot write now refuses. The test tries again or checks the result.
	_ = leader.q.proposeUpgrade(&operation{done: make(chan struct{})}, voters)
	s.runPendingWork(leader)
}

// The upgrade is proposed at random moments, so it reaches only some voters, or arrives in a snapshot. The voter set
// keeps changing afterwards.
func TestUpgradeOfKRaftVersionSurvivesRandomFaults(t *testing.T) {
	for seed := range testtier.Pick[uint64](2, 30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newStaticSimulation(t, seed)
			s.converge()
			s.unreliable = true
			for range 3000 {
				s.step()
				if leader := s.leader(); leader != nil && s.rng.IntN(300) == 0 {
					s.proposeUpgrade(leader)
				}
			}
			s.converge()
			s.proposeUpgrade(s.leader())
			s.converge()
			s.checkEnd()
			for _, n := range s.members(s.leader()) {
				if n.q.KRaftVersion() != 1 {
					t.Errorf("node %d is still static", n.id)
				}
			}
		})
	}
}

// The leader has the upgrade in its log, but the other voters elect a leader without it.
func TestUncommittedUpgradeOfKRaftVersionIsTruncated(t *testing.T) {
	s := newStaticSimulation(t, 1)
	s.converge()
	old := s.leader()
	s.proposeUpgrade(old)
	if old.q.KRaftVersion() != 1 {
		t.Fatal("the upgrade is not in the leader's log")
	}
	s.inFlight = nil
	s.crash(old)
	if !s.electsLeader(s.nodes[old.id%3+1], s.nodes[(old.id+1)%3+1]) {
		t.Fatal("the static voters elect no leader")
	}
	s.converge()
	s.checkEnd()
	if old.q.KRaftVersion() != 0 {
		t.Error("the former leader is still dynamic")
	}
}

// Only one of two static voters is running, so the quorum needs both kinds of raft IDs to elect a leader.
func TestDynamicVoterIsElectedByAStaticVoter(t *testing.T) {
	s := newStaticSimulation(t, 1)
	s.converge()
	old := s.leader()
	s.proposeUpgrade(old)
	s.inFlight = nil
	s.crash(s.nodes[old.id%3+1])
	if !s.electsLeader(old, s.nodes[(old.id+1)%3+1]) {
		t.Fatal("no leader was elected")
	}
	s.converge()
	s.checkEnd()
}
