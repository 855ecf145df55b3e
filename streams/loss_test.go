package streams_test

import (
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	cluster "moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/streams/task"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

const skippedMetric = "moldau_streams_skipped_records_total"

// inVirtualTime is like withLossyBroker, and also provides the configuration for an instance.
func inVirtualTime(t *testing.T, test func(lossyBroker, streams.Config), topics ...string) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := lossyBroker{moldautest.Start(t, moldautest.WithVirtualNetwork(),
			moldautest.WithLogger(slog.New(slog.DiscardHandler)), moldautest.WithConfig(fastGroups...),
			moldautest.WithConfig("log.flush.interval.messages=1", "group.streams.heartbeat.interval.ms=1000")), t}
		for _, topic := range topics {
			b.CreateTopic(topic, 1)
		}
		test(b, streams.Config{ClientOptions: []kgo.Opt{kgo.Dialer(b.DialContext)}})
	})
}

// increment runs an instance until the output has the given values.
func (b lossyBroker) increment(config streams.Config, want ...string) *running {
	b.t.Helper()
	r := start(b.t, b.Broker, incrementing(strconv.Atoi), config)
	b.WantRecords("out", want...)
	r.stop()
	return r
}

// secondElection describes two unclean elections. The first log has the records 1 to 4. An application reads the second
// log, which has lost the records 2 to 4, and has one new record in each of its leader epochs.
type secondElection struct {
	epochs int
	// returns brings the first log back. Otherwise the third log has only the record 1.
	returns bool
	// hasOwnEpoch puts the records 2 to 4 into a leader epoch of their own.
	hasOwnEpoch bool
}

// run returns a broker with the third log.
func (e secondElection) run(t *testing.T) lossyBroker {
	t.Parallel()
	store := t.TempDir()
	b := startLossyBroker(t, withStore(store)...)
	b.CreateTopic("events", 1)
	b.CreateTopic("out", 1)
	b.Produce("events", "1")
	short := b.backUp()
	third := short
	if e.hasOwnEpoch {
		b.Restart()
	}
	if e.returns {
		b.Produce("events", "2", "3", "4")
		third = b.backUp()
	}

	b = b.restorePoint(store, short)
	output := []string{"2"}
	for i := range e.epochs {
		if i > 0 {
			b.Restart()
		}
		b.Produce("events", "10")
		output = append(output, "11")
	}
	b.increment(streams.Config{}, output...)
	offsets := b.committed()

	b = b.restorePoint(store, third)
	must.OK(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "app", offsets))
	return b
}

func TestInputThatLosesAWholeEpochIsReadFromTheFork(t *testing.T) {
	b := secondElection{epochs: 1}.run(t)
	b.Produce("events", "2", "3", "4")
	if r := b.increment(streams.Config{}, "3", "4", "5"); !r.hasLogged("partition=events-0 offset=1 records=1") {
		t.Error("the log does not report the lost record")
	}
}

func TestTaskStopsIfItMayHaveProcessedTheRecordsOfAReturningLog(t *testing.T) {
	for name, election := range map[string]secondElection{
		"longer epoch": {epochs: 1, returns: true},
		"other epoch":  {epochs: 1, returns: true, hasOwnEpoch: true},
		"unknown fork": {epochs: 2, returns: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := election.run(t)
			start(t, b.Broker, incrementing(strconv.Atoi), streams.Config{}).wantFailure("events-0 has lost records")
		})
	}
}

// A replica that copies a compacted log has no trace of an epoch whose records are all gone. The test uses an epoch
// without records in its place.
func TestMissingEpochIsNoLossIfCompactionExplainsIt(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		t := b.t
		b.CreateTopic("events", 1, "cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0")
		produce(t, b.Broker, record("events", "a", "1"), record("events", "b", "2"))
		b.increment(config, "2", "3")
		b.Restart()
		b.Restart()
		produce(t, b.Broker, record("events", "b", "3"))

		// Pretend that the task has read the second record in epoch 1.
		offsets := b.committed()
		committed := offsets["events"][0]
		offset, marks := task.Offset{Next: committed.At, Metadata: committed.Metadata}.CutMarks()
		i := slices.IndexFunc(marks, func(m task.Mark) bool { return m.HasName("events") && m.Offset == 2 })
		if i < 0 {
			t.Fatalf("the marks %v lack offset 2 of the input", marks)
		}
		mark := marks[i]
		mark.Epoch = 1
		committed.Metadata = offset.WithMarks(mark).Metadata
		offsets["events"][0] = committed
		must.OK(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "app", offsets))
		// A record of an earlier epoch has replaced the one that was read.
		start(t, b.Broker, incrementing(strconv.Atoi), config).wantFailure("events-0 has lost records")

		time.Sleep(time.Minute) // The next record starts a segment, and the broker compacts the others in virtual time.
		produce(t, b.Broker, record("events", "c", "4"))
		time.Sleep(time.Minute)
		if b.increment(config, "2", "3", "4", "5").hasLogged("has lost records") {
			t.Error("compacted offsets count as lost")
		}
	}, "out")
}

func TestTaskStopsIfLostRecordsReturnBeforeItHasReadOthers(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	b := startLossyBroker(t, withStore(store)...)
	b.CreateTopic("events", 1)
	b.CreateTopic("out", 1)
	b.Produce("events", "1")
	short := b.backUp()
	b.Produce("events", "2", "3")
	b.increment(streams.Config{}, "2", "3", "4")
	long := b.backUp()
	elect := func(point string) {
		offsets := b.committed()
		b = b.restorePoint(store, point)
		must.OK(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "app", offsets))
	}

	elect(short)
	r := start(t, b.Broker, incrementing(strconv.Atoi), streams.Config{})
	must.Eventually(t, "the task commits the fork", func() bool { return b.committed()["events"][0].At == 1 })
	r.stop()

	// A restore also brings back the offsets, so the records that return with it are not processed again.
	fork := b.backUp()
	continueAt := func(point string, want ...string) {
		b = b.restorePoint(store, point)
		b.Produce("events", "20")
		b.increment(streams.Config{}, want...)
	}
	continueAt(long, "2", "3", "4", "21")
	continueAt(fork, "21")
	b = b.restorePoint(store, fork)

	elect(long)
	for range 2 {
		start(t, b.Broker, incrementing(strconv.Atoi), streams.Config{}).wantFailure("3 have reappeared")
	}
	b.resetOffsets(cluster.ToLatest{}, "events")
	b.Produce("events", "10")
	b.increment(streams.Config{}, "2", "3", "4", "11")
}

func TestCleanElectionsAreNoLoss(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		var want []string
		for range 3 {
			b.Restart() // This leader epoch gets no records.
			b.Restart()
			b.Produce("events", "1")
			want = append(want, "2")
			b.Restart()
			if r := b.increment(config, want...); r.hasLogged("lost") {
				b.t.Fatal("the log reports a loss")
			}
		}
	}, "events", "out")
}

func TestLostOutputIsReported(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		wantReport := func(r *running) {
			must.Eventually(b.t, "the loss is counted", func() bool { return r.metric(skippedMetric) > 0 })
			if !r.hasLogged("out-0 has lost records") {
				b.t.Error("the log does not name the partition")
			}
		}
		b.stopSyncing("out")
		b.Produce("events", "1")
		b.increment(config, "2")
		b.losePower()
		b.Produce("out", "a", "b", "c")
		r := start(b.t, b.Broker, incrementing(strconv.Atoi), config)
		wantReport(r)
		r.stop()

		// The next instance reports only the loss that happens while it runs.
		r = start(b.t, b.Broker, incrementing(strconv.Atoi), config)
		b.Produce("events", "2")
		b.WantRecords("out", "a", "b", "c", "3")
		if r.hasLogged("lost") {
			b.t.Error("the loss was reported twice")
		}
		b.losePower()
		time.Sleep(30 * time.Second) // The instance refreshes its metadata in virtual time.
		wantReport(r)
	}, "events", "out")
}

// inEachPartition returns records for "events" whose keys belong to each partition of a topic, in that order.
func inEachPartition(partitions int) []*kgo.Record {
	records := make([]*kgo.Record, partitions)
	for i := 0; slices.Contains(records, nil); i++ {
		r := record("events", strconv.Itoa(i), "1")
		records[kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(r, partitions)] = r
	}
	return records
}

func TestRestartedTaskChecksEachPartitionOfAWideOutput(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		const partitions = 100
		b.CreateTopic("out", partitions)
		run := func(results int) {
			produce(b.t, b.Broker, inEachPartition(partitions)...)
			r := start(b.t, b.Broker, incrementing(strconv.Atoi), config)
			b.Records("out", results)
			r.stop()
			if r.hasLogged("lost") {
				b.t.Fatal("the log reports a loss")
			}
		}
		run(partitions)
		b.stopSyncing("out") // Each partition has a clean election.
		run(2 * partitions)
		b.losePower()
		r := start(b.t, b.Broker, incrementing(strconv.Atoi), config)
		time.Sleep(5 * time.Second) // The task starts in virtual time.
		for i := range partitions {
			if !r.hasLogged("out-" + strconv.Itoa(i) + " has lost records") {
				b.t.Fatalf("the log does not name partition %d", i)
			}
		}
	}, "events")
}

const repartition = "app-moved-repartition"

func newCounterOfValues() counter {
	t := streams.New("app")
	events := streams.From[string, string](t, "events")
	counts := streams.GroupBy(events, "moved", func(_, value string) string { return value }).Count("counts")
	counts.To("counts")
	return counter{t, events, counts}
}

func TestRestoreOfAnEmptiedRepartitionTopicIsNoLoss(t *testing.T) {
	t.Parallel()
	store, c := t.TempDir(), newCounterOfValues()
	b := startLossyBroker(t, withStore(store)...)
	b.CreateTopic("events", 1)
	c.countAndStop(b, streams.Config{}, "x", 1)
	admin := kadm.NewClient(b.Client())
	processed := kadm.Offsets{repartition: b.committed()[repartition]}
	must.OK(t, must.Get(admin.DeleteRecords(t.Context(), processed))(t).Error())
	b.backUp()
	c.countAndStop(b, streams.Config{}, "x", 2)
	b = b.restore(store)
	r := start(t, b.Broker, c.Topology, streams.Config{})
	c.count(b, r, "x", 2)
	if r.hasLogged("lost") {
		t.Error("the log reports a loss")
	}
}

func TestTaskStopsIfItsRepartitionTopicHasLostRecords(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		c := newCounterOfValues()
		c.countAndStop(b, config, "x", 1)
		b.stopSyncing(repartition)
		c.countAndStop(b, config, "x", 2)
		b.losePower()
		start(b.t, b.Broker, c.Topology, config).wantFailure(repartition + "-0 has lost records")
		config.AllowStateLoss = true
		c.countAndStop(b, config, "x", 3)
	}, "events")
}

// moving returns a topology without state that copies "events" to "out" through a repartition topic.
func moving(partitions int32) *streams.Topology {
	t := streams.New("app")
	options := streams.RepartitionOptions[string, string]{Partitions: partitions}
	sameKey := func(key, _ string) string { return key }
	streams.Repartition(streams.From[string, string](t, "events"), "moved", sameKey, options).To("out")
	return t
}

func TestLossInAWideRepartitionTopicKeepsTheTaskStopped(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		const partitions = 20 // If 64 logs need a sync at once, the broker syncs its whole disk.
		records := inEachPartition(partitions)
		r := start(b.t, b.Broker, moving(partitions), config)
		produce(b.t, b.Broker, record("events", "a", "x"))
		b.Records("out", 1)
		r.stop()
		everyThird := []kadm.AlterConfig{{Name: "flush.messages", Value: new("3")}}
		must.Get(kadm.NewClient(b.Client()).AlterTopicConfigs(b.t.Context(), everyThird, repartition))(b.t)
		b.Restart()
		r = start(b.t, b.Broker, moving(partitions), config)
		produce(b.t, b.Broker, records[0])
		b.Records("out", 2)

		// The other partitions have newer records, which are synced.
		var others []*kgo.Record
		for _, other := range slices.Repeat(records[1:], 3) {
			others = append(others, new(*other))
		}
		produce(b.t, b.Broker, others...)
		b.Records("out", 2+len(others))
		// The writer must notice the loss first, because a reader that notices it ends the session.
		fetches := b.Inject(moldautest.Fault{ClientID: "app", Error: "NOT_LEADER_OR_FOLLOWER"}, "Fetch")
		b.losePower()
		time.Sleep(30 * time.Second) // The instance refreshes its metadata in virtual time.
		r.wantFailure(repartition + "-0 has lost records")
		fetches.Remove()
		for range 2 {
			start(b.t, b.Broker, moving(partitions), config).wantFailure(repartition + "-0 has lost records")
		}
	}, "events", "out")
}

func TestTaskStopsIfItsRepartitionTopicWasDeleted(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		run := func(results int) {
			r := start(b.t, b.Broker, moving(1), config)
			produce(b.t, b.Broker, record("events", "a", "x"))
			b.Records("out", results)
			r.stop()
		}
		run(1)
		must.Get(kadm.NewClient(b.Client()).DeleteTopic(b.t.Context(), repartition))(b.t)
		start(b.t, b.Broker, moving(1), config).wantFailure(repartition + " was re-created")
		config.AllowStateLoss = true
		run(2)
		config.AllowStateLoss = false
		run(3)
	}, "events", "out")
}

func TestApplicationThatHasOnlyWaitedForItsInputNeedsNoGroup(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		wait := func() *running {
			r := start(b.t, b.Broker, incrementing(strconv.Atoi), config)
			time.Sleep(5 * time.Second) // The instance joins in virtual time.
			return r
		}
		deleteGroup := func() { must.Get(kadm.NewClient(b.Client()).DeleteGroup(b.t.Context(), "app"))(b.t) }
		wait().stop()
		deleteGroup()
		r := wait()
		b.CreateTopic("events", 1)
		b.Produce("events", "1")
		b.WantRecords("out", "2")
		r.stop()
		deleteGroup()
		start(b.t, b.Broker, incrementing(strconv.Atoi), config).wantFailure("no committed offsets")
	}, "out")
}

func TestApplicationWithoutStateStaysStoppedAfterItsOffsetsAreLost(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		b.Produce("events", "1")
		b.increment(config, "2")
		must.Get(kadm.NewClient(b.Client()).DeleteGroup(b.t.Context(), "app"))(b.t)
		for range 2 {
			start(b.t, b.Broker, incrementing(strconv.Atoi), config).wantFailure("no committed offsets")
		}
		config.AllowStateLoss = true
		b.increment(config, "2", "2")
	}, "events", "out")
}

func TestStartAtEndSkipsNothingAfterTheFirstStart(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		config.StartAtEnd = true
		b.Produce("events", "1")
		failures := b.Inject(moldautest.Fault{Error: "GROUP_AUTHORIZATION_FAILED"}, "TxnOffsetCommit")
		start(b.t, b.Broker, incrementing(strconv.Atoi), config).wantFailure("GROUP_AUTHORIZATION_FAILED")
		failures.Remove()
		b.Produce("events", "2")
		b.increment(config, "3")

		b.recreate("events")
		produce(b.t, b.Broker, record("events", "a", "10"))
		b.increment(config, "3", "11")

		must.Get(kadm.NewClient(b.Client()).UpdatePartitions(b.t.Context(), 2, "events"))(b.t)
		added := &kgo.Record{Topic: "events", Partition: 1, Value: []byte("20")}
		cl := b.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		must.OK(b.t, cl.ProduceSync(b.t.Context(), added).FirstErr())
		b.increment(config, "3", "11", "21")
	}, "events", "out")
}

func TestStoreMustNotReturnWithOutdatedEntries(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		allowing := config
		allowing.AllowStateLoss = true
		newCounter("counts").countAndStop(b, config, "a", 1)
		extended := newCounter("counts")
		extended.events.GroupByKey().Count("more")
		extended.countAndStop(b, config, "a", 2)
		newCounter("counts").countAndStop(b, allowing, "a", 3)

		_, err := tryStart(b.t, b.Broker, extended.Topology, config)
		wantError(b.t, err, "app-more-changelog remains from an earlier version")
		must.Get(kadm.NewClient(b.Client()).DeleteTopic(b.t.Context(), "app-more-changelog"))(b.t)
		extended.countAndStop(b, config, "a", 4)
	}, "events")
}

func TestWindowsThatTheBrokerMayHaveDeletedAreReported(t *testing.T) {
	for age, isReported := range map[time.Duration]bool{time.Hour: false, 72 * time.Hour: true} {
		t.Run(age.String(), func(t *testing.T) {
			inVirtualTime(t, func(b lossyBroker, config streams.Config) {
				topology, admin := streams.New("app"), kadm.NewClient(b.Client())
				countPerMinute(topology).To("out")
				run := func(results int) *running {
					produce(b.t, b.Broker, &kgo.Record{
						Topic: "in", Key: []byte("a"), Value: []byte("x"), Timestamp: time.Now().Add(-age),
					})
					r := start(b.t, b.Broker, topology, config)
					b.Records("out", results)
					r.stop()
					return r
				}
				run(1)
				ctx, policy := b.t.Context(), []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact,delete")}}
				must.Get(admin.AlterTopicConfigs(ctx, policy, changelog))(b.t)
				must.Get(admin.DeleteRecords(ctx, must.Get(admin.ListEndOffsets(ctx, changelog))(b.t).Offsets()))(b.t)
				if got := run(2).hasLogged("may lack open windows"); got != isReported {
					b.t.Errorf("the log reports missing windows: %v", got)
				}
			}, "in", "out")
		})
	}
}

func TestCommitsNeedNoMetadataRequests(t *testing.T) {
	inVirtualTime(t, func(b lossyBroker, config streams.Config) {
		const commits = 10
		c, producer := newCounter("counts"), b.Client()
		c.count(b, start(b.t, b.Broker, c.Topology, config), "a", 1)
		requests := b.Inject(moldautest.Fault{ClientID: "app"}, "Metadata")
		for range commits {
			must.OK(b.t, producer.ProduceSync(b.t.Context(), record("events", "a", "x")).FirstErr())
			time.Sleep(200 * time.Millisecond) // The client's metadata expires in virtual time.
		}
		b.Records("counts", 1+commits)
		if n := requests.Hits(); n >= commits/2 {
			b.t.Errorf("%d commits have caused %d Metadata requests", commits, n)
		}
	}, "events", "counts")
}
