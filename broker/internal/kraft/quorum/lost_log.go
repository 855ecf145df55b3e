package quorum

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// A voter of controller.quorum.voters is known by its id alone, so it is the same one after its
// disk was replaced. The leader remembers what it had, and would never send that again; raft
// itself ends a process that is told of it. Only a new leader asks each voter what it has.

// confessLoss answers a leader that counts on records which are not here.
func (q *Quorum) confessLoss(m *raftpb.Message) {
	if q.o.Transport == nil {
		return
	}
	leader := m.GetFrom()
	q.logger.Warn("This controller has lost records of the metadata log that it had, and gets them again when another one leads",
		"leader", int32(nodeOf(leader)), "logEndOffset", int64(q.log.end.offset), "cause", "its disk was replaced, or its files were deleted or taken from a backup")
	q.o.Transport.Send(q.voterOf(leader), &raftpb.Message{Type: raftpb.MsgTransferLeader.Enum(), From: new(q.id), To: new(leader), Term: m.Term})
}

// hearLoss lets another voter lead, but not the one that has lost its log. Without a majority
// beside it this leader will lose its place in any case.
func (q *Quorum) hearLoss(voter uint64) {
	if _, known := q.conf.byRaftID(voter); known {
		delete(q.heard, voter)
		q.resign(fmt.Sprintf("voter %d has lost its log, and only a new leader sends it again", nodeOf(voter)))
	}
}
