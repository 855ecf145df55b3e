package quorum

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"moldau.dev/moldau/internal/kafka"
)

// Stats is what this node has done in the quorum since its start; what Apache Kafka's
// KafkaRaftMetrics and part of its QuorumControllerMetrics tell.
type Stats struct {
	// State is Kafka's word for the node's role in the quorum: leader, follower, ...
	State string
	// Vote is whom the node has voted for in the current epoch; kafka.NoNode for nobody.
	Vote kafka.NodeID
	// AppendedRecords were written as the leader, FetchedRecords came from one.
	AppendedRecords, FetchedRecords int64
	// Commits are those of the batches that this node has appended as the leader, from before
	// they were written. Elections are those that it has won.
	Commits, Elections Latency
	// MetadataErrors is how often the controller has failed to work on the metadata.
	MetadataErrors int64
	// LastApplied is the time of the newest record that is applied, by its timestamp.
	LastApplied time.Time
}

// Latency sums up how long something took.
type Latency struct {
	Count int64
	Total time.Duration
	// Max is the longest since Stats was asked for before.
	Max time.Duration
}

// Stats returns the numbers as of now. It is for one reader: see Latency.Max.
func (q *Quorum) Stats() Stats {
	s := &q.stats
	return Stats{
		State: *s.state.Load(), Vote: kafka.NodeID(s.vote.Load()), AppendedRecords: s.appended.Load(), FetchedRecords: s.fetched.Load(),
		Commits: s.commits.read(), Elections: s.elections.read(), MetadataErrors: s.errors.Load(), LastApplied: time.UnixMilli(s.lastApplied.Load()),
	}
}

// maxPending bounds the batches whose commit is timed at the same moment.
const maxPending = 1024

// stats counts for Stats. The loop writes, anybody reads.
type stats struct {
	state                     atomic.Pointer[string]
	vote                      atomic.Int32
	appended, fetched, errors atomic.Int64
	lastApplied               atomic.Int64
	commits, elections        latency

	// The fields below belong to the loop.
	pending   []pendingCommit
	candidate time.Time // Since when this node has been a candidate; zero if it is none.
}

// pendingCommit is what was appended and waits to be committed, up to an index.
type pendingCommit struct {
	index uint64
	began time.Time
}

type latency struct{ count, total, longest atomic.Int64 }

func (l *latency) note(d time.Duration) {
	l.count.Add(1)
	l.total.Add(int64(d))
	l.longest.Store(max(l.longest.Load(), int64(d))) // Only the loop notes. A read in between costs a maximum at most.
}

func (l *latency) read() Latency {
	return Latency{Count: l.count.Load(), Total: time.Duration(l.total.Load()), Max: time.Duration(l.longest.Swap(0))}
}

// noteAppended counts records that were written to the log, and notes since when.
func (q *Quorum) noteAppended(records int64, began time.Time) {
	s := &q.stats
	if q.node.BasicStatus().RaftState != raft.StateLeader {
		s.fetched.Add(records)
		s.pending = nil
		return
	}
	s.appended.Add(records)
	if len(s.pending) < maxPending {
		s.pending = append(s.pending, pendingCommit{q.log.end.index(), began})
	}
}

// noteApplied times the commits that the newest applied batch has brought.
func (q *Quorum) noteApplied(timestampMs int64) {
	s := &q.stats
	s.lastApplied.Store(timestampMs)
	n := 0
	for n < len(s.pending) && s.pending[n].index <= q.applied.index() {
		s.commits.note(q.o.Now().Sub(s.pending[n].began))
		n++
	}
	s.pending = append(s.pending[:0], s.pending[n:]...)
}

// noteRole follows raft's idea of what this node is.
func (q *Quorum) noteRole(role raft.SoftState) {
	s := &q.stats
	_, voter := q.conf.byRaftID(q.id)
	state := "follower"
	switch {
	case role.RaftState == raft.StateLeader:
		state = "leader"
	case role.RaftState == raft.StateCandidate:
		state = "candidate"
	case role.RaftState == raft.StatePreCandidate:
		state = "prospective"
	case !voter:
		state = "observer"
	case role.Lead == raft.None:
		state = "unattached"
	}
	s.state.Store(&state)
	now := q.o.Now()
	switch state {
	case "candidate", "prospective":
		if s.candidate.IsZero() {
			s.candidate = now
		}
	case "leader":
		if s.candidate.IsZero() {
			s.candidate = now // It needed nobody else's vote.
		}
		s.elections.note(now.Sub(s.candidate))
		fallthrough
	default:
		s.candidate = time.Time{}
	}
}
