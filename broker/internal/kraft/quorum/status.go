package quorum

import (
	"cmp"
	"context"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// Status is this node's view of the quorum, as reported by DescribeQuorum.
type Status struct {
	Leader        kafka.NodeID // The quorum leader, or kafka.NoNode while there is none.
	Epoch         kafka.LeaderEpoch
	HighWatermark kafka.Offset // The exclusive end offset of the committed records.
	LogEndOffset  kafka.Offset // The exclusive end offset of this node's log.
	KRaftVersion  int16
	Voters        []VoterStatus
	// Observers lists the non-voting nodes that fetch from this node. It is set only on the leader.
	Observers []VoterStatus
}

// VoterStatus is the leader's view of one voter or observer.
type VoterStatus struct {
	Voter
	// LogEndOffset is the end of the log that the voter is known to have. On a node that is not the leader, it is -1
	// for the other voters.
	LogEndOffset kafka.Offset
	// LastFetch is when the leader last received a message from the voter. LastFetch and LastCaughtUp are zero if they
	// are unknown. The leader itself is always caught up.
	LastFetch, LastCaughtUp time.Time
}

// Status returns the current status. It waits for the quorum loop, and returns NOT_CONTROLLER if the loop has stopped.
func (q *Quorum) Status(ctx context.Context) (Status, error) {
	result := make(chan Status, 1)
	select {
	case q.calls <- func() { result <- q.status() }:
		return <-result, nil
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
			if directory, ok := q.directories[id]; ok {
				s.Observers = append(s.Observers, VoterStatus{
					Voter:        Voter{ID: nodeOf(id), DirectoryID: directory},
					LogEndOffset: kafka.Offset(match[id]),
					LastFetch:    q.lastHeard[id],
					LastCaughtUp: q.caughtUp[id].at,
				})
			}
		}
		sorts.SortStableFunc(s.Observers, func(a, b VoterStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	for _, v := range q.conf.voters {
		id := raftIDOf(v)
		voter := VoterStatus{
			Voter:        v,
			LogEndOffset: kafka.UnknownOffset,
			LastFetch:    q.lastHeard[id],
			LastCaughtUp: q.caughtUp[id].at,
		}
		switch index, known := match[id]; {
		case id == q.id:
			voter.LogEndOffset = end.offset
			if q.elected {
				now := q.o.Now()
				voter.LastFetch = now
				voter.LastCaughtUp = now
			}
		case known:
			voter.LogEndOffset = kafka.Offset(index)
		}
		s.Voters = append(s.Voters, voter)
	}
	return s
}

// updateCaughtUp updates the last caught-up time of the node with raft ID from.
func (q *Quorum) updateCaughtUp(from uint64) {
	if !q.elected {
		return
	}
	q.node.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		if id != from {
			return
		}
		now := q.o.Now()
		q.caughtUp[id] = q.caughtUp[id].after(p.Match, q.applied.index(), now)
		if p.Match >= q.applied.index() && kind == raft.ProgressTypePeer {
			q.updateCore(func(c *controller.Core) { c.RecordVoterCaughtUp(now, nodeOf(id)) })
		}
	})
}
