package classic

import (
	"cmp"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// recordEvent adds an event to the group's history. m is nil for events that concern the whole group.
func (g *Group) recordEvent(now time.Time, kind observed.Kind, m *member, reason *string) {
	var client observed.Client
	if m != nil {
		client = observed.NewClient(m.clientID, m.clientHost)
	}
	g.history.Record(now, kind, client, *cmp.Or(reason, new(string)))
}

// Observe returns the group's recent events, for diagnostics. The caller must add the offset commits.
func (g *Group) Observe(now time.Time) observed.Group {
	o := observed.Group{Topics: sorts.SortedKeys(g.lastSubscribed), Events: g.history.Events(now)}
	if !g.stateTime.IsZero() {
		o.InState = now.Sub(g.stateTime)
	}
	return o
}
