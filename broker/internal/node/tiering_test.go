package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// tierSettings make tiered storage work at once, and with chunks of 64 KiB.
var tierSettings = []string{
	"moldau.store.url=s3://bucket/prefix", "moldau.store.cache.bytes=1048576", "moldau.backup.interval.ms=0",
	"remote.log.manager.task.interval.ms=20", "remote.log.manager.task.retry.backoff.ms=10",
	"remote.log.manager.task.retry.backoff.max.ms=50", "rlmm.config.remote.log.metadata.topic.num.partitions=3",
	"log.segment.delete.delay.ms=0", "log.cleaner.backoff.ms=20", "offsets.topic.num.partitions=1",
	"transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
}

func tieredConfig(t *testing.T, store *memstore.Store, overrides ...string) Config {
	return nodehooks.With(Config{
		Logger: testLogger(t),
		Overrides: slices.Concat(tierSettings, []string{
			"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "moldau.http.listener=", "log.dirs=/data",
			"controller.quorum.bootstrap.servers=localhost:0",
		}, overrides),
	}, nodehooks.Hooks{FS: memfs.New(), OpenStore: store.Opener()})
}

func startTieredNode(t *testing.T, store *memstore.Store, overrides ...string) *testNode {
	t.Helper()
	n := &testNode{t: t, cfg: tieredConfig(t, store, overrides...)}
	n.start()
	return n
}

// offloadedTopic returns the configs of a topic whose closed segments leave the disk as soon as possible. pairs holds
// further names and values.
func offloadedTopic(pairs ...string) map[string]*string {
	configs := map[string]*string{"internal.segment.bytes": new("200000"), "local.retention.bytes": new("1")}
	for pair := range slices.Chunk(pairs, 2) {
		configs[pair[0]] = &pair[1]
	}
	return configs
}

// smallBatches returns options that make a producer write many batches per segment. Parallel tests cannot share them,
// because franz-go writes to the list of codecs.
func smallBatches() []kgo.Opt {
	return []kgo.Opt{kgo.ProducerBatchMaxBytes(4000), kgo.ProducerBatchCompression(kgo.NoCompression())}
}

func (n *testNode) firstLog(topic string) *storage.Log {
	n.t.Helper()
	var log *storage.Log
	must.Eventually(n.t, "the log exists", func() (ok bool) {
		log, ok = n.broker.logs.Log(kafka.TopicPartition{Topic: topic})
		return ok
	})
	return log
}

func (n *testNode) awaitOffloaded(topic string) {
	n.t.Helper()
	must.Eventually(n.t, "all closed segments are offloaded", func() bool {
		log := n.firstLog(topic)
		return log.HasOffloaded() && log.NumSegments() == 1
	})
}

func (n *testNode) storeStatus() storetag.BrokerStatus {
	return n.broker.tier.Status(func(string) bool { return true })
}

func (n *testNode) alterTopic(topic string, pairs ...string) error {
	var changes []kadm.AlterConfig
	for pair := range slices.Chunk(pairs, 2) {
		changes = append(changes, kadm.AlterConfig{Name: pair[0], Value: &pair[1]})
	}
	responses, err := n.admin().AlterTopicConfigs(n.t.Context(), changes, topic)
	if err != nil {
		n.t.Fatal(err)
	}
	return responses[0].Err
}

func (n *testNode) alterGroup(group string, pairs ...string) {
	n.t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
	}}
	for pair := range slices.Chunk(pairs, 2) {
		req.Resources[0].Configs = append(req.Resources[0].Configs,
			kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: pair[0], Value: &pair[1]})
	}
	if _, err := req.RequestWith(n.t.Context(), n.client()); err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNode) offsetAt(topic string, timestamp int64) int64 {
	n.t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
		{CurrentLeaderEpoch: -1, Timestamp: timestamp},
	}}}
	resp, err := req.RequestWith(n.t.Context(), n.client())
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		n.t.Fatalf("list the offset for timestamp %d: %v", timestamp, err)
	}
	return resp.Topics[0].Partitions[0].Offset
}

func objectsOf(store *memstore.Store, topic, suffix string) []string {
	return slices.DeleteFunc(store.Keys(), func(key string) bool {
		return !strings.HasPrefix(key, topic+"-") || !strings.HasSuffix(key, suffix)
	})
}

func TestOffloadedRecordsAreServedAfterRestart(t *testing.T) {
	t.Parallel()
	const count = 40_000
	store := memstore.New()
	n := startTieredNode(t, store)
	n.createTopic("events", 1, offloadedTopic())
	n.produce("events", 0, count, smallBatches()...)
	n.awaitOffloaded("events")
	n.awaitCharged(admission.Upload)
	local := int64(n.firstLog("events").LocalLogStartOffset())
	for range 2 {
		checkContiguous(t, "events", n.consume("events", count), count)
		for query, want := range map[int64]int64{
			replica.EarliestTimestamp: 0, replica.EarliestLocalTimestamp: local,
			replica.LatestTieredTimestamp: local - 1, replica.EarliestPendingUpload: local,
		} {
			if got := n.offsetAt("events", query); got != want {
				t.Errorf("ListOffsets(%d) = %d, want %d", query, got, want)
			}
		}
		if cached := n.storeStatus().CacheBytes; cached == 0 || cached > 1<<20+64<<10 {
			t.Errorf("the cache has %d bytes, and its limit is 1 MiB", cached)
		}
		n.awaitCharged(admission.Download)
		n.restart()
	}
	if duplicates := store.Stats().DuplicateCreates; duplicates > 0 {
		t.Errorf("%d attempts to overwrite an object", duplicates)
	}
}

func TestTimestampsAreFoundInTheTier(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New())
	n.createTopic("events", 1, offloadedTopic())
	base, records := time.Now().Add(-time.Hour), make([]*kgo.Record, 8000)
	for i := range records {
		records[i] = &kgo.Record{
			Topic:     "events",
			Value:     make([]byte, 100),
			Timestamp: base.Add(time.Duration(2*i) * time.Millisecond),
		}
	}
	records[3333].Timestamp = base.Add(time.Minute)
	if err := n.client(smallBatches()...).ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	n.awaitOffloaded("events")
	for after, want := range map[int64]int64{-5: 0, 0: 0, 1: 1, 3000: 1500, 6001: 3001, 9000: 3333, 60_001: -1} {
		if got := n.offsetAt("events", base.UnixMilli()+after); got != want {
			t.Errorf("the offset %d ms after the first record is %d, want %d", after, got, want)
		}
	}
	if got := n.offsetAt("events", replica.MaxTimestamp); got != 3333 {
		t.Errorf("the offset of the largest timestamp is %d, want 3333", got)
	}
}

// transact writes count records with the given value in one transaction, which it leaves open.
func transact(t *testing.T, client *kgo.Client, topic, value string, count int) {
	t.Helper()
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: []byte(value + strings.Repeat(" ", 100))}
	}
	if err := errors.Join(client.BeginTransaction(),
		client.ProduceSync(t.Context(), records...).FirstErr()); err != nil {
		t.Fatal(err)
	}
}

func endTransaction(t *testing.T, client *kgo.Client, commit kgo.TransactionEndTry) {
	t.Helper()
	if err := client.EndTransaction(t.Context(), commit); err != nil {
		t.Fatal(err)
	}
}

func TestAbortedRecordsInTheTierAreHidden(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New())
	n.createTopic("payments", 1, offloadedTopic())
	long := n.client(append(smallBatches(), kgo.TransactionalID("long"))...)
	short := n.client(append(smallBatches(), kgo.TransactionalID("short"))...)
	transact(t, long, "payments", "aborted", 100) // Its marker stays on disk.
	for range 4 {
		transact(t, short, "payments", "aborted", 1000)
		endTransaction(t, short, kgo.TryAbort)
		transact(t, short, "payments", "committed", 1000)
		endTransaction(t, short, kgo.TryCommit)
	}
	if n.firstLog("payments").HasOffloaded() {
		t.Error("records above the last stable offset were offloaded")
	}
	endTransaction(t, long, kgo.TryAbort)
	n.awaitOffloaded("payments")
	check := func(r *kgo.Record) {
		if !strings.HasPrefix(string(r.Value), "committed") {
			t.Fatalf("offset %d is aborted", r.Offset)
		}
	}
	for _, r := range n.consume("payments", 4000, kgo.FetchIsolationLevel(kgo.ReadCommitted()))[0] {
		check(r)
	}

	n.alterGroup("workers", "share.auto.offset.reset", "earliest", "share.isolation.level", "read_committed")
	n.restart() // Empty the cache.
	worker := n.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("payments"))
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	for seen := map[int64]bool{}; len(seen) < 4000; {
		fetches := worker.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d records of the share group: %v", len(seen), err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			check(r)
			seen[r.Offset] = true
		})
	}
}

func TestShareGroupStartsAtATimestampInTheTier(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New())
	n.createTopic("events", 1, offloadedTopic())
	n.produce("events", 0, 20_000, smallBatches()...)
	n.awaitOffloaded("events")
	n.alterGroup("workers", "share.auto.offset.reset", "by_duration:PT1H")
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	fetches := n.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("events")).PollFetches(ctx)
	if err := fetches.Err(); err != nil {
		t.Fatal(err)
	}
	if first := fetches.Records()[0].Offset; first != 0 {
		t.Errorf("the share group starts at offset %d", first)
	}
}

func TestNewFollowerStartsFromTheTierAndTakesOver(t *testing.T) {
	t.Parallel()
	const count = 30_000
	store := memstore.New()
	c := newTestCluster(t, 3, staticVoters, append(tierSettings, "broker.session.timeout.ms=2000",
		"broker.heartbeat.interval.ms=200")...)
	for i := range c.configs {
		c.configs[i] = nodehooks.With(c.configs[i], nodehooks.Hooks{FS: memfs.New(), OpenStore: store.Opener()})
	}
	c.start(0, 1, 2)
	admin := kadm.NewClient(c.client())
	move := func(to int32) {
		must.Eventually(t, "the partition is reassigned", func() bool {
			var req kadm.AlterPartitionAssignmentsReq
			req.Assign("events", 0, []int32{to})
			_, _ = admin.AlterPartitionAssignments(t.Context(), req) // The condition below shows the result.
			p := c.nodes[to-1].broker.replicas.Image().Partition(kafka.TopicPartition{Topic: "events"})
			return p != nil && slices.Equal(p.Replicas, []kafka.NodeID{kafka.NodeID(to)})
		})
	}
	c.createTopic(c.client(), "events", 1, offloadedTopic())
	move(1)
	idle := c.client(kgo.TransactionalID("idle"))
	transact(t, idle, "events", "aborted", 1)
	endTransaction(t, idle, kgo.TryAbort)
	c.nodes[0].produce("events", 0, count, smallBatches()...)
	c.nodes[0].awaitOffloaded("events")
	before := c.nodes[0].firstLog("events").ActiveProducers()
	move(2)
	log := c.nodes[1].firstLog("events")
	stats, _ := c.nodes[1].broker.replicas.TopicStats()
	if copied := stats["events"].ReplicationBytesIn.Load(); copied > 200_000 {
		t.Errorf("the follower copied %d bytes, which is more than the leader had on disk", copied)
	}
	if after := log.ActiveProducers(); len(before) != 2 || !slices.Equal(after, before) {
		t.Errorf("the new leader knows the producers %v, and the old one knew %v", after, before)
	}
	records := c.nodes[1].consume("events", count, kgo.FetchIsolationLevel(kgo.ReadCommitted()))[0]
	for i, r := range records {
		if want := fmt.Sprint("events/", i); string(r.Value) != want {
			t.Fatalf("record %d is %q", i, r.Value)
		}
	}
}

func TestRemoteSegmentsAreDeleted(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startTieredNode(t, store)
	for topic, remove := range map[string]func(topic string) error{
		"expired": func(topic string) error { return n.alterTopic(topic, "retention.ms", "1") },
		"too-big": func(topic string) error { return n.alterTopic(topic, "retention.bytes", "1") },
		"deleted": func(topic string) error {
			_, err := n.admin().DeleteTopic(t.Context(), topic)
			return err
		},
		"truncated": func(topic string) error {
			_, err := n.admin().DeleteRecords(t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: 20_000}}})
			return err
		},
		"disabled": func(topic string) error {
			if err := n.alterTopic(topic, "remote.storage.enable", "false"); !errors.Is(err, kerr.InvalidConfig) {
				t.Errorf("disabling the tier without deleting it: %v", err)
			}
			return n.alterTopic(topic, "remote.storage.enable", "false", "remote.log.delete.on.disable", "true")
		},
	} {
		n.createTopic(topic, 1, offloadedTopic())
		n.produce(topic, 0, 20_000, smallBatches()...)
		n.awaitOffloaded(topic)
		log := n.firstLog(topic)
		if err := remove(topic); err != nil {
			t.Fatal(err)
		}
		must.Eventually(t, "the objects of the topic "+topic+" are deleted", func() bool {
			return len(objectsOf(store, topic, "")) == 0 && n.broker.tier.Load().Segments == 0
		})
		if topic != "deleted" && log.HasOffloaded() {
			t.Errorf("%v still claims to have offloaded records", log)
		}
	}
}

func TestTieredOffsetsOutliveTheRemoteSegments(t *testing.T) {
	t.Parallel()
	const topic, count = "events", 20_000
	n := startTieredNode(t, memstore.New())
	n.createTopic(topic, 1, offloadedTopic())
	n.produce(topic, 0, count, smallBatches()...)
	n.awaitOffloaded(topic)
	uploaded := n.offsetAt(topic, replica.LatestTieredTimestamp)
	if _, err := n.admin().DeleteRecords(t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: count}}}); err != nil {
		t.Fatal(err)
	}
	must.Eventually(t, "the tier is empty", func() bool { return n.broker.tier.Load().Segments == 0 })
	if got := n.offsetAt(topic, replica.LatestTieredTimestamp); got != uploaded {
		t.Errorf("the latest tiered offset is %d, want %d", got, uploaded)
	}
	if got := n.offsetAt(topic, replica.EarliestPendingUpload); got != count {
		t.Errorf("the earliest offset that awaits its upload is %d, want %d", got, count)
	}
}

func TestHangingStoreDelaysOnlyRemoteReads(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startTieredNode(t, store, "moldau.store.timeout.ms=200")
	n.createTopic("events", 1, offloadedTopic())
	n.produce("events", 0, 20_000, smallBatches()...)
	n.awaitOffloaded("events")
	store.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.Hang)})
	n.restart()
	local := n.firstLog("events").LocalLogStartOffset()
	n.produce("events", 20_000, 20_000, smallBatches()...)
	n.consume("events", 40_000-int(local), kgo.ConsumeResetOffset(kgo.NewOffset().At(int64(local))))
	must.Eventually(t, "the status shows the outage", func() bool {
		status := n.storeStatus()
		return status.Error != "" && len(status.Partitions) == 1 && status.Partitions[0].CopyLagSegments > 0
	})
	if now := n.firstLog("events").LocalLogStartOffset(); now != local {
		t.Errorf("the local log start offset has moved from %d to %d without a store", local, now)
	}
	store.SetFaults(memstore.Faults{})
	n.awaitOffloaded("events")
	checkContiguous(t, "events", n.consume("events", 40_000), 40_000)
}

func (n *testNode) checkStore(args storetag.CheckArgs) (status storetag.BrokerStatus) {
	n.t.Helper()
	n.broker.tier.StartCheck(args)
	must.Eventually(n.t, "the check is finished", func() bool {
		status = n.storeStatus()
		return !status.Check.Finished.IsZero()
	})
	if status.Check.Error != "" {
		n.t.Fatal(status.Check.Error)
	}
	return status
}

func TestFailedUploadsLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startTieredNode(t, store)
	failures := make(chan memstore.Fault, 6)
	for range 3 {
		failures <- memstore.FailAfter
		failures <- memstore.FailBefore
	}
	close(failures)
	store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind != memstore.Create || !strings.HasSuffix(op.Key, ".indexes") {
			return memstore.None
		}
		return <-failures
	}})
	n.createTopic("events", 1, offloadedTopic())
	n.produce("events", 0, 20_000, smallBatches()...)
	n.awaitOffloaded("events")
	status := n.checkStore(storetag.CheckArgs{Verify: true})
	segments, objects := status.Partitions[0].RemoteSegments, objectsOf(store, "events", "")
	if len(objects) != 3*segments || n.broker.tier.Load().Segments != segments || len(status.Damaged) > 0 {
		t.Errorf("%d segments have the objects %v and the damage %v", segments, objects, status.Damaged)
	}
}

func TestOrphansAreNotDeletedBelowAnAmbiguousPrefix(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New(), "moldau.store.url=",
		"remote.log.storage.system.enable=true",
		"remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager",
		"rsm.config.storage.backend.class=S3Storage", "rsm.config.storage.s3.bucket.name=b", "rsm.config.key.prefix=a")
	n.broker.tier.StartCheck(storetag.CheckArgs{DeleteOrphans: true})
	must.Eventually(t, "the check is finished", func() bool { return !n.storeStatus().Check.Finished.IsZero() })
	if got := n.storeStatus().Check.Error; !strings.Contains(got, "slash") {
		t.Errorf("the check has ended with %q", got)
	}
}

func TestDamagedObjectsAreReportedAndNotServed(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startTieredNode(t, store)
	n.createTopic("events", 1, offloadedTopic())
	n.produce("events", 0, 40_000, smallBatches()...)
	n.awaitOffloaded("events")
	logs := objectsOf(store, "events", ".log")
	store.Damage(logs[0], 100_000)
	store.Remove(logs[1])
	store.Damage(logs[2], 7) // The checksum does not cover the base offset.
	orphan := logs[0][:strings.LastIndexByte(logs[0], '/')] + "/00000000000000000000-" + kafka.NewUUID().String() +
		".log"
	store.Put(orphan, []byte("orphan"))
	// The key prefix of another cluster is that of this one, followed by "2".
	store.Put("2_moldau/owners/1", []byte("{}"))
	store.Put("2"+orphan, []byte("not an orphan"))

	consumer, next := n.client(kgo.ConsumeTopics("events")), int64(0)
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	for err := error(nil); err == nil; {
		fetches := consumer.PollFetches(ctx)
		fetches.EachRecord(func(r *kgo.Record) {
			if want := fmt.Sprint("events/", next); string(r.Value) != want {
				t.Fatalf("offset %d has %q", r.Offset, r.Value)
			}
			next++
		})
		err = fetches.Err()
		if len(n.storeStatus().Damaged) > 0 && next > 3000 {
			break
		}
	}
	for verify, want := range []int{2, 3} {
		status := n.checkStore(storetag.CheckArgs{Verify: verify == 1, DeleteOrphans: true})
		var damaged []string
		for _, d := range status.Damaged {
			damaged = append(damaged, d.Key)
		}
		if !slices.Equal(damaged, logs[:want]) || !slices.Equal(status.Check.OrphanKeys, []string{orphan}) {
			t.Errorf("the check has found the damage %v and the orphans %v", status.Damaged, status.Check.OrphanKeys)
		}
	}
	if _, exists := store.Get(orphan); !exists {
		t.Error("an orphan was deleted although it is less than a day old")
	}
}

func TestVerifyFindsDamageInEveryKindOfObject(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startBackupNode(t, store)
	n.createTopic("events", 1, nil)
	n.produce("events", 0, 2000, smallBatches()...)
	createBackup(t, n.client())
	verify := func() verdict.Verdict {
		n.broker.tier.StartCheck(storetag.CheckArgs{Verify: true})
		must.Eventually(t, "the check is finished", func() bool { return !n.storeStatus().Check.Finished.IsZero() })
		return n.storeStatus().Check.Verdict
	}
	for _, key := range store.Keys() {
		intact, _ := store.Get(key)
		if len(intact) == 0 || key == "_moldau/heartbeat" {
			continue
		}
		truncated, inverted := intact[:len(intact)/2], bytes.Clone(intact)
		for i := range inverted[:len(inverted)/2] {
			inverted[i] ^= 0xff
		}
		for _, damaged := range [][]byte{truncated, inverted} {
			store.Put(key, damaged)
			if v := verify(); v.Result != verdict.Disproven {
				t.Errorf("%s with %d of %d bytes: got %+v", key, len(damaged), len(intact), v)
			}
			store.Put(key, intact)
			if v := verify(); !v.IsProven() {
				t.Fatalf("after the repair of %s: got %+v", key, v)
			}
		}
	}
}

func TestEmptiedStoreIsNeitherDamagedNorWithoutRestorePoints(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startBackupNode(t, store)
	n.createTopic("events", 1, offloadedTopic())
	n.produce("events", 0, 20_000, smallBatches()...)
	n.awaitOffloaded("events")
	createBackup(t, n.client())
	for _, key := range store.Keys() {
		store.Remove(key)
	}
	// The lookup returns after it has failed to read the first segment.
	_, _ = n.admin().ListOffsetsAfterMilli(t.Context(), 1, "events")
	if damaged := n.storeStatus().Damaged; len(damaged) > 0 {
		t.Errorf("segments count as damaged: %v", damaged)
	}
	if got := backupStatus(t, n.client()).StoreError; !strings.Contains(got, "is not the store") {
		t.Errorf("the status of the backups has the error %q", got)
	}
}

func TestSecondClusterOnTheSameStoreIsRejected(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	first := startTieredNode(t, store)
	for name, environ := range map[string][]string{"other ID": nil, "same ID": {"CLUSTER_ID=" + first.ClusterID()}} {
		cfg := tieredConfig(t, store)
		cfg.Environ = environ
		if _, err := Start(t.Context(), cfg); !errors.Is(err, tiering.ErrForeignStore) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestBrokerWithOffloadedRecordsNeedsItsStore(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New())
	n.createTopic("events", 1, offloadedTopic())
	n.produce("events", 0, 20_000, smallBatches()...)
	n.awaitOffloaded("events")
	if _, err := n.admin().DeleteTopic(t.Context(),
		kafka.RemoteLogMetadataTopic); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("deleting the metadata topic: %v", err)
	}
	n.stop()
	cfg := n.cfg
	cfg.Overrides = append(slices.Clone(cfg.Overrides), "moldau.store.url=")
	if _, err := Start(t.Context(), cfg); !errors.Is(err, ErrInvalidConfig) {
		t.Fatalf("start without the store: %v", err)
	}
	n.start()
	checkContiguous(t, "events", n.consume("events", 20_000), 20_000)
}

// startVirtualTieredNode is like startTieredNode for a test in virtual time.
func startVirtualTieredNode(t *testing.T, overrides ...string) *testNode {
	t.Helper()
	n := newVirtualTieredNode(t, memstore.New(), overrides...)
	n.start()
	return n
}

func newVirtualTieredNode(t *testing.T, store *memstore.Store, overrides ...string) *testNode {
	n := &testNode{t: t, cfg: tieredConfig(t, store, overrides...)}
	n.useVirtualNetwork()
	return n
}

func (n *testNode) awaitPartitionError(want string) {
	n.t.Helper()
	must.Eventually(n.t, "the status has an error with "+want, func() bool {
		return slices.ContainsFunc(n.storeStatus().Partitions, func(p storetag.PartitionStatus) bool {
			return strings.Contains(p.Error, want)
		})
	})
}

func TestTopicWithRemoteSegmentsStaysTieredWhenTheDefaultChanges(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startVirtualTieredNode(t)
		n.createTopic("uploaded", 1, map[string]*string{
			"cleanup.policy": new("compact"), "internal.segment.bytes": new("20000"),
		})
		n.createTopic("flagged", 1,
			offloadedTopic("internal.segment.bytes", "20000", "remote.log.delete.on.disable", "true"))
		n.writeKeys("flagged", 500)
		n.awaitOffloaded("flagged")
		n.createTopic("empty", 1, nil)
		n.writeKeys("uploaded", 1000)
		must.Eventually(t, "a segment is uploaded", func() bool {
			status, _ := n.broker.tier.PartitionStatus(kafka.TopicPartition{Topic: "uploaded"})
			return status.RemoteSegments > 0
		})
		n.cfg.Overrides = append(n.cfg.Overrides, "moldau.store.all.topics=false")
		n.restart()
		must.Eventually(t, "the topic is tiered again", n.firstLog("uploaded").IsTiered)
		must.Eventually(t, "the cleaner may remove tombstones", func() bool {
			return !n.broker.mayIgnoreTier("uploaded") && !n.broker.mayIgnoreTier("empty")
		})
		flagged := n.firstLog("flagged")
		must.Eventually(t, "the topic with offloaded records is tiered again, or has lost them", func() bool {
			return flagged.Config().Tier.Enabled || flagged.LogStartOffset() > 0
		})
		// A log gets its new settings later than the metadata does.
		stale := *flagged.Config()
		stale.Tier.Enabled = false
		flagged.UpdateConfig(&stale)
		time.Sleep(5 * time.Second)
		if start := flagged.LogStartOffset(); start != 0 {
			t.Errorf("the change of the default has deleted the records below offset %d", start)
		}
		if n.firstLog("empty").IsTiered() {
			t.Error("the topic without remote segments has stayed tiered")
		}
	})
}

// Moldau 0.2 compacted a topic that had left the tier by default. Its remote segments may hold deleted keys.
func TestTopicThatWasCompactedBeyondItsTierIsNotTieredAgain(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startVirtualTieredNode(t)
		n.createTopic("stale", 1, map[string]*string{
			"cleanup.policy": new("compact"), "internal.segment.bytes": new("20000"),
			"min.cleanable.dirty.ratio": new("0.01"),
		})
		n.writeKeys("stale", 1000)
		must.Eventually(t, "the log is compacted", func() bool { return n.firstLog("stale").FirstDirtyOffset() > 0 })
		withStore := n.cfg.Overrides
		n.cfg.Overrides = slices.Concat(withStore, []string{"moldau.store.url="})
		n.restart()
		n.writeKeys("stale", 1000)
		must.Eventually(t, "the log is compacted beyond the tier", func() bool {
			return n.firstLog("stale").FirstDirtyOffset() > 1000
		})
		n.cfg.Overrides = slices.Concat(withStore, []string{"moldau.store.all.topics=false"})
		n.restart()
		n.awaitPartitionError("may hold deleted keys")
		if n.firstLog("stale").IsTiered() || !n.broker.mayIgnoreTier("stale") {
			t.Error("the topic must stay untiered, and keep its tombstones")
		}
	})
}

func TestTopicThatCannotStayTieredIsReported(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startVirtualTieredNode(t, "log.local.retention.ms=86400000")
		n.createTopic("short", 1, offloadedTopic("retention.ms", "3600000", "internal.segment.bytes", "20000"))
		n.writeKeys("short", 500)
		n.awaitOffloaded("short")
		n.cfg.Overrides = append(n.cfg.Overrides, "moldau.store.all.topics=false")
		n.restart()
		n.awaitPartitionError("local.retention.ms")
	})
}

func TestLostRemoteLogMetadataIsWrittenAgain(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startVirtualTieredNode(t, "rlmm.config.remote.log.metadata.topic.num.partitions=1")
		n.createTopic("events", 1, offloadedTopic("internal.segment.bytes", "20000"))
		n.writeKeys("events", 1000)
		n.awaitOffloaded("events")
		metadata := n.firstLog(kafka.RemoteLogMetadataTopic)
		end := metadata.LogEndOffset()
		must.OK(t, metadata.TruncateTo(2)) // An unclean election has the same effect.
		must.Within(t, time.Minute, "the records are back", func() bool { return metadata.LogEndOffset() >= end })
		n.stop()
		must.OK(t, n.shared.cfg.hooks.FS.RemoveAll("/data/remote-log-metadata.snapshot"))
		n.start()
		if first := n.consume("events", 1000)[0][0].Offset; first != 0 {
			t.Errorf("the first offset is %d", first)
		}
	})
}

func TestGapInTheTierIsReported(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startVirtualTieredNode(t, "rlmm.config.remote.log.metadata.topic.num.partitions=1")
		n.createTopic("events", 1, offloadedTopic("internal.segment.bytes", "20000"))
		n.writeKeys("events", 1000)
		n.awaitOffloaded("events")
		written := n.consume(kafka.RemoteLogMetadataTopic, int(n.firstLog(kafka.RemoteLogMetadataTopic).LogEndOffset()))
		second, _, err := remotemeta.Decode(written[0][2].Value)
		must.OK(t, err)
		deletion := remotemeta.Transition(second.Partition, &second.Segment, remotemeta.DeleteFinished, 1, 0)
		must.OK(t, n.client().ProduceSync(t.Context(),
			&kgo.Record{Topic: kafka.RemoteLogMetadataTopic, Value: deletion.AppendTo(nil)}).FirstErr())
		n.awaitPartitionError(fmt.Sprintf("offsets %d to %d", second.Segment.Start, second.Segment.End-1))
	})
}

func TestBrokerWithoutStoreKeepsTombstonesOnceOthersUseOne(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startVirtualTieredNode(t, "moldau.store.url=")
		n.createTopic("default", 1, nil)
		n.createTopic("local", 1, map[string]*string{"remote.storage.enable": new("false")})
		mayIgnoreTier := n.broker.mayIgnoreTier
		if mayIgnoreTier("default") {
			t.Error("tombstones are kept although no broker has a store")
		}
		n.createTopic(kafka.RemoteLogMetadataTopic, 1, nil) // The first broker with a store does this.
		if !mayIgnoreTier("default") || mayIgnoreTier("local") {
			t.Error("exactly the topic that other brokers tier must keep its tombstones")
		}
		n.restart()
		mayIgnoreTier = n.broker.mayIgnoreTier
		if !mayIgnoreTier("default") || mayIgnoreTier(kafka.ConsumerOffsetsTopic) {
			t.Error("after a restart, exactly the topic that other brokers tier must keep its tombstones")
		}
	})
}

// writeKeys writes records of 100 bytes for ten keys.
func (n *testNode) writeKeys(topic string, count int) {
	n.t.Helper()
	var records []*kgo.Record
	for i := range count {
		records = append(records, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i%10), Value: make([]byte, 100)})
	}
	must.OK(n.t, n.client(smallBatches()...).ProduceSync(n.t.Context(), records...).FirstErr())
}

func TestCopyLagDoesNotStopCompaction(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startVirtualTieredNode(t)
		n.createTopic("profiles", 1, map[string]*string{
			"cleanup.policy": new("compact"), "internal.segment.bytes": new("20000"), "remote.copy.lag.ms": new("-1"),
		})
		n.writeKeys("profiles", 2000)
		must.Eventually(t, "the log is compacted", func() bool { return n.firstLog("profiles").Size() < 100_000 })
	})
}

func TestFutureTimestampDoesNotKeepALogOnDisk(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startVirtualTieredNode(t)
		n.createTopic("events", 1, map[string]*string{
			"internal.segment.bytes": new("20000"), "local.retention.ms": new("2000"),
		})
		early := &kgo.Record{Topic: "events", Timestamp: time.Now().Add(50 * time.Minute)}
		must.OK(t, n.client().ProduceSync(t.Context(), early).FirstErr())
		n.writeKeys("events", 1000)
		must.Within(t, time.Minute, "the first segment leaves the disk", n.firstLog("events").HasOffloaded)
		if start := n.firstLog("events").LogStartOffset(); start != 0 {
			t.Errorf("the log starts at %d", start)
		}
	})
}

func TestTieredTopicIsCompacted(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startTieredNode(t, store)
	n.createTopic("profiles", 1, offloadedTopic("cleanup.policy", "compact", "delete.retention.ms", "0",
		"min.cleanable.dirty.ratio", "0.01", "internal.segment.bytes", "20000"))
	producer, want := n.client(smallBatches()...), map[string]string{}
	write := func(round, from, to int, isDelete bool) {
		var records []*kgo.Record
		for i := from; i < to; i++ {
			r := &kgo.Record{Topic: "profiles", Key: fmt.Append(nil, i)}
			delete(want, string(r.Key))
			if !isDelete {
				r.Value = fmt.Appendf(nil, "%0100d", round)
				want[string(r.Key)] = string(r.Value)
			}
			records = append(records, r)
		}
		if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write(0, 0, 1000, false)
	write(0, 500, 1000, true)
	round, missed := 0, map[string]bool{}
	must.Eventually(t, "the tier has neither old values nor tombstones", func() bool {
		round++
		write(round, 100, 300, false)
		end, got, oldest := int64(n.firstLog("profiles").HighWatermark()), map[string]string{}, 0
		consumer := n.client(kgo.ConsumeTopics("profiles"))
		defer consumer.Close()
		ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
		defer cancel()
		for next := int64(0); next < end; {
			if ctx.Err() != nil {
				t.Fatalf("in round %d, the consumer has stopped at offset %d of %d", round, next, end)
			}
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				delete(got, string(r.Key))
				if r.Value != nil {
					got[string(r.Key)] = string(r.Value)
				}
				next = r.Offset + 1
				if r.Offset < 1500 {
					oldest++
				}
			})
		}
		// Without delete.retention.ms, compaction can overtake the consumer and remove a tombstone before it is read.
		// The value must be gone by then, so no later consumer may see that key.
		for key := range got {
			if want[key] == "" && !missed[key] {
				missed[key] = true
				delete(got, key)
			}
		}
		if !maps.Equal(got, want) {
			t.Fatalf("after round %d, a consumer sees %d keys, want %d", round, len(got), len(want))
		}
		return oldest == 300 && n.firstLog("profiles").LocalLogStartOffset() > 1500
	})
	must.Eventually(t, "the replaced objects are deleted", func() bool {
		return len(objectsOf(store, "profiles", ".log")) == n.storeStatus().Partitions[0].RemoteSegments
	})
}

func TestCompactedSegmentIsReadableAfterItsFirstEpochWasDeleted(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New())
	n.createTopic("profiles", 1, offloadedTopic("internal.segment.bytes", "20000"))
	next := 0
	write := func(count int) {
		records := make([]*kgo.Record, count)
		for i := range records {
			records[i] = &kgo.Record{Topic: "profiles", Key: fmt.Append(nil, next), Value: make([]byte, 100)}
			next++
			if next == 500 {
				records[i].Key = []byte("25") // Compaction must rewrite the first segment.
			}
		}
		if err := n.client(smallBatches()...).ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write(10)
	n.restart() // The first segment continues in another leader epoch.
	write(1000)
	n.awaitOffloaded("profiles")
	_, err := n.admin().DeleteRecords(t.Context(), kadm.Offsets{"profiles": {0: {Topic: "profiles", At: 20}}})
	if err := errors.Join(err, n.alterTopic("profiles", "cleanup.policy", "compact")); err != nil {
		t.Fatal(err)
	}
	must.Eventually(t, "the tier is compacted", func() bool {
		return n.broker.replicas.StatsFor("profiles").RemoteDelete.Requests.Load() > 0
	})
	if damaged := n.checkStore(storetag.CheckArgs{Verify: true}).Damaged; len(damaged) > 0 {
		t.Fatal(damaged)
	}
	if first := n.consume("profiles", 989)[0][0].Offset; first != 20 {
		t.Errorf("the first offset is %d", first)
	}
}

// An unmounted directory and a mistyped prefix both look like an empty store.
func TestEmptiedStoreReceivesNoOnlyCopy(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startTieredNode(t, store)
	n.createTopic("events", 1, offloadedTopic())
	n.produce("events", 0, 20_000, smallBatches()...)
	n.awaitOffloaded("events")
	local, objects := n.firstLog("events").LocalLogStartOffset(), map[string][]byte{}
	for _, key := range store.Keys() {
		objects[key], _ = store.Get(key)
		store.Remove(key)
	}
	n.produce("events", 20_000, 20_000, smallBatches()...)
	must.Eventually(t, "the uploads stop", func() bool {
		return strings.Contains(n.storeStatus().Error, "is not the store")
	})
	if err := n.broker.tier.CheckWritable(); err == nil {
		t.Error("the empty store is writable")
	}
	n.restart()
	must.Eventually(t, "the store is not claimed", func() bool {
		return strings.Contains(n.storeStatus().Error, "is not the store")
	})
	if now := n.firstLog("events").LocalLogStartOffset(); now != local {
		t.Errorf("the local log start offset has moved from %d to %d", local, now)
	}
	for key, data := range objects {
		store.Put(key, data)
	}
	n.awaitOffloaded("events")
	checkContiguous(t, "events", n.consume("events", 40_000), 40_000)
}
