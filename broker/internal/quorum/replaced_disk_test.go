package quorum

import (
	"fmt"
	"os"
	"strconv"
	"testing"
)

// TestStaticVotersSurviveDiskReplacement adds the replacement of a voter's disk to the random schedules of
// TestControllersAgree. One disk is replaced at a time, so every acknowledged operation is still on some disk,
// and must survive whichever voters are down or behind at that moment.
func TestStaticVotersSurviveDiskReplacement(t *testing.T) {
	seeds := uint64(4)
	if n, err := strconv.ParseUint(os.Getenv("SIM_SEEDS"), 10, 64); err == nil {
		seeds = n
	}
	acked, replaced := 0, 0
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newStaticSimulation(t, seed)
			s.converge()
			s.unreliable = true
			var empty *simNode // The voter whose new disk has not caught up.
			for range 4000 {
				s.step()
				switch {
				case empty == nil && s.random.IntN(200) == 0:
					empty = s.nodes[s.ids[s.random.IntN(len(s.ids))]]
					s.restartEmpty(empty)
					replaced++
				case empty == nil:
				case empty.q == nil: // A voter forgets in a restart that it has not caught up; see emptyStart.
					s.restartEmpty(empty)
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

// restartEmpty replaces the disk of a node and starts it. No message is on its way for that long.
func (s *simulation) restartEmpty(n *simNode) {
	s.t.Helper()
	if n.q != nil {
		s.down(n)
	}
	s.flight = nil
	s.replaceDisk(n)
	s.open(n)
}
