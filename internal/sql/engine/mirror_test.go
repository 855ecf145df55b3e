package engine

import (
	"testing"

	"moldau.dev/moldau/internal/client/mirrortest"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/moldautest"
)

// startRealEngine starts a broker with one engine in real time, so that another broker can reach it.
func startRealEngine(t *testing.T, name string) session {
	return newFixture(t, moldautest.WithConfig(
		"group.streams.min.heartbeat.interval.ms=50", "group.streams.heartbeat.interval.ms=50")).start(name)
}

func (s session) wantReadOnly(totals string) {
	s.t.Helper()
	s.awaitRows(selectTotals, totals)
	s.want("SHOW QUERIES", "*PAUSED* read-only because the mirror east*")
	s.want("RESUME ALL", "invalid statement: *read-only because the mirror east*")
}

func TestMirroredQueryContinuesOnRequestAfterPromotion(t *testing.T) {
	t.Parallel()
	a, b := startRealEngine(t, "a"), startRealEngine(t, "b")
	id := a.exec(createOrders, createTotals).QueryID
	untouched := a.exec("CREATE STREAM untouched AS SELECT * FROM orders").QueryID
	a.order("tea", 1)
	mirror := mirrortest.Create(t, b.client, a.Addr())
	b.wantReadOnly("tea 1")
	mirror.Promote() // The queries of the source are running, but idle.
	b.order("tea", 2)
	b.exec("RESUME " + id)
	b.awaitRows(selectTotals, "tea 3")

	// The failback discards these changes, which are also in the local state of the running query.
	a.order("tea", 100)
	a.exec("CREATE TYPE lost AS INT")
	a.awaitRows(selectTotals, "tea 101")
	mirror = mirrortest.FailBack(t, a.client, b.Addr())
	a.wantReadOnly("tea 3")
	mirror.Promote()
	a.order("tea", 4)
	a.exec("RESUME "+id, "CREATE TYPE lost AS STRING")
	a.awaitRows(selectTotals, "tea 7")
	a.check(string(a.query(untouched).State), string(api.Paused))
}
