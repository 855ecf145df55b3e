package engine_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/sql/runner"
	"moldau.dev/moldau/internal/streams/bridge"
	"moldau.dev/moldau/internal/streams/task"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

type fixture struct {
	*testing.T
	ctx    context.Context
	broker *moldautest.Broker
	nodes  sync.Map
}

// newFixture starts a broker on which a group gets no tasks unless it overrides the initial rebalance delay.
func newFixture(t *testing.T) *fixture {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	t.Cleanup(cancel)
	return &fixture{T: t, ctx: ctx, broker: moldautest.Start(t,
		moldautest.WithTopic("words", 1), moldautest.WithTopic("out", 1),
		moldautest.WithConfig("group.streams.initial.rebalance.delay.ms=3600000"))}
}

func (f *fixture) admin() *kadm.Client { return kadm.NewClient(f.broker.Client()) }

func (f *fixture) open(name string) *runner.Runner {
	r, err := runner.Open(runner.Config{
		ClientOptions: []kgo.Opt{kgo.SeedBrokers(f.broker.Addrs()...)}, StateDir: f.TempDir(), Self: name,
		Logger: slog.New(slog.NewTextHandler(f.Output(), nil)).With("node", name),
		CallPeer: func(_ context.Context, peer string, request []byte) ([]byte, error) {
			node, _ := f.nodes.Load(peer)
			return node.(*runner.Runner).HandlePeer(request)
		},
	})
	must.OK(f.T, err)
	f.nodes.Store(name, r)
	f.Cleanup(func() { must.OK(f.T, r.Close()) })
	return r
}

type words = *streams.Stream[string, string]

func (f *fixture) job(id string, define func(words)) runner.Job {
	t := streams.New(id)
	define(streams.From[string, string](t, "words"))
	topology, err := bridge.Open(t).Builder.Build()
	must.OK(f.T, err)
	return runner.Job{Topology: topology}
}

func copyWords(w words) { w.To("out") }

func countWords(w words) {
	streams.GroupBy(w, "by-word", func(_, word string) string { return word }).Count("counts")
}

func (f *fixture) wantCount(r *runner.Runner, id, word string, want uint64) {
	f.Helper()
	f.awaitLag(id, "words", 0)
	ends, err := f.admin().ListEndOffsets(f.ctx)
	must.OK(f.T, err)
	if topic := id + "-by-word-repartition"; ends[topic] != nil {
		f.awaitLag(id, topic, 0)
	}
	// A store gets its changes just after the commit.
	f.eventually("the count", func() (any, bool) {
		entries, err := r.Lookup(f.ctx, id, "counts", []byte(word))
		must.OK(f.T, err)
		return entries, len(entries) == 1 && binary.BigEndian.Uint64(entries[0].Value) == want
	})
}

// awaitLag waits until a group has committed all but the given number of offsets of a topic's only partition.
func (f *fixture) awaitLag(group, topic string, want int64) {
	f.Helper()
	admin := f.admin()
	f.eventually("the lag", func() (any, bool) {
		committed, _ := admin.FetchOffsets(f.ctx, group)
		ends, _ := admin.ListEndOffsets(f.ctx, topic)
		next, ok := committed.Lookup(topic, 0)
		return next, ok && ends[topic][0].Offset-next.At == want
	})
}

// eventually waits until check returns true. The other result of check appears in the failure message.
func (f *fixture) eventually(description string, check func() (any, bool)) {
	f.Helper()
	must.Eventually(f, description, func() error {
		if got, ok := check(); !ok {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
}

func (f *fixture) awaitState(r *runner.Runner, id string, want runner.State) (status runner.Status) {
	f.Helper()
	f.eventually("the state", func() (any, bool) {
		status, _ = r.Status(id)
		return status, status.State == want
	})
	return status
}

func TestJobsWithTheSameStoreNameHaveTheirOwnState(t *testing.T) {
	f := newFixture(t)
	f.broker.Produce("words", "tea", "tea", "tea")
	r, all, last := f.open("a"), f.job("all", countWords), f.job("last", countWords)
	last.StartOffset = func(topic string, _ [16]byte, partition int32) (task.Offset, bool) {
		return task.Offset{Next: 2}, topic == "words" && partition == 0
	}
	must.OK(f.T, errors.Join(r.Start(all), r.Start(last)))
	f.wantCount(r, "all", "tea", 3)
	f.wantCount(r, "last", "tea", 1)

	r.Stop("last")
	f.broker.Produce("words", "tea")
	must.OK(f.T, r.Start(last))
	f.wantCount(r, "last", "tea", 2)
}

func TestJobsWithOneTaskSpreadToAnAddedNodeAndAreReadFromBoth(t *testing.T) {
	const jobs = 24 // The chance that all of them prefer the same node is one in eight million.
	f := newFixture(t)
	tea := &kgo.Record{Topic: "words", Key: []byte("tea"), Value: []byte("1")}
	must.OK(f.T, f.broker.Client().ProduceSync(f.ctx, tea).FirstErr())
	a, b := f.open("a"), f.open("b")
	for _, r := range []*runner.Runner{a, b} {
		for i := range jobs {
			must.OK(f.T, r.Start(f.job(fmt.Sprint("q", i), func(w words) { w.GroupByKey().Count("counts") })))
		}
		for i := range jobs {
			f.wantCount(r, fmt.Sprint("q", i), "tea", 1)
		}
	}
	f.eventually("the statuses of both nodes", func() (any, bool) {
		statuses, tasks, onB, processed := a.ClusterStatuses(f.ctx), 0, 0, int64(0)
		for _, s := range statuses {
			tasks, onB, processed = tasks+s.Tasks, onB+s.Nodes["b"].Tasks, processed+s.Processed
		}
		return statuses, tasks == jobs && onB > 0 && onB < jobs && processed == jobs
	})
}

func TestFailingJobRetriesAloneAndShowsItsReason(t *testing.T) {
	for place, hint := range map[string]string{"operator": "CREATE OR REPLACE", "session": "bug"} {
		t.Run(place, func(t *testing.T) {
			f := newFixture(t)
			var isFixed atomic.Bool
			pass := func(at string) bool {
				if at == place && !isFixed.Load() {
					panic("broken")
				}
				return true
			}
			bad := f.job("bad", func(w words) {
				copyWords(w.Filter(func(_, _ string) bool { return pass("operator") }))
			})
			bad.Admit = func(context.Context) error {
				pass("session")
				return nil
			}
			f.broker.Produce("words", "tea")
			r := f.open("a")
			must.OK(f.T, errors.Join(r.Start(bad), r.Start(f.job("good", countWords))))
			status := f.awaitState(r, "bad", runner.Failing)
			if !strings.Contains(status.Error, "broken") || !strings.Contains(status.Hint, hint) {
				t.Errorf("the status is %+v", status)
			}
			f.wantCount(r, "good", "tea", 1)
			isFixed.Store(true)
			f.broker.WantRecords("out", "tea")
		})
	}
}

func TestOutputBeginsWhereADiscardingRunHasEnded(t *testing.T) {
	f := newFixture(t)
	f.broker.Produce("words", "a", "b", "c")
	r, job := f.open("a"), f.job("q", copyWords)
	job.EndOffsets, job.Redirect = map[string]map[int32]int64{"words": {0: 2}}, map[string]string{"out": ""}
	must.OK(f.T, r.Start(job))
	f.awaitLag("q", "words", 1)
	r.Stop("q")
	must.OK(f.T, r.Start(f.job("q", copyWords)))
	f.broker.WantRecords("out", "c")
}

func TestSkippedRowsAreCounted(t *testing.T) {
	f := newFixture(t)
	f.broker.Produce("words", "", "without key", "without key")
	r, job := f.open("a"), f.job("q", func(w words) {
		w.Filter(func(_, word string) bool { return word[0] > 0 }).GroupByKey().Count("counts")
	})
	job.Task.OnError.Continue = true
	must.OK(f.T, r.Start(job))
	f.awaitLag("q", "words", 0)
	s := f.awaitState(r, "q", runner.Running)
	if s.Processed != 3 || s.Failed != 1 || s.Dropped != 2 || !strings.Contains(s.LastRowError, "offset 0") {
		t.Errorf("the status is %+v", s)
	}
}

func TestDeleteWaitsForOtherNodesAndKeepsOtherJobs(t *testing.T) {
	f := newFixture(t)
	f.broker.Produce("words", "tea")
	a, b := f.open("a"), f.open("b")
	for _, id := range []string{"q", "q-2"} {
		must.OK(f.T, a.Start(f.job(id, countWords)))
		f.wantCount(a, id, "tea", 1)
	}
	briefly, cancel := context.WithTimeout(f.ctx, 100*time.Millisecond)
	defer cancel()
	if err := b.Delete(briefly, "q"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("deleting a running job returned %v", err)
	}
	must.OK(f.T, errors.Join(a.Delete(f.ctx, "q"), b.Delete(f.ctx, "q")))
	admin := kadm.NewClient(f.broker.Client(kgo.MetadataMinAge(10 * time.Millisecond)))
	f.eventually("the cleanup", func() (any, bool) {
		topics, _ := admin.ListTopics(f.ctx)
		groups, _ := admin.ListGroups(f.ctx)
		got := fmt.Sprint(groups.Groups(), topics.Names())
		return got, got == "[q-2] [out q-2-by-word-repartition q-2-counts-changelog words]"
	})
}

func TestStopInterruptsARecordThatFansOut(t *testing.T) {
	testtier.RequireFull(t)
	f := newFixture(t)
	f.broker.Produce("words", "tea")
	const copies = 300
	var seen atomic.Int64
	r := f.open("a")
	must.OK(f.T, r.Start(f.job("slow", func(w words) {
		repeat := func(_, _ string) iter.Seq[string] { return slices.Values(make([]string, copies)) }
		streams.FlatMap(w, repeat).ForEach(func(_, _ string) error {
			seen.Add(1)
			time.Sleep(100 * time.Millisecond) // This stands for a costly expression.
			return nil
		})
	})))
	f.eventually("the first copy", func() (any, bool) { return seen.Load(), seen.Load() > 0 })
	r.Stop("slow")
	if seen.Load() == copies {
		t.Error("Stop has waited for the whole record")
	}
}
