package task_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/streams/task"
)

var aligned = task.Config{AlignTime: true}

// sortedHistory appends each value to the aggregate of its key, so its result shows the order of the records.
func sortedHistory(b *task.Builder, in *task.Node) *task.Node {
	b.SortInput(in)
	return b.Aggregate(in, history("history"))
}

func regroupedHistory(b *task.Builder) *task.Node {
	return sortedHistory(b, byInitial(b, streamOf(b, "l"), "g"))
}

func toOneGroup(b *task.Builder, in *task.Node) *task.Node {
	return b.GroupBy(in, "all", func(task.Record) (any, error) { return "all", nil }, 0, plain)
}

// writing returns an application that writes the result of build to the topic "out".
func writing(build func(*task.Builder) *task.Node) func(*task.Builder) {
	return func(b *task.Builder) { b.Sink(build(b), "out", plain) }
}

func historyOf(topic string) func(*task.Builder) {
	return writing(func(b *task.Builder) *task.Node { return sortedHistory(b, streamOf(b, topic)) })
}

func copying(from, to string) func(*task.Builder) {
	return func(b *task.Builder) { b.Sink(streamOf(b, from), to, plain) }
}

func orderedChains() map[string]chain {
	return map[string]chain{
		"aggregate": {writing(regroupedHistory)},
		"two repartitions": {writing(func(b *task.Builder) *task.Node {
			return sortedHistory(b, toOneGroup(b, byInitial(b, streamOf(b, "l"), "g")))
		})},
		"merge with an ordered topic": {writing(func(b *task.Builder) *task.Node {
			same := func(r task.Record) (any, error) { return "1", nil }
			return sortedHistory(b, b.Merge(streamOf(b, "l"), b.GroupBy(streamOf(b, "r"), "g", same, 0, plain)))
		})},
		"join of streams": {writing(func(b *task.Builder) *task.Node {
			left, right := byInitial(b, streamOf(b, "l"), "left"), byInitial(b, streamOf(b, "r"), "right")
			return sortedHistory(b, toOneGroup(b, outerJoin(b, left, right)))
		})},
		"final windows": {writing(func(b *task.Builder) *task.Node {
			return sortedHistory(b, toOneGroup(b, namedTally(b, streamOf(b, "l"), "s", tumbling(5000, 0))))
		})},
		"timers": {writing(func(b *task.Builder) *task.Node {
			in := byInitial(b, streamOf(b, "l"), "g")
			b.SortInput(in)
			return b.Process(in, task.Processor{
				Store: "s", Codecs: plain,
				OnRecord: func(state *task.KeyState, r task.Record, emit func(any)) error {
					state.Value = r.Value
					state.SetTimer(r.Timestamp + 2500)
					return nil
				},
				OnTimer: func(state *task.KeyState, _ task.Record, emit func(any)) error {
					emit(state.Value)
					return nil
				},
			})
		})},
		"window after the sorter": {writing(func(b *task.Builder) *task.Node {
			return namedTally(b, regroupedHistory(b), "s", tumbling(5000, 0))
		})},
		"join with a sorted table": {writing(func(b *task.Builder) *task.Node {
			b.KeepTableHistory()
			return b.JoinTable(byInitial(b, streamOf(b, "r"), "r"), regroupedHistory(b), task.LeftJoin, joinWithPlus)
		})},
		"join with the sorted table of an application": {
			func(b *task.Builder) { b.Sink(sortedHistory(b, toOneGroup(b, streamOf(b, "l"))), "table", plain) },
			writing(func(b *task.Builder) *task.Node {
				b.KeepTableHistory()
				// A record that is older than all rows of its key may get the first of them.
				isLater := func(r task.Record) (bool, error) { return r.Timestamp > start.UnixMilli()+20_000, nil }
				in := toOneGroup(b, b.Filter(streamOf(b, "r"), isLater))
				return b.JoinTable(in, tableOf(b, "table"), task.LeftJoin, joinWithPlus)
			}),
		},
		"after an application": {rekey("l", "a"), historyOf("a")},
		"after two":            {rekey("l", "a"), copying("a", "b"), historyOf("b")},
		"repartition after an application": {rekey("l", "a"), writing(func(b *task.Builder) *task.Node {
			return sortedHistory(b, toOneGroup(b, streamOf(b, "a")))
		})},
		"two writers": {copying("l", "a"), copying("r", "a"), historyOf("a")},
	}
}

func TestOrderOfRecordsDoesNotDependOnTheSchedule(t *testing.T) {
	for name, c := range orderedChains() {
		t.Run(name, func(t *testing.T) {
			unsortedDiffers := false
			for seed := range testtier.Pick[uint64](2, 20) {
				config := task.Config{AlignTime: true, IdleTimeout: 2 * time.Second}
				want, _ := c.run(t, seed, config, nil)
				got, drops := c.run(t, seed, config, rand.New(rand.NewPCG(seed, 1)))
				if got != want || got == "" || len(drops) > 0 {
					t.Fatalf("seed %d:\n got %s\nwant %s\ndrops %v", seed, got, want, drops)
				}
				if !unsortedDiffers {
					config.AlignTime = false
					got, _ = c.run(t, seed, config, rand.New(rand.NewPCG(seed, 1)))
					unsortedDiffers = got != want
				}
			}
			if !unsortedDiffers {
				t.Error("the results are the same without alignment, so this case tests nothing")
			}
		})
	}
}

// Many records have the same time. Their order is that of the source partitions, and then that of the offsets.
func TestBacklogIsSortedWithoutIdleTimeout(t *testing.T) {
	for seed := range uint64(20) {
		random, input := rand.New(rand.NewPCG(seed, 0)), ""
		for i := range 100 {
			input += fmt.Sprintf(" l:%d=a%d@%d", random.IntN(8), i, i/10)
		}
		f := newFixture(t, 3, aligned, regroupedHistory)
		f.Shuffle(random)
		f.send(input)
		records, want := slices.Clone(f.Records("l")), ""
		slices.SortStableFunc(records, func(a, b *kgo.Record) int {
			return 10*a.Timestamp.Compare(b.Timestamp) + int(a.Partition-b.Partition)
		})
		for _, r := range records {
			want += "+" + string(r.Value)
		}
		if got := f.rows("out")["a"]; got != want {
			t.Fatalf("seed %d:\n got %s\nwant %s", seed, got, want)
		}
	}
}

func TestRecordsOfAPartitionKeepTheirOrderDespiteTheirTimestamps(t *testing.T) {
	for name, c := range map[string]chain{
		"repartition": {writing(func(b *task.Builder) *task.Node {
			return sortedHistory(b, toOneGroup(b, byInitial(b, streamOf(b, "l"), "g")))
		})},
		"application that keeps the keys": {copying("l", "a"), historyOf("a")},
		"application that has sorted them": {func(b *task.Builder) {
			in := byInitial(b, streamOf(b, "l"), "g")
			b.SortInput(in)
			b.Sink(in, "a", plain)
		}, historyOf("a")},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(10) {
				f := c.start(t, aligned)
				f.Shuffle(rand.New(rand.NewPCG(seed, 0)))
				f.send("l:k=a1@50 l:k=a2@10 l:k=a3@60 l:k=a4@5")
				if got := f.send("l:k=a5@1"); !strings.HasSuffix(got, "=+a1+a2+a3+a4+a5@60") {
					t.Fatalf("seed %d: got %s", seed, got)
				}
			}
		})
	}
}

func TestRecordsWithoutAKeyAreSortedAfterAnApplication(t *testing.T) {
	c := chain{copying("l", "a"), writing(func(b *task.Builder) *task.Node {
		return sortedHistory(b, toOneGroup(b, streamOf(b, "a")))
	})}
	for seed := range uint64(10) {
		f := c.start(t, aligned)
		f.Shuffle(rand.New(rand.NewPCG(seed, 0)))
		f.send("l:null=1@1 l:null=2@2 l:null=3@3 l:null=4@4 l:null=5@5 l:null=6@6 l:null=7@7 l:null=8@8")
		if got := f.rows("out")["all"]; got != "+1+2+3+4+5+6+7+8" {
			t.Fatalf("seed %d: got %s", seed, got)
		}
	}
}

func TestTopicThatIsNotMixedLeavesTheSortBufferEmpty(t *testing.T) {
	f := newFixture(t, 1, aligned, regroupedHistory)
	f.play("l:k=a1@2 l:j=a2@1 -> a=+a1@2 a=+a1+a2@2")
	for _, name := range []string{"l-sort-buffer", "g-repartition-sort-buffer"} {
		if store, _ := f.topology.FindStore(name); store == nil || len(f.Changelog(store)) > 0 {
			t.Errorf("store %s is missing or has been used", name)
		}
	}
}

func TestSorterReportsThePausedApplicationForWhichItWaits(t *testing.T) {
	f := chain{rekey("l", "a"), rekey("r", "a"), historyOf("a")}.start(t, aligned)
	f.SetPaused("app0", true)
	f.play("l:k=a1@1 r:k=a2@2 ->")
	f.check(f.Advance(time.Minute))
	if got := f.WaitingFor(); got.Application != "app0" {
		t.Errorf("the sorter waits for %q", got)
	}
	f.SetPaused("app0", false)
	f.play("-> a=+a1@1 a=+a1+a2@2")
}

func TestSorterDoesNotWaitForItsOwnOutput(t *testing.T) {
	merged := newFixture(t, 3, aligned, func(b *task.Builder) *task.Node {
		in := byInitial(b, streamOf(b, "l"), "g")
		return sortedHistory(b, b.Merge(in, b.Repartition(in, "again", 0, plain)))
	})
	merged.play("l:k=a@1 -> a=+a@1 a=+a+a@1")
	joined := newFixture(t, 3, aligned, withHistory(func(b *task.Builder) *task.Node {
		in := streamOf(b, "in")
		return b.JoinTable(in, sortedHistory(b, byInitial(b, in, "g")), task.LeftJoin, joinWithPlus)
	}))
	joined.play(`
		in:a=a1@1 -> a=a1+null@1
		in:a=a2@2 -> a=a2++a1@2`)
}

func TestSortedRecordKeepsItsContentAndItsPosition(t *testing.T) {
	config := task.Config{AlignTime: true, MaxRecordSize: 400, OnError: task.ErrorPolicy{Continue: true}}
	f := newFixture(t, 3, config, func(b *task.Builder) *task.Node {
		in := toOneGroup(b, streamOf(b, "l"))
		b.SortInput(in)
		return b.Map(in, func(r task.Record) (any, error) {
			if r.Value == "bad" {
				return nil, errBadValue
			}
			return r.Value, nil
		})
	})
	want := "all=" + strings.Repeat("x", 330) + "@1 all=null@2 all=@3"
	records := parseInput(strings.ReplaceAll(want, "all=", "l:k=") + " l:k=bad@4")
	records[0].Headers = []kgo.RecordHeader{{Key: "h", Value: []byte("v")}}
	f.check(f.Send(records...))
	f.play("-> " + want)
	if got := fmt.Sprint(f.Records("out")[0].Headers, f.Records("out")[1].Headers); got != "[{h [118]}] []" {
		t.Errorf("got the headers %s", got)
	}
	if len(f.Failures) != 1 || f.Failures[0].Topic != "app-all-repartition" || f.Failures[0].Offset != 3 {
		t.Errorf("got the failures %v", f.Failures)
	}
}

func TestSorterCommitsItsTimeLimit(t *testing.T) {
	f := newFixture(t, 3, aligned, regroupedHistory)
	f.play("l:k=a1@7 -> a=+a1@7")
	offsets := f.Snapshot().Committed[task.Subscription{Application: "app", Topic: "app-g-repartition"}]
	if limit, ok := offsets[task.PartitionOf([]byte("a"), 3)].TimeLimit(); limit != 7 || !ok {
		t.Errorf("got the time limit %d, %v", limit, ok)
	}
}

// A new version of a SQL query reads its input up to a cut. It must still know that an earlier query has mixed it.
func TestSorterAtACutReleasesTheRecordsUpToTheLimit(t *testing.T) {
	f := chain{rekey("l", "a"), historyOf("a")}.start(t, aligned)
	f.SetPaused("app0", true)
	f.SetTimeLimit(2, "a")
	f.play("l:k=a0@0 a:a=a3@3 a:a=a2@2 a:a=a1@1 -> a=+a1@1 a=+a1+a2@2")
	if slices.ContainsFunc(f.Snapshot().Committed[task.Subscription{Application: "app1", Topic: "a"}],
		task.Offset.AwaitsAlignment) {
		t.Error("the version never counts as drained")
	}
}

// The table is not sorted, so a task writes older records after newer ones. They all get the sort key of the newest.
func TestWindowWaitsForSortedRecordsThatAreOlderThanTheirSortKey(t *testing.T) {
	sortedRows := func(b *task.Builder) *task.Node {
		in := toOneGroup(b, b.Source(task.Source{Topic: "a", Codecs: plain, IsTable: true}))
		b.SortInput(in)
		return in
	}
	for name, c := range map[string]chain{
		"same task": {rekey("l", "a"), writing(func(b *task.Builder) *task.Node {
			return namedTally(b, sortedRows(b), "s", tumbling(10, 0))
		})},
		"later application": {
			rekey("l", "a"), func(b *task.Builder) { b.Sink(sortedRows(b), "b", plain) },
			tally("b", "out", tumbling(10, 0)),
		},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(10) {
				f := c.start(t, aligned)
				f.Shuffle(rand.New(rand.NewPCG(seed, 0)))
				f.play("l:k=a@50 l:k=a@1 l:k=a@2 l:k=a@11 -> all=w0||@2 all=w10|@11")
				f.wantDrops()
			}
		})
	}
}

// pipeline has two sorters in a row, after a writer that has one unread record whenever its progress is read.
type pipeline struct {
	writer, first, second *restoredHost
	seconds               int64
}

func newPipeline(t *testing.T, last func(*task.Builder, *task.Node) *task.Node) *pipeline {
	rekeyed := func(b *task.Builder, in *task.Node) *task.Node { return b.SelectKey(in, initialOf) }
	sorting := func(topic string, then func(*task.Builder, *task.Node) *task.Node) *restoredHost {
		return startAligned(t, func(b *task.Builder) *task.Node {
			in := streamOf(b, topic)
			b.SortInput(in)
			return then(b, in)
		}, nil, func(*restoredHost) {})
	}
	return &pipeline{writer: sorting("l", rekeyed), first: sorting("a", rekeyed), second: sorting("out", last)}
}

// step passes records of the topic "l" to the writer, and lets each task see one Progress.
func (p *pipeline) step(input string) {
	process := func(h *restoredHost) {
		_, err := h.task.Process(100)
		must.OK(h.t, err)
	}
	forward := func(from, to *restoredHost, topic string) {
		process(from)
		for _, r := range from.output {
			to.fetch(topic, topic+":"+formatOutput([]*kgo.Record{r}), 0)
		}
		from.output = nil
		process(to)
	}
	p.writer.fetch("l", input, 0)
	forward(p.writer, p.first, "a")
	written, sorted := p.writer.offset(), p.first.offset()
	s := task.Snapshot{
		Flows: append(sorted.Flows("first", "a"), copyingFlow(p.first.t, "writer", "l", "a")),
		Committed: map[task.Subscription][]task.Offset{
			{Application: "writer", Topic: "l"}: {written}, {Application: "first", Topic: "a"}: {sorted},
		},
		Ends: map[string][]int64{
			"l": {written.Next + 1, 0, 0}, "a": {sorted.Next, 0}, "out": {p.second.offset().Next},
		},
	}
	p.seconds++
	for _, h := range []*restoredHost{p.writer, p.first, p.second} {
		h.probe(p.seconds, s)
	}
	forward(p.first, p.second, "out")
}

func TestSteadyFlowOfLateRecordsInASorterDoesNotStopAWindow(t *testing.T) {
	p := newPipeline(t, func(b *task.Builder, in *task.Node) *task.Node { return finalTally(b, in, tumbling(10, 0)) })
	for i := range 20 {
		p.step(fmt.Sprintf("l:k=a@%d l:k=a@0", 10*i))
	}
	if len(p.second.output) < 10 {
		t.Errorf("%d of 20 windows have closed", len(p.second.output))
	}
}

// The time stands still if the timestamps are dates, for example.
func TestSortersReleaseRecordsUnderContinuousLoadWhoseTimeStandsStill(t *testing.T) {
	p := newPipeline(t, func(_ *task.Builder, in *task.Node) *task.Node { return in })
	for range 20 {
		p.step("l:k=a@5")
	}
	if len(p.second.output) < 10 {
		t.Errorf("%d of 20 records have passed", len(p.second.output))
	}
}

// Without transactions, a crash can leave any subset of the deletions of a commit in the changelog.
func TestSorterRemovesTheRemainsOfAReleasedRecord(t *testing.T) {
	p := newPipeline(t, func(_ *task.Builder, in *task.Node) *task.Node { return in })
	zeros := func(n int) string { return string(make([]byte, n)) }
	p.first = startAligned(t, func(b *task.Builder) *task.Node {
		in := streamOf(b, "a")
		b.SortInput(in)
		return in
	}, changelogs{"a-sort-buffer": {
		{Key: []byte("t" + zeros(24)), Value: []byte("\x01the first of two parts")},
		{Key: []byte("o" + zeros(27) + "\x01"), Value: []byte{}},
	}}, func(*restoredHost) {})
	for range 6 {
		p.step("l:k=a@5")
	}
	if got := formatOutput(p.second.output); !strings.HasPrefix(got, "a=a@5") {
		t.Errorf("got the output %q", got)
	}
	for key := range p.first.stores["a-sort-buffer"].entries {
		if key[0] == 'o' {
			t.Error("the entry of the second index is still there")
		}
	}
}
