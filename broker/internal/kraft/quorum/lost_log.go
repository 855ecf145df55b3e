package quorum

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// A voter in controller.quorum.voters is identified by its node ID alone, so it keeps its identity when its disk is
// replaced. The leader remembers which records the voter had and would never resend them, and raft panics on the voter
// if a heartbeat commits records that it does not have. Only a new leader probes the log of each voter, so the voter
// requests a leader change.

// reportLostLog responds to a leader whose heartbeat commits records that this node no longer has.
func (q *Quorum) reportLostLog(m *raftpb.Message) {
	if q.o.Transport == nil {
		return
	}
	leader := m.GetFrom()
	q.logger.Warn(
		"This controller has lost records of its metadata log, and will fetch them again after a leader change",
		"leader", int32(nodeOf(leader)), "logEndOffset", int64(q.log.end.offset),
		"cause", "its disk was replaced, or its files were deleted or restored from a backup")
	q.o.Transport.Send(q.voterOf(leader), &raftpb.Message{
		Type: raftpb.MsgTransferLeader.Enum(),
		From: new(q.id),
		To:   new(leader),
		Term: m.Term,
	})
}

// handleLostLog transfers leadership to a voter other than the one that has lost its log. If there is no majority
// without that voter, this leader will step down anyway.
func (q *Quorum) handleLostLog(voter uint64) {
	if _, known := q.conf.byRaftID(voter); known {
		delete(q.lastHeard, voter)
		q.resign(fmt.Sprintf("voter %d has lost its log, and only a new leader sends it again", nodeOf(voter)))
	}
}
