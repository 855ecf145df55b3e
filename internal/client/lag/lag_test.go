package lag

import (
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/observed"
)

var worker = observed.Client{ID: "worker", Host: "/10.0.0.1"}

func at(secondsAgo int, offset int64) observed.Mark {
	return observed.Mark{Ago: time.Duration(secondsAgo) * time.Second, Offset: offset}
}

// stuckGroup returns a consumer group whose only member has neither fetched nor committed for two minutes. The
// committed offset is 100, and the high watermark is 220.
func stuckGroup() (*Group, *Partition) {
	p := &Partition{Topic: "t", Committed: 100, Owner: &worker, Partition: observed.Partition{
		HighWatermark:    220,
		LastStableOffset: 220,
		Unread:           100,
		UnreadAge:        2 * time.Minute,
		Growth:           []observed.Mark{at(120, 100)},
		Readers:          []observed.Reader{{Client: worker, Start: at(3600, 0), Starts: 1, Last: at(119, 101)}},
	}}
	return &Group{
		Name:       "g",
		State:      "Stable",
		Members:    []observed.Client{worker},
		Partitions: []*Partition{p},
		Group: observed.Group{
			InState: time.Hour, Commits: map[string]map[int32][]observed.Mark{"t": {0: {at(200, 20), at(120, 100)}}},
		},
	}, p
}

func addRebalances(g *Group, kind observed.Kind, secondsAgo ...int) {
	for _, s := range secondsAgo {
		g.InState = time.Duration(s) * time.Second
		g.Events = append(g.Events, observed.Event{Ago: g.InState, Kind: kind, Client: worker}, observed.Event{
			Ago:  g.InState,
			Kind: observed.Rebalance,
		})
	}
}

func addRestarts(g *Group, p *Partition, kind observed.Kind) {
	for _, s := range []int{100, 80, 60, 40, 20} {
		addRebalances(g, kind, s)
		p.Readers = append(p.Readers, observed.Reader{
			Client: worker,
			Start:  at(s-1, 100),
			Starts: 1,
			Last:   at(s-1, 120),
		})
	}
}

func addCommits(g *Group, p *Partition, perMinute int64) {
	g.Commits["t"][0] = []observed.Mark{at(61, 100-perMinute), at(1, 100)}
	p.Readers[0].Last = at(1, 110)
}

func TestExplainIdentifiesCauseOfLag(t *testing.T) {
	for _, c := range []struct {
		name    string
		change  func(*Group, *Partition)
		summary string
		want    []Cause
	}{
		{
			"member neither fetches nor commits", func(*Group, *Partition) {},
			"worker at 10.0.0.1 has been busy with the records from offset 100 of t-0 for 2m.",
			[]Cause{BusyMember},
		},
		{"client of another group has the same ID", func(_ *Group, p *Partition) {
			p.Readers = append(p.Readers, observed.Reader{Client: worker, Start: at(3600, 0), Last: at(0, 220)})
		}, "busy", []Cause{BusyMember}},
		{"member continues on a new connection", func(_ *Group, p *Partition) {
			p.Readers = append(p.Readers, observed.Reader{Client: worker, Start: at(118, 101), Last: at(0, 220)})
		}, "nothing new for 2m", []Cause{NoCommits}},
		{
			"member never fetched", func(_ *Group, p *Partition) { p.Readers = nil }, "does not fetch",
			[]Cause{BusyMember},
		},
		{"too many readers to track", func(_ *Group, p *Partition) {
			p.Readers = nil
			p.HasUntrackedReaders = true
		}, "not yet seen enough", []Cause{Unknown}},
		{"only transaction markers remain", func(_ *Group, p *Partition) { p.Unread = 220 }, "nothing to read", nil},
		{
			"new records have old timestamps", func(_ *Group, p *Partition) { p.Growth = []observed.Mark{at(5, 100)} },
			"none older than 5s", nil,
		},
		{"old records have no timestamps", func(_ *Group, p *Partition) {
			p.UnreadAge = 0
			p.Growth = []observed.Mark{at(90, 130)}
		}, "busy", []Cause{BusyMember}},
		{
			"member crashes at a record", func(g *Group, p *Partition) { addRestarts(g, p, observed.SessionExpired) },
			"Record 100 of t-0",
			[]Cause{PoisonRecord},
		},
		{"member crashes before reading its other partition", func(g *Group, p *Partition) {
			addRestarts(g, p, observed.Left)
			g.Partitions = append(g.Partitions, &Partition{
				Partition: p.Partition,
				Topic:     "t",
				Index:     1,
				Committed: 100,
			})
		}, "each time: 100 of t-0, or 100 of t-1,", []Cause{PoisonRecord}},
		{"member seeks back to a record", func(_ *Group, p *Partition) {
			p.Readers[0] = observed.Reader{Client: worker, Start: at(1, 100), Starts: 9, Last: at(1, 220)}
		}, "Record 100 of t-0", []Cause{PoisonRecord}},
		{
			"member is removed for slow polling",
			func(g *Group, p *Partition) { addRestarts(g, p, observed.RebalanceTimedOut) }, "5 times in 1m40s",
			[]Cause{Rebalances},
		},
		{
			"rebalances ended after a deployment",
			func(g *Group, _ *Partition) { addRebalances(g, observed.Left, 800, 300, 290, 280, 270) }, "busy",
			[]Cause{BusyMember},
		},
		{
			"one rebalance does not end", func(g *Group, _ *Partition) { g.State = "PreparingRebalance" },
			"waiting for a member for 1h",
			[]Cause{Rebalances},
		},
		{"there are no members", func(g *Group, p *Partition) {
			g.State = "Empty"
			g.Members = nil
			p.Owner = nil
			addRebalances(g, observed.SessionExpired, 70)
		}, "for 1m10s. The last one, worker at 10.0.0.1, sent no heartbeat", []Cause{NoConsumer}},
		{"client reads without membership", func(g *Group, p *Partition) {
			g.State = "Empty"
			g.Members = nil
			p.Owner = nil
			p.UnreadAge = time.Second
			addCommits(g, p, 60)
		}, "keeps up", nil},
		{
			"the topic is no longer subscribed", func(_ *Group, p *Partition) { p.Owner = nil }, "No member reads t-0",
			[]Cause{NoConsumer},
		},
		{"a transaction is open", func(_ *Group, p *Partition) {
			p.LastStableOffset = 100
			p.Producer = 7
			p.Readers[0].ReadCommitted = true
		}, "of producer 7", []Cause{OpenTransaction}},
		{"a transaction is prepared", func(_ *Group, p *Partition) {
			p.LastStableOffset, p.TwoPhaseCommit = 100, true
			p.Readers[0].ReadCommitted = true
		}, "An open two-phase transaction", []Cause{OpenTransaction}},
		{
			"open transaction does not block read_uncommitted",
			func(_ *Group, p *Partition) { p.LastStableOffset = 100 }, "busy",
			[]Cause{BusyMember},
		},
		{"member is throttled", func(_ *Group, p *Partition) {
			p.Readers[0].Throttle, p.Readers[0].ThrottledAgo = 3*time.Minute, 2*time.Minute
		}, "quota", []Cause{Quota}},
		{
			"member is slower than producers", func(g *Group, p *Partition) { addCommits(g, p, 30) },
			"with 1 member it reads 0.5 offsets/s",
			[]Cause{TooFewMembers},
		},
		{"other partition is idle", func(g *Group, p *Partition) {
			addCommits(g, p, 30)
			g.Partitions = append(g.Partitions, &Partition{Topic: "t", Index: 1})
			p.Keys = map[string]int{"eu": 6, "us": 4}
			p.Sampled = 10
		}, `gets 100 % of the records of t; key "eu" alone 60 %.`, []Cause{Skew}},
		{
			"member is faster than producers", func(g *Group, p *Partition) { addCommits(g, p, 90) },
			"done in about 4m",
			[]Cause{CatchingUp},
		},
		{
			"retention.ms is nearly reached", func(_ *Group, p *Partition) { p.Retention.Time = 150 * time.Second },
			"in 30s",
			[]Cause{Retention, BusyMember},
		},
		{"retention.bytes is nearly reached", func(_ *Group, p *Partition) {
			p.Retention.Bytes = 130
			p.Retention.SizeBytes = 220
		}, "retention.bytes", []Cause{Retention, BusyMember}},
		{"retention deleted unread records", func(_ *Group, p *Partition) {
			p.LogStartOffset = 220
			p.Unread = 220
		}, "120 offsets of t-0 were deleted", []Cause{Retention}},
		{
			"there is no leader", func(_ *Group, p *Partition) { *p = Partition{Topic: "t", Problem: "none"} },
			"lag in t-0 is unknown",
			[]Cause{Unavailable},
		},
		{
			"client ID contains control characters",
			func(_ *Group, p *Partition) { p.Owner = &observed.Client{ID: "\x1b[2J"} }, `"\x1b[2J"`,
			[]Cause{BusyMember},
		},
	} {
		g, p := stuckGroup()
		c.change(g, p)
		e := Explain(g, DefaultTolerance)
		var got []Cause
		for _, f := range e.Findings {
			got = append(got, f.Cause)
			if len(f.Evidence) == 0 || f.Hint == "" {
				t.Errorf("%s: evidence or hint is missing: %+v", c.name, f)
			}
		}
		if !slices.Equal(got, c.want) || !strings.Contains(e.Summary, c.summary) {
			t.Errorf("%s: %v, %q; want %v, %q", c.name, got, e.Summary, c.want, c.summary)
		}
	}
}

func TestEvidenceAccountsForTotalLag(t *testing.T) {
	for _, c := range []struct {
		name      string
		perMinute int64
		want      string
	}{
		{"catching up includes partitions within the tolerance", 90, "waiting: 150 offsets in 2 partitions,"},
		{"other finding states the total", 30, "waiting: 120 of the group's 150 offsets, in 1 partition,"},
	} {
		g, p := stuckGroup()
		addCommits(g, p, c.perMinute)
		recent := *p
		recent.Topic = "u"
		recent.HighWatermark = 130
		recent.UnreadAge = time.Second
		recent.Growth = nil
		g.Partitions = append(g.Partitions, &recent)
		g.Commits["u"] = g.Commits["t"]

		e := Explain(g, DefaultTolerance)
		if len(e.Findings) != 1 || !strings.Contains(strings.Join(e.Findings[0].Evidence, "\n"), c.want) {
			t.Errorf("%s: got %+v, want one finding with %q", c.name, e.Findings, c.want)
		}
	}
}

func TestGroupOfStoppedQueryNamesTheQuery(t *testing.T) {
	g, p := stuckGroup()
	g.Name, g.State, g.Members, p.Owner = "_moldau-sql-my-service-CTAS_TOTALS_1-0123abcd", "Empty", nil, nil
	addRebalances(g, observed.SessionExpired, 70)
	findings := Explain(g, DefaultTolerance).Findings
	if len(findings) != 1 || !strings.Contains(findings[0].Hint, "the SQL query CTAS_TOTALS_1.") {
		t.Errorf("got %+v, want a hint that names the query", findings)
	}
}
