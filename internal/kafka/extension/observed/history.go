package observed

import (
	"slices"
	"time"
)

// maxEvents is the maximum length of a group's event history. maxEventsBetween is the maximum number of events kept
// between two rebalances, so that a burst of joins cannot evict the rebalance events.
const (
	maxEvents        = 64
	maxEventsBetween = 8
)

// History holds the most recent events of a group. It is kept only in memory and is used only for diagnostics. The zero
// value is an empty history.
type History struct{ events []timedEvent }

type timedEvent struct {
	at time.Time
	Event
}

// Record adds an event to the group's history. client is the zero value for a Rebalance event.
func (h *History) Record(now time.Time, kind Kind, client Client, reason string) {
	isRebalance := func(e timedEvent) bool { return e.Kind == Rebalance }
	i := len(h.events) - maxEventsBetween
	if i >= 0 && kind != Rebalance && !slices.ContainsFunc(h.events[i:], isRebalance) {
		h.events = slices.Delete(h.events, i, i+1)
	}
	h.events = append(slices.Delete(h.events, 0, len(h.events)/maxEvents), timedEvent{
		now, Event{Kind: kind, Client: client, Reason: Truncate(reason)},
	})
}

// Events returns the recorded events with their ages, oldest first.
func (h *History) Events(now time.Time) []Event {
	var events []Event
	for _, e := range h.events {
		e.Ago = now.Sub(e.at)
		events = append(events, e.Event)
	}
	return events
}
