package observed

import (
	"slices"
	"time"
)

// maxEvents bounds what a group remembers of its past; of the events between two rebalances
// it keeps the last maxEventsBetween, so that a thousand members that join hide no rebalance.
const (
	maxEvents        = 64
	maxEventsBetween = 8
)

// History is the latest events of a group. It is in memory only and decides nothing. The zero
// value has none.
type History struct{ events []dated }

type dated struct {
	at time.Time
	Event
}

// Note adds an event; who is zero for Rebalance.
func (h *History) Note(now time.Time, kind Kind, who Client, reason string) {
	isRebalance := func(e dated) bool { return e.Kind == Rebalance }
	if i := len(h.events) - maxEventsBetween; i >= 0 && kind != Rebalance && !slices.ContainsFunc(h.events[i:], isRebalance) {
		h.events = slices.Delete(h.events, i, i+1)
	}
	h.events = append(slices.Delete(h.events, 0, len(h.events)/maxEvents), dated{now, Event{Kind: kind, Client: who, Reason: Clip(reason)}})
}

// Events gives them with their ages, the oldest first.
func (h *History) Events(now time.Time) []Event {
	var events []Event
	for _, e := range h.events {
		e.Ago = now.Sub(e.at)
		events = append(events, e.Event)
	}
	return events
}
