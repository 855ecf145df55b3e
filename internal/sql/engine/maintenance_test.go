package engine

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/moldautest"
)

// pauseAndExpire pauses a query, and deletes its group as Apache Kafka does after offsets.retention.minutes.
func (s session) pauseAndExpire(id string) {
	s.exec("PAUSE " + id)
	_, err := kadm.NewClient(s.client).DeleteGroup(s.t.Context(), s.state().Queries[id].Current.Group)
	must.OK(s.t, err)
}

// Apache Kafka would delete old offsets as soon as the group is empty, for example during a restart.
func TestIdleQueryRenewsItsOffsets(t *testing.T) {
	testtier.RequireFull(t)
	withFixture(t, func(t *testing.T, f *fixture) {
		f.start("a").exec(createOrders, createTotals)
		f.order("tea", 1)
		recordsAfter := func(idle time.Duration) (n int64) {
			must.OK(f.t, pause.For(t.Context(), idle))
			ends, err := kadm.NewClient(f.client).ListEndOffsets(t.Context(), "__consumer_offsets")
			must.OK(f.t, err)
			ends.Each(func(end kadm.ListedOffset) { n += end.Offset })
			return n
		}
		if before := recordsAfter(time.Minute); recordsAfter(10*time.Minute) == before {
			t.Error("the query has committed no offsets in 10 minutes")
		}
	})
}

func TestQueryContinuesAfterAStopLongerThanOffsetRetention(t *testing.T) {
	testtier.RequireFull(t)
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createOrders, createTotals)
		f.order("tea", 1)
		a.awaitRows(selectTotals, "tea 1")
		a.stop()
		must.OK(f.t, pause.For(t.Context(), 2*time.Minute))
		f.order("tea", 100)
		f.start("a").awaitRows(selectTotals, "tea 101")
	}, moldautest.WithConfig("offsets.retention.minutes=1", "offsets.retention.check.interval.ms=5000"))
}

func TestRecreatedSourceIsReadFromItsBeginning(t *testing.T) {
	testtier.RequireFull(t)
	withFixture(t, func(t *testing.T, f *fixture) {
		a, admin := f.start("a"), kadm.NewClient(f.client)
		a.exec(createOrders)
		f.order("tea", 1)
		id := a.exec(createTotals).QueryID
		recreate := func() {
			_, err := admin.DeleteTopic(t.Context(), "orders")
			must.OK(f.t, err)
			_, err = admin.CreateTopic(t.Context(), 2, 1, nil, "orders")
			must.OK(f.t, err)
			f.client.PurgeTopicsFromProducing("orders")
			f.order("tea", 1)
		}
		a.stop()
		recreate()
		a = f.start("a")
		a.awaitRows(selectTotals, "tea 1")
		a.exec("PAUSE " + id)
		recreate()
		a.exec("RESUME " + id)
		a.awaitRows(selectTotals, "tea 2")
		a.want(createTotals+" HAVING SUM(n) > 0", "invalid statement: *no longer has its oldest records*")
	})
}

func TestFinalWindowsSurviveReplacementAndLongPause(t *testing.T) {
	testtier.RequireFull(t)
	withFixture(t, func(_ *testing.T, f *fixture) {
		const hourly = "CREATE OR REPLACE TABLE hourly AS SELECT item, COUNT(*) * %d AS n FROM events " +
			"WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY item EMIT FINAL"
		const selectHourly = "SELECT n FROM hourly ORDER BY WINDOWSTART"
		start := time.Now().Add(-12 * time.Hour)
		write := func(hours ...int) {
			for _, hour := range hours {
				at := start.Add(time.Duration(hour) * time.Hour)
				f.write("events", "k", fmt.Sprintf(`{"item":"tea","ts":%d}`, at.UnixMilli()))
			}
		}
		a := f.start("a")
		id := a.exec("CREATE STREAM events (item STRING, ts BIGINT) "+
			"WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON', PARTITIONS=2, TIMESTAMP='ts')",
			fmt.Sprintf(hourly, 1)).QueryID
		write(0, 0, 1, 2)
		a.awaitRows(selectHourly, "2|1")
		a.exec(fmt.Sprintf(hourly, 10))
		a.want(selectHourly, "20|10")

		a.pauseAndExpire(id)
		write(0, 3) // The first row is late.
		a.exec("RESUME " + id)
		a.awaitRows(selectHourly, "20|10|10")
	})
}

func TestDropAfterLongPauseLeavesOnlyTheSink(t *testing.T) {
	testtier.RequireFull(t)
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		id := a.exec(createOrders, createTotals).QueryID
		f.order("tea", 1)
		a.awaitRows(selectTotals, "tea 1")
		a.pauseAndExpire(id)
		a.exec("DROP TABLE totals")
		f.check(strconv.Itoa(strings.Count(a.exec("SHOW ALL TOPICS").text(), id)), "0")
		f.check(strings.Join(a.exec(createTotals).warnings, "|"), "*Topic TOTALS already has records*")
	})
}

func TestRowsDeletedAfterASavedOffsetAreCounted(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a, admin := f.start("a"), kadm.NewClient(f.client)
		id := a.exec(createOrders, createTotals).QueryID
		f.order("tea", 1)
		a.awaitRows(selectTotals, "tea 1")
		a.pauseAndExpire(id)
		f.order("tea", 10)
		must.Get(admin.DeleteRecords(t.Context(),
			must.Get(admin.ListEndOffsets(t.Context(), "orders"))(t).Offsets()))(t)
		a.exec("RESUME " + id)
		f.order("tea", 100)
		a.awaitRows(selectTotals, "tea 101")
		if skipped := a.query(id).Skipped; len(skipped) != 1 || skipped[0].Count != 1 {
			t.Errorf("the query has skipped %v, want one deleted row", skipped)
		}
	})
}

func TestAggregationContinuesAfterSourceGrowsAndLosesRecords(t *testing.T) {
	testtier.RequireFull(t)
	withFixture(t, func(t *testing.T, f *fixture) {
		a, admin := f.start("a"), kadm.NewClient(f.client)
		id := a.exec(createOrders, createTotals).QueryID
		f.order("tea", 1)
		a.awaitRows(selectTotals, "tea 1")
		a.exec("PAUSE " + id)
		f.order("tea", 10)
		ends, err := admin.ListEndOffsets(t.Context(), "orders")
		must.OK(f.t, err)
		_, err = admin.DeleteRecords(t.Context(), ends.Offsets())
		must.OK(f.t, err)
		_, err = admin.UpdatePartitions(t.Context(), 3, "orders")
		must.OK(f.t, err)
		a.exec("RESUME " + id)
		f.order("tea", 100)
		a.awaitRows(selectTotals, "tea 101")
		a.want("SHOW QUERIES", "*deleted before they were processed*")
	})
}

func TestQueryThatSortsContinuesAfterSourceGrows(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		const create = "CREATE TABLE newest AS SELECT item, LATEST_BY_OFFSET(n) AS n FROM orders GROUP BY item"
		id := a.exec(createOrders, create).QueryID
		f.order("tea", 1)
		a.awaitRows("SELECT * FROM newest", "tea 1")
		a.exec("PAUSE " + id)
		must.Get(kadm.NewClient(f.client).UpdatePartitions(t.Context(), 3, "orders"))(t)
		a.exec("RESUME " + id)
		f.order("tea", 2)
		a.awaitRows("SELECT * FROM newest", "tea 2")
	})
}
