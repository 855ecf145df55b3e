package task_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/task"
)

// maxDisorder is the most by which a drawn record is older than an earlier one, in milliseconds.
const maxDisorder = 15

var (
	drawnKeys     = []string{"k", "kk"}
	closeWhenIdle = task.Config{IdleTimeout: time.Second}
)

// event is an input record. Its value is a letter that no other event has.
type event struct {
	topic, key, value string
	time              int64
}

func (e event) String() string { return fmt.Sprintf("%s:%s=%s@%d", e.topic, e.key, e.value, e.time) }

func drawEvents(t *rapid.T, topics ...string) []event {
	var now int64
	events := make([]event, rapid.IntRange(1, 26).Draw(t, "count"))
	for i := range events {
		now += rapid.Int64Range(0, 8).Draw(t, "step")
		events[i] = event{
			topic: rapid.SampledFrom(topics).Draw(t, "topic"), key: rapid.SampledFrom(drawnKeys).Draw(t, "key"),
			value: string(rune('a' + i)), time: max(0, now-rapid.Int64Range(0, maxDisorder).Draw(t, "delay")),
		}
	}
	return events
}

func drawDuration(t *rapid.T, name string, lowest, highest time.Duration) time.Duration {
	return time.Duration(rapid.Int64Range(int64(lowest), int64(highest)).Draw(t, name))
}

func drawWindows(t *rapid.T, grace time.Duration) task.Windows {
	size := drawDuration(t, "size", 1, 12)
	advance := drawDuration(t, "advance", 1, size)
	kinds := []task.Windows{hopping(size, advance, grace), sliding(size, grace), sessions(size, grace)}
	return rapid.SampledFrom(kinds).Draw(t, "windows")
}

// runToEnd sends the events, waits until everything has closed, and returns the output. It restarts the tasks before
// the events whose bit is set in restarts, and checks that no window remains after its final result.
func runToEnd(t *rapid.T, build func(*task.Builder) *task.Node, events []event, restarts uint32) string {
	f := newFixture(t, 1, closeWhenIdle, build)
	for i, e := range events {
		if restarts>>i&1 == 1 {
			f.check(f.Restart())
		}
		f.send(e.String())
	}
	f.check(f.Advance(2 * time.Second))
	sub := f.topology.Plan.Subtopologies[0]
	isFinal := slices.ContainsFunc(sub.Nodes, func(n plan.Node) bool { return n.Kind == "Final" })
	for _, store := range f.topology.Subtopologies[0].Stores {
		for _, key := range drawnKeys {
			holdsResults := isFinal || strings.HasSuffix(store.Name, "-unmatched")
			if entries := f.Query(store, []byte(key)); len(entries) > 0 && holdsResults {
				t.Fatalf("store %s still has %v", store.Name, entries)
			}
		}
	}
	return formatOutput(f.Records("out"))
}

func TestRestartsDoNotChangeTheOutputOfOperatorsWithClocks(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		grace := drawDuration(t, "grace", 0, 10)
		windows, events, sides := drawWindows(t, grace), drawEvents(t, "in"), drawEvents(t, "l", "r")
		commands := slices.Clone(events)
		for i, e := range events {
			name := rapid.SampledFrom([]string{"set", "cancel", "expire", "put", "delete"}).Draw(t, "command")
			commands[i].value = fmt.Sprintf("get,%s/%d", name, e.time/5*5+10)
		}
		check := func(build func(*task.Builder) *task.Node, events []event) {
			want, got := runToEnd(t, build, events, 0), runToEnd(t, build, events, rapid.Uint32().Draw(t, "restarts"))
			if got != want {
				t.Fatalf("%v: got %q with restarts and %q without", events, got, want)
			}
		}
		check(changesOf(windows), events)
		check(finalsOf(windows), events)
		check(interpreter("get"), commands)
		check(joinOf(task.OuterJoin, drawDuration(t, "before", -2, 9), drawDuration(t, "after", 2, 9), grace), sides)
	})
}

// modelWindows returns the first and last millisecond of each window that the sorted times of one key define.
func modelWindows(w task.Windows, times []int64) (windows [][2]int64) {
	size := w.Size.Milliseconds()
	for i, t := range times {
		switch {
		case w.Kind == task.SlidingWindows:
			windows = append(windows, [2]int64{max(t-size, 0), max(t, size)}, [2]int64{t + 1, t + 1 + size})
		case w.Kind == task.TimeWindows:
			for start := int64(0); start <= t; start += w.Advance.Milliseconds() {
				windows = append(windows, [2]int64{start, start + size - 1})
			}
		case i > 0 && t-times[i-1] <= size:
			windows[len(windows)-1][1] = t
		default:
			windows = append(windows, [2]int64{t, t})
		}
	}
	return windows
}

func modelFinals(w task.Windows, events []event) []string {
	results := map[string]bool{}
	for _, key := range drawnKeys {
		own := slices.DeleteFunc(slices.Clone(events), func(e event) bool { return e.key != key })
		var times []int64
		for _, e := range own {
			times = append(times, e.time)
		}
		slices.Sort(times)
		for _, window := range modelWindows(w, times) {
			values, latest := "", int64(0)
			for _, e := range own {
				if e.time >= window[0] && e.time <= window[1] {
					values, latest = values+e.value, max(latest, e.time)
				}
			}
			if w.Kind == task.TimeWindows {
				window[1]++
			}
			if values != "" {
				results[fmt.Sprintf("%s[%d,%d]=%s@%d", key, window[0], window[1], values, latest)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(results))
}

func TestFinalResultsEqualAModelIfNoRecordIsLate(t *testing.T) {
	sortLetters := func(r task.Record) (any, error) {
		return string(slices.Sorted(slices.Values([]byte(r.Value.(string))))), nil
	}
	proptest.Check(t, func(t *rapid.T) {
		windows, events := drawWindows(t, maxDisorder), drawEvents(t, "in")
		build := func(b *task.Builder) *task.Node { return b.Map(finalsOf(windows)(b), sortLetters) }
		got := slices.Sorted(strings.FieldsSeq(runToEnd(t, build, events, 0)))
		if want := modelFinals(windows, events); !slices.Equal(got, want) {
			t.Fatalf("%v:\ngot  %v\nwant %v", events, got, want)
		}
	})
}

func TestJoinFindsAllPairsIfNoRecordIsLate(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		before := drawDuration(t, "before", -5, 9)
		after, events := drawDuration(t, "after", -before, 9), drawEvents(t, "l", "r")
		var want []string
		for _, l := range events {
			for _, r := range events {
				distance := time.Duration(r.time - l.time)
				if l.topic == "l" && r.topic == "r" && l.key == r.key && distance >= -before && distance <= after {
					want = append(want, fmt.Sprintf("%s=%s+%s@%d", l.key, l.value, r.value, max(l.time, r.time)))
				}
			}
		}
		slices.Sort(want)
		output := runToEnd(t, joinOf(task.InnerJoin, before, after, maxDisorder), events, 0)
		if got := slices.Sorted(strings.FieldsSeq(output)); !slices.Equal(got, want) {
			t.Fatalf("%v:\ngot  %v\nwant %v", events, got, want)
		}
	})
}
