package quorum

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// A voter in controller.quorum.voters is identified by its node ID alone, so it keeps its identity when its disk is
// replaced. The leader remembers which records the voter had, and would never resend them. In addition, raft panics on
// the voter if a heartbeat commits records that the voter does not have.
//
// Only a newly elected leader checks where each voter's log ends. A voter that has lost its log therefore requests a
// leader change.

// reportLostLog asks the leader to step down because this node has lost records of its log. Only a new leader
// replicates those records again. The caller has detected the loss from the leader's heartbeat m, whose commit index is
// beyond the end of this node's log.
func (q *Quorum) reportLostLog(m *raftpb.Message) {
	if q.o.Transport == nil {
		return
	}
	leader := m.GetFrom()
	if !q.reportedLostLog {
		q.reportedLostLog = true
		q.logger.Warn(
			"This controller has lost records of its metadata log, and will fetch them again after a leader change",
			"leader", int32(nodeOf(leader)), "logEndOffset", int64(q.log.end.offset),
			"cause", "its disk was replaced, or its files were deleted or restored from a backup")
	}
	q.transmit(q.voterOf(leader), &raftpb.Message{
		Type: raftpb.MsgTransferLeader.Enum(),
		From: new(q.id),
		To:   new(leader),
		Term: m.Term,
	})
}

// handleLostLog runs on the leader when a voter reports that it has lost its log. It transfers the leadership to a
// different voter, because only a new leader replicates the lost records again. The leader steps down even if the
// voters with intact logs do not form a majority.
func (q *Quorum) handleLostLog(voter uint64) {
	if _, known := q.conf.byRaftID(voter); known {
		delete(q.lastHeard, voter)
		q.resign(fmt.Sprintf("voter %d has lost its log, and only a new leader sends it again", nodeOf(voter)))
	}
}
