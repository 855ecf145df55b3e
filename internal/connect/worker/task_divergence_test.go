package worker_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/moldautest"
)

type checkpoints = map[connect.TopicPartition]connect.Checkpoint

// database is a sink that stores a checkpoint with its rows. It relies on the worker to deliver each record once.
type database struct {
	*channelSink
	isKeyed bool

	mu      sync.Mutex
	history connect.History
}

func newDatabase() *database { return &database{channelSink: newChannelSink()} }

func (d *database) IsKeyedByOffset() bool           { return d.isKeyed }
func (d *database) Revoke([]connect.TopicPartition) {}

func (d *database) Assign(context.Context, []connect.TopicPartition) (checkpoints, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return checkpoints{inputTopic: {History: d.history}}, nil
}

func (d *database) Write(ctx context.Context, records []connect.SinkRecord) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range records {
		d.history.Add(&records[i])
	}
	return d.channelSink.Write(ctx, records)
}

func (d *database) EditOffsets(context.Context, string, []connect.Offset) error {
	d.history = connect.History{}
	return nil
}

// searchIndex is a sink that is keyed by offset, and stores no checkpoint.
type searchIndex struct{ *channelSink }

func (searchIndex) IsKeyedByOffset() bool { return true }

// restorable is a fixture whose broker can be replaced by a restored one. Its tasks reach the current broker.
type restorable struct {
	*fixture
	config  []string
	address atomic.Pointer[string]
}

func newRestorable(t *testing.T) *restorable {
	r := &restorable{config: []string{
		"moldau.store.url=file://" + t.TempDir(), "moldau.backup.interval.ms=0",
		"remote.log.manager.task.interval.ms=20", "rlmm.config.remote.log.metadata.topic.num.partitions=1",
	}}
	r.fixture = newFixture(t, moldautest.WithConfig(r.config...), moldautest.WithTempDir(),
		moldautest.WithTopic("in", 1))
	r.address.Store(new(r.Addr()))
	return r
}

func (r *restorable) NewClient(_ map[string]string, opts ...kgo.Opt) (*kgo.Client, error) {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, *r.address.Load())
	}
	return kgo.NewClient(append(opts, kgo.SeedBrokers(*r.address.Load()), kgo.Dialer(dial))...)
}

func (r *restorable) startSink(sink connect.Sink) *running {
	local, spec := r.prepare(sink, "topics", "in")
	local.Host = r
	return r.run(local, spec, nil)
}

func (r *restorable) backUp() (id string) {
	cl := admin.New(r.Client(), admin.Options{})
	must.Eventually(r.t, "the broker creates a restore point", func() bool {
		point, err := cl.CreateBackup(r.t.Context())
		id = point.ID
		return err == nil
	})
	return id
}

func (r *restorable) restore(point string) {
	r.Kill()
	r.Broker = moldautest.Start(r.t, moldautest.WithConfig(r.config...), moldautest.WithTempDir(),
		moldautest.WithConfig("moldau.restore.point="+point, "moldau.restore.force=true"))
	r.address.Store(new(r.Addr()))
}

// copyTo produces values, and runs a task until the sink has received exactly these. It returns the task's report.
func (r *restorable) copyTo(sink connect.Sink, received *channelSink, values ...string) task.Report {
	r.t.Helper()
	r.Produce("in", values...)
	job := r.startSink(sink)
	received.want(r.t, values...)
	return job.stop()
}

// restartUntil waits until a sink has received a record, and returns the task that has written it. It restarts a failed
// task, because it depends on timing whether a task notices a loss itself or first loses its partitions.
func (r *running) restartUntil(sink *channelSink, start func() *running) *running {
	must.Eventually(r.t, "the sink receives a record", func() bool {
		if len(r.done) > 0 {
			r.t.Log(r.result())
			r = start()
		}
		return len(sink.values) > 0
	})
	return r
}

func wantDivergence(t *testing.T, r task.Report, lost int64) {
	t.Helper()
	if r.Skips[task.SkipDiverged] != lost || r.Alerts["topic_diverged"] == "" {
		t.Errorf("the report is %+v, want a divergence of %d offsets", r, lost)
	}
}

// accept does what 'moldau connectors offsets --accept' does, and checks the proposed offset.
func (f *fixture) accept(sink connect.Sink, offset int64) {
	f.t.Helper()
	local, spec := f.prepare(sink, "topics", "in")
	proposal := inputOffset(offset)
	proposal.Offset[task.DivergedField] = true
	f.wantOffsets(local, spec, proposal)
	must.OK(f.t, local.EditOffsets(f.t.Context(), spec, []connect.Offset{proposal}))
}

func TestSinkWritesEachRecordOnceAfterTwoRestores(t *testing.T) {
	for _, test := range []struct {
		order [2]int
		lost  [2]int64
	}{{[2]int{0, 1}, [2]int64{5, 1}}, {[2]int{1, 0}, [2]int64{2, 4}}} {
		t.Run(fmt.Sprint(test.order), func(t *testing.T) {
			r, sink := newRestorable(t), newDatabase()
			r.copyTo(sink, sink.channelSink, "a")
			points := []string{r.backUp()}
			r.Produce("in", "b", "c", "d")
			points = append(points, r.backUp())
			r.Produce("in", "e", "f")
			job := r.startSink(sink)
			sink.want(t, "b", "c", "d", "e", "f")
			job.stop()

			r.restore(points[test.order[0]])
			wantDivergence(t, r.copyTo(sink, sink.channelSink, "short"), test.lost[0])
			r.restore(points[test.order[1]])
			wantDivergence(t, r.copyTo(sink, sink.channelSink, strings.Split("0123456789", "")...), test.lost[1])
			if report := r.copyTo(sink, sink.channelSink, "last"); len(report.Alerts) > 0 {
				t.Errorf("the report is %+v", report)
			}
		})
	}
}

func TestRestartClearsTheDivergenceOfAnIdlePartition(t *testing.T) {
	r, sink := newRestorable(t), newDatabase()
	r.copyTo(sink, sink.channelSink, "a")
	point := r.backUp()
	r.copyTo(sink, sink.channelSink, "lost")
	checkpoint := sink.history
	r.restore(point)
	wantDivergence(t, r.copyTo(sink, sink.channelSink, "b"), 1)
	// Without b, the checkpoint and the commit are those of a task that has only reported the loss.
	groups := kadm.NewClient(r.Client())
	offsets := must.Get(groups.FetchOffsets(t.Context(), "connect-c"))(t).Offsets()
	offset := offsets["in"][0]
	var metadata map[string]any
	must.OK(t, json.Unmarshal([]byte(offset.Metadata), &metadata))
	metadata["history"], metadata["stored"] = "0:0-1", 1
	offset.At, offset.LeaderEpoch, offset.Metadata = 1, 0, string(must.Get(json.Marshal(metadata))(t))
	offsets["in"][0], sink.history = offset, checkpoint
	must.OK(t, groups.CommitAllOffsets(t.Context(), "connect-c", offsets))
	job := r.startSink(sink)
	sink.want(t, "b")
	if report := job.stop(); len(report.Alerts) > 0 || len(report.Skips) > 0 {
		t.Errorf("the report is %+v", report)
	}
}

func TestKeyedSinkStopsAfterARestoreOfAnOffsetWithoutMetadata(t *testing.T) {
	r, sink := newRestorable(t), searchIndex{newChannelSink()}
	r.Produce("in", "a")
	var committed kadm.Offsets
	committed.AddOffset("in", 0, 1, 0)
	must.OK(t, kadm.NewClient(r.Client()).CommitAllOffsets(t.Context(), "connect-c", committed))
	r.restore(r.backUp())
	r.startSink(sink).wantFailure("the cluster was restored")
	r.accept(sink, 1)
	r.copyTo(sink, sink.channelSink, "b")
}

func TestPartitionThatIsAddedAgainAfterARestoreHasNewLeaderEpochs(t *testing.T) {
	r := newRestorable(t)
	addPartition := func() (epoch int32) {
		must.OK(t, must.Get(kadm.NewClient(r.Client()).CreatePartitions(t.Context(), 1, "in"))(t).Error())
		r.awaitInput(1, func(p kmsg.MetadataResponseTopicPartition) bool { epoch = p.LeaderEpoch; return true })
		r.produceTo(1, "a")
		return epoch
	}
	point := r.backUp()
	epochs := []int32{addPartition()}
	for range 2 {
		r.restore(point)
		epochs = append(epochs, addPartition())
	}
	if epochs[0] != 0 || epochs[1] < kafka.RestoreEpochGap || epochs[2] < epochs[1]+kafka.RestoreEpochGap {
		t.Errorf("the partition has started in the leader epochs %v", epochs)
	}
}

func TestRunningSinkNoticesARestore(t *testing.T) {
	r, sink := newRestorable(t), newDatabase()
	r.Produce("in", "a")
	point := r.backUp()
	r.Produce("in", "lost")
	job := r.startSink(sink)
	sink.want(t, "a", "lost")
	r.restore(point)
	r.Produce("in", "b", "c")
	job = job.restartUntil(sink.channelSink, func() *running { return r.startSink(sink) })
	sink.want(t, "b", "c")
	wantDivergence(t, job.stop(), 1)
}

func TestSinkWithoutCheckpointReportsARestore(t *testing.T) {
	r, sink := newRestorable(t), newChannelSink()
	r.copyTo(sink, sink, "a")
	point := r.backUp()
	r.copyTo(sink, sink, "lost")
	r.restore(point)
	wantDivergence(t, r.copyTo(sink, sink, "b", "c"), 0)
}

func TestSinkStaysStoppedAfterARestoreUntilItsOffsetIsAccepted(t *testing.T) {
	keyed, legacy, index := newDatabase(), newDatabase(), searchIndex{newChannelSink()}
	keyed.isKeyed = true
	for name, test := range map[string]struct {
		sink     connect.Sink
		received *channelSink
	}{
		"keyed with checkpoint": {keyed, keyed.channelSink},
		"keyed":                 {index, index.channelSink},
		"checkpoint of 0.2":     {legacy, legacy.channelSink},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestorable(t)
			r.copyTo(test.sink, test.received, "a")
			point := r.backUp()
			r.copyTo(test.sink, test.received, "lost")
			if test.sink == legacy {
				legacy.history = connect.HistoryBefore(2)
			}
			r.restore(point)
			r.startSink(test.sink).wantFailure("offsets c --accept")
			r.Produce("in", "b", "c")
			r.startSink(test.sink).wantFailure("offsets c --accept")
			r.accept(test.sink, 1)
			r.startSink(test.sink)
			test.received.want(t, "b", "c")
		})
	}
}

func TestSinkThatIsKeyedByOffsetStopsAtARecreatedTopic(t *testing.T) {
	f, sink := newFixture(t, moldautest.WithTopic("in", 1)), searchIndex{newChannelSink()}
	f.Produce("in", "a")
	job := f.start(sink, "topics", "in")
	sink.want(t, "a")
	job.stop()
	must.Get(kadm.NewClient(f.Client()).DeleteTopic(t.Context(), "in"))(t)
	f.CreateTopic("in", 1)
	f.Produce("in", "b")
	f.start(sink, "topics", "in").wantFailure("the topic was created again")
	f.accept(sink, 0)
	f.start(sink, "topics", "in")
	sink.want(t, "b")
}

func TestSinkContinuesAtACheckpointWithoutEpochs(t *testing.T) {
	f, sink := newFixture(t, moldautest.WithTopic("in", 1)), newDatabase()
	f.Produce("in", "a", "b")
	var committed kadm.Offsets
	committed.AddOffset("in", 0, 1, 0)
	must.OK(t, kadm.NewClient(f.Client()).CommitAllOffsets(t.Context(), "connect-c", committed))
	f.Restart()
	f.Produce("in", "c")
	sink.history = connect.HistoryBefore(2)
	job := f.start(sink, "topics", "in")
	sink.want(t, "c")
	if r := job.stop(); len(r.Alerts) > 0 {
		t.Errorf("the report is %+v", r)
	}
}

func TestRunningSinkReportsRecordsThatAPowerFailureHasLost(t *testing.T) {
	f := newFixture(t, moldautest.WithConfig("log.flush.interval.messages=1"),
		moldautest.WithTopic("in", 1, "flush.messages=1000"))
	f.Produce("in", "a")
	f.Restart()
	f.Produce("in", "lost")
	sink := newDatabase()
	job := f.start(sink, "topics", "in")
	sink.want(t, "a", "lost")
	f.PowerFailure()
	f.Start()
	f.Produce("in", "b", "c")
	job = job.restartUntil(sink.channelSink, func() *running { return f.start(sink, "topics", "in") })
	sink.want(t, "b", "c")
	wantDivergence(t, job.stop(), 1)
}

// newClusterFixture starts three brokers. The fixture's broker has no replica of the topic in, and keeps running.
func newClusterFixture(t *testing.T, replicas ...[]int32) (*fixture, *moldautest.Cluster) {
	t.Parallel()
	c := moldautest.StartCluster(t, 3, moldautest.WithTopic("offsets", 1),
		moldautest.WithConfig("unclean.leader.election.enable=true", "min.insync.replicas=1"))
	topic := kmsg.CreateTopicsRequestTopic{Topic: "in", NumPartitions: -1, ReplicationFactor: -1}
	for i, brokers := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: brokers})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	must.OK(t, kerr.ErrorForCode(must.Get(req.RequestWith(t.Context(), c.Client()))(t).Topics[0].ErrorCode))
	return &fixture{Broker: c.Broker(3), t: t}, c
}

func (f *fixture) produceTo(partition int32, values ...string) {
	cl := f.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	defer cl.Close()
	for _, value := range values {
		record := &kgo.Record{Topic: "in", Partition: partition, Value: []byte(value)}
		must.OK(f.t, cl.ProduceSync(f.t.Context(), record).FirstErr())
	}
}

// awaitInput waits until the metadata of a partition of the topic in satisfies a condition.
func (f *fixture) awaitInput(partition int32, condition func(kmsg.MetadataResponseTopicPartition) bool) {
	cl := f.Client()
	defer cl.Close()
	must.Eventually(f.t, "the partition has the wanted leader", func() bool {
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("in")}}}
		resp, err := req.RequestWith(f.t.Context(), cl.Broker(f.ID()))
		return err == nil && slices.ContainsFunc(resp.Topics[0].Partitions,
			func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == partition && condition(p) })
	})
}

func TestRunningSinkGetsRecordsThatASecondElectionBringsBack(t *testing.T) {
	testtier.RequireFull(t)
	f, c := newClusterFixture(t, []int32{1, 2})
	leaveOnly := func(id int32) {
		c.Broker(int(3 - id)).Kill()
		c.Broker(int(id)).Start()
		f.awaitInput(0, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == id && len(p.ISR) == 1 })
	}
	f.produceTo(0, "a")
	leaveOnly(1)
	f.produceTo(0, "b", "c")
	leaveOnly(2)
	f.produceTo(0, "lost")
	sink := newDatabase()
	job := f.start(sink, "topics", "in")
	sink.want(t, "a", "lost")
	leaveOnly(1)
	job = job.restartUntil(sink.channelSink, func() *running { return f.start(sink, "topics", "in") })
	sink.want(t, "b", "c")
	wantDivergence(t, job.stop(), 1)
}

func TestOfflinePartitionDoesNotHoldUpTheOthers(t *testing.T) {
	testtier.RequireFull(t)
	f, c := newClusterFixture(t, []int32{1}, []int32{2})
	f.produceTo(0, "online")
	f.produceTo(1, "offline")
	c.Broker(2).Kill()
	f.awaitInput(1, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
	sink := newChannelSink()
	f.start(sink, "topics", "in")
	sink.want(t, "online")
	c.Broker(2).Start()
	sink.want(t, "offline")
}

func TestSinkWritesAgainWhatItsTargetHasLost(t *testing.T) {
	f, sink := newFixture(t, moldautest.WithTopic("in", 1)), newDatabase()
	run := func(want ...string) task.Report {
		t.Helper()
		job := f.start(sink, "topics", "in")
		sink.want(t, want...)
		return job.stop()
	}
	f.Produce("in", "a")
	run("a")
	backup := sink.history
	f.Produce("in", "b", "drop")
	run("b")
	f.Produce("in", "c")
	if r := run("c"); r.Read != 1 || len(r.Alerts) > 0 {
		t.Errorf("a filtered record counts as lost: %+v", r)
	}
	sink.history = backup
	if r := run("b", "c"); !strings.Contains(r.Alerts["target_rewound"], "from offset 1 on") {
		t.Errorf("the report is %+v", r)
	}
	sink.history = connect.History{}
	f.start(sink, "topics", "in").wantFailure("the target has lost its stored offset")
	f.accept(sink, 0)
	run("a", "b", "c")
}

func TestSinkCountsSkippedRecordsByReason(t *testing.T) {
	f, sink := newFixture(t, moldautest.WithTopic("in", 1)), newChannelSink()
	config := []string{"topics", "in", "errors.tolerance", "all"}
	f.Produce("in", "a")
	job := f.start(sink, config...)
	sink.want(t, "a")
	job.stop()
	f.Produce("in", "deleted", "deleted", "bad", "reject", "ignore", "flaky")
	var start kadm.Offsets
	start.AddOffset("in", 0, 3, -1)
	must.OK(t, must.Get(kadm.NewClient(f.Client()).DeleteRecords(t.Context(), start))(t).Error())
	job = f.start(sink, config...)
	sink.want(t, "flaky")
	r := job.stop()
	want := map[connect.SkipReason]int64{
		task.SkipDeleted: 2, task.SkipTransform: 1, connect.SkipRejected: 1, connect.SkipEvent: 1,
	}
	if diff := cmp.Diff(want, r.Skips); diff != "" || r.Written != 1 || r.Pending() != 0 {
		t.Errorf("the report is %+v: %s", r, diff)
	}
}

// A power failure can take the commit back together with the log, so nothing but the conflict shows the loss.
func TestConflictOfARecordFromALaterLeaderIsNotExpected(t *testing.T) {
	f, sink := newFixture(t, moldautest.WithTopic("in", 1)), searchIndex{newChannelSink()}
	f.Produce("in", "a")
	job := f.start(sink, "topics", "in")
	sink.want(t, "a")
	job.stop()
	f.Produce("in", "conflict")
	f.Restart()
	f.Produce("in", "conflict", "conflict", "b")
	job = f.start(sink, "topics", "in")
	sink.want(t, "b")
	want := map[connect.SkipReason]int64{connect.SkipRepeated: 1, connect.SkipOutdated: 2}
	if diff := cmp.Diff(want, job.stop().Skips); diff != "" {
		t.Error(diff)
	}
}

func TestKeyedSinkThatTheRestorePointLacksRaisesAnAlert(t *testing.T) {
	r, sink := newRestorable(t), searchIndex{newChannelSink()}
	point := r.backUp()
	r.copyTo(sink, sink.channelSink, "lost")
	r.restore(point)
	wantDivergence(t, r.copyTo(sink, sink.channelSink, "a"), 0)
	local, spec := r.prepare(sink, "topics", "in")
	must.OK(t, local.EditOffsets(t.Context(), spec, nil))
	job := r.startSink(sink)
	sink.want(t, "a")
	if report := job.stop(); len(report.Alerts) > 0 {
		t.Errorf("the report after a reset is %+v", report)
	}
}

func TestSinkWhoseTransformInsertsOffsetsStopsAtARecreatedTopic(t *testing.T) {
	f, sink := newFixture(t, moldautest.WithTopic("in", 1)), newDatabase()
	config := []string{"topics", "in", "transforms.judge.offset.field", "offset"}
	f.Produce("in", "a")
	job := f.start(sink, config...)
	sink.want(t, "a")
	job.stop()
	deleteTopic(t, f.Broker, "in")
	f.CreateTopic("in", 1)
	sink.history = connect.History{} // The JDBC sink has a checkpoint for each topic ID.
	f.start(sink, config...).wantFailure("the topic was created again")
}

func TestSinkReportsThatASecondRestoreMayHaveCommittedATransaction(t *testing.T) {
	r, sink := newRestorable(t), newDatabase()
	producer := r.Client(kgo.TransactionalID("app"))
	must.OK(t, producer.BeginTransaction())
	must.OK(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "in", Value: []byte("skipped")}).FirstErr())
	r.Produce("in", "a")
	whileOpen := r.backUp()
	must.OK(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	afterCommit := r.backUp()
	r.restore(whileOpen)
	job := r.startSink(sink)
	sink.want(t, "a")
	job.stop()
	r.restore(afterCommit)
	alerts := r.copyTo(sink, sink.channelSink, "b").Alerts
	if !strings.Contains(alerts["topic_diverged"], "transaction") {
		t.Errorf("the alerts are %v", alerts)
	}
}

func TestKeyedSinkRaisesAnAlertIfTheRestorePointLacksItsTopic(t *testing.T) {
	r, sink := newRestorable(t), searchIndex{newChannelSink()}
	deleteTopic(t, r.Broker, "in")
	r.restore(r.backUp())
	r.CreateTopic("in", 1)
	wantDivergence(t, r.copyTo(sink, sink.channelSink, "a"), 0)
}

func TestAlertForAPartitionThatTheRestorePointLacksSurvivesAStop(t *testing.T) {
	r, sink := newRestorable(t), searchIndex{newChannelSink()}
	r.copyTo(sink, sink.channelSink, "a")
	r.restore(r.backUp())
	must.OK(t, must.Get(kadm.NewClient(r.Client()).CreatePartitions(t.Context(), 1, "in"))(t).Error())
	r.produceTo(1, "b")
	r.startSink(sink).wantFailure("the cluster was restored")
	r.accept(sink, 1)
	job := r.startSink(sink)
	sink.want(t, "b")
	wantDivergence(t, job.stop(), 0)
}

func TestConflictAfterAResetIsExpected(t *testing.T) {
	f, sink := newFixture(t, moldautest.WithTopic("in", 1)), searchIndex{newChannelSink()}
	f.Produce("in", "conflict", "a")
	local, spec := f.prepare(sink, "topics", "in")
	must.OK(t, local.EditOffsets(t.Context(), spec, nil))
	job := f.start(sink, "topics", "in")
	sink.want(t, "a")
	if diff := cmp.Diff(map[connect.SkipReason]int64{connect.SkipRepeated: 1}, job.stop().Skips); diff != "" {
		t.Error(diff)
	}
}
