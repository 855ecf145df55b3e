package classic

import (
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/internal/observed"
)

// maxEvents bounds what a group remembers of its past; of the events between two rebalances
// it keeps the last maxEventsBetween, so that a thousand members that join hide no rebalance.
const (
	maxEvents        = 64
	maxEventsBetween = 8
)

// event is one line of a group's history, which is in memory only and decides nothing.
type event struct {
	at time.Time
	observed.Event
}

// note adds to the history; m is nil for what happens to the group as a whole.
func (g *Group) note(now time.Time, kind observed.Kind, m *member, reason *string) {
	e := event{now, observed.Event{Kind: kind}}
	if m != nil {
		e.Client = observed.NewClient(m.clientID, m.clientHost)
	}
	if reason != nil {
		e.Reason = observed.Clip(*reason)
	}
	isRebalance := func(e event) bool { return e.Kind == observed.Rebalance }
	if i := len(g.history) - maxEventsBetween; i >= 0 && m != nil && !slices.ContainsFunc(g.history[i:], isRebalance) {
		g.history = slices.Delete(g.history, i, i+1)
	}
	g.history = append(slices.Delete(g.history, 0, len(g.history)/maxEvents), e)
}

// Observe tells what has happened to the group; its commits are not the group's to know.
func (g *Group) Observe(now time.Time) observed.Group {
	o := observed.Group{Topics: slices.Sorted(maps.Keys(g.lastSubscribed))}
	if !g.stateTime.IsZero() {
		o.InState = now.Sub(g.stateTime)
	}
	for _, e := range g.history {
		e.Ago = now.Sub(e.at)
		o.Events = append(o.Events, e.Event)
	}
	return o
}
