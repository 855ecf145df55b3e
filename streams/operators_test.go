package streams_test

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

// Package task tests the semantics of the operators. These tests check that the typed layer calls the right operator,
// and converts its arguments and results.

// wantOutput checks the unread records of a topic. Each is given as "key=value".
func wantOutput(t *testing.T, app *streamstest.Driver, topic string, want ...string) {
	t.Helper()
	var got []string
	for _, r := range app.Read(topic) {
		got = append(got, fmt.Sprintf("%v=%v", r.Key, r.Value))
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

// pair is a join function that shows a missing side as a hyphen.
func pair[L, R any](left L, right R) string {
	show := func(side any) any {
		if pointer, ok := side.(*int); ok && pointer == nil {
			return "-"
		} else if ok {
			return *pointer
		}
		return side
	}
	return fmt.Sprintf("%v,%v", show(left), show(right))
}

func TestNullPassesThroughOperatorsThatDoNotReplaceIt(t *testing.T) {
	topology := streams.New("app")
	in := streams.From[string, int](topology, "in")
	in.Filter(func(_ string, n int) bool { return n == 0 }).To("filtered")
	streams.Map(in, value).To("mapped")
	streams.SelectKey(in, value).To("rekeyed")
	app := streamstest.Start(t, topology, 1)
	app.Send("in", nil, nil)
	wantOutput(t, app, "filtered", "<nil>=<nil>")
	wantOutput(t, app, "mapped", "<nil>=0")
	wantOutput(t, app, "rekeyed", "0=<nil>")
}

func TestFunctionsThatReturnAnErrorFailTheRecord(t *testing.T) {
	failOn := func(bad, n int) error {
		if n == bad {
			return errors.New("bad number")
		}
		return nil
	}
	topology := streams.New("app", streams.SkipFailures())
	merged := streams.From[string, int](topology, "a").Merge(streams.From[string, int](topology, "b"))
	kept := merged.TryFilter(func(_ string, n int) (bool, error) { return true, failOn(1, n) })
	copies := streams.TryFlatMap(kept, func(_ string, n int) (iter.Seq[int], error) {
		if n == 0 {
			return nil, nil
		}
		return slices.Values([]int{n, -n}), failOn(2, n)
	})
	copies.ForEach(func(_ string, n int) error { return failOn(3, n) })
	copies.To("out")
	app := streamstest.Start(t, topology, 1)
	for n, topic := range []string{"a", "b", "a", "b"} {
		app.Send(topic, "k", n)
	}
	wantOutput(t, app, "out", "k=3", "k=-3")
	if failures := app.Failures(); len(failures) != 3 {
		t.Errorf("got the failures %v, want three", failures)
	}
}

func TestRepartitionTopicHasTheGivenPartitionCount(t *testing.T) {
	topology := streams.New("app")
	onePartition := streams.RepartitionOptions[int, int]{Partitions: 1}
	streams.Repartition(streams.From[string, int](topology, "in"), "all", value, onePartition).
		ForEach(func(int, int) error { return errors.New("report the position") })
	err := streamstest.Start(t, topology, 50).TrySend("in", "k", 7)
	if failure, _ := errors.AsType[*streams.RecordError](err); failure == nil || failure.Partition != 0 {
		t.Errorf("got %v, want a failure in partition 0", err)
	}
}

func TestAggregationsStartFromTheFirstValueOrTheZeroValue(t *testing.T) {
	topology := streams.New("app")
	grouped := streams.From[string, int](topology, "in").GroupByKey()
	grouped.Reduce("minimum", func(least, n int) int { return min(least, n) }).To("minimum")
	streams.Aggregate(grouped, "list", func(_ string, n int, list []int) []int {
		if n == 0 {
			return nil
		}
		return append(list, n)
	}).To("list")
	app := streamstest.Start(t, topology, 2)
	for _, n := range []int{5, 7, 0} {
		app.Send("in", "k", n)
	}
	wantOutput(t, app, "minimum", "k=5", "k=5", "k=0")
	wantOutput(t, app, "list", "k=[5]", "k=[5 7]", "k=<nil>")
}

func TestDerivedTablesFollowUpdatesAndDeletions(t *testing.T) {
	topology := streams.New("app")
	table := streams.TableFrom(topology, "in", streams.TableOptions[string, int]{StoreName: "source"})
	positive := table.Filter(func(_ string, n int) bool { return n > 0 })
	streams.MapTable(positive, func(_ string, n int) int { return 2 * n }).Materialize("doubled")
	bySign := streams.GroupTable(table, "by-sign", func(_ string, n int) (bool, int) { return n > 0, n })
	bySign.Count("count")
	bySign.Reduce("sum", add, func(sum, n int) int { return sum - n })
	streams.AggregateTable(bySign, "squares",
		func(_ bool, n int, sum float64) float64 { return sum + float64(n*n) },
		func(_ bool, n int, sum float64) float64 { return sum - float64(n*n) })
	app := streamstest.Start(t, topology, 2)
	app.Send("in", "a", 2)
	app.Send("in", "b", 3)
	app.Send("in", "a", -1)
	app.WantValue("source", "a", -1)
	app.WantValue("doubled", "a", nil)
	app.WantValue("doubled", "b", 6)
	app.WantValue("count", true, 1)
	app.WantValue("sum", true, 3)
	app.WantValue("squares", true, 9)
}

func TestTableJoinsTellAMissingSideFromZero(t *testing.T) {
	topology := streams.New("app")
	left, right := streams.TableFrom[int, int](topology, "left"), streams.TableFrom[int, int](topology, "right")
	streams.JoinTables(left, right, pair).To("inner")
	streams.LeftJoinTables(left, right, pair).To("left-outer")
	streams.OuterJoinTables(left, right, pair).To("outer")
	streams.JoinForeignKey(left, right, "fk", value, pair)
	streams.LeftJoinForeignKey(left, right, "left-fk", value, pair)
	streams.LeftJoinTable(left.ToStream(), right, pair).To("stream")
	app := streamstest.Start(t, topology, 2)
	app.Send("right", 1, 0)
	app.Send("left", 1, 9)
	app.Send("left", 2, 1)
	wantOutput(t, app, "inner", "1=9,0")
	wantOutput(t, app, "left-outer", "1=9,0", "2=1,-")
	wantOutput(t, app, "outer", "1=-,0", "1=9,0", "2=1,-")
	wantOutput(t, app, "stream", "1=9,0", "2=1,-")
	app.WantValue("fk", 1, nil)
	app.WantValue("fk", 2, "1,0")
	app.WantValue("left-fk", 1, "9,-")
}

func TestGlobalTableIsJoinedByAnyKey(t *testing.T) {
	topology := streams.New("app")
	in, global := streams.From[string, int](topology, "in"), streams.GlobalTableFrom[int, int](topology, "global")
	streams.JoinGlobal(in, global, value, pair).To("inner")
	streams.LeftJoinGlobal(in, global, value, pair).To("left")
	app := streamstest.Start(t, topology, 3)
	app.Send("global", 1, 0)
	app.Send("in", "a", 1)
	app.Send("in", "b", 2)
	wantOutput(t, app, "inner", "a=1,0")
	wantOutput(t, app, "left", "a=1,0", "b=2,-")
	app.WantValue("global", 1, 0)
}

func TestOuterStreamJoinsEmitUnmatchedRecordsWhenTheWindowCloses(t *testing.T) {
	topology := streams.New("app")
	left, right := streams.From[string, int](topology, "left"), streams.From[string, int](topology, "right")
	window := streams.Within(0).After(time.Minute).Grace(time.Minute)
	streams.LeftJoin(left, right, "left-join", window, pair).To("left-outer")
	streams.OuterJoin(left, right, "outer-join", window.Before(time.Second), pair).To("outer")
	app := streamstest.Start(t, topology, 1)
	app.Send("right", "early", 1)
	app.Send("right", "alone", 2)
	app.Advance(time.Second)
	app.Send("left", "early", 3)
	wantOutput(t, app, "left-outer")
	app.Advance(time.Hour)
	wantOutput(t, app, "left-outer", "early=3,-")
	wantOutput(t, app, "outer", "early=3,1", "alone=-,2")
}

func TestWindowsUseTheEventTime(t *testing.T) {
	second := func(_ string, n int) time.Time { return time.Unix(int64(n), 0) }
	describe := func(_ string, w streams.Window, sum int) string {
		return fmt.Sprintf("%d-%d:%d", w.Start.Unix(), w.End.Unix(), sum)
	}
	sum := func(_ string, a, b int) int { return a + b }
	topology := streams.New("app")
	grouped := streams.From(topology, "in", streams.StreamOptions[string, int]{EventTime: second}).GroupByKey()
	hopping := streams.AggregateWindows(grouped.WindowedBy(streams.Hopping(20*time.Second, 10*time.Second)), "hop", sum)
	sliding := grouped.WindowedBy(streams.Sliding(5*time.Second)).Reduce("slide", add)
	sessions := streams.AggregateSessions(grouped.WindowedBy(streams.Sessions(5*time.Second)), "session", sum, sum)
	streams.MapWindows(hopping, describe).To("hopping")
	streams.MapWindows(sliding, describe).To("sliding")
	streams.MapWindows(sessions, describe).To("sessions")
	app := streamstest.Start(t, topology, 1)
	app.Send("in", "k", 11)
	app.Send("in", "k", 14)
	wantOutput(t, app, "hopping", "k=0-20:11", "k=10-30:11", "k=0-20:25", "k=10-30:25")
	wantOutput(t, app, "sessions", "k=11-11:11", "k=11-11:0", "k=11-14:25")
	app.Want("sliding", "k", "6-11:11")
	app.WantValue("slide", streamstest.Windowed{Key: "k", Start: time.Unix(9, 0), End: time.Unix(14, 0)}, 25)
}

func TestTimerFiresAfterTheLatestRecordOfItsKey(t *testing.T) {
	type deadline = streams.State[time.Time]
	onRecord := func(state deadline, r streams.Record[string, int], emit func(string)) error {
		if at, ok := state.Get(); ok {
			state.CancelTimer(at)
		}
		at := state.StreamTime().Add(time.Minute)
		state.Set(at)
		state.SetTimer(at)
		for _, header := range r.Headers {
			emit(header.Key)
		}
		return nil
	}
	onTimer := func(state deadline, key string, at time.Time, emit func(string)) error {
		state.Delete()
		emit(key + " is silent at " + at.Format(time.TimeOnly))
		return nil
	}
	topology := streams.New("app")
	streams.ProcessWithTimers(streams.From[string, int](topology, "in"), "deadlines", onRecord, onTimer).To("out")
	app := streamstest.Start(t, topology, 2)
	app.Send("in", "k", 1, streamstest.Header("trace", "1"))
	app.Advance(30 * time.Second)
	app.Send("in", "k", 2)
	app.Send("in", nil, 3)
	app.Restart()
	app.Advance(time.Hour)
	wantOutput(t, app, "out", "k=trace", "k=k is silent at 00:01:30")
	app.WantValue("deadlines", "k", nil)
	if diff := cmp.Diff([]string{"Process deadlines: the key is null"}, app.Dropped()); diff != "" {
		t.Error(diff)
	}
}
