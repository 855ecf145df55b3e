package engine

import (
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/sql/api"
)

func (s session) warningsOf(statement string) string {
	return strings.Join(s.exec(statement).warnings, "|")
}

func TestPullQueryWarnsIfAQueryThatFeedsItIsNotRunning(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		const scan, lookup = "SELECT * FROM totals", "SELECT * FROM totals WHERE id = '2'"
		const downstream = "SELECT * FROM big"
		a := f.start("a")
		id := a.exec(createOrders, "CREATE TABLE totals AS SELECT id, SUM(n) AS total FROM orders GROUP BY id").QueryID
		a.exec("CREATE TABLE big AS SELECT * FROM totals WHERE total > 1")
		want := func(reason string) {
			t.Helper()
			for statement, table := range map[string]string{scan: "TOTALS", lookup: "TOTALS", downstream: "BIG"} {
				f.await("The rows of "+table+" may be out of date, because query "+id+" "+reason+".",
					func() string { return a.warningsOf(statement) })
			}
		}
		f.order("tea", 2)
		f.await("", func() string { return a.warningsOf(downstream) })

		a.exec("PAUSE " + id)
		want("is paused")
		must.Get(kadm.NewClient(f.client).CreatePartitions(t.Context(), 1, "orders"))(t)
		a.exec("RESUME " + id)
		want("has failed (SHOW QUERIES has the error)")
		f.check(a.warningsOf("SELECT * FROM orders"), "")

		f.deny("bob DESCRIBE orders")
		f.check(a.as("bob").warningsOf(scan), "*because an earlier query or application has failed*")
		a.exec("TERMINATE " + id)
		f.check(a.warningsOf(scan), "*because its query has been terminated.")
	})
}

func TestQueryIsNotKnownToRunWhileANodeDoesNotRespond(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a, b := f.start("a"), f.start("b")
		a.exec(createOrders, createTotals)
		f.await("2", func() string { return strconv.Itoa(len(a.exec("SHOW QUERIES").Queries[0].Nodes)) })
		a.awaitState(api.Running)
		f.await("", func() string { return a.warningsOf(selectTotals) })

		f.update(func() { delete(f.nodes, b.name) }) // The node stays in the group.
		f.check(noteOf(a.exec("SHOW QUERIES").Queries[0]), "a node does not respond*")
		f.await("true", func() string {
			return strconv.FormatBool(strings.Contains(a.warningsOf(selectTotals), "has a node that does not respond"))
		})
	})
}
