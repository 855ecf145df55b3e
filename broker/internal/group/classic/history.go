package classic

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// note adds to the history; m is nil for what happens to the group as a whole.
func (g *Group) note(now time.Time, kind observed.Kind, m *member, reason *string) {
	var who observed.Client
	if m != nil {
		who = observed.NewClient(m.clientID, m.clientHost)
	}
	g.history.Note(now, kind, who, *cmp.Or(reason, new(string)))
}

// Observe tells what has happened to the group; its commits are not the group's to know.
func (g *Group) Observe(now time.Time) observed.Group {
	o := observed.Group{Topics: slices.Sorted(maps.Keys(g.lastSubscribed)), Events: g.history.Events(now)}
	if !g.stateTime.IsZero() {
		o.InState = now.Sub(g.stateTime)
	}
	return o
}
