package quorum

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/internal/base/must"
)

func TestVoterStopsIfFormattedVotersBeginAnotherHistory(t *testing.T) {
	for name, test := range map[string]struct {
		// oldRecords is the number of changes in the first history. With many, the survivor has a snapshot.
		oldRecords, newRecords int
		// hasNewLeader makes the second history elect another leader, and skipsEpoch lets it start in a later epoch.
		hasNewLeader, skipsEpoch bool
	}{
		"same epoch":             {oldRecords: 3, newRecords: 1},
		"same epoch, new leader": {oldRecords: 3, newRecords: 1, hasNewLeader: true},
		"later epoch":            {oldRecords: 3, newRecords: 1, skipsEpoch: true},
		"later epoch, snapshot":  {oldRecords: 150, newRecords: 1, skipsEpoch: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStaticSimulation(t, 1)
			first, second, survivor := s.nodes[1], s.nodes[2], s.nodes[3]
			elect := func(n *simNode, changes int) {
				s.now = s.now.Add(time.Second)
				n.q.step(&raftpb.Message{
					Type: raftpb.MsgTimeoutNow.Enum(), From: new(second.q.id), To: new(n.q.id),
					Term: new(n.q.node.BasicStatus().HardState.GetTerm()),
				})
				s.runPendingWork(n)
				s.deliverAll()
				for i := range changes {
					must.OK(t, s.try(setConfig(fmt.Sprint("k", i), "v")))
					if survivor.q != nil {
						s.runBackgroundWork(survivor)
					}
				}
			}
			for _, n := range s.nodes {
				n.q.emptyStart = nil
			}
			elect(first, test.oldRecords)
			s.markStopped(survivor)
			for _, n := range []*simNode{first, second} {
				s.restartEmpty(n)
				n.q.emptyStart = nil // A formatted voter has no restriction.
			}
			clear(s.leaders)
			clear(s.committed)
			if test.skipsEpoch {
				for _, n := range []*simNode{first, second} {
					n.q.step(&raftpb.Message{
						Type: raftpb.MsgHeartbeatResp.Enum(), From: new(uint64(4)), To: new(n.q.id), Term: new(uint64(5)),
					})
					s.runPendingWork(n)
				}
			}
			elect(first, test.newRecords)
			if test.hasNewLeader {
				elect(second, 0)
			}

			s.open(survivor)
			end, leader := survivor.q.log.end, s.leader()
			for round := 0; survivor.q.otherHistory == nil && round < 10; round++ {
				must.OK(t, leader.q.tick())
				s.runPendingWork(leader)
				for len(s.inFlight) > 0 {
					m, message := s.inFlight[0], new(raftpb.Message)
					s.inFlight = s.inFlight[1:]
					must.OK(t, proto.Unmarshal(m.data, message))
					s.nodes[m.to].q.step(message)
					must.OK(t, s.nodes[m.to].q.processReady(t.Context()))
				}
			}
			if err := survivor.q.otherHistory; !errors.Is(err, errOtherHistory) || survivor.q.log.end != end {
				t.Errorf("got %v and a log that ends at %+v, want an error and the end %+v", err, survivor.q.log.end, end)
			}
		})
	}
}
