package quorum

import (
	"fmt"
	"testing"

	"moldau.dev/moldau/internal/base/testtier"
)

// TestStaticVotersSurviveDiskReplacement runs a simulation with random faults, and also replaces the disks of random
// voters. Only one disk is replaced at a time, so every acknowledged write is still on some disk. No such write may be
// lost, regardless of which voters are down or lagging at that moment.
func TestStaticVotersSurviveDiskReplacement(t *testing.T) {
	seeds := testtier.Pick[uint64](1, 4)
	acked, replaced := 0, 0
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newStaticSimulation(t, seed)
			s.converge()
			s.unreliable = true
			var empty *simNode // The voter whose disk was replaced and that has not caught up yet, or nil.
			for range 4000 {
				s.step()
				switch {
				case empty == nil && s.rng.IntN(200) == 0:
					empty = s.nodes[s.ids[s.rng.IntN(len(s.ids))]]
					s.restartEmpty(empty)
					replaced++
				case empty == nil, empty.q == nil:
				case empty.q.emptyStart == nil && empty.q.applied.offset > 0:
					empty = nil
				}
			}
			s.converge()
			s.checkEnd()
			acked += len(s.acked)
		})
	}
	t.Logf("%d operations acknowledged, %d disks replaced", acked, replaced)
	if !t.Failed() && (acked == 0 || replaced == 0) {
		t.Error("the simulation has acknowledged no operation or replaced no disk")
	}
}

// After a disk replacement, a voter has copied only a part of the log. It must not vote for a candidate that is missing
// a committed record, even after a restart.
func TestVotingRestrictionAfterDiskReplacementSurvivesRestart(t *testing.T) {
	s := newStaticSimulation(t, 1)
	s.converge()
	leader := s.leader()
	behind, replaced := s.nodes[leader.id%3+1], s.nodes[(leader.id+1)%3+1]
	first, err := leader.q.log.read(0, 1, 1)
	if err != nil {
		t.Fatal(err)
	}
	s.markStopped(behind)
	if err := s.try(setConfig("committed", "v")); err != nil {
		t.Fatal(err)
	}
	s.acked = append(s.acked, "committed")
	s.markStopped(leader)
	s.restartEmpty(replaced)
	if err := replaced.q.log.append(t.Context(), first[:1]); err != nil {
		t.Fatal(err)
	}
	s.crash(replaced)
	s.open(replaced)
	s.open(behind)
	if s.electsLeader(behind, replaced) {
		t.Fatal("a voter that is missing a committed record was elected")
	}
	s.converge()
	s.checkEnd()

	// The voter with the replaced disk has caught up, so it must vote without restrictions after the next restart.
	for _, id := range s.ids {
		s.crash(s.nodes[id])
	}
	s.open(replaced)
	s.open(behind)
	if !s.electsLeader(behind, replaced) {
		t.Error("a majority of the voters elects no leader")
	}
}

// electsLeader lets the nodes run for 20 election timeouts, and reports whether there is a leader then.
func (s *simulation) electsLeader(nodes ...*simNode) bool {
	for range 20 * raftTicksPerElection {
		for _, n := range nodes {
			if err := n.q.tick(); err != nil {
				s.t.Fatal(err)
			}
			s.runPendingWork(n)
			s.deliverAll()
		}
	}
	return s.leader() != nil
}

// newStaticSimulation starts three voters of controller.quorum.voters with empty disks.
func newStaticSimulation(t *testing.T, seed uint64) *simulation {
	s := emptySimulation(t, seed)
	s.static = simVoters()
	for _, v := range s.static {
		s.ids, s.nodes[v.ID] = append(s.ids, v.ID), &simNode{id: v.ID}
		s.restartEmpty(s.nodes[v.ID])
	}
	return s
}

// restartEmpty replaces the disk of a node and starts it. It drops all messages in flight, because none would survive a
// disk replacement.
func (s *simulation) restartEmpty(n *simNode) {
	s.t.Helper()
	if n.q != nil {
		s.markStopped(n)
	}
	s.inFlight = nil
	s.replaceDisk(n)
	s.open(n)
}
