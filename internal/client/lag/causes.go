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
	// lately is three times the default of max.poll.interval.ms: what happens that rarely is still seen to repeat.
	lately = 15 * time.Minute
	// manyRebalances, lately, are more than a start and a restart take.
	manyRebalances = 5
	// manyStarts at one offset are no accident.
	manyStarts = 3
	// nearlyAll is the share of its retention that unread records may take up.
	nearlyAll = 0.75
)

// cause accounts for the partitions of which it holds.
type cause struct {
	holds func(*Partition) bool
	// words is given these partitions, the one with most lag first.
	words func([]*Partition) Finding
}

// causes are in the order in which they exclude each other.
func (q *inquiry) causes() []cause {
	restless := q.restless()
	returns := len(q.Members) == 0 && q.settled <= q.tolerance && slices.ContainsFunc(q.Partitions, q.poisoned)
	return []cause{
		{func(p *Partition) bool { return p.Problem != "" }, q.unavailable},
		{q.poisoned, q.poisonRecord},
		{q.behind(func(*Partition) bool { return restless }), q.endlessRebalances},
		{func(p *Partition) bool { return !returns && q.abandoned(p) }, q.nobodyReads},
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

// behind narrows a cause to the partitions in which a record has waited for too long.
func (q *inquiry) behind(holds func(*Partition) bool) func(*Partition) bool {
	return func(p *Partition) bool { return p.waited() > q.tolerance && holds(p) }
}

// endangered reports whether retention has overtaken the group, or is about to.
func (q *inquiry) endangered(p *Partition) bool {
	return p.lost() > 0 || p.waited() > q.tolerance && (p.expiresByTime() || p.expiresBySize())
}

// poisoned reports whether reading begins at the committed offset again and again, because members
// end or go back there: neither because they are slow, nor because rebalances send them back.
func (q *inquiry) poisoned(p *Partition) bool {
	starters, stuck := q.starters(p), q.sinceCommit(p)
	if starts(starters) < manyStarts {
		return false
	}
	latest := slices.MinFunc(starters, func(a, b observed.Reader) int { return cmp.Compare(a.Start.Ago, b.Start.Ago) })
	if latest.Start.Ago > lately || latest.Start.Ago-latest.Last.Ago > q.tolerance {
		return false // It has given up, or got past it.
	}
	ends := where(q.departures, func(e observed.Event) bool {
		return e.Ago < stuck && !tooSlow(e) && slices.ContainsFunc(starters, func(r observed.Reader) bool { return r.Client == e.Client })
	})
	return len(ends) >= manyStarts-1 && len(starters) >= manyStarts ||
		latest.Starts-len(q.rebalances) >= manyStarts && latest.Start.Ago < q.settled && p.waited() > q.tolerance
}

// starters are the group's readers that began at the committed offset.
func (q *inquiry) starters(p *Partition) []observed.Reader {
	return where(p.Readers, func(r observed.Reader) bool {
		return q.known[r.Client] && r.Starts > 0 && r.Start.Offset == p.position() && r.Start.Ago <= q.sinceCommit(p) && !p.blocks(r)
	})
}

func starts(readers []observed.Reader) (n int) {
	for _, r := range readers {
		n += r.Starts
	}
	return n
}

// tooSlow reports whether a member has gone because max.poll.interval.ms had passed, by the
// coordinator's clock or in the words of Java's client.
func tooSlow(e observed.Event) bool {
	return e.Kind == observed.TooLate || strings.Contains(e.Reason, "poll timeout")
}

func (q *inquiry) rebalancing() bool {
	return strings.HasSuffix(q.State, "Rebalance") || q.State == "Assigning" || q.State == "Reconciling"
}

// restless reports whether one rebalance does not end, or many have not come to an end: the calm since
// the last is no longer than calms between them were.
func (q *inquiry) restless() bool {
	n := len(q.rebalances)
	if q.rebalancing() && q.InState > q.tolerance {
		return true
	}
	if n < manyRebalances {
		return false
	}
	var calms []time.Duration
	for i := 1; i < n; i++ {
		calms = append(calms, q.rebalances[i-1].Ago-q.rebalances[i].Ago)
	}
	slices.Sort(calms)
	return q.rebalances[n-1].Ago <= 2*calms[len(calms)-2] // The longest may be that before a deployment.
}

// abandoned reports whether no member has the partition, and nobody reads it without being one, as
// Flink and Spark do.
func (q *inquiry) abandoned(p *Partition) bool {
	return p.Owner == nil && !q.rebalancing() && q.reader(p) == nil
}

func (q *inquiry) heldBack(p *Partition) bool {
	r := q.reader(p)
	return r != nil && p.blocks(*r) && (p.Unread >= p.LastStableOffset || p.UnstableAge > q.tolerance)
}

func (q *inquiry) throttled(p *Partition) bool {
	r := q.reader(p)
	return r != nil && r.Throttle > 0 && r.ThrottledAgo < r.Throttle+q.tolerance
}

// stalled reports whether the offset has not moved although its member has had the time.
func (q *inquiry) stalled(p *Partition) bool { return min(q.sinceCommit(p), q.settled) > q.tolerance }

func (q *inquiry) busy(p *Partition) bool {
	r := q.reader(p)
	if r == nil {
		return q.stalled(p) && p.Owner != nil && !p.Crowded
	}
	return q.stalled(p) && r.Last.Ago > q.tolerance && r.Last.Offset < p.HighWatermark
}

func (q *inquiry) uncommitted(p *Partition) bool {
	r := q.reader(p)
	return r != nil && q.stalled(p) && r.Last.Offset > p.Unread
}

// outrun reports whether records come in about as fast as they are read, or faster.
func (q *inquiry) outrun(p *Partition) bool {
	out := q.outflow(p)
	return out > 0 && p.inflow() >= 0.95*out
}

// hot reports whether the partition is outrun with most of its topic's records, or with four times its share.
func (q *inquiry) hot(p *Partition) bool {
	share, fair := q.share(p), 1/float64(q.topics[p.Topic].partitions)
	return q.outrun(p) && (share > max(0.5, 1.5*fair) || share > 4*fair)
}

// reader is the connection by which the group reads a partition; nil if none is seen.
func (q *inquiry) reader(p *Partition) *observed.Reader {
	candidates := where(p.Readers, func(r observed.Reader) bool {
		if p.Owner != nil {
			return r.Client == *p.Owner
		}
		// Commits move without members, and this reader has passed them.
		return len(q.Members) == 0 && q.sinceCommit(p) < min(q.settled, lately) && len(q.Commits[p.Topic][p.Index]) > 1 &&
			r.Last.Ago <= max(q.tolerance, q.sinceCommit(p)) && r.Start.Offset < p.Committed && p.Committed <= r.Last.Offset
	})
	for _, fits := range []func(observed.Reader) bool{
		func(r observed.Reader) bool { return r.Last.Ago <= q.settled },
		func(r observed.Reader) bool { return r.Last.Offset >= p.position() },
		func(r observed.Reader) bool { return r.Start.Offset <= p.position() || r.Last.Ago <= q.tolerance },
	} {
		if fitting := where(candidates, fits); len(fitting) > 0 {
			candidates = fitting
		}
	}
	// One that another has gone on from is a connection that was lost.
	candidates = where(candidates, func(r observed.Reader) bool {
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
