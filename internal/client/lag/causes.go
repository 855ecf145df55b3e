package lag

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

const (
	forever = time.Duration(math.MaxInt64)
	// recentWindow is the maximum age of the group events that the analysis considers. It is three times the default
	// max.poll.interval.ms, so that repeated poll timeouts fall into one window.
	recentWindow = 15 * time.Minute
	// manyRebalances is the number of rebalances within recentWindow at which a group counts as unstable. Starting and
	// restarting the consumers normally causes fewer rebalances.
	manyRebalances = 5
	// manyStarts is the number of consumer restarts at the same offset after which the record at that offset is
	// diagnosed as a poison record.
	manyStarts = 3
	// retentionWarnRatio is the fraction of the retention limit above which unread records are at risk.
	retentionWarnRatio = 0.75
)

// cause is a possible reason for lag, with a predicate that selects the partitions it explains.
type cause struct {
	matches func(*Partition) bool
	// describe builds the Finding for the partitions that have this cause of lag. The partitions are passed in order of
	// descending lag.
	describe func([]*Partition) Finding
}

// causes returns the possible causes of a consumer group's lag, in the order in which they are tested.
func (q *analysis) causes() []cause {
	unstable := q.isUnstable()
	returns := len(q.Members) == 0 && q.assignmentAge <= q.tolerance &&
		slices.ContainsFunc(q.Partitions, q.hasPoisonRecord)
	return []cause{
		{func(p *Partition) bool { return p.Problem != "" }, q.unavailableFinding},
		{q.hasPoisonRecord, q.poisonRecordFinding},
		{q.whenBehind(func(*Partition) bool { return unstable }), q.rebalancesFinding},
		{func(p *Partition) bool { return !returns && q.hasNoConsumer(p) }, q.noConsumerFinding},
		{q.whenBehind(q.isBlockedByTransaction), q.openTransactionFinding},
		{q.whenBehind(q.isThrottled), q.quotaFinding},
		{q.whenBehind(q.hasBusyMember), q.busyMemberFinding},
		{q.whenBehind(q.readsWithoutCommitting), q.noCommitsFinding},
		{q.whenBehind(q.isHot), q.skewFinding},
		{q.whenBehind(q.cannotKeepUp), q.tooFewMembersFinding},
		{q.whenBehind(func(p *Partition) bool { return q.commitRate(p) > 0 }), q.catchingUpFinding},
		{q.whenBehind(func(*Partition) bool { return true }), q.unknownFinding},
	}
}

// whenBehind returns a predicate that selects the partitions that are lagging and that satisfy the function "matches".
// A partition is lagging if its oldest unread record is older than q.tolerance.
func (q *analysis) whenBehind(matches func(*Partition) bool) func(*Partition) bool {
	return func(p *Partition) bool { return p.waitTime() > q.tolerance && matches(p) }
}

// hasRetentionRisk reports whether retention has deleted unread records of p, or is about to.
func (q *analysis) hasRetentionRisk(p *Partition) bool {
	return p.lostOffsets() > 0 || p.waitTime() > q.tolerance && (p.expiresByTime() || p.expiresBySize())
}

// hasPoisonRecord reports whether the group is stuck on a record that it cannot process. The symptom is that consumers
// repeatedly restart from the committed offset because they exit or seek back. Restarts caused by poll timeouts or
// rebalances are ignored.
func (q *analysis) hasPoisonRecord(p *Partition) bool {
	starters, stuck := q.readersStartedAtCommit(p), q.sinceCommit(p)
	if countStarts(starters) < manyStarts {
		return false
	}
	latest := slices.MinFunc(starters, func(a, b observed.Reader) int { return cmp.Compare(a.Start.Ago, b.Start.Ago) })
	if latest.Start.Ago > recentWindow || latest.Start.Ago-latest.Last.Ago > q.tolerance {
		return false // The consumer has stopped retrying the record or has moved past it.
	}
	ends := filter(q.departures, func(e observed.Event) bool {
		return e.Ago < stuck && !isPollTimeout(e) &&
			slices.ContainsFunc(starters, func(r observed.Reader) bool { return r.Client == e.Client })
	})
	return len(ends) >= manyStarts-1 && len(starters) >= manyStarts ||
		latest.Starts-len(q.rebalances) >= manyStarts && latest.Start.Ago < q.assignmentAge &&
			p.waitTime() > q.tolerance
}

// readersStartedAtCommit returns the group's consumer connections whose first fetch from p was at the current committed
// offset.
func (q *analysis) readersStartedAtCommit(p *Partition) []observed.Reader {
	return filter(p.Readers, func(r observed.Reader) bool {
		return q.knownClients[r.Client] && r.Starts > 0 && r.Start.Offset == p.position() &&
			r.Start.Ago <= q.sinceCommit(p) && !p.blocks(r)
	})
}

func countStarts(readers []observed.Reader) (n int) {
	for _, r := range readers {
		n += r.Starts
	}
	return n
}

// isPollTimeout reports whether a member left because max.poll.interval.ms expired, according to the coordinator or to
// the leave reason of the Java client.
func isPollTimeout(e observed.Event) bool {
	return e.Kind == observed.RebalanceTimedOut || strings.Contains(e.Reason, "poll timeout")
}

func (q *analysis) isRebalancing() bool {
	return strings.HasSuffix(q.State, "Rebalance") || q.State == "Assigning" || q.State == "Reconciling"
}

// isUnstable reports whether the group is stuck in one rebalance or rebalances repeatedly. A series of rebalances
// counts as ongoing if the time since the last one is comparable to the intervals between them.
func (q *analysis) isUnstable() bool {
	n := len(q.rebalances)
	if q.isRebalancing() && q.InState > q.tolerance {
		return true
	}
	if n < manyRebalances {
		return false
	}
	var intervals []time.Duration
	for i := 1; i < n; i++ {
		intervals = append(intervals, q.rebalances[i-1].Ago-q.rebalances[i].Ago)
	}
	sorts.Sort(intervals)
	// The group is still unstable if the time since the last rebalance is at most twice the second-longest interval
	// between rebalances. The longest interval is ignored, because the group may have been healthy during it.
	return q.rebalances[n-1].Ago <= 2*intervals[len(intervals)-2]
}

// hasNoConsumer reports whether no member owns the partition and no client reads it without group membership, as Flink
// and Spark do.
func (q *analysis) hasNoConsumer(p *Partition) bool {
	return p.Owner == nil && !q.isRebalancing() && q.reader(p) == nil
}

func (q *analysis) isBlockedByTransaction(p *Partition) bool {
	r := q.reader(p)
	return r != nil && p.blocks(*r) && (p.Unread >= p.LastStableOffset || p.UnstableAge > q.tolerance)
}

func (q *analysis) isThrottled(p *Partition) bool {
	r := q.reader(p)
	return r != nil && r.Throttle > 0 && r.ThrottledAgo < r.Throttle+q.tolerance
}

// isStalled reports whether the partition's committed offset has not advanced for longer than q.tolerance. The timer
// restarts whenever the group's partition assignment changes.
func (q *analysis) isStalled(p *Partition) bool {
	return min(q.sinceCommit(p), q.assignmentAge) > q.tolerance
}

func (q *analysis) hasBusyMember(p *Partition) bool {
	r := q.reader(p)
	if r == nil {
		return q.isStalled(p) && p.Owner != nil && !p.HasUntrackedReaders
	}
	return q.isStalled(p) && r.Last.Ago > q.tolerance && r.Last.Offset < p.HighWatermark
}

func (q *analysis) readsWithoutCommitting(p *Partition) bool {
	r := q.reader(p)
	return r != nil && q.isStalled(p) && r.Last.Offset > p.Unread
}

// cannotKeepUp reports whether records are produced about as fast as they are consumed, or faster.
func (q *analysis) cannotKeepUp(p *Partition) bool {
	out := q.commitRate(p)
	return out > 0 && p.produceRate() >= 0.95*out
}

// isHot reports whether p is a hot partition that its consumer cannot keep up with. A hot partition receives most of
// its topic's records, or more than four times the average per partition.
func (q *analysis) isHot(p *Partition) bool {
	share, fair := q.trafficShare(p), 1/float64(q.topics[p.Topic].partitions)
	return q.cannotKeepUp(p) && (share > max(0.5, 1.5*fair) || share > 4*fair)
}

// reader returns the consumer connection through which the group fetches from p, or nil if the brokers have seen none.
func (q *analysis) reader(p *Partition) *observed.Reader {
	candidates := filter(p.Readers, func(r observed.Reader) bool {
		if p.Owner != nil {
			return r.Client == *p.Owner
		}
		// Consumers with manual assignment commit offsets without joining the group. Attribute a connection to such a
		// group if the committed offset is advancing and lies in the range that the connection has fetched.
		return len(q.Members) == 0 && q.sinceCommit(p) < min(q.assignmentAge, recentWindow) &&
			len(q.Commits[p.Topic][p.Index]) > 1 &&
			r.Last.Ago <= max(q.tolerance, q.sinceCommit(p)) && r.Start.Offset < p.Committed &&
			p.Committed <= r.Last.Offset
	})
	for _, fits := range []func(observed.Reader) bool{
		func(r observed.Reader) bool { return r.Last.Ago <= q.assignmentAge },
		func(r observed.Reader) bool { return r.Last.Offset >= p.position() },
		func(r observed.Reader) bool { return r.Start.Offset <= p.position() || r.Last.Ago <= q.tolerance },
	} {
		if fitting := filter(candidates, fits); len(fitting) > 0 {
			candidates = fitting
		}
	}
	// If a newer connection started fetching at the offset where an older one stopped, the consumer has reconnected.
	// Ignore the older connection.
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
