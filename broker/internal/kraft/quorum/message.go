package quorum

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// farEpoch is a leader epoch that is too high to be reached by normal elections. Above farEpoch, a raft message may
// raise the epoch by at most maxEpochJump. Without this limit, a forged message could set the epoch to its maximum
// value and make further elections impossible.
const farEpoch, maxEpochJump = 1 << 30, 100

// checkMessage rejects messages that no correct voter sends. Raft trusts its input and would panic on them. The check
// does not protect against an attacker who impersonates the leader and sends well-formed records.
func (q *Quorum) checkMessage(m *raftpb.Message) error {
	term := q.node.BasicStatus().HardState.GetTerm()
	if m.GetTerm() > max(term, farEpoch)+maxEpochJump {
		return fmt.Errorf("its epoch %d is too far ahead of the current epoch %d", m.GetTerm(), term)
	}
	switch m.GetType() {
	case raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
		if len(m.GetContext()) > 0 {
			return errors.New("it confirms a ReadIndex request, which the quorum does not use")
		}
	case raftpb.MsgAppResp:
		if m.GetTerm() == term && q.elected && !m.GetReject() && m.GetIndex() > q.log.end.index() {
			return fmt.Errorf("it acknowledges index %d, but the log ends at %d", m.GetIndex(), q.log.end.index())
		}
	}
	return nil
}
