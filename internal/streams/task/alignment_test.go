package task_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/streams/task"
)

func byInitial(b *task.Builder, in *task.Node, name string) *task.Node {
	return b.GroupBy(in, name, initialOf, 0, plain)
}

// finalTally emits the bounds of each window, followed by one mark for each of its records.
func finalTally(b *task.Builder, in *task.Node, w task.Windows) *task.Node {
	merge := func(_, first, second any) (any, error) {
		marks, _ := first.(string)
		return marks + second.(string), nil
	}
	windows := b.AggregateWindows(in, w, task.Aggregation{
		Kind: "Count", Store: "tally", Codecs: plain, Merge: merge,
		Add: func(_ task.Record, marks any) (any, error) { return merge(nil, marks, "|") },
	})
	return b.Unwindow(b.Final(windows), func(r task.Record) (any, error) {
		return fmt.Sprintf("%d-%d%s", r.Key.(task.Windowed).Start, r.Key.(task.Windowed).End, r.Value), nil
	})
}

func TestAlignedResultsDoNotDependOnTheSpeedOfTasks(t *testing.T) {
	const ms = time.Millisecond
	leftJoin := func(b *task.Builder) *task.Node {
		left, right := byInitial(b, streamOf(b, "l"), "left"), byInitial(b, streamOf(b, "r"), "right")
		return b.JoinStreams(left, right, task.StreamJoin{
			Name: "join", Kind: task.LeftJoin, Before: 3 * ms, After: 3 * ms, HasStrictGrace: true,
			Left: plain, Right: plain, Join: joinWithPlus,
		})
	}
	tumbling := task.Windows{Size: 10 * ms, Advance: 10 * ms}
	for name, build := range map[string]func(*task.Builder) *task.Node{
		"window": func(b *task.Builder) *task.Node {
			return finalTally(b, byInitial(b, streamOf(b, "l"), "first"), tumbling)
		},
		"window after two repartitions": func(b *task.Builder) *task.Node {
			same := func(task.Record) (any, error) { return "all", nil }
			return finalTally(b, b.GroupBy(byInitial(b, streamOf(b, "l"), "first"), "all", same, 0, plain), tumbling)
		},
		"join": leftJoin,
		"window after a join": func(b *task.Builder) *task.Node {
			w := task.Windows{Size: 10 * ms, Advance: 10 * ms, Grace: 50 * ms}
			return finalTally(b, byInitial(b, leftJoin(b), "joined"), w)
		},
		"window after a relocation": func(b *task.Builder) *task.Node {
			in := b.Rewrite(streamOf(b, "l"), "Misplace", func(r task.Record) (_ task.Record, _ bool, err error) {
				r.Key, err = initialOf(r)
				return r, true, err
			})
			return finalTally(b, b.Relocate(in, "moved", plain), tumbling)
		},
		"repartitioned table": func(b *task.Builder) *task.Node {
			rows := b.RepartitionTable(b.Source(task.Source{Topic: "t", Codecs: plain, IsTable: true}), "t", 0, plain)
			return b.JoinTable(streamOf(b, "l"), b.ToTable(rows, "t", plain), task.InnerJoin, joinWithPlus)
		},
	} {
		t.Run(name, func(t *testing.T) {
			unalignedDiffers := false
			for seed := range uint64(20) {
				want := runBacklog(t, seed, task.Config{AlignTime: true}, build, func(*fixture) {})
				shuffle := func(f *fixture) { f.Shuffle(rand.New(rand.NewPCG(seed, 1))) }
				if got := runBacklog(t, seed, task.Config{AlignTime: true}, build, shuffle); got != want || got == "" {
					t.Fatalf("seed %d:\n got %s\nwant %s", seed, got, want)
				}
				unalignedDiffers = unalignedDiffers || runBacklog(t, seed, task.Config{}, build, shuffle) != want
			}
			if !unalignedDiffers {
				t.Error("the results are the same without alignment, so this case tests nothing")
			}
		})
	}
}

// runBacklog sends records in the order of their timestamps all at once, and returns the sorted output.
func runBacklog(
	t *testing.T, seed uint64, config task.Config, build func(*task.Builder) *task.Node, prepare func(*fixture),
) string {
	random := rand.New(rand.NewPCG(seed, 0))
	input := "t:0=x t:1=x t:2=x t:3=x t:4=x t:5=x t:6=x t:7=x"
	for timestamp := range 200 {
		input += fmt.Sprintf(" %c:%d=%c@%d", "lr"[random.IntN(2)], random.IntN(8), 'a'+random.IntN(5), timestamp+1)
	}
	f := newFixture(t, 3, config, build)
	prepare(f)
	output := strings.Fields(f.send(input))
	if config.AlignTime {
		f.wantDrops()
	}
	slices.Sort(output)
	return strings.Join(output, " ")
}

func TestLateRecordIsKeptAfterAlignment(t *testing.T) {
	policy := task.ErrorPolicy{Continue: true, LateTopic: "dead"}
	f := newFixture(t, 3, task.Config{AlignTime: true, OnError: policy}, func(b *task.Builder) *task.Node {
		return finalTally(b, byInitial(b, streamOf(b, "l"), "g"), task.Windows{Size: time.Second, Advance: time.Second})
	})
	f.play(`
		l:1=a@1 l:2=a@1000 -> a=0-1000|@1
		l:3=again@2 ->`)
	f.wantDrops(task.Late)
	if got := formatOutput(f.Records("dead")); got != "a=again@2" {
		t.Errorf("dead letters: %s", got)
	}
}

func TestTimersOfAKeyFireBeforeItsLaterRecords(t *testing.T) {
	f := newFixture(t, 1, task.Config{AlignTime: true}, func(b *task.Builder) *task.Node {
		return b.Process(b.Repartition(streamOf(b, "in"), "r", 0, plain), task.Processor{
			Store: "s", Codecs: plain,
			OnRecord: func(state *task.KeyState, r task.Record, emit func(any)) error {
				return runCommands(state, r.Value.(string), emit)
			},
			OnTimer: func(_ *task.KeyState, _ task.Record, emit func(any)) error {
				emit("fired")
				return nil
			},
		})
	})
	f.play("in:j=set/10@1 in:k=put/a,expire/15,set/10@1 ->")
	// The record of k must not fire the timer of j, whose cancellation is still on its way.
	f.play("in:k=cancel/10,get@20 in:j=cancel/10@5 -> k=fired@10 k=null@20")
}

func TestTableThatDependsOnItsStreamDoesNotBlockIt(t *testing.T) {
	f := newFixture(t, 3, task.Config{AlignTime: true}, func(b *task.Builder) *task.Node {
		in := streamOf(b, "in")
		return b.JoinTable(in, b.Aggregate(byInitial(b, in, "g"), history("s")), task.LeftJoin, joinWithPlus)
	})
	f.play(`
		in:a=a1@1 -> a=a1+null@1
		in:a=a2@2 -> a=a2++a1@2`)
}

func TestStreamWaitsForTheFirstMisplacedRowOfATable(t *testing.T) {
	f := newFixture(t, 3, task.Config{AlignTime: true}, func(b *task.Builder) *task.Node {
		rows := b.Relocate(b.Source(task.Source{Topic: "t", Codecs: plain, IsTable: true}), "moved", plain)
		return b.JoinTable(streamOf(b, "l"), b.ToTable(rows, "t", plain), task.InnerJoin, joinWithPlus)
	})
	records := parseInput("t:k=x@2 l:k=a@1")
	records[0].Partition = (task.PartitionOf([]byte("k"), 3) + 1) % 3
	f.check(f.Send(records...))
	f.play("-> k=a+x@1")
}
