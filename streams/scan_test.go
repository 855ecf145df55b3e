package streams_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

func collect[R any](t *testing.T, rows iter.Seq2[R, error]) (all []R) {
	t.Helper()
	for row, err := range rows {
		must.OK(t, err)
		all = append(all, row)
	}
	return all
}

// scanError returns the error that ends a scan.
func scanError[R any](rows iter.Seq2[R, error]) (last error) {
	for _, err := range rows {
		last = err
	}
	return last
}

// checkRandomRanges compares the scans of a table and a global table with a sorted list.
func checkRandomRanges[K cmp.Ordered](t *testing.T, newKey func(*rand.Rand) K, newPrefix func(*rand.Rand) string) {
	random := rand.New(rand.NewPCG(1, 2))
	topology := streams.New("app")
	table := streams.TableFrom[K, *string](topology, "rows")
	global := streams.GlobalTableFrom[K, *string](topology, "all")
	app := streamstest.Start(t, topology, 3)
	model := map[K]string{}
	for i := range 300 {
		key, value := newKey(random), new(strings.Repeat("v", i%7*200)) // A partition has several pages.
		model[key] = *value
		if i%5 == 0 {
			delete(model, key)
			value = nil
		}
		app.Send("rows", key, value)
		app.Send("all", key, value)
	}
	bound := func() *K { return []*K{nil, new(newKey(random))}[random.IntN(2)] }
	for range 150 {
		r := streams.KeyRange[K]{Prefix: newPrefix(random), Start: bound(), After: bound(), End: bound()}
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(key K) bool {
			return r.Start != nil && key < *r.Start || r.After != nil && key <= *r.After ||
				r.End != nil && key >= *r.End || !strings.HasPrefix(fmt.Sprint(key), r.Prefix)
		})
		for _, rows := range [][]streams.Row[K, *string]{
			collect(t, table.Scan(t.Context(), app, r)), collect(t, global.Scan(t.Context(), app, r)),
		} {
			if !slices.EqualFunc(rows, want, func(row streams.Row[K, *string], key K) bool {
				return row.Key == key && *row.Value == model[key] && row.Time.Equal(app.Now())
			}) {
				t.Fatalf("the range %+v has %d rows, want the keys %#v", r, len(rows), want)
			}
		}
	}
}

func TestScanOrdersStringsByTheirBytes(t *testing.T) {
	text := func(random *rand.Rand, maxSize int) (s string) {
		for range random.IntN(maxSize + 1) {
			s += []string{"\x00", "a", "b", "\xff"}[random.IntN(4)]
		}
		return s
	}
	checkRandomRanges(t, func(r *rand.Rand) string { return text(r, 4) },
		func(r *rand.Rand) string { return text(r, 2) })
}

func TestScanOrdersIntegersByValue(t *testing.T) {
	noPrefix := func(*rand.Rand) string { return "" }
	checkRandomRanges(t, func(r *rand.Rand) int { return r.IntN(600) - 300 }, noPrefix)
	checkRandomRanges(t, func(r *rand.Rand) int8 { return int8(r.IntN(256)) }, noPrefix)
	checkRandomRanges(t, func(r *rand.Rand) uint8 { return uint8(r.IntN(256)) }, noPrefix)
}

func TestScanEndsWithAnErrorThatSaysWhatToDo(t *testing.T) {
	topology := streams.New("app")
	table := streams.TableFrom[*string, string](topology, "rows")
	derived := table.Filter(func(*string, string) bool { return true })
	app, ctx := streamstest.Start(t, topology, 1), t.Context()
	type keyRange = streams.KeyRange[*string]
	wantError(t, scanError(derived.Scan(ctx, app)), "query the result of Materialize")
	wantError(t, scanError(newCounter("counts").counts.Scan(ctx, app)), "does not run the topology")
	wantError(t, scanError(table.Scan(ctx, app, keyRange{}, keyRange{})), "call it once for each")
	wantError(t, scanError(table.Scan(ctx, app, keyRange{End: new(*string)})), "leave the field unset")
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	if err := scanError(table.Scan(canceled, app)); !errors.Is(err, context.Canceled) {
		t.Errorf("a scan with a canceled context ended with %v", err)
	}
}

func describeWindows(rows []streams.WindowRow[string, int64]) string {
	var parts []string
	for _, row := range rows {
		start, end := row.Window.Start.Unix(), row.Window.End.Unix()
		parts = append(parts, fmt.Sprintf("%s@%d-%d=%d", row.Key, start, end, row.Value))
	}
	return strings.Join(parts, " ")
}

func TestScanFindsTheClosedWindowsWithinTheRetention(t *testing.T) {
	type windowRange = streams.WindowRange[string]
	tumbling, sessions := streams.Tumbling(10*time.Second), streams.Sessions(5*time.Second)
	kept := tumbling.Retention(time.Hour)
	for _, test := range []struct {
		windows streams.Windows
		r       windowRange
		want    string
	}{
		{tumbling, windowRange{}, "b@40-50=1"},
		{tumbling.Retention(20 * time.Second), windowRange{}, "a@20-30=1 b@40-50=1"},
		{tumbling.Retention(21 * time.Second), windowRange{}, "aa@10-20=1 b@10-20=2 a@20-30=1 b@40-50=1"},
		{kept, windowRange{Key: new("a")}, "a@0-10=1 a@20-30=1"},
		{kept, windowRange{Key: new("a"), Start: time.Unix(0, 1)}, "a@20-30=1"},
		{kept, windowRange{Start: time.Unix(10, 0), End: time.Unix(20, 0)}, "aa@10-20=1 b@10-20=2"},
		{kept, windowRange{End: time.Unix(0, 1)}, "a@0-10=1"},
		{kept, windowRange{Start: time.Unix(20, 0), End: time.Unix(10, 0)}, ""},
		{sessions, windowRange{}, "b@40-40=1"},
		{sessions.Retention(28 * time.Second), windowRange{}, "b@11-13=2 a@25-25=1 b@40-40=1"},
		{sessions.Retention(time.Hour), windowRange{Key: new("b"), Start: time.Unix(13, 0)}, "b@11-13=2 b@40-40=1"},
	} {
		topology := streams.New("app", streams.IdleTimeout(0))
		counts := streams.From[string, string](topology, "in").GroupByKey().WindowedBy(test.windows).Count("counts")
		app := streamstest.Start(t, topology, 1)
		for i, key := range []string{"a", "b", "aa", "b", "a", "b"} {
			app.Send("in", key, "x", streamstest.At(time.Unix([]int64{1, 11, 12, 13, 25, 40}[i], 0)))
		}
		app.Restart()
		if got := describeWindows(collect(t, counts.Scan(t.Context(), app, test.r))); got != test.want {
			t.Errorf("%+v in %+v:\n got: %s\nwant: %s", test.r, test.windows, got, test.want)
		}
	}
}

func TestRetentionChangesNoResult(t *testing.T) {
	const size = 10 * time.Millisecond
	kinds := []streams.Windows{streams.Hopping(size, size/2), streams.Sliding(size), streams.Sessions(size)}
	for _, windows := range kinds {
		run := func(windows streams.Windows) string {
			topology := streams.New("app", streams.IdleTimeout(0))
			windowed := streams.From[int, string](topology, "in").GroupByKey().WindowedBy(windows.Grace(size / 2))
			counts := windowed.Count("counts")
			counts.To("changes")
			counts.Final().To("final")
			app, random := streamstest.Start(t, topology, 1), rand.New(rand.NewPCG(1, 2))
			for i := range int64(300) {
				app.Send("in", random.IntN(3), "x", streamstest.At(time.UnixMilli(3*i+random.Int64N(40))))
			}
			return fmt.Sprint(app.Read("changes"), app.Read("final"))
		}
		if run(windows) != run(windows.Retention(time.Hour)) {
			t.Errorf("a retention changes the results of %+v", windows)
		}
	}
}

func TestInvalidRetentionIsRejected(t *testing.T) {
	for retention, want := range map[time.Duration]string{-time.Second: "between 0 and", 1: "whole number"} {
		topology := streams.New("app")
		streams.From[int, int](topology, "in").GroupByKey().
			WindowedBy(streams.Tumbling(time.Hour).Retention(retention)).Count("counts")
		wantError(t, topology.Validate(), want)
	}
}

func TestQueryOfADriverFollowsTheClockOfABubble(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		topology := streams.New("app")
		counts := countPerMinute(topology).Final()
		app := streamstest.Start(t, topology, 2)
		app.Send("in", "k", "x")
		before := must.Get(counts.Get(t.Context(), app, "k"))(t)
		time.Sleep(2 * time.Minute)
		if after := must.Get(counts.Get(t.Context(), app, "k"))(t); len(before) != 1 || len(after) != 0 {
			t.Errorf("the key has the windows %v, and later %v", before, after)
		}
	})
}

func TestScanReadsAllInstancesAndSurvivesARebalance(t *testing.T) {
	b, topology := startBroker(t, "rows"), streams.New("app")
	table := streams.TableFrom[string, string](topology, "rows")
	windows := table.ToStream().GroupByKey().WindowedBy(streams.Tumbling(time.Second).Retention(time.Hour)).Count("n")
	var records []*kgo.Record
	var want []string
	for i := range 200 {
		want = append(want, fmt.Sprintf("%03d", i))
		records = append(records, record("rows", want[i], strings.Repeat("v", i%2*1000)))
		records[i].Timestamp = time.Unix(int64(i), 0)
	}
	produce(t, b, records...)
	first, second := start(t, b, topology, withQueries("")), start(t, b, topology, withQueries(""))
	must.Eventually(t, "both instances run tasks, and all rows are committed", func() bool {
		return first.Status().Tasks == 2 && second.Status().Tasks == 2 &&
			len(collect(t, table.Scan(t.Context(), first))) == len(want)
	})
	period := streams.WindowRange[string]{Start: time.Unix(7, 0), End: time.Unix(10, 0)}
	must.Eventually(t, "the closed windows are found", func() bool {
		closed := collect(t, windows.Scan(t.Context(), second, period))
		return describeWindows(closed) == "007@7-8=1 008@8-9=1 009@9-10=1"
	})

	var got []string
	for row, err := range table.Scan(t.Context(), first) {
		must.OK(t, err)
		if len(row.Value) != len(got)%2*1000 {
			t.Fatalf("row %d has the key %s and %d bytes", len(got), row.Key, len(row.Value))
		}
		got = append(got, row.Key)
		if len(got) == 10 {
			second.stop()
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the keys %v", got)
	}
	wantError(t, scanError(table.Scan(t.Context(), second)), "the instance has stopped")
}

func TestScanDoesNotSeeUncommittedRows(t *testing.T) {
	b, topology := startBroker(t, "rows"), streams.New("app")
	table := streams.TableFrom[string, string](topology, "rows")
	produce(t, b, record("rows", "k", "v"))
	r := start(t, b, topology, streams.Config{CommitInterval: time.Hour, AtLeastOnce: true})
	must.Eventually(t, "the row is processed", func() bool { return r.metric(processedMetric) == 1 })
	if rows := collect(t, table.Scan(t.Context(), r)); len(rows) > 0 {
		t.Errorf("got the rows %v", rows)
	}
}

// Each record moves its session to a later position, so a commit during a page must not hide the session.
func TestScanFindsSessionsThatKeepGrowing(t *testing.T) {
	const sessions, rounds = 100, 4
	b, topology := startBroker(t), streams.New("app")
	b.CreateTopic("events", 1)
	counts := streams.From[string, string](topology, "events").GroupByKey().
		WindowedBy(streams.Sessions(time.Hour)).Count("counts")
	r, cl := start(t, b, topology, streams.Config{CommitInterval: time.Millisecond}), b.Client(kgo.ProducerLinger(0))
	r.awaitPhase(streams.Running)
	for round := range int64(rounds) {
		for i := range sessions {
			event := record("events", fmt.Sprint(i), "x")
			event.Timestamp = time.Unix(round, 0)
			cl.Produce(t.Context(), event, nil)
		}
		for total := int64(0); total < (round+1)*sessions; {
			latest := map[string]int64{}
			for _, row := range collect(t, counts.Scan(t.Context(), r)) {
				latest[row.Key] = row.Value
			}
			if round > 0 && len(latest) != sessions {
				t.Fatalf("a scan in round %d found %d of %d sessions", round, len(latest), sessions)
			}
			total = 0
			for _, count := range latest {
				total += count
			}
		}
	}
}
