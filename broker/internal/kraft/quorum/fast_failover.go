package quorum

import (
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"moldau.dev/moldau/internal/kafka"
)

// campaignStagger is the delay between the campaigns of consecutive voters in a fast failover. Two simultaneous
// candidates could split the votes, and would then have to wait for an election timeout.
const campaignStagger = 200 * time.Millisecond

// fastFailover is the state of an election that was started because the leader's process is known to have exited.
type fastFailover struct {
	deadLeader kafka.NodeID // The leader whose process has exited.
	epoch      kafka.LeaderEpoch
	began      time.Time
}

// ReportVoterDown tells the quorum that the process of a voter has exited. If that voter was the leader, the other
// voters start an election immediately, one after another in the order of their IDs. Call it repeatedly while the voter
// is down, because voters that have not noticed the failure yet reject vote requests.
func (q *Quorum) ReportVoterDown(ctx context.Context, voter kafka.NodeID) {
	q.runOnLoop(ctx, func() { q.failOver(voter) })
}

func (q *Quorum) failOver(gone kafka.NodeID) {
	status := q.node.BasicStatus()
	epoch := kafka.LeaderEpoch(status.HardState.GetTerm())
	if nodeOf(status.Lead) == gone {
		q.logger.Info("The leader of the metadata quorum is down, electing a new leader",
			"leader", int32(gone), "leaderEpoch", int32(epoch))
		// Make raft forget the dead leader, or it would reject vote requests until the election timeout. ForgetLeader
		// is a local operation and cannot fail.
		_ = q.node.ForgetLeader()
		q.failover = fastFailover{deadLeader: gone, epoch: epoch, began: q.o.Now()}
		status = q.node.BasicStatus()
	}
	// Start an election only if the current epoch is still that of the dead leader. A higher epoch means that another
	// voter has already started an election. If that election fails, raft starts a new one after its election timeout.
	s := q.failover
	electing := status.Lead == raft.None && s.deadLeader == gone && s.epoch == epoch &&
		status.RaftState != raft.StateCandidate
	rank := q.campaignRank(gone)
	if !electing || rank < 0 || q.o.Now().Sub(s.began) < time.Duration(rank)*campaignStagger {
		return
	}
	if err := q.node.Campaign(); err != nil {
		q.logger.Debug("Raft rejected the campaign", "err", err)
	}
}

// campaignRank returns this node's zero-based position in the order in which the voters start an election after the
// voter gone has failed. It returns -1 if this node is not a voter.
func (q *Quorum) campaignRank(gone kafka.NodeID) int {
	others := slices.DeleteFunc(slices.Clone(q.conf.voters), func(v Voter) bool { return v.ID == gone })
	return slices.IndexFunc(others, func(v Voter) bool { return raftIDOf(v) == q.id })
}
