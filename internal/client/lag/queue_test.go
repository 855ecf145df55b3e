package lag

import (
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/observed"
)

func TestExplainIdentifiesCauseOfShareGroupLag(t *testing.T) {
	for summary, change := range map[string]func(*Group, *Partition){
		"With 1 member, the group is processing":        func(*Group, *Partition) {},
		"The group keeps up: 90 offsets to acknowledge": func(_ *Group, p *Partition) { p.UnreadAge = time.Second },
		"The group keeps up: there is nothing":          func(_ *Group, p *Partition) { p.Queue.Lag = 0 },
		"No consumer is reading": func(g *Group, p *Partition) {
			g.Members = nil
			p.Owner = nil
			p.Queue = nil
		},
		"w at h is assigned jobs-0 but": func(_ *Group, p *Partition) { p.Queue = nil },
		"w at h is assigned jobs-0":     func(_ *Group, p *Partition) { p.Queue.FetchedAgo = time.Hour },
		"Locks on records of jobs-0": func(_ *Group, p *Partition) {
			p.Queue.Deliveries = 2
			p.Queue.Expired = 5
		},
		"Members release record 10": func(_ *Group, p *Partition) {
			p.Queue.Deliveries = 3
			p.Queue.Released = 2
		},
		"Records of jobs-0 have failed": func(_ *Group, p *Partition) { p.Queue.Retrying = 90 },
		"So many records of jobs-0":     func(_ *Group, p *Partition) { p.Queue.AtRetryLimit = true },
		"w at h is assigned":            func(_ *Group, p *Partition) { p.Queue.Idle = true },
		"With 1 member": func(_ *Group, p *Partition) { // One retry does not explain a backlog.
			p.Queue.HasBackoff = true
			p.Queue.Retrying = 1
			p.Queue.Deliveries = 3
		},
		"Members release most": func(_ *Group, p *Partition) { p.Queue.Released = 80 },
		"w at h holds record 10": func(_ *Group, p *Partition) {
			p.Queue.AcquiredBy = "m"
			p.Queue.AcknowledgedAgo = time.Hour
		},
		"x at h holds record 10": func(_ *Group, p *Partition) {
			p.Queue.AcquiredBy = "m"
			p.LockOwner = observed.NewClient("x", "h")
			p.Queue.Acquired = 1
			p.Queue.Lag = 1
		},
		"An open transaction": func(_ *Group, p *Partition) { p.LastStableOffset, p.UnstableAge = 10, time.Hour },
		"The group is behind in": func(g *Group, p *Partition) {
			g.Topics = []string{"jobs"}
			p.Owner = nil
			p.Queue = nil
		}, // The entry above models a member that has just joined the group and has no assignment yet.
		"The group is behind": func(_ *Group, p *Partition) { p.Queue.Accepted = 0 },
	} {
		member := observed.NewClient("w", "h")
		p := &Partition{Topic: "jobs", Committed: 10, Owner: &member, Partition: observed.Partition{
			Unread: 10, LastStableOffset: 100, HighWatermark: 100, UnreadAge: time.Hour,
			Queue: &observed.Queue{StartOffset: 10, EndOffset: 10, Lag: 90, MaxInFlight: 2000, Accepted: 10},
		}}
		g := &Group{Name: "workers", Share: true, Members: []observed.Client{member}, Partitions: []*Partition{p}}
		change(g, p)
		if got := Explain(g, DefaultTolerance); !strings.HasPrefix(got.Summary, summary) || len(got.Findings) > 1 {
			t.Errorf("want %q, got %+v", summary, got)
		}
	}
}

func TestLagCauseIsDerivedFromGroupState(t *testing.T) {
	for state, cause := range map[string]Cause{
		"Reconciling": Rebalances,
		"Assigning":   Rebalances,
		"NotReady":    NotReady,
	} {
		g := &Group{
			State:   state,
			Group:   observed.Group{InState: time.Hour},
			Members: make([]observed.Client, 1),
			Partitions: []*Partition{
				{Partition: observed.Partition{HighWatermark: 5, UnreadAge: time.Hour}},
			},
		}
		if got := Explain(g, DefaultTolerance).Findings; len(got) != 1 || got[0].Cause != cause {
			t.Errorf("%s: %+v", state, got)
		}
	}
}
