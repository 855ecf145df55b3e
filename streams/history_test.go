package streams_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	cluster "moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/streams/planstore"
	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

const changelog = "app-counts-changelog"

// lossyBroker is a broker whose logs can lose records.
type lossyBroker struct {
	*moldautest.Broker
	t *testing.T
}

func startLossyBroker(t *testing.T, options ...moldautest.Option) lossyBroker {
	return lossyBroker{moldautest.Start(t, append(options, moldautest.WithLogger(slog.New(slog.DiscardHandler)),
		moldautest.WithConfig(fastGroups...))...), t}
}

// withStore makes a broker use the directory as its object store. The store is on the same file system as the logs.
func withStore(directory string, settings ...string) []moldautest.Option {
	return []moldautest.Option{
		moldautest.WithTempDir(), moldautest.WithConfig(append(settings, "moldau.store.url=file://"+directory)...),
	}
}

// withLossyBroker starts a broker that syncs every record until stopSyncing is called. Its topics have one partition.
func withLossyBroker(t *testing.T, topics ...string) lossyBroker {
	t.Parallel()
	b := startLossyBroker(t, moldautest.WithConfig("log.flush.interval.messages=1"))
	for _, topic := range topics {
		b.CreateTopic(topic, 1)
	}
	return b
}

// stopSyncing makes losePower remove the records that a topic receives from now on.
func (b lossyBroker) stopSyncing(topic string) {
	never := []kadm.AlterConfig{{Name: "flush.messages", Value: new("1000000")}}
	must.OK(b.t, must.Get(kadm.NewClient(b.Client()).AlterTopicConfigs(b.t.Context(), never, topic))(b.t)[0].Err)
	b.Restart()
}

// losePower has the same effect on a log as an unclean leader election.
func (b lossyBroker) losePower() {
	b.PowerFailure()
	b.Start()
}

// growChangelog appends more records to the changelog of a counter than any test loses.
func (b lossyBroker) growChangelog() {
	var records []*kgo.Record
	for _, key := range keys {
		records = append(records, record(changelog, "other "+key, "\x00\x00\x00\x00\x00\x00\x00\x01"))
	}
	produce(b.t, b.Broker, records...)
}

// backUp returns the ID of a new restore point.
func (b lossyBroker) backUp() (id string) {
	admin := cluster.New(b.Client(), cluster.Options{})
	must.Eventually(b.t, "a restore point is created", func() error {
		point, err := admin.CreateBackup(b.t.Context())
		id = point.ID
		return err
	})
	return id
}

// restore replaces the broker with one that has the newest restore point.
func (b lossyBroker) restore(store string) lossyBroker { return b.restorePoint(store, "latest") }

func (b lossyBroker) restorePoint(store, id string) lossyBroker {
	b.Stop()
	return startLossyBroker(b.t, withStore(store, "moldau.restore.point="+id, "moldau.restore.force=true")...)
}

func (b lossyBroker) recreate(topic string) {
	must.Get(kadm.NewClient(b.Client()).DeleteTopic(b.t.Context(), topic))(b.t)
	b.CreateTopic(topic, 1)
}

func (b lossyBroker) committed() kadm.Offsets {
	return must.Get(kadm.NewClient(b.Client()).FetchOffsets(kadm.RequireStable(b.t.Context()), "app"))(b.t).Offsets()
}

// resetOffsets does what 'moldau groups reset' does.
func (b lossyBroker) resetOffsets(target cluster.ResetTarget, topic string) {
	admin := cluster.New(b.Client(), cluster.Options{})
	request := cluster.ResetOffsetsRequest{Group: "app", Topics: map[string][]int32{topic: nil}, Target: target}
	must.OK(b.t, admin.ResetOffsets(b.t.Context(), must.Get(admin.PlanResetOffsets(b.t.Context(), request))(b.t)))
}

// count sends a record, and waits until its key has the given count.
func (c counter) count(b lossyBroker, r *running, key string, want int64) {
	b.t.Helper()
	produce(b.t, b.Broker, record("events", key, "x"))
	must.Eventually(b.t, fmt.Sprint(key, " has the count ", want), func() bool {
		got, _, err := c.counts.Get(b.t.Context(), r.Instance, key)
		if err != nil || got > want {
			b.t.Fatalf("%s has the count %d and the error %v, want %d", key, got, err, want)
		}
		return got == want
	})
}

// countAndStop runs an instance for one record.
func (c counter) countAndStop(b lossyBroker, config streams.Config, key string, want int64) {
	b.t.Helper()
	r := start(b.t, b.Broker, c.Topology, config)
	c.count(b, r, key, want)
	r.stop()
}

// wantFailure waits until the instance stops by itself.
func (r *running) wantFailure(text string) {
	r.t.Helper()
	stopped := make(chan error, 1)
	go func() { stopped <- r.Wait() }()
	must.Eventually(r.t, "the instance stops", func() bool { return len(stopped) > 0 })
	wantError(r.t, <-stopped, text)
}

func TestStateDirectoryIsRebuiltAfterEachRestore(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	b := startLossyBroker(t, withStore(store)...)
	c, config := newCounter("counts"), streams.Config{StateDir: t.TempDir()}
	b.CreateTopic("events", 1)
	c.countAndStop(b, config, "a", 1)
	b.backUp()
	c.countAndStop(b, config, "a", 2)
	for range 2 {
		b = b.restore(store)
		// Another instance writes the changelog beyond the offset in the state directory.
		other := start(t, b.Broker, c.Topology, streams.Config{})
		for _, key := range keys[1:8] {
			c.count(b, other, key, 1)
		}
		other.stop()
		r := start(t, b.Broker, c.Topology, config)
		if got, _, err := c.counts.Get(t.Context(), r.Instance, "a"); got != 1 || err != nil {
			t.Fatalf("got the count %d and the error %v, want the count at the restore point", got, err)
		}
		c.count(b, r, "a", 2)
		r.stop()
	}
}

func TestRunningInstanceFollowsARestoreAndStoresItsPlanAgain(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	b := startLossyBroker(t, withStore(store)...)
	b.CreateTopic("events", 1)
	newCounter("counts").countAndStop(b, streams.Config{}, "a", 1)
	b.backUp()
	var address atomic.Value
	address.Store(b.Addr())
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address.Load().(string))
	}
	c := newCounter("counts")
	streams.GroupBy(c.events, "by-value", func(_, value string) string { return value }).Count("values")
	r := start(t, b.Broker, c.Topology, streams.Config{ClientOptions: []kgo.Opt{kgo.Dialer(dial)}})
	c.count(b, r, "a", 2)

	b = b.restore(store)
	address.Store(b.Addr())
	c.count(b, r, "b", 1)
	c.count(b, r, "a", 2)
	if stored := must.Get(planstore.Read(t.Context(), b.Client(), "app"))(t); len(stored.Subtopologies) != 2 {
		t.Errorf("the cluster has the plan\n%v", stored)
	}
}

func TestStandbyForgetsTheRecordsThatItsChangelogHasLost(t *testing.T) {
	b, c := withLossyBroker(t, "events"), newCounter("counts")
	c.countAndStop(b, streams.Config{}, "a", 1)
	b.stopSyncing(changelog)
	config := streams.Config{StandbyReplicas: 1, AllowStateLoss: true}
	first := start(t, b.Broker, c.Topology, config)
	c.count(b, first, "a", 2)
	standby := start(t, b.Broker, c.Topology, config)
	must.Eventually(t, "the standby has both changes", func() bool { return standby.metric(restoredMetric) >= 2 })
	b.losePower()
	b.growChangelog()
	must.Eventually(t, "the standby starts over", func() bool { return standby.hasLogged("its changelog has lost") })
	first.stop()
	if got, _, err := c.counts.Get(t.Context(), standby.Instance, "a"); got != 1 || err != nil {
		t.Errorf("got the count %d and the error %v, want the count that the changelog has", got, err)
	}
}

func TestCheckpointWithoutLeaderEpochsIsContinued(t *testing.T) {
	b, c, config := withLossyBroker(t, "events"), newCounter("counts"), streams.Config{StateDir: t.TempDir()}
	c.countAndStop(b, config, "a", 1)
	db := must.Get(state.Open(config.StateDir,
		state.Options{Memory: 8 << 20, Logger: slog.New(slog.DiscardHandler)}))(t)
	store := db.NewBuffer().Open(state.ID{Application: "app", Name: "counts"})
	current := store.Checkpoint()
	must.OK(t, store.Commit(state.Checkpoint{TopicID: current.TopicID, Offsets: current.Offsets, Time: current.Time}))
	store.Close()
	must.OK(t, db.Close())
	b.Restart()
	// This run adds no record, so the next election removes the changelog's current epoch.
	r := start(t, b.Broker, c.Topology, config)
	_, _, err := c.counts.Get(t.Context(), r.Instance, "a")
	must.OK(t, err)
	r.stop()
	b.Restart()
	r = start(t, b.Broker, c.Topology, config)
	c.count(b, r, "a", 2)
	if got := r.metric(restoredMetric); got != 0 {
		t.Errorf("%v records were restored, want none", got)
	}
}

func TestGlobalTableForgetsTheRecordsThatItsTopicHasLost(t *testing.T) {
	b, config := withLossyBroker(t, "events", "names", "out"), streams.Config{StateDir: t.TempDir()}
	topology := streams.New("app")
	names := streams.GlobalTableFrom[string, string](topology, "names")
	streams.From[string, string](topology, "events").To("out")
	runWith := func(present, absent string) *running {
		r := start(t, b.Broker, topology, config)
		_, hasPresent, _ := names.Get(t.Context(), r.Instance, present)
		_, hasAbsent, _ := names.Get(t.Context(), r.Instance, absent)
		if !hasPresent || hasAbsent {
			t.Fatalf("the table has %s: %v, and %s: %v", present, hasPresent, absent, hasAbsent)
		}
		return r
	}
	b.stopSyncing("names")
	produce(t, b.Broker, record("names", "1", "Ann"))
	runWith("1", "2").stop()

	b.losePower()
	produce(t, b.Broker, record("names", "2", "Bob"), record("names", "3", "Cy"))
	r := runWith("2", "1")

	b.losePower()
	produce(t, b.Broker, record("names", "4", "Di"), record("names", "5", "Ed"), record("names", "6", "Flo"))
	r.wantFailure("must be loaded again")
	runWith("4", "2")
}

func TestTaskStaysStoppedAfterItsChangelogHasLostRecords(t *testing.T) {
	const problem = changelog + "-0 has lost records"
	b, c, config := withLossyBroker(t, "events"), newCounter("counts"), streams.Config{StateDir: t.TempDir()}
	c.countAndStop(b, config, "a", 1)
	b.stopSyncing(changelog)
	r := start(t, b.Broker, c.Topology, config)
	c.count(b, r, "a", 2)
	b.losePower()
	produce(t, b.Broker, record("events", "b", "x"))
	r.wantFailure(problem)

	// It makes no difference that the changelog has grown again, or that an instance has no local state.
	b.growChangelog()
	start(t, b.Broker, c.Topology, streams.Config{}).wantFailure(problem)

	b.resetOffsets(cluster.ShiftBy(0), "events")
	c.countAndStop(b, config, "a", 2)
}

func TestTaskStaysStoppedIfItsStateDoesNotMatchItsOffsets(t *testing.T) {
	t.Parallel()
	for problem, damage := range map[string]func(b lossyBroker, earlier kadm.Offsets){
		"no committed offsets": func(b lossyBroker, _ kadm.Offsets) {
			must.Get(kadm.NewClient(b.Client()).DeleteGroup(b.t.Context(), "app"))(b.t)
		},
		"offsets are older": func(b lossyBroker, earlier kadm.Offsets) {
			must.OK(b.t, kadm.NewClient(b.Client()).CommitAllOffsets(b.t.Context(), "app", earlier))
		},
		"was re-created": func(b lossyBroker, _ kadm.Offsets) { b.recreate(changelog) },
	} {
		t.Run(problem, func(t *testing.T) {
			b, c := withLossyBroker(t, "events"), newCounter("counts")
			c.countAndStop(b, streams.Config{}, "a", 1)
			earlier := b.committed()
			c.countAndStop(b, streams.Config{}, "a", 2)
			damage(b, earlier)
			start(t, b.Broker, c.Topology, streams.Config{}).wantFailure(problem)
			b.resetOffsets(cluster.ToLatest{}, "events")
			c.countAndStop(b, streams.Config{}, "b", 1)
		})
	}
}

func TestTaskStopsIfTheTopicOfItsTableHasLostRecords(t *testing.T) {
	b := withLossyBroker(t, "names", "out")
	topology := streams.New("app")
	streams.TableFrom[string, string](topology, "names").To("out")
	b.stopSyncing("names")
	produce(t, b.Broker, record("names", "1", "Ann"))
	r := start(t, b.Broker, topology, streams.Config{})
	b.WantRecords("out", "Ann")
	r.stop()
	b.losePower()
	produce(t, b.Broker, record("names", "2", "Bob"), record("names", "3", "Cy"))
	start(t, b.Broker, topology, streams.Config{}).wantFailure("names-0 has lost records")
}

func TestInputContinuesAtTheFirstOffsetThatWasWrittenAgain(t *testing.T) {
	b, config := withLossyBroker(t, "events", "out"), streams.Config{StateDir: t.TempDir()}
	b.Produce("events", "1")
	b.stopSyncing("events")
	b.Produce("events", "2", "3")
	r := start(t, b.Broker, incrementing(strconv.Atoi), config)
	b.WantRecords("out", "2", "3", "4")
	r.stop()

	b.losePower()
	b.Produce("events", "10", "11", "12")
	r = start(t, b.Broker, incrementing(strconv.Atoi), config)
	b.WantRecords("out", "2", "3", "4", "11", "12", "13")
	if !r.hasLogged("partition=events-0 offset=1 records=2") {
		t.Error("the log does not report the two lost records")
	}

	b.losePower()
	b.Produce("events", "20", "21", "22", "23")
	b.WantRecords("out", "2", "3", "4", "11", "12", "13", "21", "22", "23", "24")
}

// A running instance can commit such offsets just after the topic was created again.
func TestOffsetsOfADeletedTopicDoNotApplyToItsSuccessor(t *testing.T) {
	b := withLossyBroker(t, "events", "out")
	b.Produce("events", "1")
	r := start(t, b.Broker, incrementing(strconv.Atoi), streams.Config{})
	b.WantRecords("out", "2")
	r.stop()
	outdated := b.committed()
	b.recreate("events")
	b.Produce("events", "10", "11")
	must.OK(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "app", outdated))
	start(t, b.Broker, incrementing(strconv.Atoi), streams.Config{StartAtEnd: true})
	b.WantRecords("out", "2", "11", "12")
}

func TestMirroredOffsetsApplyToTheCopyOfTheirTopic(t *testing.T) {
	primary, standby := withLossyBroker(t, "events", "out"), startLossyBroker(t)
	primary.Produce("events", "1")
	r := start(t, primary.Broker, incrementing(strconv.Atoi), streams.Config{})
	primary.WantRecords("out", "2")
	r.stop()
	standby.CreateTopic("events", 1)
	standby.CreateTopic("out", 1)
	standby.Produce("events", "1", "10")
	must.OK(t, kadm.NewClient(standby.Client()).CommitAllOffsets(t.Context(), "app", primary.committed()))
	start(t, standby.Broker, incrementing(strconv.Atoi), streams.Config{})
	standby.WantRecords("out", "11")
}

// Release 0.2 commits the marks unchanged, even if a timer has changed a store.
func TestMarksInMetadataThatAnotherProgramHasRewrittenAreOutdated(t *testing.T) {
	b, c := withLossyBroker(t, "events"), newCounter("counts")
	c.countAndStop(b, streams.Config{}, "a", 1)
	offsets := b.committed()
	offset := offsets["events"][0]
	metadata := must.Get(base64.StdEncoding.DecodeString(offset.Metadata))(t)
	metadata[12] += 4 // That release includes the four sections in the count of the counters.
	offset.Metadata = base64.StdEncoding.EncodeToString(metadata)
	offsets["events"][0] = offset
	b.growChangelog()
	must.OK(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "app", offsets))
	c.countAndStop(b, streams.Config{}, "a", 2)
}

func TestOffsetBeyondTheEndOfItsPartitionStopsTheTask(t *testing.T) {
	b := withLossyBroker(t, "events", "out")
	var offsets kadm.Offsets
	offsets.AddOffset("events", 0, 5, -1)
	must.OK(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "app", offsets))
	start(t, b.Broker, incrementing(strconv.Atoi), streams.Config{}).wantFailure("events-0 has lost records")
}

func TestStartAtEndSkipsNothingIfTheFirstCommitFails(t *testing.T) {
	b := withLossyBroker(t, "events", "out")
	b.Produce("events", "1")
	failures := b.Inject(moldautest.Fault{Error: "UNKNOWN_SERVER_ERROR"}, "TxnOffsetCommit")
	start(t, b.Broker, incrementing(strconv.Atoi), streams.Config{StartAtEnd: true})
	must.Eventually(t, "a commit fails", func() bool { return failures.Hits() > 0 })
	b.Produce("events", "2")
	before := failures.Hits()
	must.Eventually(t, "a later session fails", func() bool { return failures.Hits() > before+1 })
	failures.Remove()
	b.WantRecords("out", "3")
}

func TestStartOffsetsAreCommittedBeforeAnyRecordIsProcessed(t *testing.T) {
	b := withLossyBroker(t, "events", "out")
	first := b.Inject(moldautest.Fault{Match: func(req kmsg.Request) bool {
		return req.(*kmsg.TxnOffsetCommitRequest).Topics[0].Partitions[0].Offset == 0
	}}, "TxnOffsetCommit")
	b.Produce("events", "one")
	start(t, b.Broker, incrementing(strconv.Atoi), streams.Config{CommitInterval: time.Minute}).wantFailure("one")
	if first.Hits() == 0 {
		t.Error("the start offset was not committed")
	}
}

func TestWaitReturnsAlthoughAThreadIsBlocked(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic("events", 1))
		b.Produce("events", "1")
		blocked, released := make(chan struct{}), make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		in := must.Get(copying(sync.OnceFunc(func() {
			close(blocked)
			<-released
		})).Start(ctx, streams.Config{
			Brokers: b.Addrs(), ClientOptions: []kgo.Opt{kgo.Dialer(b.DialContext)}, StateDir: t.TempDir(),
			Logger: slog.New(slog.DiscardHandler),
		}))(t)
		<-blocked
		cancel()
		wantError(t, in.Wait(), "has not stopped")
		close(released)
		time.Sleep(time.Minute) // The instance closes its state directory in virtual time.
	})
}
