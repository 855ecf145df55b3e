//go:build e2e

package platform

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/must"
)

// span is a range of positions in the journal. It excludes after, and includes through.
type span struct{ after, through int }

// change is an entry of the journal. Its content is nil for a delete.
type change struct {
	position int
	content  record
}

// batch computes the expected outputs from the journal of the source.
type batch struct {
	t must.TB
	// history has the changes of each table by ID, oldest first.
	history map[string]map[string][]change
	// losses are the changes that restores may have lost.
	losses []span
	// captured has the rows of the topic of orders. It only tells which of the permitted losses have happened.
	captured rows
}

func (p *platform) readBatch() *batch {
	b := &batch{t: p.t, history: map[string]map[string][]change{}, losses: p.losses}
	for _, entry := range must.Get(p.source.query(p.t.Context(), "postgres",
		"SELECT to_jsonb(journal) FROM journal ORDER BY position"))(p.t) {
		table, id := entry.text("name"), entry.text("id")
		if b.history[table] == nil {
			b.history[table] = map[string][]change{}
		}
		content, _ := entry["content"].(map[string]any)
		b.history[table][id] = append(b.history[table][id], change{int(entry.number(p.t, "position")), content})
	}
	p.await("the topic of orders", func(ctx context.Context) (err error) {
		b.captured, err = p.capturedOrders().read(ctx)
		return err
	})
	return b
}

func (b *batch) mayBeLost(c change) bool {
	return slices.ContainsFunc(b.losses, func(s span) bool { return s.after < c.position && c.position <= s.through })
}

// copyOf returns the expectation for a copy of a table. A row must have its latest version. If a restore may have lost
// that version, the row may also have the one before, and so on. A copy outside the cluster can keep a lost version.
func (b *batch) copyOf(table string) expectation {
	want := expectation{}
	for id, changes := range b.history[table] {
		// Before its first change, the row was absent. No loss includes the position 0.
		for _, c := range slices.Backward(append([]change{{}}, changes...)) {
			want[id] = append(want[id], c.content.String())
			if !b.mayBeLost(c) {
				break
			}
		}
	}
	return want
}

// orders returns the orders that results inside the cluster must reflect: all except those that a restore has lost.
func (b *batch) orders() (orders []record) {
	for id, changes := range b.history["orders"] {
		if !b.mayBeLost(changes[0]) || b.captured[id] != nil {
			orders = append(orders, changes[0].content)
		}
	}
	return orders
}

func (b *batch) regionOf(order record) string {
	return b.history["customers"][order.text("customer")][0].content.text("region")
}

// total is the result of each aggregation in the pipeline.
type total struct {
	Orders int64 `json:"orders"`
	Cents  int64 `json:"cents"`
}

// totals groups the orders by a key, and returns the expectation for their totals. It omits the key "".
func (b *batch) totals(keyOf func(order record) string) expectation {
	sums := map[string]total{}
	for _, order := range b.orders() {
		key := keyOf(order)
		sums[key] = total{sums[key].Orders + 1, sums[key].Cents + order.number(b.t, "cents")}
	}
	delete(sums, "")
	want := expectation{}
	for key, sum := range sums {
		want[key] = []string{record{"orders": sum.Orders, "cents": sum.Cents}.String()}
	}
	return want
}

// latestTime returns the highest event time of all orders.
func (b *batch) latestTime() (latest int64) {
	for changes := range maps.Values(b.history["orders"]) {
		latest = max(latest, changes[0].content.number(b.t, "placed"))
	}
	return latest
}

// windowKey identifies a group in the tumbling window that contains a time in Unix milliseconds.
func windowKey(group string, at int64, size time.Duration) string {
	return fmt.Sprint(time.UnixMilli(at).UTC().Truncate(size).Format("2006-01-02T15:04"), "/", group)
}
