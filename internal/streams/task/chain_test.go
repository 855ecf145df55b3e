package task_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/streams/driver"
	"moldau.dev/moldau/internal/streams/task"
)

// chain holds applications that read each other's output. The last one writes the topic "out".
type chain []func(*task.Builder)

// start is the wall time at which a chain starts.
var start = time.Unix(900, 0)

// rekey writes the records of one topic to another, with the initial of the value as their key.
func rekey(from, to string) func(*task.Builder) {
	return func(b *task.Builder) { b.Sink(b.SelectKey(streamOf(b, from), initialOf), to, plain) }
}

// namedTally is like finalTally, but a topology can have several. It adds the marks of earlier tallies.
func namedTally(b *task.Builder, in *task.Node, store string, w task.Windows) *task.Node {
	merge := func(_, first, second any) (any, error) {
		marks, _ := first.(string)
		return marks + second.(string), nil
	}
	windows := b.AggregateWindows(in, w, task.Aggregation{
		Kind: "Count", Store: store, Codecs: plain, Merge: merge,
		Add: func(r task.Record, marks any) (any, error) {
			return merge(nil, marks, strings.Repeat("|", max(1, strings.Count(r.Value.(string), "|"))))
		},
	})
	return b.Unwindow(b.Final(windows), func(r task.Record) (any, error) {
		return fmt.Sprint("w", r.Key.(task.Windowed).Start, r.Value), nil
	})
}

func tally(from, to string, w task.Windows) func(*task.Builder) {
	return func(b *task.Builder) { b.Sink(namedTally(b, streamOf(b, from), "s", w), to, plain) }
}

func outerJoin(b *task.Builder, left, right *task.Node) *task.Node {
	return b.JoinStreams(left, right, task.StreamJoin{
		Name: "join", Kind: task.OuterJoin, Before: 2000 * ms, After: 2000 * ms, HasStrictGrace: true,
		Left: plain, Right: plain, Join: joinWithPlus,
	})
}

// The windows have no grace period, so a clock that is ahead by one millisecond can lose a record.
func chains() map[string]chain {
	small, large := tumbling(5000, 0), tumbling(15_000, 0)
	hopping := task.Windows{Size: 9000 * ms, Advance: 3000 * ms}
	return map[string]chain{
		"window after an application": {rekey("l", "a"), tally("a", "out", small)},
		"sessions after two":          {rekey("l", "a"), rekey("a", "b"), tally("b", "out", sessions(2000, 0))},
		"two writers":                 {rekey("l", "a"), rekey("r", "a"), tally("a", "out", sliding(3000, 0))},
		"roll-up across applications": {rekey("l", "a"), tally("a", "b", small), tally("b", "out", large)},
		"roll-up in one task": {func(b *task.Builder) {
			b.Sink(namedTally(b, namedTally(b, streamOf(b, "l"), "first", hopping), "second", small), "out", plain)
		}},
		"roll-up across a repartition": {func(b *task.Builder) {
			first := namedTally(b, streamOf(b, "l"), "first", small)
			b.Sink(namedTally(b, byInitial(b, first, "all"), "second", large), "out", plain)
		}},
		"join of derived streams": {rekey("l", "a"), rekey("r", "b"), func(b *task.Builder) {
			b.Sink(outerJoin(b, streamOf(b, "a"), streamOf(b, "b")), "out", plain)
		}},
		"window after an outer join": {func(b *task.Builder) {
			b.Sink(namedTally(b, outerJoin(b, streamOf(b, "l"), streamOf(b, "r")), "s", small), "out", plain)
		}},
		"window after a join with a derived table": {
			func(b *task.Builder) { b.Sink(b.Repartition(streamOf(b, "t"), "rows", 2, plain), "table", plain) },
			func(b *task.Builder) {
				joined := b.JoinTable(streamOf(b, "l"), tableOf(b, "table"), task.InnerJoin, joinWithPlus)
				b.Sink(b.SelectKey(joined, initialOf), "a", plain)
			},
			tally("a", "out", small),
		},
		"reader with its own timestamps": {rekey("l", "a"), func(b *task.Builder) {
			earlier := func(r task.Record) (int64, error) { return r.Timestamp - start.UnixMilli(), nil }
			in := b.Source(task.Source{Topic: "a", Codecs: plain, Timestamp: earlier})
			b.Sink(namedTally(b, in, "s", small), "out", plain)
		}},
	}
}

func TestResultsOfOrderedInputDoNotDependOnTheSchedule(t *testing.T) {
	for name, c := range chains() {
		t.Run(name, func(t *testing.T) {
			unalignedDiffers := false
			for seed := range testtier.Pick[uint64](3, 40) {
				aligned, unaligned := task.Config{AlignTime: true, IdleTimeout: 2 * time.Second}, task.Config{}
				want, _ := c.run(t, seed, aligned, nil)
				got, drops := c.run(t, seed, aligned, rand.New(rand.NewPCG(seed, 1)))
				if got != want || got == "" || len(drops) > 0 {
					t.Fatalf("seed %d:\n got %s\nwant %s\ndrops %v", seed, got, want, drops)
				}
				if !unalignedDiffers {
					unaligned.IdleTimeout = aligned.IdleTimeout
					got, _ = c.run(t, seed, unaligned, rand.New(rand.NewPCG(seed, 1)))
					unalignedDiffers = got != want
				}
			}
			if !unalignedDiffers {
				t.Error("the results are the same without alignment, so this case tests nothing")
			}
		})
	}
}

// start starts the applications app0, app1 and so on.
func (c chain) start(t *testing.T, config task.Config) *fixture {
	f := &fixture{t: t}
	for i, build := range c {
		b := task.NewBuilder(fmt.Sprint("app", i))
		build(b)
		topology, err := b.Build()
		f.check(err)
		if i == 0 {
			f.Driver, err = driver.New(topology, config, 3, start)
		} else {
			err = f.Add(topology, config)
		}
		f.check(err)
	}
	return f
}

// run produces a minute of records in real time, and returns the sorted output and the unexpected drops. If schedule is
// not nil, it pauses applications for longer than the idle timeout, changes the speed of tasks, and restarts them.
func (c chain) run(t *testing.T, seed uint64, config task.Config, schedule *rand.Rand) (string, []driver.Drop) {
	f := c.start(t, config)
	f.Shuffle(schedule)
	pause := func(isPaused func() bool) {
		for i := range c {
			f.SetPaused(fmt.Sprint("app", i), schedule != nil && isPaused())
		}
	}
	sometimes := func() bool { return schedule.IntN(2) == 0 }
	pause(sometimes)
	f.send("t:0=x t:1=x t:2=x t:3=x t:4=x")
	random := rand.New(rand.NewPCG(seed, 0))
	for f.Now().Before(start.Add(time.Minute)) {
		f.check(f.Advance(time.Duration(1+random.IntN(1500)) * ms))
		now := f.Now().UnixMilli()
		f.send(fmt.Sprintf("%c:%d=%c%d@%[4]d", "lr"[random.IntN(2)], random.IntN(5), 'a'+random.IntN(4), now))
		if schedule != nil && schedule.IntN(15) == 0 {
			pause(sometimes)
		}
	}
	pause(func() bool { return false })
	for range 12 {
		f.check(f.Tick(f.Now().Add(10 * time.Second)))
	}
	drops := slices.DeleteFunc(f.Drops, func(d driver.Drop) bool { return d.Reason.IsExpected() })
	return strings.Join(slices.Sorted(strings.FieldsSeq(formatOutput(f.Records("out")))), " "), drops
}

func TestApplicationsInACycleDoNotWaitForEachOther(t *testing.T) {
	f := newFixture(t, 1, task.Config{AlignTime: true}, func(b *task.Builder) *task.Node {
		return namedTally(b, streamOf(b, "in"), "s", tumbling(10, 0))
	})
	b := task.NewBuilder("other")
	tally("out", "in", tumbling(100, 0))(b)
	topology, err := b.Build()
	f.check(err)
	f.check(f.Add(topology, task.Config{AlignTime: true}))
	f.send("in:k=a@1 in:k=a@101 in:k=a@201")
	f.send("in:k=a@301")
	if rows := f.rows("in"); !slices.ContainsFunc(slices.Collect(maps.Values(rows)), func(v string) bool {
		return strings.HasPrefix(v, "w100")
	}) {
		t.Errorf("the second application has not closed its window: %v", rows)
	}
}
