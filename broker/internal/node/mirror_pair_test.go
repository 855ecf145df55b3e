package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/moldautest"
)

var east = mirrortag.Selection{Mirror: "east"}

// site is one of the two clusters of a test.
type site struct {
	*moldautest.Cluster
	t     *testing.T
	kadm  *kadm.Client
	admin *admin.Client
}

func startSite(t *testing.T, size int, settings ...string) *site {
	c := moldautest.StartCluster(t, size, moldautest.WithConfig(settings...))
	return &site{Cluster: c, t: t, kadm: kadm.NewClient(c.Client()), admin: admin.New(c.Client(), admin.Options{})}
}

// startPair returns a source with the topic "a", and a standby without a mirror.
func startPair(t *testing.T, topicConfig ...string) (source, standby *site) {
	t.Parallel()
	source, standby = startSite(t, 1, "log.cleaner.backoff.ms=10"), startSite(t, 1)
	source.CreateTopic("a", 1, topicConfig...)
	return source, standby
}

func (s *site) spec() *mirrortag.Spec {
	return &mirrortag.Spec{
		Name: east.Mirror, Source: map[string]string{"bootstrap.servers": s.Addr()}, SyncIntervalMs: 20,
	}
}

func (s *site) mirror(source *site) {
	s.t.Helper()
	must.OK(s.t, s.admin.PutMirror(s.t.Context(), mirrortag.PutArgs{Spec: *source.spec(), Create: true}))
}

func (s *site) status() *mirrortag.Mirror {
	return must.Get(s.admin.DescribeMirror(s.t.Context(),
		mirrortag.DescribeArgs{Selection: east, Partitions: true}))(s.t)
}

// await waits until the last partition of a topic satisfies a condition.
func (s *site) await(topic, description string, condition func(mirrortag.Partition) bool) {
	s.t.Helper()
	must.Eventually(s.t, description, func() error {
		m := s.status()
		for _, t := range m.Topics {
			if t.Name == topic && condition(t.Partitions[len(t.Partitions)-1]) {
				return nil
			}
		}
		return fmt.Errorf("%+v", m)
	})
}

func (s *site) awaitEnd(topic string, end int64) {
	s.t.Helper()
	s.await(topic, "the mirror catches up", func(p mirrortag.Partition) bool {
		return p.End == end && p.Lag.Records == 0
	})
}

func (s *site) awaitHalt(halt mirrortag.Halt) {
	s.t.Helper()
	s.await("a", "the partition halts", func(p mirrortag.Partition) bool {
		return p.Halt == halt && p.Lag == mirrortag.UnknownLag
	})
}

func (s *site) awaitProblem(text string) {
	s.t.Helper()
	must.Eventually(s.t, "the mirror reports: "+text, func() bool {
		return strings.Contains(fmt.Sprint(s.status().Sync.Problems), text)
	})
}

func (s *site) failover(topics ...string) *admin.MirrorReport {
	selection := mirrortag.Selection{Mirror: east.Mirror, Topics: topics}
	return must.Get(s.admin.FailoverMirror(s.t.Context(), admin.StopMirrorRequest{Selection: selection}))(s.t)
}

func call[Args any](s *site, method rpc.Method[Args, struct{}], args Args) {
	response := must.Get(s.Client().Request(s.t.Context(), rpc.NewRequest(method, args)))(s.t)
	_, err := rpc.ResultOf(method, response)
	// After a controller election, the broker sends a change again, and the controller rejects the repetition.
	if !errors.Is(err, kerr.FencedLeaderEpoch) {
		must.OK(s.t, err)
	}
}

func (s *site) freeze(topics ...string) {
	call(s, mirrortag.Freeze, mirrortag.Selection{Mirror: east.Mirror, Topics: topics})
}

type savedValues []string

func (v *savedValues) Commit() error { return nil }

func (v *savedValues) Save(r *kgo.Record, kind admin.DiscardKind) error {
	if kind == admin.DiscardCommitted {
		*v = append(*v, string(r.Value))
	} else {
		*v = append(*v, string(kind)+" "+string(r.Value))
	}
	return nil
}

// follow runs a failback, and checks the values that it saves.
func (s *site) follow(source *site, wantSaved ...string) {
	s.t.Helper()
	var saved savedValues
	plan := must.Get(s.admin.PlanFailback(s.t.Context(),
		admin.FailbackRequest{Selection: east, Spec: source.spec()}))(s.t)
	must.OK(s.t, s.admin.Failback(s.t.Context(), plan, &saved))
	if !slices.Equal(saved, wantSaved) {
		s.t.Fatalf("saved %q, want %q", saved, wantSaved)
	}
}

func offsetInA(at int64) kadm.Offsets {
	return kadm.Offsets{"a": {0: {Topic: "a", At: at, LeaderEpoch: -1}}}
}

func (s *site) commit(group string, at int64) {
	s.t.Helper()
	must.OK(s.t, s.kadm.CommitAllOffsets(s.t.Context(), group, offsetInA(at)))
}

func (s *site) awaitOffset(group string, want int64) {
	s.t.Helper()
	must.Eventually(s.t, fmt.Sprintf("the group %s has the offset %d", group, want), func() bool {
		offsets, _ := s.kadm.FetchOffsets(s.t.Context(), group)
		return offsets["a"][0].At == want
	})
}

func send(t *testing.T, cl *kgo.Client, topic, value string) error {
	return cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
}

// put writes a record to the topic "a". Each call starts a new segment if segment.ms is 1. "" is a tombstone.
func (s *site) put(key, value string, opts ...kgo.Opt) {
	s.t.Helper()
	r := &kgo.Record{Topic: "a", Key: []byte(key), Timestamp: time.Now()}
	if value != "" {
		r.Value = []byte(value)
	}
	must.OK(s.t, s.Client(opts...).ProduceSync(s.t.Context(), r).FirstErr())
	must.Eventually(s.t, "segment.ms passes", func() bool { return time.Since(r.Timestamp) > 3*time.Millisecond })
}

// awaitCompacted waits until the first record of the topic "a" has at least the given offset.
func (s *site) awaitCompacted(offset int64) {
	s.t.Helper()
	must.Eventually(s.t, "compaction", func() bool { return s.Records("a", 1)[0].Offset >= offset })
}

var compacted = []string{"cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0"}

func TestGroupContinuesAfterFailover(t *testing.T) {
	t.Parallel()
	source, standby := startSite(t, 1), startSite(t, 3)
	source.CreateTopic("a", 1)
	source.Produce("a", "0", "1", "2")
	must.Get(source.kadm.DeleteRecords(t.Context(), offsetInA(1)))(t) // The log now starts inside a batch.
	source.commit("g", 2)
	source.commit("beyond", 99)
	standby.mirror(source)
	standby.awaitOffset("g", 2)
	standby.awaitOffset("beyond", 3)
	standby.Leader("a", 0).Stop()
	source.Produce("a", "3")
	standby.await("a", "the new leader follows", func(p mirrortag.Partition) bool { return p.Start == 1 && p.End == 4 })

	source.Broker(1).Kill()
	standby.await("a", "the lag is unknown", func(p mirrortag.Partition) bool { return p.Lag == mirrortag.UnknownLag })
	standby.failover()
	standby.Produce("a", "4")
	standby.WantRecords("a", "1", "2", "3", "4")
	standby.awaitOffset("g", 2)
}

func TestMirroredTopicFollowsOnlyTheSource(t *testing.T) {
	t.Parallel()
	source, standby, ctx := startSite(t, 1, "log.retention.ms=-1"), startSite(t, 1), t.Context()
	standby.mirror(source)
	source.CreateTopic("a", 1, "segment.ms=5000")
	standby.awaitEnd("a", 0)
	set := []kadm.AlterConfig{
		{Name: "max.message.bytes", Value: new("5000")}, {Op: kadm.DeleteConfig, Name: "segment.ms"},
	}
	for name, err := range map[string]error{
		"produce":        send(t, standby.Client(), "a", "x"),
		"delete records": must.Get(standby.kadm.DeleteRecords(ctx, offsetInA(0)))(t).Error(),
		"add partitions": must.Get(standby.kadm.CreatePartitions(ctx, 1, "a"))(t).Error(),
		"alter configs":  must.Get(standby.kadm.AlterTopicConfigs(ctx, set, "a"))(t)[0].Err,
		"delete mirror":  standby.admin.DeleteMirror(ctx, east.Mirror),
	} {
		if !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("%s: got %v, want POLICY_VIOLATION", name, err)
		}
	}
	must.Get(source.kadm.CreatePartitions(ctx, 1, "a"))(t)
	must.Get(source.kadm.AlterTopicConfigs(ctx, set, "a"))(t)
	standby.await("a", "the partition is added", func(p mirrortag.Partition) bool { return p.Partition == 1 })
	must.Eventually(t, "the settings follow, including the source's default retention", func() bool {
		got := map[string]string{}
		for _, c := range must.Get(standby.kadm.DescribeTopicConfigs(ctx, "a"))(t)[0].Configs {
			got[c.Key] = c.MaybeValue()
		}
		return got["retention.ms"] == "-1" && got["max.message.bytes"] == "5000" && got["segment.ms"] != "5000"
	})
}

func TestLocalTopicIsTakenOverOnlyIfEmpty(t *testing.T) {
	source, standby := startPair(t)
	for _, s := range []*site{source, standby} {
		s.CreateTopic("b", 1)
	}
	standby.CreateTopic("a", 1)
	standby.Produce("a", "local")
	source.Produce("b", "0")
	standby.mirror(source)
	standby.awaitEnd("b", 1)
	standby.awaitProblem("its own topic")
	if _, err := standby.admin.PromoteMirror(t.Context(), admin.StopMirrorRequest{Selection: east}); err == nil {
		t.Error("promoted a mirror that lacks a topic")
	}
	standby.WantRecords("a", "local")
}

func TestLossInTheSourceHaltsThePartition(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "kept")
	source.Broker(1).Restart()
	source.Produce("a", "lost")
	standby.mirror(source)
	standby.awaitEnd("a", 2)
	standby.commit("local", 2)
	standby.Broker(1).Stop()
	source.Broker(1).PowerFailure()
	source.Broker(1).Start()
	source.Produce("a", "new 1")
	source.Produce("a", "new 2")
	standby.Broker(1).Start()
	standby.awaitHalt(mirrortag.Diverged)
	standby.WantRecords("a", "kept", "lost")

	standby.follow(source, "lost")
	standby.WantRecords("a", "kept", "new 1", "new 2")
	standby.awaitOffset("local", 1)
}

func TestRecreatedTopicHaltsThePartition(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "old")
	standby.mirror(source)
	standby.awaitEnd("a", 1)
	must.Get(source.kadm.DeleteTopic(t.Context(), "a"))(t)
	standby.awaitHalt(mirrortag.Deleted)
	source.CreateTopic("a", 1)
	must.OK(t, send(t, source.Client(), "a", "new"))
	standby.awaitHalt(mirrortag.Recreated)
	standby.follow(source, "unverified old")
	standby.WantRecords("a", "new")
}

func TestMissedTombstoneHaltsThePartition(t *testing.T) {
	source, standby := startPair(t, append(slices.Clone(compacted), "delete.retention.ms=1")...)
	source.put("deleted", "secret")
	standby.mirror(source)
	standby.awaitEnd("a", 1)
	standby.Broker(1).Stop()
	source.put("deleted", "")
	must.Eventually(t, "the tombstone expires", func() bool {
		source.put("other", "x")
		return source.Records("a", 1)[0].Offset >= 2
	})
	standby.Broker(1).Start()
	standby.awaitHalt(mirrortag.MissedDeletes)
}

func TestFailbackRestoresValuesThatDiscardedRecordsReplaced(t *testing.T) {
	source, standby := startPair(t, compacted...)
	source.put("k", "common")
	source.put("other", "x")
	standby.mirror(source)
	standby.awaitEnd("a", 2)
	standby.failover()
	source.put("k", "late")
	source.put("last", "y")
	source.awaitCompacted(1)
	source.follow(standby, "late", "y")
	source.WantRecords("a", "common", "x")
}

func TestSkippedRecordsAreCounted(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "0")
	standby.mirror(source)
	standby.awaitEnd("a", 1)
	standby.Broker(1).Stop()
	source.Produce("a", "1", "2")
	source.Produce("a", "3")
	must.Get(source.kadm.DeleteRecords(t.Context(), offsetInA(3)))(t)
	standby.Broker(1).Start()
	standby.await("a", "the gap is counted", func(p mirrortag.Partition) bool { return p.Skipped == 2 && p.End == 4 })
	standby.Broker(1).Restart()
	if got := standby.failover().Topics[0].Partitions[0].Skipped; got != 2 {
		t.Errorf("after a restart, the failover reports %d skipped offsets, want 2", got)
	}
}

func TestLocalProducerWithTheIDOfAMirroredOneLosesNothing(t *testing.T) {
	source, standby := startPair(t)
	remote, local := source.Client(), standby.Client()
	remoteID, _, _ := remote.ProducerID(t.Context())
	if localID, _, err := local.ProducerID(t.Context()); err != nil || localID != remoteID {
		t.Fatalf("the test needs equal producer IDs, but got %d and %d (%v)", remoteID, localID, err)
	}
	must.OK(t, send(t, remote, "a", "remote"))
	standby.mirror(source)
	standby.awaitEnd("a", 1)
	standby.failover()
	standby.Broker(1).Kill()
	standby.Broker(1).Start()
	must.OK(t, send(t, local, "a", "local"))
	standby.WantRecords("a", "remote", "local")
	if id, _, _ := standby.Client().ProducerID(t.Context()); id < 1<<40 {
		t.Errorf("a new producer has the ID %d, which the source may use too", id)
	}
}

func TestPartialTransactionIsReportedAndSaved(t *testing.T) {
	t.Parallel()
	source := startSite(t, 1)
	standby := startSite(t, 1, "transaction.abort.timed.out.transaction.cleanup.interval.ms=10")
	producer := source.Client(kgo.TransactionalID("t"))
	must.OK(t, producer.BeginTransaction())
	standby.mirror(source)
	for _, topic := range []string{"a", "b"} {
		source.CreateTopic(topic, 1)
		must.OK(t, send(t, producer, topic, "in "+topic))
		standby.awaitEnd(topic, 1)
	}
	// Freezing the topic keeps its commit marker from arriving.
	standby.freeze("a")
	must.OK(t, client.CommitTransaction(t.Context(), producer))
	standby.WantRecords("b", "in b")

	report := standby.failover()
	if got := report.Topics[0].Aborted; len(got) != 1 || !slices.Equal(got[0].CommittedIn, []string{"b-0"}) {
		t.Errorf("got the aborted transactions %+v, want one that is committed in b-0", got)
	}
	standby.Produce("a", "after")
	standby.WantRecords("a", "after")
	source.follow(standby, "in a")
	source.WantRecords("a", "after")
}

func TestOffsetsFollowResetsButKeepLocalProgress(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "0", "1", "2")
	source.commit("g", 2)
	standby.mirror(source)
	standby.awaitOffset("g", 2)
	standby.Broker(1).Restart()
	source.commit("g", 1)
	standby.awaitOffset("g", 1)
	standby.commit("g", 3)
	standby.awaitProblem("has also consumed in this cluster")
	standby.awaitOffset("g", 3)
	report := must.Get(standby.admin.PromoteMirror(t.Context(),
		admin.StopMirrorRequest{Selection: east, DryRun: true}))(t)
	if len(report.Readiness.Consumers) != 1 {
		t.Errorf("a promotion ignores that the offsets differ: %+v", report.Readiness)
	}
}

func TestPromotionWaitsForProducers(t *testing.T) {
	source, standby := startPair(t)
	standby.mirror(source)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	sent, producer := make(chan int, 1), source.Client(kgo.ProducerLinger(10*time.Millisecond))
	go func() {
		n := 0
		for ctx.Err() == nil && send(t, producer, "a", "x") == nil {
			n++
		}
		sent <- n
	}()
	must.Eventually(t, "the promotion waits for the producer", func() error {
		report := must.Get(standby.admin.PromoteMirror(ctx, admin.StopMirrorRequest{Selection: east, DryRun: true}))(t)
		if got := fmt.Sprint(report.Readiness.Waiting); !strings.Contains(got, "still receives records") {
			return fmt.Errorf("it waits for %s", got)
		}
		return nil
	})
	stop()
	report := must.Get(standby.admin.PromoteMirror(t.Context(), admin.StopMirrorRequest{Selection: east}))(t)
	if got, want := report.Topics[0].Partitions[0].End, int64(<-sent); got != want {
		t.Errorf("promoted at offset %d, want %d", got, want)
	}
}

func TestThrottleDelaysTheNextBatch(t *testing.T) {
	source, standby := startPair(t)
	producer := source.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range 2 {
		must.OK(t, send(t, producer, "a", strings.Repeat("x", 900_000))) // The throttle needs 90 s for each.
	}
	spec := *source.spec()
	spec.ThrottleBytesPerSecond = 10_000
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: spec, Create: true}))
	standby.await("a", "one record stays behind", func(p mirrortag.Partition) bool { return p.Lag.Records == 1 })
	source.Produce("a", "during the wait")
	standby.await("a", "the lag grows", func(p mirrortag.Partition) bool { return p.Lag.Records == 2 })
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: *source.spec()}))
	standby.awaitEnd("a", 3)
}

func TestLagGrowsWhileTheLeaderWaitsForItsFollower(t *testing.T) {
	t.Parallel()
	source, standby := startSite(t, 1), startSite(t, 2, "replica.lag.time.max.ms=3600000")
	source.CreateTopic("a", 1)
	producer := source.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range 20 {
		must.OK(t, send(t, producer, "a", strings.Repeat("x", 900_000))) // They need several fetches.
	}
	for id := range 2 {
		standby.Broker(1+id).Inject(moldautest.Fault{Disconnect: true}, "Fetch")
	}
	spec := *source.spec()
	spec.ReplicationFactor = 2
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: spec, Create: true}))
	for want := int64(20); want < 24; want++ {
		standby.await("a", "the lag grows", func(p mirrortag.Partition) bool { return p.Lag.Records == want })
		source.Produce("a", "during the wait")
	}
}

func TestAbandonedFailbackKeepsLocalTransactions(t *testing.T) {
	other, local := startPair(t)
	local.CreateTopic("a", 1)
	producer := local.Client(kgo.TransactionalID("t"))
	must.OK(t, producer.BeginTransaction())
	must.OK(t, send(t, producer, "a", "committed"))
	local.mirror(other)
	local.freeze("a")
	must.OK(t, client.CommitTransaction(t.Context(), producer))
	local.failover()
	local.WantRecords("a", "committed")
}

func TestTruncationWaitsForAllReplicas(t *testing.T) {
	t.Parallel()
	source, standby := startSite(t, 3), startSite(t, 1)
	source.CreateTopic("a", 1)
	source.Produce("a", "common")
	standby.mirror(source)
	standby.awaitEnd("a", 1)
	standby.failover()
	source.Produce("a", "late")
	source.Broker(3).Stop()
	source.mirror(standby)
	source.freeze("a")
	plan := must.Get(source.admin.PlanFailback(t.Context(), admin.FailbackRequest{Selection: east}))(t)
	call(source, mirrortag.Resume, mirrortag.ResumeArgs{Mirror: east.Mirror, Topics: plan.Topics})
	source.await("a", "the failback waits", func(p mirrortag.Partition) bool {
		return strings.Contains(p.Error, "broker 3")
	})
	source.Broker(3).Start()
	source.awaitEnd("a", 1)
}

func TestPromotedTopicIsNotMirroredAgainInEitherDirection(t *testing.T) {
	source, standby := startPair(t)
	source.CreateTopic("b", 1)
	standby.mirror(source)
	standby.awaitEnd("b", 0)
	source.mirror(standby)
	standby.failover("a")
	source.awaitEnd("a", 0)
	request := admin.FailbackRequest{Selection: east}
	if _, err := standby.admin.PlanFailback(t.Context(), request); err == nil {
		t.Error("the only writable copy of a topic can become a mirror without --force")
	}
	source.failover("a")
	must.Get(standby.kadm.DeleteTopic(t.Context(), "a"))(t)
	source.CreateTopic("c", 1)
	standby.awaitEnd("c", 0)
	if topics := standby.status().Topics; topics[0].Name == "a" {
		t.Error("a topic has returned after its deletion")
	}
	source.Produce("b", "still writable")
}

func TestShareGroupThatABackoffHoldsBackIsReported(t *testing.T) {
	source, standby := startPair(t)
	must.Get(source.Client().Request(t.Context(), &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "q",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "moldau.share.retry.backoff.ms", Value: new("900000")},
				{Name: "share.auto.offset.reset", Value: new("earliest")},
			},
		}},
	}))(t)
	const total = 6000
	source.Produce("a", slices.Repeat([]string{"job"}, total)...)
	member := source.Client(kgo.ShareGroup("q"), kgo.ConsumeTopics("a"))
	for n := 0; n < total; {
		for _, r := range member.PollFetches(t.Context()).Records() {
			n++
			if r.Offset == 0 {
				r.Ack(kgo.AckRelease)
			} else {
				r.Ack(kgo.AckAccept)
			}
		}
		must.OK(t, member.FlushAcks(t.Context()))
	}
	member.Close()
	standby.mirror(source)
	must.Eventually(t, "the status warns of the redelivery", func() bool {
		return strings.Contains(fmt.Sprint(standby.status()), "finished records of a again")
	})
}

func TestShareGroupKeepsItsOffsetAndSettings(t *testing.T) {
	source, standby := startPair(t)
	source.Produce("a", "0", "1")
	const key = "moldau.share.record.max.age.ms"
	alter := func(op kmsg.IncrementalAlterConfigOp, name, value string) {
		must.Get(source.Client().Request(t.Context(), &kmsg.IncrementalAlterConfigsRequest{
			Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "q",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}},
			}},
		}))(t)
	}
	alter(kmsg.IncrementalAlterConfigOpSet, key, "60000")
	standby.mirror(source)
	must.Eventually(t, "the start offset is copied", func() bool {
		source.kadm.AlterShareGroupOffsets(t.Context(), "q", offsetInA(1))
		queue := &client.Group{Group: "q", Type: client.ShareGroup}
		return client.FetchProgress(t.Context(), standby.Client(), queue)["q"].Offsets["a"][0].At == 1
	})
	must.Eventually(t, "the setting is copied", func() bool { return standby.settingOfGroup("q", key) == "60000" })

	alter(kmsg.IncrementalAlterConfigOpDelete, key, "")
	alter(kmsg.IncrementalAlterConfigOpSet, "errors.deadletterqueue.topic.name", "dlq.a")
	spec := source.spec()
	spec.Topics.Exclude = []string{"dlq.a"}
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: *spec}))
	source.CreateTopic("dlq.a", 1)
	must.Eventually(t, "the setting is removed", func() bool { return standby.settingOfGroup("q", key) == "" })
	standby.awaitProblem("dead-letter topic dlq.a")
}

func TestPatternWithoutMatchIsReported(t *testing.T) {
	source, standby := startPair(t)
	spec := *source.spec()
	spec.Topics.Include = []string{"a", "order*"}
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: spec, Create: true}))
	standby.awaitProblem(`"order*" matches no topic`)
}

func TestCommitFromBeforeAFailbackIsReplaced(t *testing.T) {
	source, standby := startPair(t)
	standby.mirror(source)
	standby.awaitEnd("a", 0)
	standby.failover()
	standby.Produce("a", "0", "1", "2")
	want := kadm.Offset{Topic: "a", At: 1, LeaderEpoch: standby.Records("a", 3)[0].LeaderEpoch, Metadata: "new"}
	must.OK(t, standby.kadm.CommitAllOffsets(t.Context(), "g", kadm.Offsets{"a": {0: want}}))
	source.Produce("a", "late 0", "late 1")
	source.commit("g", 2)
	source.follow(standby, "late 0", "late 1")
	awaitSourceOffset := func() {
		must.Eventually(t, "the source's offset returns", func() bool {
			got := must.Get(source.kadm.FetchOffsets(t.Context(), "g"))(t)["a"][0]
			return got.At == want.At && got.LeaderEpoch == want.LeaderEpoch && got.Metadata == want.Metadata
		})
	}
	awaitSourceOffset()
	source.commit("g", 1)
	awaitSourceOffset()
	source.commit("g", 2)
	source.awaitProblem("has also consumed in this cluster")
}

func TestTargetIsNotPromotedWithoutItsDelayTopic(t *testing.T) {
	source, standby := startPair(t, "moldau.queue.enable=true")
	source.CreateTopic("a.delayed", 1, "moldau.delay.target=a")
	spec := source.spec()
	spec.Topics.Include = []string{"a"}
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: *spec, Create: true}))
	standby.awaitProblem("wait in a.delayed are not copied")
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: *source.spec()}))
	standby.awaitEnd("a.delayed", 0)
	selection := mirrortag.Selection{Mirror: east.Mirror, Topics: []string{"a"}}
	_, err := standby.admin.PromoteMirror(t.Context(), admin.StopMirrorRequest{Selection: selection})
	if !strings.Contains(fmt.Sprint(err), "promoted together") {
		t.Errorf("got %v, want a blocked promotion", err)
	}
}

func TestDeadLettersAreNotPromotedWithoutTheirRedriveLog(t *testing.T) {
	source, standby := startPair(t, "errors.deadletterqueue.group.enable=true")
	source.CreateTopic("a"+admin.RedriveLogSuffix, 1)
	spec := source.spec()
	spec.Topics.Include = []string{"a"}
	must.OK(t, standby.admin.PutMirror(t.Context(), mirrortag.PutArgs{Spec: *spec, Create: true}))
	standby.awaitProblem("a.redrives is not copied")
}

func TestCopyOfAQueueIgnoresTheDisklessDefault(t *testing.T) {
	t.Parallel()
	source, standby := startSite(t, 1), startSite(t, 1, "moldau.store.url="+t.TempDir(), "log.diskless.enable=true")
	source.CreateTopic("a", 1, "moldau.queue.enable=true")
	standby.mirror(source)
	standby.awaitEnd("a", 0)
	standby.failover()
	must.Get(standby.admin.EnableDelays(t.Context(), "a"))(t)
}
