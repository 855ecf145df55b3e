package quorum

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"moldau.dev/moldau/broker/internal/kraft/balancer"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// Stats holds this node's quorum statistics since startup. They correspond to Apache Kafka's KafkaRaftMetrics and parts
// of QuorumControllerMetrics.
type Stats struct {
	// State is Kafka's name for the node's role in the quorum, such as "leader" or "follower".
	State string
	// Vote is the node for which this node voted in the current epoch, or kafka.NoNode.
	Vote kafka.NodeID
	// AppendedRecords counts the records written as the leader, and FetchedRecords the records received from a leader.
	AppendedRecords, FetchedRecords int64
	// Commits measures the time from write to commit for the batches that this node appended as the leader. Elections
	// measures the elections that this node won.
	Commits, Elections Latency
	// MetadataErrors counts the errors of the controller while it processed metadata.
	MetadataErrors int64
	// LastApplied is the timestamp of the newest applied record.
	LastApplied time.Time
}

// Latency summarizes a series of durations.
type Latency struct {
	Count int64
	Total time.Duration
	// Max is the highest latency measured since the previous call of Stats.
	Max time.Duration
}

// Stats returns the current statistics. Each call resets Latency.Max, so there should be only one caller.
func (q *Quorum) Stats() Stats {
	s := &q.stats
	return Stats{
		State:           *atomicptr.Load(&s.state),
		Vote:            kafka.NodeID(s.vote.Load()),
		AppendedRecords: s.appended.Load(),
		FetchedRecords:  s.fetched.Load(),
		Commits:         s.commits.read(),
		Elections:       s.elections.read(),
		MetadataErrors:  s.errors.Load(),
		LastApplied:     time.UnixMilli(s.lastApplied.Load()),
	}
}

// BalancerStats returns the metrics of the balancer. They are valid only while this node is the active controller.
func (q *Quorum) BalancerStats() balancer.Stats {
	if stats := atomicptr.Load(&q.stats.balancer); stats != nil {
		return *stats
	}
	return balancer.Stats{}
}

// recordBalancer publishes the metrics of the balancer if they have changed.
func (q *Quorum) recordBalancer() {
	if stats := q.core().BalancerStats(); stats != q.BalancerStats() {
		atomicptr.Store(&q.stats.balancer, new(stats))
	}
}

// maxPending is the maximum number of appends whose commit latency is measured at the same time.
const maxPending = 1024

// stats holds the counters behind Stats. Only the quorum loop updates them, and any goroutine may read them.
type stats struct {
	state                     atomicptr.Of[string]
	vote                      atomic.Int32
	appended, fetched, errors atomic.Int64
	lastApplied               atomic.Int64
	commits, elections        latency
	balancer                  atomicptr.Of[balancer.Stats]

	// Only the quorum loop uses the fields below.
	pending   []pendingCommit
	candidate time.Time // When this node became a candidate, or zero if it is not one.
}

// pendingCommit is an append whose commit latency is being measured. index is its last raft index.
type pendingCommit struct {
	index uint64
	began time.Time
}

type latency struct{ count, total, longest atomic.Int64 }

func (l *latency) observe(d time.Duration) {
	l.count.Add(1)
	l.total.Add(int64(d))
	// Updating the maximum latency needs no compare-and-swap, because only one goroutine records latencies. If Stats
	// resets the maximum concurrently, the worst outcome is that the same maximum is reported twice.
	l.longest.Store(max(l.longest.Load(), int64(d)))
}

func (l *latency) read() Latency {
	return Latency{Count: l.count.Load(), Total: time.Duration(l.total.Load()), Max: time.Duration(l.longest.Swap(0))}
}

// recordAppend counts appended records. On the leader, it also starts measuring their commit latency.
func (q *Quorum) recordAppend(records int64, began time.Time) {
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

// recordApplied records the timestamp of the last applied batch, and the latency of the appends that are now committed.
func (q *Quorum) recordApplied(timestampMs int64) {
	s := &q.stats
	s.lastApplied.Store(timestampMs)
	n := 0
	for n < len(s.pending) && s.pending[n].index <= q.applied.index() {
		s.commits.observe(q.o.Now().Sub(s.pending[n].began))
		n++
	}
	s.pending = append(s.pending[:0], s.pending[n:]...)
}

// recordRole updates the state and election statistics for raft's current role.
func (q *Quorum) recordRole(role raft.SoftState) {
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
	atomicptr.Store(&s.state, &state)
	now := q.o.Now()
	switch state {
	case "candidate", "prospective":
		if s.candidate.IsZero() {
			s.candidate = now
		}
	case "leader":
		if s.candidate.IsZero() {
			// A single voter becomes the leader without being seen as a candidate, so record an election latency of
			// zero.
			s.candidate = now
		}
		s.elections.observe(now.Sub(s.candidate))
		fallthrough
	default:
		s.candidate = time.Time{}
	}
}
