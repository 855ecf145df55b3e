// Package lag says why a consumer group is behind: one sentence, its evidence, and a hint.
//
// Explain is a pure function of what the brokers have observed. A partition is behind if its oldest
// uncommitted record has waited longer than a tolerance; how many records wait says little. Each such
// partition goes to the first cause that accounts for it, so that an effect (no commits) is not told
// beside its cause (an open transaction).
//
// A broker sees fetches and commits, not what a client does in between. Fetches are tied to members
// by client id and host; where several readers have the same, the one that fits the commits is taken.
package lag

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// DefaultTolerance is a little more than the longest usual pause between commits, Kafka Streams' 30 s.
const DefaultTolerance = 40 * time.Second

// Group is all that is known of a group.
type Group struct {
	observed.Group
	Name string
	// Share says that it is a share group.
	Share bool
	// Missing are topics that it wants, and that are not there.
	Missing []string
	// State is as ListGroups names it.
	State   string
	Members []observed.Client
	// Partitions are all those of the topics that it reads.
	Partitions []*Partition
}

// Partition is what its leader has seen, with the readers of all replicas.
type Partition struct {
	observed.Partition
	Topic string
	Index int32
	// Committed is negative if nothing is.
	Committed int64
	// Owner is the member that it is assigned to; nil if there is none.
	Owner *observed.Client
	// StoredLag is that of a share group by its coordinator, for want of a Queue; else nil.
	StoredLag *int64
	// Holder is the client behind Queue.Holder; zero if it is not known.
	Holder observed.Client
	// Problem says why nothing is known of it; mostly empty.
	Problem string
	// Producer is the one whose transaction holds the last stable offset; TransactionalID is empty if
	// its name is not known.
	Producer        int64
	TransactionalID string
	// Keys counts the keys among the newest Sampled records, if they have been looked at.
	Keys    map[string]int
	Sampled int
}

// Cause names a reason for lag, for programs.
type Cause string

// The causes.
const (
	Retention       Cause = "retention"
	Unavailable     Cause = "unavailable"
	PoisonRecord    Cause = "poison-record"
	Rebalances      Cause = "rebalances"
	NobodyReads     Cause = "nobody-reads"
	OpenTransaction Cause = "open-transaction"
	Quota           Cause = "quota"
	BusyMember      Cause = "busy-member"
	NoCommits       Cause = "no-commits"
	Skew            Cause = "skew"
	TooFewMembers   Cause = "too-few-members"
	CatchingUp      Cause = "catching-up"
	LocksExpire     Cause = "locks-expire"
	Released        Cause = "released"
	NotReady        Cause = "not-ready"
	Unknown         Cause = "unknown"
)

// Finding is one cause of a group's lag.
type Finding struct {
	Cause    Cause    `json:"cause"`
	Sentence string   `json:"sentence"`
	Evidence []string `json:"evidence"`
	Hint     string   `json:"hint"`
	// Command is for a shell, and goes with the hint; it may be empty.
	Command string `json:"command,omitempty"`
	// Topic, Partition and Offset are the first unread record of the partition that shows it best.
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// Explanation is the answer for a group.
type Explanation struct {
	// Sentence is that of the first finding, or says that all is well.
	Sentence string `json:"sentence"`
	// Lag counts unread offsets; WaitedMs is for how long the oldest has been there.
	Lag      int64 `json:"lag"`
	WaitedMs int64 `json:"waitedMs"`
	// Findings are empty for a group that keeps up; the most pressing is the first.
	Findings []Finding `json:"findings"`
}

// inquiry is a group while it is explained.
type inquiry struct {
	*Group
	tolerance time.Duration
	// rebalances and departures are the group's events of these kinds.
	rebalances, departures []observed.Event
	// settled is for how long the members have had their partitions.
	settled time.Duration
	// known are the members, and those that were.
	known  map[observed.Client]bool
	topics map[string]traffic
}

// Explain says why a group is behind, if records have waited for longer than tolerance, or will
// clearly do so.
func Explain(g *Group, tolerance time.Duration) Explanation {
	q := newInquiry(g, tolerance)
	open := where(g.Partitions, func(p *Partition) bool { return p.lag() > 0 || p.Problem != "" })
	slices.SortStableFunc(open, func(a, b *Partition) int { return cmp.Compare(b.lag(), a.lag()) })
	e := Explanation{Lag: total(open), WaitedMs: longestWait(open).Milliseconds(), Findings: []Finding{}}
	tell := func(ps []*Partition, words func([]*Partition) Finding) {
		if len(ps) > 0 {
			f := words(ps)
			f.Topic, f.Partition, f.Offset = ps[0].Topic, ps[0].Index, ps[0].Unread
			e.Findings = append(e.Findings, f)
		}
	}
	tell(where(g.Partitions, q.endangered), q.retention) // A danger, beside whatever leads to it.
	causes, verb := q.causes(), "commit"
	if g.Share {
		causes, verb = q.queueCauses(), "acknowledge"
	} else if g.State == "NotReady" {
		causes, e.Findings = nil, append(e.Findings, q.notReady())
	}
	for _, c := range causes {
		tell(where(open, c.holds), c.words)
		open = slices.DeleteFunc(open, c.holds)
	}
	switch {
	case len(e.Findings) > 0:
		e.Sentence = e.Findings[0].Sentence
	case len(g.Partitions) == 0:
		e.Sentence = "It has no partitions to read, and has committed nothing."
	case e.Lag == 0:
		e.Sentence = "It keeps up: there is nothing to read."
	default:
		e.Sentence = fmt.Sprintf("It keeps up: %s to %s, none older than %s.", human.Count(e.Lag, "record"), verb, span(longestWait(open)))
	}
	return e
}

func newInquiry(g *Group, tolerance time.Duration) *inquiry {
	q := &inquiry{Group: g, tolerance: tolerance, settled: cmp.Or(g.InState, forever), known: map[observed.Client]bool{}, topics: map[string]traffic{}}
	q.rebalances = where(g.Events, func(e observed.Event) bool { return e.Kind == observed.Rebalance && e.Ago < lately })
	q.departures = where(g.Events, func(e observed.Event) bool { return e.Kind.Departure() })
	for _, m := range g.Members {
		q.known[m] = true
	}
	for _, e := range q.departures {
		q.known[e.Client] = true
	}
	for _, p := range g.Partitions {
		t := q.topics[p.Topic]
		q.topics[p.Topic] = traffic{t.partitions + 1, t.inflow + p.inflow()}
	}
	return q
}

func where[T any](all []T, holds func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !holds(v) })
}
