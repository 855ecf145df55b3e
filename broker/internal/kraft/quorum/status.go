package quorum

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"moldau.dev/moldau/internal/kafka"
)

// Status is the quorum as this node sees it; what DescribeQuorum tells.
type Status struct {
	Leader        kafka.NodeID // kafka.NoNode while there is none.
	Epoch         kafka.LeaderEpoch
	HighWatermark kafka.Offset // Exclusive end of what is committed.
	LogEndOffset  kafka.Offset // Of this node, exclusive.
	KRaftVersion  int16
	Voters        []VoterStatus
	// Observers are the nodes without a vote that follow this one, if it leads.
	Observers []VoterStatus
}

// VoterStatus is one voter as the leader sees it.
type VoterStatus struct {
	Voter
	// LogEndOffset is what the voter is known to have; -1 on a node that does
	// not lead, for voters other than itself.
	LogEndOffset kafka.Offset
	// LastFetch is when the leader last heard of the voter. It and LastCaughtUp are
	// zero if they are not known. The leader itself is always caught up.
	LastFetch, LastCaughtUp time.Time
}

// Status asks the loop.
func (q *Quorum) Status(ctx context.Context) (Status, error) {
	answer := make(chan Status, 1)
	select {
	case q.calls <- func() { answer <- q.status() }:
		return <-answer, nil
	case <-q.stopped:
		return Status{}, errNotController(kafka.NoNode)
	case <-ctx.Done():
		return Status{}, ctx.Err()
	}
}

func (q *Quorum) status() Status {
	end := q.log.end
	epoch := kafka.LeaderEpoch(q.node.BasicStatus().HardState.GetTerm())
	s := Status{
		Leader: q.leadership.leader, Epoch: epoch, HighWatermark: q.applied.offset,
		LogEndOffset: end.offset, KRaftVersion: q.conf.kraftVersion,
	}
	match := map[uint64]uint64{}
	if q.elected {
		s.Observers = q.observers.list(q.o.Now())
		q.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) { match[id] = p.Match })
		for _, id := range q.learners() {
			if directory, asked := q.directories[id]; asked {
				s.Observers = append(s.Observers, VoterStatus{
					Voter: Voter{ID: nodeOf(id), DirectoryID: directory}, LogEndOffset: kafka.Offset(match[id]), LastFetch: q.heard[id], LastCaughtUp: q.caughtUp[id],
				})
			}
		}
		slices.SortStableFunc(s.Observers, func(a, b VoterStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	for _, v := range q.conf.voters {
		id := raftIDOf(v)
		voter := VoterStatus{Voter: v, LogEndOffset: kafka.UnknownOffset, LastFetch: q.heard[id], LastCaughtUp: q.caughtUp[id]}
		switch index, known := match[id]; {
		case id == q.id:
			voter.LogEndOffset = end.offset
			if q.elected {
				now := q.o.Now()
				voter.LastFetch, voter.LastCaughtUp = now, now
			}
		case known:
			voter.LogEndOffset = kafka.Offset(index)
		}
		s.Voters = append(s.Voters, voter)
	}
	return s
}

// noteCaughtUp is for when another controller is heard of.
func (q *Quorum) noteCaughtUp(from uint64) {
	if !q.elected {
		return
	}
	q.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == from && p.Match >= q.applied.index() {
			q.caughtUp[id] = q.o.Now()
		}
	})
}
