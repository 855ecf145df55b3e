// Package lag explains why a consumer group is behind. Each finding has a one-sentence summary, evidence and a hint.
//
// Explain is a pure function of the brokers' observations. A partition is behind if its oldest uncommitted record has
// waited longer than a tolerance, because the number of waiting records alone means little. Each such partition is
// attributed to the first matching cause, so that a symptom (no commits) is not reported next to its cause (an open
// transaction).
//
// A broker sees fetches and commits, but not what a client does in between. Fetches are matched to members by client ID
// and host. If several readers match, the one that is consistent with the commits is chosen.
package lag

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// DefaultTolerance is slightly longer than the longest common commit interval, which is 30 s in Kafka Streams.
const DefaultTolerance = 40 * time.Second

// Group is the input of the lag analysis: a group's state, members, recent events and partitions.
type Group struct {
	observed.Group
	Name string
	// Share is true for a share group.
	Share bool
	// Missing lists the topics that the group needs but that do not exist.
	Missing []string
	// State is the group state as reported by ListGroups.
	State   string
	Members []observed.Client
	// Partitions lists all partitions of the topics that the group reads.
	Partitions []*Partition
}

// Partition is the input of the lag analysis for one partition. It combines the offsets reported by the leader with the
// consumer connections reported by all replicas.
type Partition struct {
	observed.Partition
	Topic string
	Index int32
	// Committed is the committed offset, or negative if there is none.
	Committed int64
	// Owner is the member to which the partition is assigned, or nil.
	Owner *observed.Client
	// Complete is the number of offsets after Committed that a share group has completed, as reported by its
	// coordinator. Queue takes precedence.
	Complete int64
	// LockOwner identifies the share group member that has acquired the partition's oldest unacknowledged record. It is
	// the zero value if the member is unknown.
	LockOwner observed.Client
	// Problem is the reason why no diagnostics are available for the partition, such as an unreachable leader. It is
	// empty otherwise.
	Problem string
	// Producer is the ID of the producer whose open transaction prevents the last stable offset from advancing.
	// TransactionalID is that producer's transactional ID, or empty if it is unknown.
	Producer        int64
	TransactionalID string
	// TwoPhaseCommit indicates that the transaction is part of a two-phase commit, and therefore never times out.
	TwoPhaseCommit bool
	// Keys holds the number of occurrences of each record key in a sample of the partition's newest records. Sampled is
	// the size of the sample, or 0 if none was taken.
	Keys    map[string]int
	Sampled int
}

// Cause is a machine-readable reason for lag.
type Cause string

// These are the causes of lag.
const (
	Retention       Cause = "retention"
	Unavailable     Cause = "unavailable"
	PoisonRecord    Cause = "poison-record"
	Rebalances      Cause = "rebalances"
	NoConsumer      Cause = "no-consumer"
	OpenTransaction Cause = "open-transaction"
	Quota           Cause = "quota"
	BusyMember      Cause = "busy-member"
	NoCommits       Cause = "no-commits"
	Skew            Cause = "skew"
	TooFewMembers   Cause = "too-few-members"
	CatchingUp      Cause = "catching-up"
	LocksExpire     Cause = "locks-expire"
	Released        Cause = "released"
	Retrying        Cause = "retrying"
	NotReady        Cause = "not-ready"
	Unknown         Cause = "unknown"
)

// Finding is one cause of a group's lag.
type Finding struct {
	Cause    Cause    `json:"cause"`
	Summary  string   `json:"summary"`
	Evidence []string `json:"evidence"`
	Hint     string   `json:"hint"`
	// Command is an optional shell command that the user can run to follow the advice in Hint.
	Command string `json:"command,omitempty"`
	// Topic, Partition and Offset identify the first unread record of the most affected partition.
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// Explanation is the result of Explain for one group.
type Explanation struct {
	// Summary is a one-sentence summary of the most urgent finding. If there are no findings, it says that the group
	// is not lagging.
	Summary string `json:"summary"`
	// Lag is the number of unread offsets. TimeLagMs is how long the oldest of them has waited, in milliseconds. Both
	// are nil if a partition is unavailable or hidden, or if the group has none.
	Lag       *int64 `json:"lag"`
	TimeLagMs *int64 `json:"timeLagMs"`
	// Findings are sorted by urgency. The list is empty if the group keeps up.
	Findings []Finding `json:"findings"`
}

// analysis holds a group and the values that Explain derives from it.
type analysis struct {
	*Group
	tolerance time.Duration
	// rebalances holds the group's recent rebalance events. departures holds the events in which a member left the
	// group.
	rebalances, departures []observed.Event
	// assignmentAge is the time since the group's partition assignment last changed.
	assignmentAge time.Duration
	// knownClients holds the client ID and host of each current and former member of the group.
	knownClients map[observed.Client]bool
	topics       map[string]traffic
}

// Explain returns the reasons for a group's lag. It reports the partitions whose records have waited, or are expected
// to wait, longer than tolerance to be consumed.
func Explain(g *Group, tolerance time.Duration) Explanation {
	q := newAnalysis(g, tolerance)
	open := filter(g.Partitions, func(p *Partition) bool { return p.Lag() > 0 || p.Problem != "" })
	sorts.SortStableFunc(open, func(a, b *Partition) int { return cmp.Compare(b.Lag(), a.Lag()) })
	e := Explanation{Findings: []Finding{}}
	total := totalLag(open)
	hasProblem := slices.ContainsFunc(open, func(p *Partition) bool { return p.Problem != "" })
	if !hasProblem && !g.HasHiddenTopics && len(g.Partitions) > 0 {
		e.Lag, e.TimeLagMs = &total, new(longestWait(open).Milliseconds())
	}
	report := func(ps []*Partition, describe func([]*Partition) Finding) {
		if len(ps) > 0 {
			f := describe(ps)
			f.Topic = ps[0].Topic
			f.Partition = ps[0].Index
			f.Offset = ps[0].Unread
			e.Findings = append(e.Findings, f)
		}
	}
	// Warn if retention may soon delete unread records. This warning is separate from the cause of the lag.
	report(filter(g.Partitions, q.hasRetentionRisk), q.retentionFinding)
	causes, verb := q.causes(), "commit"
	if g.Share {
		causes, verb = q.queueCauses(), "acknowledge"
	} else if g.State == "NotReady" {
		causes, e.Findings = nil, append(e.Findings, q.notReadyFinding())
	}
	for _, c := range causes {
		report(filter(open, c.matches), c.describe)
		open = slices.DeleteFunc(open, c.matches)
	}
	if g.HasHiddenTopics {
		e.Findings = append(e.Findings, hiddenTopicsFinding())
	}
	switch {
	case len(e.Findings) > 0:
		e.Summary = e.Findings[0].Summary
	case len(g.Partitions) == 0:
		e.Summary = "The group has no partitions to read and no committed offsets."
	case total == 0:
		e.Summary = "The group keeps up: there is nothing to read."
	default:
		e.Summary = fmt.Sprintf("The group keeps up: %s to %s, none older than %s.",
			human.Count(total, "offset"), verb, formatDuration(longestWait(open)))
	}
	return e
}

func newAnalysis(g *Group, tolerance time.Duration) *analysis {
	q := &analysis{
		Group:         g,
		tolerance:     tolerance,
		assignmentAge: cmp.Or(g.InState, forever),
		knownClients:  map[observed.Client]bool{},
		topics:        map[string]traffic{},
	}
	q.rebalances = filter(g.Events, func(e observed.Event) bool {
		return e.Kind == observed.Rebalance && e.Ago < recentWindow
	})
	q.departures = filter(g.Events, func(e observed.Event) bool { return e.Kind.IsDeparture() })
	for _, m := range g.Members {
		q.knownClients[m] = true
	}
	for _, e := range q.departures {
		q.knownClients[e.Client] = true
	}
	for _, p := range g.Partitions {
		t := q.topics[p.Topic]
		q.topics[p.Topic] = traffic{t.partitions + 1, t.produceRate + p.produceRate()}
	}
	return q
}

func filter[T any](all []T, matches func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !matches(v) })
}
