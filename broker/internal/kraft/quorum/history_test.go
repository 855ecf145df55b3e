package quorum

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

func TestVoterStopsIfFormattedVotersBeginAnotherHistory(t *testing.T) {
	for name, test := range map[string]struct {
		// oldRecords is the number of changes in the first history. With many, the survivor has a snapshot.
		oldRecords, newRecords int
		// hasNewLeader makes the second history elect another leader, and skipsEpoch lets it start in a later epoch.
		hasNewLeader, skipsEpoch bool
		// lacksOrigin is true if an earlier version has trimmed the survivor's log.
		lacksOrigin bool
		// hasBroker makes a broker register in each history, with a lower epoch in the second.
		hasBroker bool
	}{
		"same epoch":             {oldRecords: 3, newRecords: 1},
		"same epoch, new leader": {oldRecords: 3, newRecords: 1, hasNewLeader: true},
		"later epoch":            {oldRecords: 3, newRecords: 1, skipsEpoch: true},
		"later epoch, snapshot":  {oldRecords: 150, newRecords: 1, skipsEpoch: true},
		"trimmed leader":         {oldRecords: 3, newRecords: 400},
		"both trimmed":           {oldRecords: 200, newRecords: 600},
		"no origin, append":      {oldRecords: 200, newRecords: 1, skipsEpoch: true, lacksOrigin: true},
		"no origin, snapshot":    {oldRecords: 200, newRecords: 600, lacksOrigin: true},
		"no origin, broker":      {oldRecords: 200, newRecords: 600, lacksOrigin: true, hasBroker: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStaticSimulation(t, 1)
			first, second, survivor := s.nodes[1], s.nodes[2], s.nodes[3]
			brokerEpoch := kafka.BrokerEpoch(5)
			elect := func(n *simNode, changes int) {
				s.now = s.now.Add(time.Second)
				n.q.step(&raftpb.Message{
					Type: raftpb.MsgTimeoutNow.Enum(), From: new(second.q.id), To: new(n.q.id),
					Term: new(n.q.node.BasicStatus().HardState.GetTerm()),
				})
				s.runPendingWork(n)
				s.deliverAll()
				if test.hasBroker {
					must.OK(t, s.try(func(*controller.Core, time.Time) controller.Result {
						return controller.Result{Records: []metadata.Record{&metadata.RegisterBrokerRecord{
							BrokerID: 7, BrokerEpoch: brokerEpoch, Fenced: true,
						}}}
					}))
					brokerEpoch--
				}
				for i := range changes {
					must.OK(t, s.try(setConfig(fmt.Sprint("k", i), "v")))
					for _, id := range s.ids {
						if s.nodes[id].q != nil {
							s.runBackgroundWork(s.nodes[id])
						}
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
						Type: raftpb.MsgHeartbeatResp.Enum(), From: new(uint64(4)), To: new(n.q.id),
						Term: new(uint64(5)),
					})
					s.runPendingWork(n)
				}
			}
			elect(first, test.newRecords)
			if test.hasNewLeader {
				elect(second, 0)
			}

			began := first.q.ownOrigin()
			if test.lacksOrigin {
				must.OK(t, survivor.fs.Remove(filepath.Join(first.q.dir, originFile)))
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
					s.runBackgroundWork(survivor)
				}
			}
			if test.lacksOrigin && !test.skipsEpoch && !test.hasBroker {
				kept := must.Get(survivor.fs.ReadDir(filepath.Join(first.q.dir, replacedDir)))(t)
				if len(kept) < 2 || survivor.q.savedOrigin() != began {
					t.Errorf("the survivor has kept %v, and has the origin %v", kept, survivor.q.savedOrigin())
				}
				return
			}
			if got := fmt.Sprint(survivor.q.otherHistory); !strings.Contains(got, "controller "+
				fmt.Sprint(leader.id, " at ", began)) || strings.Contains(got, "delete") {
				t.Errorf("the error must give the start of the leader's history, and advise no deletion: %s", got)
			}
			if err := survivor.q.otherHistory; !errors.Is(err, errOtherHistory) || survivor.q.log.end != end {
				t.Errorf("got %v and a log that ends at %+v, want an error and the end %+v",
					err, survivor.q.log.end, end)
			}
		})
	}
}

func TestDamagedOriginIsUnknown(t *testing.T) {
	q, saved := newStaticSimulation(t, 1).nodes[1].q, origin{timestampMs: 1_800_000_000_000, crc: 123_456}
	must.OK(t, q.saveOrigin(saved))
	path := filepath.Join(q.dir, originFile)
	data := must.Get(vfs.ReadFile(q.o.FS, path))(t)
	for bit := range 8 * len(data) {
		data[bit/8] ^= 1 << (bit % 8)
		must.OK(t, vfs.WriteFileAtomic(q.o.FS, path, data))
		if got := q.savedOrigin(); got.isKnown() && got != saved {
			t.Fatalf("%q has the origin %v", data, got)
		}
		data[bit/8] ^= 1 << (bit % 8)
	}
}
