package quorum

import (
	"math"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestQuorumSurvivesInvalidMessages(t *testing.T) {
	for name, test := range map[string]struct {
		toLeader bool
		forge    func(m *raftpb.Message, end logPosition)
	}{
		"acknowledgement beyond the log end": {true, func(m *raftpb.Message, end logPosition) {
			m.Type, m.Index = raftpb.MsgAppResp.Enum(), new(end.index()+1000)
		}},
		"unsolicited read confirmation": {true, func(m *raftpb.Message, _ logPosition) {
			m.Type, m.Context = raftpb.MsgHeartbeatResp.Enum(), []byte{1}
		}},
		"maximum epoch": {true, func(m *raftpb.Message, _ logPosition) {
			m.Type, m.Term = raftpb.MsgHeartbeat.Enum(), new(uint64(math.MaxInt32))
		}},
		"batch at the wrong offset": {false, func(m *raftpb.Message, end logPosition) {
			b := record.NewControlBatch(end.offset+7, end.epoch, 1,
				record.ControlRecord{Type: record.ControlLeaderChange})
			m.Type = raftpb.MsgApp.Enum()
			m.Index = new(end.index())
			m.LogTerm = m.Term
			m.Entries = []*raftpb.Entry{{Index: new(end.index() + 1), Term: m.Term, Data: b}}
		}},
		"a commit beyond the log, after an entry without epoch": {false, func(m *raftpb.Message, end logPosition) {
			m.Type = raftpb.MsgApp.Enum()
			m.Index = new(end.index() + 9)
			m.Commit = new(end.index() + 9)
		}},
		"an old snapshot with a new index": {false, func(m *raftpb.Message, end logPosition) {
			m.Type = raftpb.MsgSnap.Enum()
			m.Snapshot = &raftpb.Snapshot{
				Data:     encodeSnapshotID(snapshot.ID{Offset: 1}),
				Metadata: &raftpb.SnapshotMetadata{Index: new(end.index() + 9)},
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if r := recover(); r != nil {
					t.Errorf("panic: %v", r)
				}
			}()
			s := newSimulation(t, 1, 3, 3)
			s.converge()
			from, to := s.leader(), s.nodes[s.leader().id%3+1]
			if test.toLeader {
				from, to = to, from
			}
			m := &raftpb.Message{From: new(from.q.id), To: new(to.q.id), Term: new(uint64(to.q.log.end.epoch))}
			test.forge(m, to.q.log.end)
			to.q.step(m)
			s.runPendingWork(to)
			s.runBackgroundWork(to)
			if len(to.q.offered) > 0 {
				t.Fatal("the snapshot is offered repeatedly")
			}
			s.converge()
			s.checkEnd()
		})
	}
}
