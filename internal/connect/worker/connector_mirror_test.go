package worker_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/connectors/mirror"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/moldautest"
)

// clusters is a source and a target. It is also the task.Host of a worker in the target.
type clusters struct {
	t              *testing.T
	source, target *moldautest.Broker
	// deniedTopic is a topic on which the creator of the connectors has no permission.
	deniedTopic string
}

func startClusters(t *testing.T, opts ...moldautest.Option) *clusters {
	t.Parallel()
	target := moldautest.Start(t, append(opts, moldautest.WithTopic("offsets", 1))...)
	return &clusters{t: t, source: moldautest.Start(t, opts...), target: target}
}

func (c *clusters) NewClient(_ map[string]string, opts ...kgo.Opt) (*kgo.Client, error) {
	return connecttest.OpenCluster(c.target.Addrs()).NewPrivilegedClient(opts...)
}

func (c *clusters) Authorize(_ context.Context, _ string, p connect.Permission) error {
	if c.deniedTopic != "" && (p.Name == c.deniedTopic || p.Name == "kafka-cluster") {
		return connect.ErrDenied
	}
	return nil
}

func (c *clusters) Login(context.Context, string, string, netip.Addr) (connect.User, error) {
	return nil, connect.ErrDenied
}

func (c *clusters) Registry(string) registryclient.Transport { return nil }

// runningTask is a task that is restarted after each failure.
type runningTask struct {
	report atomic.Pointer[task.Report]
	stop   func()
}

func (r *runningTask) Confirm(context.Context) error { return nil }

func (*runningTask) SnapshotRequests(context.Context) ([]connect.SnapshotRequest, error) {
	return nil, nil
}
func (r *runningTask) Report(report task.Report) { r.report.Store(&report) }

// run runs one of count tasks of a connector. settings have the form key=value.
func (c *clusters) run(class string, index, count int, settings ...string) *runningTask {
	config := map[string]string{
		"name": class, "connector.class": class, "source.cluster.alias": "east",
		"source.cluster.bootstrap.servers": c.source.Addr(), "refresh.topics.interval.seconds": "1",
	}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		config[key] = value
	}
	local := task.Local{
		Catalog: append(mirror.Plugins(), converters.Plugins()...), Host: c, Logger: slog.New(slog.DiscardHandler),
	}
	spec := task.Spec{Connector: class, Index: index, Count: count, Config: config, Worker: task.Settings{
		GroupID: "cluster", OffsetsTopic: "offsets", ControlTopics: []string{"offsets"},
		Environment: catalog.Environment{IsExactlyOnce: true},
	}}
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	r := &runningTask{stop: func() { cancel(); done.Wait() }}
	r.Report(task.Report{})
	done.Go(func() {
		for ctx.Err() == nil {
			if err := local.Run(ctx, spec, r); err != nil {
				c.t.Log(err)
				pause.For(ctx, 100*time.Millisecond)
			}
		}
	})
	c.t.Cleanup(r.stop)
	return r
}

// await waits until get returns want.
func await[T comparable](t *testing.T, want T, get func() T) {
	t.Helper()
	must.Eventually(t, fmt.Sprint(want), func() error {
		if got := get(); got != want {
			return fmt.Errorf("got %v", got)
		}
		return nil
	})
}

func (c *clusters) produce(topic string, partition int32, from, to int) (values []string) {
	var records []*kgo.Record
	for i := from; i < to; i++ {
		values = append(values, strconv.Itoa(i))
		records = append(records, &kgo.Record{
			Topic: topic, Partition: partition, Value: []byte(strconv.Itoa(i)),
			Timestamp: time.UnixMilli(recently + int64(i)),
			Headers:   []kgo.RecordHeader{{Key: "h", Value: []byte{0xff}}},
		})
	}
	producer := c.source.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err := producer.ProduceSync(c.t.Context(), records...).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
	return values
}

var recently = time.Now().Add(-time.Hour).UnixMilli()

func (c *clusters) awaitTopic(topic string) {
	await(c.t, true, func() bool {
		topics, _ := kadm.NewClient(c.target.Client()).ListTopics(c.t.Context())
		return topics.Has(topic)
	})
}

func TestRecordsAreCopiedExactlyOnceThroughFaults(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("orders", 4)
	var want []string
	start := func() []*runningTask {
		return []*runningTask{c.run("MirrorSource", 0, 2), c.run("MirrorSource", 1, 2)}
	}
	tasks := start()
	c.awaitTopic("east.orders")
	for round, fault := range []func(){
		func() { c.source.Kill(); c.source.Start() },
		func() { c.target.Kill(); c.target.Start() },
		func() { c.target.Inject(moldautest.Fault{DropResponse: true, Times: 2}, "EndTxn", "Produce") },
		func() { c.target.Inject(moldautest.Fault{Error: "INVALID_RECORD", Times: 1}, "Produce") },
		func() { tasks[0].stop(); tasks[1].stop(); start() },
		func() { kadm.NewClient(c.source.Client()).UpdatePartitions(t.Context(), 6, "orders") },
	} {
		want = append(want, c.produce("orders", int32(round%4), round*100, round*100+50)...)
		fault()
		want = append(want, c.produce("orders", int32(round), round*100+50, round*100+100)...)
		if round == 3 {
			kadm.NewClient(c.source.Client()).UpdatePartitions(t.Context(), 5, "orders")
		}
	}
	describe := func(b *moldautest.Broker, topic string) (text string) {
		for _, r := range b.Records(topic, 0) {
			text += fmt.Sprintln(r.Partition, r.Key == nil, string(r.Value), r.Headers, r.Timestamp.UnixMilli())
		}
		return text
	}
	c.source.Records("orders", len(want))
	await(t, describe(c.source, "orders"), func() string { return describe(c.target, "east.orders") })
}

func (c *clusters) awaitCopy(want string) {
	c.t.Helper()
	c.awaitTopic("east.orders")
	await(c.t, want, func() string {
		var values []string
		for _, r := range c.target.Records("east.orders", 0) {
			values = append(values, string(r.Value))
		}
		return strings.Join(values, " ")
	})
}

func (c *clusters) awaitAlert(r *runningTask, name, text string) {
	c.t.Helper()
	must.Eventually(c.t, "the alert "+name, func() error {
		if alerts := r.report.Load().Alerts; !strings.Contains(alerts[name], text) {
			return fmt.Errorf("got %v", alerts)
		}
		return nil
	})
}

// awaitOffset waits until the latest stored offset contains a text.
func (c *clusters) awaitOffset(text string) {
	c.t.Helper()
	await(c.t, true, func() bool {
		records := c.target.Records("offsets", 1)
		return strings.Contains(string(records[len(records)-1].Value), text)
	})
}

func deleteTopic(t *testing.T, b *moldautest.Broker, topic string) {
	_, err := kadm.NewClient(b.Client()).DeleteTopic(t.Context(), topic)
	must.OK(t, err)
}

// runningOrNot runs a test twice. interrupt stops the task in one of the runs, and starts it again after the fault.
func runningOrNot(t *testing.T, test func(t *testing.T, interrupt interruption)) {
	t.Parallel()
	t.Run("running", func(t *testing.T) {
		test(t, func(r *runningTask, fault func(), _ func() *runningTask) *runningTask {
			fault()
			return r
		})
	})
	t.Run("stopped", func(t *testing.T) {
		test(t, func(r *runningTask, fault func(), start func() *runningTask) *runningTask {
			r.stop()
			fault()
			return start()
		})
	})
}

type interruption func(r *runningTask, fault func(), start func() *runningTask) *runningTask

// After a failback, the new source topic holds the records of the copy.
func TestRecreatedTopicIsNotAppendedToItsCopy(t *testing.T) {
	runningOrNot(t, func(t *testing.T, interrupt interruption) {
		c := startClusters(t)
		c.source.CreateTopic("orders", 1)
		c.produce("orders", 0, 0, 3)
		start := func() *runningTask { return c.run("MirrorSource", 0, 1, "refresh.topics.interval.seconds=3600") }
		r := start()
		c.awaitCopy("0 1 2")
		r = interrupt(r, func() {
			deleteTopic(t, c.source, "orders")
			c.source.CreateTopic("orders", 1)
			c.produce("orders", 0, 0, 5)
		}, start)
		c.awaitAlert(r, "partitions_stopped", "orders-0, because the source topic was created again")
		c.awaitCopy("0 1 2")
		r.stop()
		deleteTopic(t, c.target, "east.orders")
		start()
		c.awaitCopy("0 1 2 3 4")
	})
}

func TestMirrorAndCheckpointsFollowTwoTruncationsOfTheSource(t *testing.T) {
	runningOrNot(t, func(t *testing.T, interrupt interruption) {
		c := startClusters(t)
		c.source.CreateTopic("orders", 1)
		c.produce("orders", 0, 0, 2)
		c.source.Restart() // Only these records reach the disk.
		c.produce("orders", 0, 2, 4)
		settings := append(syncEverySecond(), "offset-syncs.topic.location=target", "offset.lag.max=0")
		start := func() *runningTask { return c.run("MirrorSource", 0, 1, settings...) }
		r := start()
		c.run("MirrorCheckpoint", 0, 1, settings...)
		want := "0 1 2 3"
		c.awaitCopy(want)
		for _, first := range []int{10, 20} {
			r = interrupt(r, func() {
				c.source.PowerFailure()
				c.source.Start()
				want += " " + strings.Join(c.produce("orders", 0, first, first+3), " ")
			}, start)
			c.awaitCopy(want)
			c.awaitAlert(r, "source_truncated", "orders-0 from offset 2 on")
			// The offset 3 is that of the second new record now.
			c.commit(3)
			copies := c.target.Records("east.orders", 0)
			c.awaitCommitted(copies[len(copies)-2].Offset)
		}
	})
}

func TestMirrorStopsIfTheCopyLosesRecords(t *testing.T) {
	runningOrNot(t, func(t *testing.T, interrupt interruption) {
		c := startClusters(t, moldautest.WithConfig("log.flush.interval.messages=1"))
		c.source.CreateTopic("orders", 1)
		c.target.CreateTopic("east.orders", 1, "flush.messages=1000000")
		c.produce("orders", 0, 0, 3)
		start := func() *runningTask { return c.run("MirrorSource", 0, 1, "sync.topic.configs.enabled=false") }
		r := start()
		c.awaitOffset(`"copy_end":3`)
		r = interrupt(r, func() {
			c.target.PowerFailure()
			c.target.Start()
			c.produce("orders", 0, 3, 9)
		}, start)
		c.awaitAlert(r, "partitions_stopped", "the copy has lost records")
		c.awaitOffset(`"stopped"`)
		r.stop()
		c.awaitAlert(start(), "partitions_stopped", "the copy has lost records")
	})
}

func syncEverySecond() []string {
	return []string{
		"sync.group.offsets.enabled=true", "emit.checkpoints.interval.seconds=1",
		"sync.group.offsets.interval.seconds=1",
	}
}

// commit sets the offset of the group billing in the source.
func (c *clusters) commit(at int64) {
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, at, -1)
	admin := kadm.NewClient(c.source.Client())
	must.Eventually(c.t, "the commit", func() error {
		return admin.CommitAllOffsets(c.t.Context(), "billing", offsets)
	})
}

func (c *clusters) awaitCommitted(want int64) {
	c.t.Helper()
	admin := kadm.NewClient(c.target.Client())
	await(c.t, want, func() int64 {
		committed, _ := admin.FetchOffsets(c.t.Context(), "billing")
		return committed["east.orders"][0].At
	})
}

func TestGroupThatIsResetGoesBackInTheTargetOnce(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("orders", 1)
	c.produce("orders", 0, 0, 10)
	c.run("MirrorSource", 0, 1, "offset.lag.max=0")
	c.awaitTopic("east.orders")
	copies := c.target.Records("east.orders", 10)
	c.run("MirrorCheckpoint", 0, 1, syncEverySecond()...)
	for _, at := range []int64{8, 2} {
		c.commit(at)
		c.awaitCommitted(copies[at].Offset)
	}
	// A later task must not move the group back again after it has failed over.
	await(t, false, func() bool {
		checkpoints := c.target.Records("east.checkpoints.internal", 2)
		return strings.Contains(string(checkpoints[len(checkpoints)-1].Headers[0].Value), "rewindFrom")
	})
}

func TestMirrorOfAllTopicsLeavesOutControlTopics(t *testing.T) {
	c := startClusters(t)
	for _, topic := range []string{"_connect-configs", "_moldau-sql-default-definitions", "_schemas", "offsets", "z"} {
		c.source.CreateTopic(topic, 1)
		c.produce(topic, 0, 0, 1)
	}
	const identity = "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy"
	r := c.run("MirrorSource", 0, 1, identity)
	c.awaitAlert(r, "topics_not_mirrored", "the topic offsets is internal")
	c.awaitAlert(r, "schemas_not_mirrored", "add _schemas")
	c.target.WantRecords("z", "0")
	topics, err := kadm.NewClient(c.target.Client()).ListTopics(t.Context())
	if got := fmt.Sprint(topics.Names()); err != nil || got != "[offsets z]" {
		t.Errorf("the target has the topics %s, %v", got, err)
	}
	r.stop()

	r = c.run("MirrorSource", 0, 1, identity, "topics=.*, _schemas")
	c.awaitTopic("_schemas")
	c.target.WantRecords("_schemas", "0")
	r.stop()
	c.awaitAlert(c.run("MirrorSource", 0, 1, identity, "topics=_schemas", "source.cluster.alias=north"),
		"partitions_stopped", "the target has schemas of its own")
}

func TestGroupContinuesInTheTarget(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("orders", 1)
	c.produce("orders", 0, 0, 500)
	source, target := kadm.NewClient(c.source.Client()), kadm.NewClient(c.target.Client())
	var deleted kadm.Offsets
	deleted.AddOffset("orders", 0, 130, -1)
	if _, err := source.DeleteRecords(t.Context(), deleted); err != nil {
		t.Fatal(err)
	}
	const identity = "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy"
	c.run("MirrorSource", 0, 1, identity)
	c.awaitTopic("orders")
	copies := c.target.Records("orders", 370)
	c.run("MirrorCheckpoint", 0, 1, identity, "sync.group.offsets.enabled=true", "emit.checkpoints.interval.seconds=1",
		"sync.group.offsets.interval.seconds=1")
	// There are syncs for the records 130, 230, 330, 430 and 499.
	for _, step := range []struct{ committed, want int64 }{{300, copies[101].Offset}, {500, copies[369].Offset + 1}} {
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, step.committed, -1)
		if err := source.CommitAllOffsets(t.Context(), "billing", offsets); err != nil {
			t.Fatal(err)
		}
		await(t, step.want, func() int64 {
			committed, _ := target.FetchOffsets(t.Context(), "billing")
			return committed["orders"][0].At
		})
	}
}

// After a failover, the group has consumed further in the target than its last checkpoint says.
func TestGroupIsNotRewoundInTheTarget(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("orders", 2)
	c.produce("orders", 0, 0, 10)
	c.produce("orders", 1, 0, 10)
	source, target := kadm.NewClient(c.source.Client()), kadm.NewClient(c.target.Client())
	commit := func(admin *kadm.Client, topic string, partition int32, at int64) {
		var offsets kadm.Offsets
		offsets.AddOffset(topic, partition, at, -1)
		must.OK(t, admin.CommitAllOffsets(t.Context(), "billing", offsets))
	}
	c.run("MirrorSource", 0, 1)
	c.awaitTopic("east.orders")
	c.target.Records("east.orders", 20)
	commit(source, "orders", 0, 5)
	commit(target, "east.orders", 0, 9)
	c.run("MirrorCheckpoint", 0, 1, "sync.group.offsets.enabled=true", "emit.checkpoints.interval.seconds=1",
		"sync.group.offsets.interval.seconds=1")
	c.awaitTopic("east.checkpoints.internal")
	c.target.Records("east.checkpoints.internal", 1)

	// The commit that sets the other partition has also considered the first checkpoint.
	commit(source, "orders", 1, 5)
	var committed kadm.OffsetResponses
	await(t, true, func() bool {
		committed, _ = target.FetchOffsets(t.Context(), "billing")
		return committed["east.orders"][1].At > 0
	})
	if got := committed["east.orders"][0].At; got != 9 {
		t.Errorf("the group has moved from the offset 9 to %d", got)
	}
}

func TestSettingsAndACLsAreCopied(t *testing.T) {
	c := startClusters(t, moldautest.WithConfig(
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"))
	c.source.CreateTopic("orders", 1, "retention.ms=86400001", "segment.ms=86400002", "min.insync.replicas=2",
		"iceberg.commit.interval.ms=5000")
	source, target := kadm.NewClient(c.source.Client()), kadm.NewClient(c.target.Client())
	acls := kadm.NewACLs().Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:app")
	if _, err := source.CreateACLs(t.Context(), acls.Operations(kadm.OpAll, kadm.OpWrite)); err != nil {
		t.Fatal(err)
	}
	c.run("MirrorSource", 0, 1, "sync.topic.configs.interval.seconds=1", "config.properties.exclude=min.*")
	own := func() (text string) {
		resources, _ := target.DescribeTopicConfigs(t.Context(), "east.orders")
		var settings []string
		for _, setting := range resources[0].Configs {
			if setting.Source.String() == "DYNAMIC_TOPIC_CONFIG" {
				settings = append(settings, setting.Key+"="+setting.MaybeValue())
			}
		}
		slices.Sort(settings)
		return strings.Join(settings, " ")
	}
	await(t, "retention.ms=86400001 segment.ms=86400002", own)
	source.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{
		{Op: kadm.DeleteConfig, Name: "segment.ms"}, {Name: "retention.ms", Value: new("86400003")},
	}, "orders")
	await(t, "retention.ms=86400003", own)
	await(t, "east.orders User:app READ;", func() (text string) {
		all := kadm.NewACLs().Topics().ResourcePatternType(kadm.ACLPatternAny).Allow().AllowHosts().
			Operations(kadm.OpAny)
		results, _ := target.DescribeACLs(t.Context(), all)
		for _, acl := range results[0].Described {
			text += fmt.Sprint(acl.Name, " ", acl.Principal, " ", acl.Operation, ";")
		}
		return text
	})
}

func TestForbiddenTopicRaisesAnAlertAndOthersAreCopied(t *testing.T) {
	c := startClusters(t)
	c.deniedTopic = "east.audit"
	for _, topic := range []string{"audit", "orders"} {
		c.source.CreateTopic(topic, 1)
		c.produce(topic, 0, 0, 1)
	}
	r := c.run("MirrorSource", 0, 1)
	await(t, "cannot write to the topic east.audit in the target cluster: permission denied",
		func() string { return r.report.Load().Alerts["topics_not_mirrored"] })
	c.awaitTopic("east.orders")
	c.target.WantRecords("east.orders", "0")
}

func TestDeletedRecordsRaiseAnAlert(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("orders", 1)
	c.produce("orders", 0, 0, 1)
	first := c.run("MirrorSource", 0, 1)
	c.awaitTopic("east.orders")
	c.target.WantRecords("east.orders", "0")
	first.stop()
	c.produce("orders", 0, 1, 3)
	var deleted kadm.Offsets
	deleted.AddOffset("orders", 0, 2, -1)
	kadm.NewClient(c.source.Client()).DeleteRecords(t.Context(), deleted)
	second := c.run("MirrorSource", 0, 1)
	await(t, true, func() bool { return second.report.Load().Alerts["records_missed"] != "" })
	await(t, 1, func() int64 { return second.report.Load().Skips[connect.SkipDeleted] })
	c.target.WantRecords("east.orders", "0", "2")
	second.stop()

	// The count survives a restart, and does not grow.
	third := c.run("MirrorSource", 0, 1)
	await(t, 1, func() float64 { return third.report.Load().Gauges["records_deleted_before_copy_total"] })
	if alerts := third.report.Load().Alerts; len(alerts) > 0 {
		t.Errorf("got the alerts %v", alerts)
	}
}

func TestHeartbeatHasTheFormatOfMirrorMaker(t *testing.T) {
	c := startClusters(t)
	c.run("MirrorHeartbeat", 0, 1)
	c.awaitTopic("heartbeats")
	if r := c.target.Records("heartbeats", 1)[0]; string(r.Key) != "\x00\x04east\x00\x06target" || len(r.Value) != 10 {
		t.Errorf("the heartbeat is %q, %q", r.Key, r.Value)
	}
}

func TestValidationRejectsUnsupportedSettings(t *testing.T) {
	local := task.Local{
		Catalog: append(mirror.Plugins(), converters.Plugins()...), Host: startClusters(t),
		Logger: slog.New(slog.DiscardHandler),
	}
	for _, test := range []struct{ class, key, value, want string }{
		{"MirrorSource", "target.cluster.security.protocol", "TLS", "security.protocol=TLS"},
		{"MirrorCheckpoint", "target.cluster.security.protocol", "TLS", "security.protocol=TLS"},
		{"MirrorHeartbeat", "target.cluster.security.protocol", "TLS", "security.protocol=TLS"},
		{"MirrorHeartbeat", "replication.policy.class", "com.example.Policy", "replication.policy.class"},
		{"MirrorSource", "source.consumer.interceptor.classes", "com.example.Decrypt", "interceptor.classes"},
		{"MirrorSource", "target.cluster.bootstrap.servers", "", "[]"},
		{"MirrorHeartbeat", "target.cluster.bootstrap.servers", "", "[]"},
	} {
		config := map[string]string{
			"name": "mirror", "connector.class": test.class,
			"source.cluster.bootstrap.servers": "127.0.0.1:1", "target.cluster.bootstrap.servers": "127.0.0.1:1",
		}
		config[test.key] = test.value
		verdict, err := local.Check(t.Context(), task.Spec{Connector: "mirror", Count: 1, Config: config})
		if got := fmt.Sprint(verdict.Mistakes); err != nil || !strings.Contains(got, test.want) {
			t.Errorf("%s with %s=%s: got %s, %v, want %s", test.class, test.key, test.value, got, err, test.want)
		}
	}
}

// After a failback, a topic that was created in the standby has no offset, and its copy has all its records.
func TestCopyWithRecordsIsAppendedToOnlyOnRequest(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("orders", 1)
	c.target.CreateTopic("east.orders", 1)
	c.target.Produce("east.orders", "own")
	c.produce("orders", 0, 0, 1)
	r := c.run("MirrorSource", 0, 1)
	c.awaitAlert(r, "partitions_stopped", "orders-0, because the copy has records")
	c.awaitAlert(r, "partitions_stopped", "set moldau.append.enabled=true. Delete the topic only if")
	c.awaitOffset(`"stopped"`)
	r.stop()
	c.awaitCopy("own")
	c.run("MirrorSource", 0, 1, "moldau.append.enabled=true")
	c.awaitCopy("own 0")
}

// storedOffset returns the first stored offset that contains a text.
func (c *clusters) storedOffset(text string) *kgo.Record {
	c.t.Helper()
	c.awaitOffset(text)
	records := c.target.Records("offsets", 1)
	isWanted := func(r *kgo.Record) bool { return strings.Contains(string(r.Value), text) }
	return records[slices.IndexFunc(records, isWanted)]
}

func (c *clusters) storeOffset(key, value []byte) {
	r := &kgo.Record{Topic: "offsets", Key: key, Value: value}
	must.OK(c.t, c.target.Client().ProduceSync(c.t.Context(), r).FirstErr())
}

func TestMirrorStopsIfTheCopyLosesTheLastRecordsOfATask(t *testing.T) {
	c := startClusters(t, moldautest.WithConfig("log.flush.interval.messages=1"))
	c.source.CreateTopic("orders", 1)
	c.target.CreateTopic("east.orders", 1, "flush.messages=1000000")
	c.produce("orders", 0, 0, 1)
	r := c.run("MirrorSource", 0, 1, "sync.topic.configs.enabled=false")
	withRecord := c.storedOffset(`"offset":0`)
	r.stop()
	// Without this offset, the aborted records of a first task could not be told from those of another writer.
	if first := c.target.Records("offsets", 1)[0]; !strings.Contains(string(first.Value), `"offset":-1`) {
		t.Errorf("the first offset is %s", first.Value)
	}
	c.storeOffset(withRecord.Key, withRecord.Value) // The task has ended before it could check the copy.
	c.target.PowerFailure()
	c.target.Start()
	c.awaitAlert(c.run("MirrorSource", 0, 1), "partitions_stopped", "the copy has lost records")
}

func TestOffsetOfMirrorMakerGetsALeaderEpochWithoutNewRecords(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("orders", 1)
	c.produce("orders", 0, 0, 2)
	c.storeOffset([]byte(`["MirrorSource",{"cluster":"east","partition":0,"topic":"orders"}]`), []byte(`{"offset":1}`))
	r := c.run("MirrorSource", 0, 1)
	c.awaitOffset(`"epochs":"0:2"`)
	r.stop()
	if age, ok := r.report.Load().Gauges["record_age_seconds"]; ok {
		t.Errorf("a record that was only read again has set the age to %v", age)
	}
	c.run("MirrorSource", 0, 1)
	c.produce("orders", 0, 2, 3)
	c.awaitCopy("2")
}

func TestPurgedRecordsOfARepartitionTopicAreNotMissed(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("app-repartition", 1, "retention.ms=-1")
	c.source.CreateTopic("own-repartition", 1)
	var deleted kadm.Offsets
	for _, topic := range []string{"app-repartition", "own-repartition"} {
		c.storeOffset(fmt.Appendf(nil, `["MirrorSource",{"cluster":"east","partition":0,"topic":%q}]`, topic),
			[]byte(`{"offset":0}`))
		c.produce(topic, 0, 0, 4)
		deleted.AddOffset(topic, 0, 3, -1)
	}
	must.OK(t, must.Get(kadm.NewClient(c.source.Client()).DeleteRecords(t.Context(), deleted))(t).Error())
	r := c.run("MirrorSource", 0, 1)
	for _, topic := range []string{"east.app-repartition", "east.own-repartition"} {
		c.awaitTopic(topic)
		c.target.WantRecords(topic, "3")
	}
	r.stop()
	report := r.report.Load()
	missed := report.Gauges["records_deleted_before_copy_total"]
	purged := report.Skips[connect.SkipEvent]
	if missed != 2 || purged != 2 || !strings.Contains(report.Alerts["records_missed"], "own") {
		t.Errorf("the report is %+v", report)
	}
}

func TestCopiedConnectorOfAJavaWorkerIsMarked(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("connect-configs", 1, "cleanup.policy=compact")
	c.source.CreateTopic("orders", 1)
	for _, value := range []string{`{"properties":{}}`, "no connector"} {
		for _, topic := range []string{"connect-configs", "orders"} {
			r := &kgo.Record{Topic: topic, Key: []byte("connector-a"), Value: []byte(value)}
			must.OK(t, c.source.Client().ProduceSync(t.Context(), r).FirstErr())
		}
	}
	c.run("MirrorSource", 0, 1)
	c.awaitTopic("east.orders")
	if headers := c.target.Records("east.orders", 2)[0].Headers; len(headers) > 0 {
		t.Errorf("a record of an ordinary topic has got the headers %v", headers)
	}
	c.awaitTopic("east.connect-configs")
	origin := must.Get(client.LookupOrigin(t.Context(), c.target.Client(), "east.connect-configs"))(t)
	copies := c.target.Records("east.connect-configs", 2)
	if !origin.IsCopied(copies[0]) || len(copies[1].Headers) > 0 {
		t.Errorf("the copies have the headers %v and %v", copies[0].Headers, copies[1].Headers)
	}
}

func TestMirrorLeavesOutDelayTopics(t *testing.T) {
	c := startClusters(t)
	c.source.CreateTopic("later", 1, "moldau.delay.target=z")
	c.source.CreateTopic("z", 1, "moldau.queue.enable=true")
	c.produce("z", 0, 0, 1)
	c.awaitAlert(c.run("MirrorSource", 0, 1), "topics_not_mirrored", "later is a delay topic")
	c.target.WantRecords("east.z", "0")
}
