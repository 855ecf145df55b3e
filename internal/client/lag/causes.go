package lag

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/observed"
)

const (
	forever = time.Duration(math.MaxInt64)
	// recentWindow is how long events count as recent. It is three times the default max.poll.interval.ms, so that an
	// event with that period is seen repeatedly.
	recentWindow = 15 * time.Minute
	// manyRebalances within recentWindow is more than a start and a restart of the group cause.
	manyRebalances = 5
	// manyStarts is the number of restarts at the same offset that indicates a poison record.
	manyStarts = 3
	// retentionWarnRatio is the fraction of the retention limit above which unread records are at risk.
	retentionWarnRatio = 0.75
)

// cause is a possible reason for lag, with a predicate that selects the partitions it explains.
type cause struct {
	matches func(*Partition) bool
	// describe builds the finding for the matching partitions, which are sorted by descending lag.
	describe func([]*Partition) Finding
}

// causes returns the causes for a consumer group in order of precedence.
func (q *analysis) causes() []cause {
	unstable := q.unstable()
	returns := len(q.Members) == 0 && q.settled <= q.tolerance && slices.ContainsFunc(q.Partitions, q.poisoned)
	return []cause{
		{func(p *Partition) bool { return p.Problem != "" }, q.unavailable},
		{q.poisoned, q.poisonRecord},
		{q.behind(func(*Partition) bool { return unstable }), q.endlessRebalances},
		{func(p *Partition) bool { return !returns && q.abandoned(p) }, q.noConsumer},
		{q.behind(q.heldBack), q.openTransaction},
		{q.behind(q.throttled), q.quota},
		{q.behind(q.busy), q.busyMember},
		{q.behind(q.uncommitted), q.noCommits},
		{q.behind(q.hot), q.skew},
		{q.behind(q.outrun), q.tooFewMembers},
		{q.behind(func(p *Partition) bool { return q.outflow(p) > 0 }), q.catchingUp},
		{q.behind(func(*Partition) bool { return true }), q.unknown},
	}
}

// behind restricts a predicate to the partitions whose oldest unread record has waited longer than the tolerance.
func (q *analysis) behind(matches func(*Partition) bool) func(*Partition) bool {
	return func(p *Partition) bool { return p.waited() > q.tolerance && matches(p) }
}

// endangered reports whether retention has deleted unread records of p, or is about to.
func (q *analysis) endangered(p *Partition) bool {
	return p.lost() > 0 || p.waited() > q.tolerance && (p.expiresByTime() || p.expiresBySize())
}

// poisoned reports whether reading restarts repeatedly at the committed offset because members exit or seek back.
// Restarts that are caused by slow members or by rebalances do not count.
func (q *analysis) poisoned(p *Partition) bool {
	starters, stuck := q.starters(p), q.sinceCommit(p)
	if starts(starters) < manyStarts {
		return false
	}
	latest := slices.MinFunc(starters, func(a, b observed.Reader) int { return cmp.Compare(a.Start.Ago, b.Start.Ago) })
	if latest.Start.Ago > recentWindow || latest.Start.Ago-latest.Last.Ago > q.tolerance {
		return false // The consumer has stopped retrying, or has moved past the record.
	}
	ends := filter(q.departures, func(e observed.Event) bool {
		return e.Ago < stuck && !tooSlow(e) && slices.ContainsFunc(starters, func(r observed.Reader) bool { return r.Client == e.Client })
	})
	return len(ends) >= manyStarts-1 && len(starters) >= manyStarts ||
		latest.Starts-len(q.rebalances) >= manyStarts && latest.Start.Ago < q.settled && p.waited() > q.tolerance
}

// starters returns the group's readers that started at the committed offset.
func (q *analysis) starters(p *Partition) []observed.Reader {
	return filter(p.Readers, func(r observed.Reader) bool {
		return q.known[r.Client] && r.Starts > 0 && r.Start.Offset == p.position() && r.Start.Ago <= q.sinceCommit(p) && !p.blocks(r)
	})
}

func starts(readers []observed.Reader) (n int) {
	for _, r := range readers {
		n += r.Starts
	}
	return n
}

// tooSlow reports whether a member left because max.poll.interval.ms expired, according to the coordinator or to the
// leave reason of the Java client.
func tooSlow(e observed.Event) bool {
	return e.Kind == observed.RebalanceTimedOut || strings.Contains(e.Reason, "poll timeout")
}

func (q *analysis) rebalancing() bool {
	return strings.HasSuffix(q.State, "Rebalance") || q.State == "Assigning" || q.State == "Reconciling"
}

// unstable reports whether the group is stuck in one rebalance or rebalances repeatedly. A series of rebalances counts
// as ongoing if the time since the last one is comparable to the intervals between them.
func (q *analysis) unstable() bool {
	n := len(q.rebalances)
	if q.rebalancing() && q.InState > q.tolerance {
		return true
	}
	if n < manyRebalances {
		return false
	}
	var intervals []time.Duration
	for i := 1; i < n; i++ {
		intervals = append(intervals, q.rebalances[i-1].Ago-q.rebalances[i].Ago)
	}
	slices.Sort(intervals)
	return q.rebalances[n-1].Ago <= 2*intervals[len(intervals)-2] // Ignore the longest interval, which may be the stable period before a deployment.
}

// abandoned reports whether no member owns the partition and no client reads it without group membership, as Flink and
// Spark do.
func (q *analysis) abandoned(p *Partition) bool {
	return p.Owner == nil && !q.rebalancing() && q.reader(p) == nil
}

func (q *analysis) heldBack(p *Partition) bool {
	r := q.reader(p)
	return r != nil && p.blocks(*r) && (p.Unread >= p.LastStableOffset || p.UnstableAge > q.tolerance)
}

func (q *analysis) throttled(p *Partition) bool {
	r := q.reader(p)
	return r != nil && r.Throttle > 0 && r.ThrottledAgo < r.Throttle+q.tolerance
}

// stalled reports whether the committed offset has not advanced within the tolerance, although the assignment has been
// stable for that long.
func (q *analysis) stalled(p *Partition) bool { return min(q.sinceCommit(p), q.settled) > q.tolerance }

func (q *analysis) busy(p *Partition) bool {
	r := q.reader(p)
	if r == nil {
		return q.stalled(p) && p.Owner != nil && !p.HasUntrackedReaders
	}
	return q.stalled(p) && r.Last.Ago > q.tolerance && r.Last.Offset < p.HighWatermark
}

func (q *analysis) uncommitted(p *Partition) bool {
	r := q.reader(p)
	return r != nil && q.stalled(p) && r.Last.Offset > p.Unread
}

// outrun reports whether records are produced about as fast as they are consumed, or faster.
func (q *analysis) outrun(p *Partition) bool {
	out := q.outflow(p)
	return out > 0 && p.inflow() >= 0.95*out
}

// hot reports whether the consumer cannot keep up with a partition that receives most of its topic's records, or four
// times its fair share.
func (q *analysis) hot(p *Partition) bool {
	share, fair := q.share(p), 1/float64(q.topics[p.Topic].partitions)
	return q.outrun(p) && (share > max(0.5, 1.5*fair) || share > 4*fair)
}

// reader returns the connection on which the group reads a partition, or nil if none was observed.
func (q *analysis) reader(p *Partition) *observed.Reader {
	candidates := filter(p.Readers, func(r observed.Reader) bool {
		if p.Owner != nil {
			return r.Client == *p.Owner
		}
		// Without members, attribute a reader to the group if the committed offset advances and the reader has fetched
		// past it.
		return len(q.Members) == 0 && q.sinceCommit(p) < min(q.settled, recentWindow) && len(q.Commits[p.Topic][p.Index]) > 1 &&
			r.Last.Ago <= max(q.tolerance, q.sinceCommit(p)) && r.Start.Offset < p.Committed && p.Committed <= r.Last.Offset
	})
	for _, fits := range []func(observed.Reader) bool{
		func(r observed.Reader) bool { return r.Last.Ago <= q.settled },
		func(r observed.Reader) bool { return r.Last.Offset >= p.position() },
		func(r observed.Reader) bool { return r.Start.Offset <= p.position() || r.Last.Ago <= q.tolerance },
	} {
		if fitting := filter(candidates, fits); len(fitting) > 0 {
			candidates = fitting
		}
	}
	// Drop a connection if a newer one resumed at its last offset, because the client has reconnected.
	candidates = filter(candidates, func(r observed.Reader) bool {
		return !slices.ContainsFunc(candidates, func(next observed.Reader) bool {
			return next.Start.Offset == r.Last.Offset && next.Start.Ago < r.Last.Ago
		})
	})
	if len(candidates) == 0 {
		return nil
	}
	nearest := slices.MinFunc(candidates, func(a, b observed.Reader) int {
		return cmp.Or(cmp.Compare(a.Last.Offset, b.Last.Offset), cmp.Compare(a.Last.Ago, b.Last.Ago))
	})
	return &nearest
}
