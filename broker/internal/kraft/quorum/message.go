package quorum

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// Beyond farEpoch, where no quorum comes by elections, epochs are believed maxEpochLeap at a time:
// after the last one nobody could ever be elected again.
const farEpoch, maxEpochLeap = 1 << 30, 100

// checkMessage refuses what cannot be true. Raft trusts what it is told, and would end the process
// over it. That is no defence against who poses as the leader and sends well-formed records.
func (q *Quorum) checkMessage(m *raftpb.Message) error {
	term := q.node.BasicStatus().HardState.GetTerm()
	if m.GetTerm() > max(term, farEpoch)+maxEpochLeap {
		return fmt.Errorf("epoch %d after %d", m.GetTerm(), term)
	}
	switch m.GetType() {
	case raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
		if len(m.GetContext()) > 0 {
			return errors.New("it confirms a read, and nobody reads through raft")
		}
	case raftpb.MsgAppResp:
		if m.GetTerm() == term && q.elected && !m.GetReject() && m.GetIndex() > q.log.end.index() {
			return fmt.Errorf("it acknowledges index %d of %d", m.GetIndex(), q.log.end.index())
		}
	}
	return nil
}
