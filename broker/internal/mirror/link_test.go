package mirror

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func TestLinkCopiesOrHaltsEachPartition(t *testing.T) {
	tests := map[string]struct {
		local, source       string
		start, end, skipped int64
		halt                mirrortag.Halt
	}{
		"new":           {"", "a b | c", 2, 3, 0, ""},
		"behind":        {"a b", "a | b c", 1, 3, 0, ""},
		"just-in-time":  {"a", "a | b", 1, 2, 0, ""},
		"too-late":      {"a", "a b c | d", 3, 4, 2, ""},
		"harmless-hole": {"a b", "a b _ c", 0, 4, 0, ""},
		"erased-key":    {"a b", "_ b _ c", 0, 2, 0, mirrortag.MissedDeletes},
		"lost":          {"a b", "a", 0, 2, 0, mirrortag.Diverged},
		"recreated":     {"a", "a b", 0, 1, 0, mirrortag.Recreated},
		"deleted":       {"a", "a b", 0, 1, 0, mirrortag.Deleted},
	}
	withCluster(t, func(t *testing.T, c *cluster) {
		for name, test := range tests {
			c.addPair(name, test.local, test.source)
		}
		c.source.topics["recreated"].id[15] = 1
		delete(c.source.topics, "deleted")
		for _, state := range []mirrortag.State{mirrortag.Frozen, mirrortag.Stopped, mirrortag.Truncating} {
			c.addTopic("a-"+string(state), state, "")
			c.source.put("a-"+string(state), "a")
		}
		c.copyFor(4)
		for name, test := range tests {
			p := c.statusOf(name)
			expect(t, name+" "+p.Error, []any{p.Start, p.End, p.Skipped, p.Halt, p.Lag == mirrortag.Lag{}},
				[]any{test.start, test.end, test.skipped, test.halt, test.halt == ""})
			expect(t, name+" is stored", c.image().MirrorDetails(name).Partitions[0].Halt, test.halt)
			expect(t, name+" has a gap", p.SkippedAtMs != 0, test.skipped > 0)
		}
		expect(t, "partitions", len(*c.east.partitions.Load()), len(tests)+1)
		s := c.Stats()[0]
		expect(t, "stats", []any{s.Copying, s.Halted, s.Unknown, s.Paused, s.Skipped, len(s.Lags)}, "[5 4 0 2 2 5]")
		c.source.put("lost", "a b c | d")
		c.apply(election("lost", c.opts.NodeID))
		c.east.partitions.Store(&partitions{})
		expect(t, "the halt before the new leader runs", c.statusOf("lost").Halt, mirrortag.Diverged)
		c.copyFor(1)
		p := c.statusOf("lost")
		expect(t, "after the source has deleted the evidence", []any{p.End, p.Skipped, p.Halt}, "[2 0 diverged]")
	})
}

// A status takes the partition's lock, so the lookup must not hold it.
func TestCopyWaitsForTheEpochsInAHoleWithoutBlockingTheStatus(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		r, _ := c.addPair("a", "", "a _ @failover _ b")
		onResponse(c.source, func(resp *kmsg.FetchResponse) {
			for _, topic := range resp.Topics {
				batches := &topic.Partitions[0].RecordBatches
				*batches = append(*batches, 0) // The response ends within a batch.
			}
		})
		isMute, shorten := true, c.source.alter
		c.source.alter = func(resp kmsg.Response) kmsg.Response {
			if isMute && resp.Key() == int16(kmsg.OffsetForLeaderEpoch) {
				return nil
			}
			return shorten(resp)
		}
		c.copyFor(4)
		expect(t, "end while the source is silent", r.Log().LogEndOffset(), 0)
		expect(t, "status while the source is silent", c.statusOf("a").Error, "the source does not respond")
		c.source.edit(func() { isMute = false })
		c.copyFor(int(sourceTimeout.Seconds()) + 4)
		expect(t, "end", c.statusOf("a").End, 4)
		expect(t, "start of the failover's epoch", r.Log().Epochs()[1].StartOffset, 2)
	})
}

func TestCopyBeginsTheEpochsAroundAFailoverWhereItsSourceDoes(t *testing.T) {
	tests := map[string]struct{ local, source string }{
		"no-hole":           {"a", "a @failover b"},
		"hole-after":        {"a", "a @failover _ _ b"},
		"hole-before":       {"", "a _ _ @failover b"},
		"hole-around":       {"", "a _ @failover _ b"},
		"hole-at-the-start": {"", "_ @failover _ b"},
		"elections":         {"", "a @4 _ @failover _ _ @6 _ @7 b"},
		"two-failovers":     {"", "a _ @failover _ _ @failover _ b"},
	}
	withCluster(t, func(t *testing.T, c *cluster) {
		logs := map[string]*storage.Log{}
		for name, test := range tests {
			r, _ := c.addPair(name, test.local, test.source)
			logs[name] = r.Log()
		}
		c.copyFor(4)
		for name, log := range logs {
			var epochs []int32
			for offset := range log.LogEndOffset() {
				epoch, _ := log.EpochForOffset(offset)
				epochs = append(epochs, int32(epoch))
			}
			expect(t, name, epochs, c.source.topics[name].epochs)
		}
	})
}

func TestGapIsSkippedOnlyAfterItHasBeenRecorded(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "a", "a b | c")
		c.addPair("empty", "", "")
		c.failController(errOmitted)
		c.copyFor(0)
		expect(t, "end without a controller", c.statusOf("a").End, 1)
		c.failController(nil)
		c.copyFor(1)
		expect(t, "end", c.statusOf("a").End, 3)
		expect(t, "begun", c.image().MirrorDetails("empty").Partitions[0].HasBegun, true)

		c.source.put("empty", "a | b")
		c.apply(election("empty", c.opts.NodeID))
		c.east.partitions.Store(&partitions{})
		c.copyFor(2)
		expect(t, "skipped by the next leader", c.statusOf("empty").Skipped, 1)
		expect(t, "begun with records", c.image().MirrorDetails("empty").Partitions[0].HasBegun, false)
	})
}

func TestLinkFollowsElectionsButNoOtherCluster(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "", "a")
		c.copyFor(0)
		c.source.edit(func() { c.source.brokers = []int32{1, 2} })
		c.source.put("a", "a @4 b")
		c.copyFor(2)
		expect(t, "after an election in the source", c.statusOf("a").End, 2)
		expect(t, "workers", slices.Collect(maps.Keys(c.east.workers)), "[{leader:1 lane:0}]")
		c.apply(election("a", c.opts.NodeID))
		c.source.put("a", "a @4 b c")
		c.copyFor(1)
		expect(t, "after a local election", c.statusOf("a").End, 3)
		c.source.edit(func() { c.source.clusterID = "restored" })
		c.source.put("a", "a @4 b c @5 d")
		c.copyFor(2)
		expect(t, "another cluster", []any{c.statusOf("a").End, c.statusOf("a").Halt}, "[3 other-cluster]")
		expect(t, "workers of a halted mirror", len(c.east.workers), 0)
	})
}

func TestNewPeriodOfMirroringForgetsThePartitionsState(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		r := c.addTopic("a", mirrortag.Mirroring, "")
		first := c.east.updatePartitions()[0].partition
		first.fail(halt(mirrortag.Diverged, "lost"))
		enter := func(state mirrortag.State) {
			c.setState("a", &metadata.MirrorDetails{Emptied: []int32{0}}, func(t *metadata.MirroredTopic) {
				t.State = state
				t.SinceMs++
			})
		}
		enter(mirrortag.Frozen)
		expect(t, "copied while frozen", len(c.east.updatePartitions()), 0)
		expect(t, "halt while frozen", []any{c.statusOf("a").Halt, c.statusOf("a").Error}, "[diverged lost]")
		enter(mirrortag.Mirroring)
		c.east.storeDurable(t.Context(), []ledPartition{{partition: first, epoch: clusterEpoch + 2}})
		expect(t, "halt in the next period", c.statusOf("a").Halt, "")
		c.east.updatePartitions()
		next := (*c.east.partitions.Load())[r]
		expect(t, "next period", []any{next.durable.Halt, next.emptyAt.UnixMilli()}, []any{"", 3})
	})
}

func TestLeaderIsLookedUpOrConfirmedWhenItsEvidenceIsOld(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newTask(t, nil).replica
		ago := func(d time.Duration) time.Time { return time.Now().Add(-d) }
		for name, test := range map[string]struct {
			change func(*task)
			want   string
		}{
			"an old confirmation": {func(*task) {}, "confirm"},
			"a new confirmation":  {func(t *task) { t.isLeader.AtMs++ }, "keep"},
			"an old lookup":       {func(t *task) { t.locatedAt = ago(lookupInterval + 1) }, "look up"},
			"a doubt":             {func(t *task) { t.needsLookup = true }, "look up"},
			"a failure":           {func(t *task) { t.isCopying = false }, "look up"},
			"a local election":    {func(t *task) { t.epoch-- }, "look up"},
			"a former definition": {func(t *task) { t.worker.link = new(link) }, "look up"},
			"a silent source":     {func(t *task) { t.worker.waitingSinceMs.Store(1) }, "look up"},
		} {
			l := new(link)
			p := &partition{
				replica: r, isCopying: true, locatedAt: ago(lookupInterval), isLeader: verdict.Prove(ago(linkInterval)),
			}
			p.task = &task{partition: p, worker: &worker{link: l}, epoch: localEpoch}
			test.change(p.task)
			got := "keep"
			if question, isSettled := (ledPartition{partition: p, epoch: localEpoch}).maintain(l); !isSettled {
				got = "look up"
			} else if question != nil {
				got = "confirm"
			}
			expect(t, name, got, test.want)
		}
	})
}

func TestFailedLookupEndsOnlyATaskThatIsKnownToBeOutdated(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "", "")
		p := c.east.updatePartitions()[0]
		ours, former := &worker{link: c.east}, &worker{link: new(link)}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		c.source.mute(kmsg.Metadata)
		for name, test := range map[string]struct {
			task                              *task
			outlastsTimeout, outlastsOldRoute bool
		}{
			"no task":             {nil, false, false},
			"the refuted route":   {&task{p.partition, ours, p.epoch, route{}}, true, false},
			"another route":       {&task{p.partition, ours, p.epoch, route{epoch: 1}}, true, true},
			"a former epoch":      {&task{p.partition, ours, p.epoch - 1, route{}}, false, false},
			"a former definition": {&task{p.partition, former, p.epoch, route{epoch: 1}}, false, false},
		} {
			p.task = test.task
			c.east.locate(canceled, []ledPartition{p}, nil)
			expect(t, name+" after a timeout", p.task != nil, test.outlastsTimeout)
			p.task = test.task
			c.east.route(canceled, p, &probe{isLeader: verdict.Disprove(time.Now(), "fenced")})
			expect(t, name+" after a refuted route", p.task != nil, test.outlastsOldRoute)
		}
	})
}

func TestLeaderDoesNotOutrunItsFollowers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		r, _ := c.addPair("a", "", "a b c d")
		c.source.hasShortFetches = true
		c.addBroker(silentBroker, true)
		change := election("a", c.opts.NodeID)
		change.Replicas = []kafka.NodeID{c.opts.NodeID, silentBroker}
		change.ISR = change.Replicas
		change.Directories = make([]kafka.UUID, 2)
		c.apply(change)
		c.copyFor(0)
		expect(t, "end", r.Log().LogEndOffset(), 2)
		c.source.put("a", "a b c d e")
		c.copyFor(2)
		expect(t, "end during the pause", r.Log().LogEndOffset(), 2)
		expect(t, "lag during the pause", c.statusOf("a").Lag.Records, 5)
		expectError(t, "unreplicated records", errorOf(readLocal(r, 0, 1)), errNotReadable)
		r.Log().SetHighWatermark(1)
		c.copyFor(1)
		expect(t, "end after one record is replicated", r.Log().LogEndOffset(), 3)
	})
}

func TestThrottleDelaysTheRecordsButNotTheLag(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.define(func(m *metadata.Mirror) { m.Spec.ThrottleBytesPerSecond = 20 }) // A batch takes 3.5 s.
		c.addPair("a", "", "a")
		c.copyFor(0)
		c.source.put("a", "a b c")
		c.copyFor(2)
		expect(t, "end and lag", []any{c.statusOf("a").End, c.statusOf("a").Lag.Records}, "[1 2]")
		c.copyFor(2)
		expect(t, "later end", c.statusOf("a").End, 3)
	})
}

// newIdleWorker returns a worker that has compared the partitions, and that fetches only when the test tells it to.
func (c *cluster) newIdleWorker() *worker {
	source := must.Get(c.east.source.describe(c.t.Context(), nil))(c.t)
	w := newWorker(c.east, workerID{})
	var tasks []*task
	for _, p := range c.east.updatePartitions() {
		p.task = &task{p.partition, w, p.epoch, source.topics[p.tp.Topic].partitions[0]}
		tasks = append(tasks, p.task)
	}
	w.replaceTasks(tasks)
	w.compareDue(c.t.Context())
	return w
}

func TestOnlyAnAppliedResponseShowsThatTheLogIsCurrent(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		r, _ := c.addPair("a", "", "a")
		w := c.newIdleWorker()
		began := time.Now().UnixMilli()
		fetch := func(name string, wantMs int64, failed int) {
			t.Helper()
			next, _ := w.core.Next(time.Now())
			w.fetch(t.Context(), &next, fetchWait)
			expect(t, name, []any{w.currentAtMs.Load() - began, len(w.failed)}, []any{wantMs, failed})
		}
		fetch("records", 0, 0)
		expect(t, "a read at the end", len(must.Get(readLocal(r, 1, 1))(t).RecordBatches), 0)
		fetch("a full wait", 500, 0)
		onResponse(c.source, func(r *kmsg.FetchResponse) { r.ThrottleMillis = 1 })
		fetch("a quota with partitions", 1000, 0)
		onResponse(c.source, func(r *kmsg.FetchResponse) { r.Topics = nil })
		fetch("no changes", 1500, 0)
		onResponse(c.source, func(r *kmsg.FetchResponse) {
			r.Topics = nil
			r.ThrottleMillis = 1
		})
		fetch("a quota", 1500, 0)
		c.source.put("a", "a b")
		onResponse(c.source, func(r *kmsg.FetchResponse) { r.Topics = nil })
		fetch("an early response without records", 2000, 0)
		onResponse(c.source, func(r *kmsg.FetchResponse) { r.ErrorCode = kerr.FetchSessionIDNotFound.Code })
		fetch("an error", 2000, 1)
	})
}

func TestFailingPartitionIsComparedLessAndLessOften(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "a b", "a")
		w := c.newIdleWorker()
		var wait time.Duration
		for range 10 {
			time.Sleep(wait)
			wait = w.compareDue(t.Context())
		}
		if wait < retryPolicy.Max/2 || wait > 2*retryPolicy.Max {
			t.Errorf("the next comparison is in %v", wait)
		}
	})
}

func TestFetchNamesOnlyWhatTheSourceKnows(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		_, source := c.addPair("a", "@0 a", "@0 a")
		request := func() []any {
			w := c.newIdleWorker()
			next, _ := w.core.Next(time.Now())
			req := w.newRequest(&next, 0)
			return []any{req.Version > lastFetchByName, req.Topics[0].Partitions[0].LastFetchedEpoch}
		}
		expect(t, "topic IDs and epochs", request(), "[true 0]")
		source.id = kafka.UUID{}
		source.epoch = -1
		expect(t, "an old source", request(), "[false -1]")
	})
}
