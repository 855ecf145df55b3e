package engine

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
)

func TestLookupOfWindowsEqualsScan(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createOrders, "CREATE TABLE minutes AS SELECT item, SUM(n) AS n FROM orders "+
			"WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 5 SECONDS) GROUP BY item")
		start := time.Now().Add(-time.Hour).Truncate(time.Minute).UnixMilli()
		minute := func(n int64) int64 { return start + n*time.Minute.Milliseconds() }
		insert := func(n int64) {
			a.exec(fmt.Sprintf("INSERT INTO orders (ROWTIME, id, item, n) VALUES (%d, 'k', 'tea', %d)", minute(n), n))
		}
		const lookup = "SELECT SUM(n) FROM minutes WHERE item IN ('jam', 'tea')"
		stateOnly := a.with(tableScanProperty, "false")
		insert(1)
		stateOnly.awaitRows(lookup, "1")
		for n := range int64(4) {
			insert(n + 2)
		}
		a.awaitRows("SELECT SUM(n) FROM minutes WHERE item LIKE 'tea'", "15")
		recent := fmt.Sprintf("SELECT SUM(n) FROM minutes WHERE item = 'tea' AND WINDOWSTART > %d", minute(3))
		stateOnly.awaitRows(recent, "9")
		hint := fmt.Sprintf("WINDOWSTART > %d,", minute(3))
		f.await("true", func() string { return fmt.Sprint(strings.Contains(stateOnly.send(lookup).text(), hint)) })
		a.want(lookup, "15")
		for condition, want := range map[string]string{
			"WINDOWSTART >= %d": "12", "WINDOWEND > %d": "12", "%d = WINDOWSTART": "3", "%d >= WINDOWSTART": "6",
			"WINDOWSTART BETWEEN %d AND 9e15": "12", "WINDOWSTART NOT BETWEEN 0 + %d + 1 AND 9e15": "6",
		} {
			a.want(lookup+" AND "+fmt.Sprintf(condition, minute(3)), want)
		}

		// The changelog does not say which windows have expired.
		b := f.start("b")
		a.stop()
		b.with(tableScanProperty, "false").awaitRows(recent, "9")
		b.want(lookup, "15")
	})
}

func TestLookupHasTheOpenWindowsThatTheTopicHasLost(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createOrders, "CREATE TABLE minutes AS SELECT item, SUM(n) AS n FROM orders "+
			"WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 5 SECONDS, RETENTION 1 HOUR) GROUP BY item")
		insert := func(age time.Duration, n int) {
			a.exec(fmt.Sprintf("INSERT INTO orders (ROWTIME, id, item, n) VALUES (%d, 'k', 'tea', %d)",
				time.Now().Add(-age).UnixMilli(), n))
		}
		const lookup = "SELECT SUM(n) FROM minutes WHERE item = 'tea'"
		insert(3*time.Hour, 1)
		a.awaitRows(lookup, "1")

		// Another node knows that no window has expired yet.
		b := f.start("b")
		a.stop()
		a = b
		a.with(tableScanProperty, "false").awaitRows(lookup, "1")

		insert(0, 2)
		a.awaitRows("SELECT SUM(n) FROM minutes", "3")
		a.awaitRows(lookup, "3")
		admin := kadm.NewClient(f.client)
		ends := must.Get(admin.ListEndOffsets(t.Context(), "MINUTES"))(t)
		must.OK(t, must.Get(admin.DeleteRecords(t.Context(), ends.Offsets()))(t).Error())
		a.awaitRows(lookup, "2")
	})
}
