package quorum

import (
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"moldau.dev/moldau/internal/kafka"
)

// turn is how long one of the others has to be elected before the next one tries, too:
// two candidates at once could split the votes, and would then wait for an election timeout.
const turn = 200 * time.Millisecond

// succession is how the voters elect a new leader when they know that the old one is gone.
type succession struct {
	gone  kafka.NodeID // kafka.NoNode while nobody is known to be.
	epoch kafka.LeaderEpoch
	began time.Time
}

// NoteGone says that the process of a voter has ended. If it led, the others elect another
// leader at once, by their order: who is before this node has its turn first. It is to be
// called again as long as it is true, since a voter that does not know yet votes for nobody.
func (q *Quorum) NoteGone(ctx context.Context, voter kafka.NodeID) {
	q.call(ctx, func() { q.succeed(voter) })
}

func (q *Quorum) succeed(gone kafka.NodeID) {
	status := q.node.BasicStatus()
	epoch := kafka.LeaderEpoch(status.HardState.GetTerm())
	if nodeOf(status.Lead) == gone {
		q.logger.Info("The leader of the metadata quorum is gone: electing another one", "leader", int32(gone), "leaderEpoch", int32(epoch))
		_ = q.node.ForgetLeader() // Raft would vote for nobody until the election timeout. It is a local message: no error.
		q.succession = succession{gone: gone, epoch: epoch, began: q.o.Now()}
		status = q.node.BasicStatus()
	}
	// A higher epoch means that somebody has asked for votes; raft's own timeout is for when that comes to nothing.
	s := q.succession
	electing := status.Lead == raft.None && s.gone == gone && s.epoch == epoch && status.RaftState != raft.StateCandidate
	place := q.placeAfter(gone)
	if !electing || place < 0 || q.o.Now().Sub(s.began) < time.Duration(place)*turn {
		return
	}
	if err := q.node.Campaign(); err != nil {
		q.logger.Debug("Raft refused to campaign", "err", err)
	}
}

// placeAfter counts the voters that come before this node when another one is gone; -1 if it
// has no vote.
func (q *Quorum) placeAfter(gone kafka.NodeID) int {
	others := slices.DeleteFunc(slices.Clone(q.conf.voters), func(v Voter) bool { return v.ID == gone })
	return slices.IndexFunc(others, func(v Voter) bool { return raftIDOf(v) == q.id })
}
