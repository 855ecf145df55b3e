package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/backup"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/quotatest"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// These settings restore the newest point without waiting for the heartbeat of the old cluster.
var (
	restoreSettings = []string{"moldau.restore.point=latest", "moldau.restore.force=true"}
	drillSettings   = []string{"moldau.restore.point=latest", "moldau.store.read.only=true"}
)

// backupSettings spread the coordinators over the brokers.
var backupSettings = slices.Concat(tierSettings, []string{
	"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "group.initial.rebalance.delay.ms=0",
})

// newBackupNode configures a single node with empty disks and a store, but does not start it.
func newBackupNode(t *testing.T, store *memstore.Store, overrides ...string) *testNode {
	ports := testport.Addresses(t, 2)
	return &testNode{t: t, cfg: nodehooks.With(Config{
		Logger: testLogger(t),
		Overrides: slices.Concat([]string{
			"listeners=PLAINTEXT://" + ports[0] + ",CONTROLLER://" + ports[1], "moldau.http.listener=",
			"controller.quorum.bootstrap.servers=" + ports[1], "log.dirs=/data",
		}, backupSettings, overrides),
	}, nodehooks.Hooks{FS: memfs.New(), OpenStore: store.Opener()})}
}

func startBackupNode(t *testing.T, store *memstore.Store, overrides ...string) *testNode {
	t.Helper()
	n := newBackupNode(t, store, overrides...)
	n.start()
	return n
}

// startBackupCluster starts three nodes with empty disks, a store and a new cluster ID. The third node takes each step
// of a backup late, so that transactions have time to commit between the cuts of the brokers.
func startBackupCluster(t *testing.T, store *memstore.Store, overrides ...string) *testCluster {
	t.Helper()
	c := newTestCluster(t, 3, staticVoters, slices.Concat(backupSettings, overrides)...)
	id := kafka.NewUUID().String()
	for i := range c.configs {
		c.configs[i].Environ = []string{"CLUSTER_ID=" + id}
		c.configs[i] = nodehooks.With(c.configs[i], nodehooks.Hooks{FS: memfs.New(), OpenStore: store.Opener()})
	}
	c.configs[2].Intercept = func(ctx context.Context, r *network.Request) bool {
		if strings.HasSuffix(r.Header.ClientID, "-backup") {
			_ = pause.For(ctx, 20*time.Millisecond)
		}
		return false
	}
	c.start(0, 1, 2)
	awaitStoreOwnership(t, c)
	return c
}

// awaitStoreOwnership waits until all brokers know that their cluster owns the store. A backup fails before that.
func awaitStoreOwnership(t *testing.T, c *testCluster) {
	t.Helper()
	for _, n := range c.nodes {
		must.Eventually(t, "the broker may write to the store", func() bool {
			return n.broker.tier.CheckWritable() == nil
		})
	}
}

func createBackup(t *testing.T, client *kgo.Client) storetag.RestorePoint {
	t.Helper()
	point, err := admin.New(client, admin.Options{}).CreateBackup(t.Context())
	must.OK(t, err)
	return point
}

func backupStatus(t *testing.T, client *kgo.Client) storetag.BackupStatus {
	t.Helper()
	status, err := admin.New(client, admin.Options{}).BackupStatus(t.Context())
	must.OK(t, err)
	return status
}

// readCommitted returns the committed records of a topic. It writes a record to each partition to find the end, which
// also shows that the partition accepts writes and has no open transaction.
func readCommitted(t *testing.T, newClient func(...kgo.Opt) *kgo.Client, topic string) (records []*kgo.Record) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client := newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchMaxWait(100*time.Millisecond))
	defer client.Close()
	topics, err := kadm.NewClient(client).ListTopics(ctx, topic)
	must.OK(t, errors.Join(err, topics.Error()))
	open, end := len(topics[topic].Partitions), kafka.NewUUID().String()
	for p := range int32(open) {
		last := &kgo.Record{Topic: topic, Partition: p, Key: []byte(end), Value: []byte(end)}
		must.OK(t, client.ProduceSync(ctx, last).FirstErr())
	}
	for open > 0 {
		fetches := client.PollFetches(ctx)
		must.OK(t, fetches.Err())
		for _, r := range fetches.Records() {
			if string(r.Key) == end {
				open--
			} else {
				records = append(records, r)
			}
		}
	}
	return records
}

func committedOffset(t *testing.T, client *kgo.Client, group, topic string) (offset int64, ok bool) {
	t.Helper()
	offsets, err := kadm.NewClient(client).FetchOffsets(t.Context(), group)
	if !errors.Is(err, kerr.GroupIDNotFound) {
		must.OK(t, err)
	}
	o, ok := offsets.Lookup(topic, 0)
	return o.At, ok
}

func commitOffset(t *testing.T, client *kgo.Client, group, topic string, offset int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	must.OK(t, kadm.NewClient(client).CommitAllOffsets(t.Context(), group, offsets))
}

// copyWithTransactions copies each record of the topic in-NAME to all three partitions of the topics a and b, in one
// transaction with its offset. It produces the input itself, and counts the commits until ctx ends.
func copyWithTransactions(ctx context.Context, c *testCluster, name string, commits *atomic.Int64) error {
	session, err := kgo.NewGroupTransactSession(append(clientOptions(c.addresses...),
		kgo.TransactionalID(name), kgo.ConsumerGroup(name), kgo.ConsumeTopics("in-"+name),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchMaxWait(100*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer session.Close()
	input := c.client()
	for ctx.Err() == nil {
		err := input.ProduceSync(ctx, &kgo.Record{Topic: "in-" + name}).FirstErr()
		fetches := session.PollFetches(ctx)
		if err = errors.Join(err, fetches.Err(), session.Begin()); err == nil {
			var copies []*kgo.Record
			for _, r := range fetches.Records() {
				for i := range int32(6) {
					copies = append(copies, &kgo.Record{
						Topic: string('a' + i%2), Partition: i / 2, Key: []byte(name), Value: fmt.Append(nil, r.Offset),
					})
				}
			}
			err = session.ProduceSync(ctx, copies...).FirstErr()
		}
		if err == nil {
			_, err = session.End(ctx, kgo.TryCommit)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
		commits.Add(1)
	}
	return nil
}

// checkCopies fails the test unless exactly the input records below each group's offset have all their six copies.
func checkCopies(t *testing.T, newClient func(...kgo.Opt) *kgo.Client, workers []string) {
	t.Helper()
	copies := map[string]map[int]int{}
	for _, name := range workers {
		copies[name] = map[int]int{}
	}
	for _, r := range slices.Concat(readCommitted(t, newClient, "a"), readCommitted(t, newClient, "b")) {
		offset, _ := strconv.Atoi(string(r.Value))
		copies[string(r.Key)][offset]++
	}
	for _, name := range workers {
		committed, _ := committedOffset(t, newClient(), name, "in-"+name)
		want := map[int]int{}
		for offset := range int(committed) {
			want[offset] = 6
		}
		if !maps.Equal(copies[name], want) || committed == 0 {
			t.Errorf("%s has the offset %d, but the numbers of copies are %v", name, committed, copies[name])
		}
		if n := len(readCommitted(t, newClient, "in-"+name)); n < int(committed) {
			t.Errorf("%s has the offset %d, but its input has %d records", name, committed, n)
		}
	}
}

// Backups run during transactions across several topics and brokers. The cluster then loses all disks, and each point
// is restored: the newest on three nodes, and the others on one.
func TestRestorePointsHaveNoPartialTransactions(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupCluster(t, store, "min.insync.replicas=2")
	client, workers := old.client(), []string{"x", "y", "z"}
	old.createTopic(client, "a", 3, nil)
	old.createTopic(client, "b", 3, nil)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	commits := make([]atomic.Int64, len(workers))
	for i, name := range workers {
		old.createTopic(client, "in-"+name, 1, nil)
		running.Go(func() {
			if err := copyWithTransactions(ctx, old, name, &commits[i]); err != nil {
				t.Errorf("a backup has disturbed %s: %v", name, err)
			}
		})
	}
	var points []storetag.RestorePoint
	for range 4 {
		for i := range commits {
			before := commits[i].Load()
			must.Eventually(t, "more transactions commit", func() bool { return commits[i].Load() > before })
		}
		points = append(points, createBackup(t, client))
	}
	stop()
	running.Wait()
	for i, n := range old.nodes {
		old.nodes[i] = nil
		n.stopAbruptly()
	}
	checkCopies(t, startBackupCluster(t, store, restoreSettings...).client, workers)
	for _, p := range points[:len(points)-1] {
		n := startBackupNode(t, store, "moldau.restore.point="+p.ID, "moldau.store.read.only=true")
		checkCopies(t, n.client, workers)
		if got, want := n.shared.restored.FewerReplicas, p.Covered; !slices.Equal(got, want) {
			t.Errorf("the report names %v as topics with fewer replicas, want %v", got, want)
		}
		n.stop()
	}
}

// The broker that leads a backup may die while the others hold their commits.
func TestHoldOfCommitsExpires(t *testing.T) {
	t.Parallel()
	n := startBackupNode(t, memstore.New())
	n.createTopic("orders", 1, nil)
	producer := n.client(kgo.TransactionalID("shop"))
	transact(t, producer, "orders", "tea", 1)
	hold, err := n.broker.transactions.HoldCommits(t.Context(), 200*time.Millisecond)
	must.OK(t, err)
	endTransaction(t, producer, kgo.TryCommit)
	if hold.Release() {
		t.Error("the transaction has committed during the hold")
	}
}

// A broker stops just before it writes its part. The next attempt finds its partitions on the other brokers.
func TestBackupSurvivesTheLossOfABroker(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	c := startBackupCluster(t, store)
	client := c.nodes[0].client()
	c.createTopic(client, "orders", 3, nil)
	c.nodes[0].produce("orders", 0, 30, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	var lose sync.Once
	var stopping sync.WaitGroup
	lost := c.nodes[1]
	c.nodes[1] = nil
	store.SetHook(func(ctx context.Context, op memstore.Op, _ memstore.Phase) {
		if strings.HasSuffix(op.Key, "/broker-2.0") {
			lose.Do(func() { stopping.Go(lost.stopAbruptly) })
			<-ctx.Done()
		}
	})
	createBackup(t, client)
	stopping.Wait()
	if records := readCommitted(t, startBackupNode(t, store, drillSettings...).client, "orders"); len(records) != 30 {
		t.Errorf("got %d records, want 30", len(records))
	}
}

func TestRestoreBringsBackMetadataSchemasAndOffsets(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), memstore.New()
	secured := []string{withAuthorizer, "super.users=User:ANONYMOUS"}
	old := startBackupNode(t, store, secured...)
	old.createTopic("orders", 1, map[string]*string{
		"retention.ms": new("-1"), "leader.replication.throttled.replicas": new("*"),
	})
	old.createTopic("empty", 2, nil)
	old.createTopic("local", 1, map[string]*string{"remote.storage.enable": new("false")})
	old.createTopic(kafka.SchemasTopic, 1, map[string]*string{"cleanup.policy": new("compact")})
	for _, topic := range []string{"orders", "local", kafka.SchemasTopic} {
		old.produce(topic, 0, 10)
	}
	client := old.client()
	commitOffset(t, client, "billing", "orders", 7)
	commitOffset(t, client, "billing", "local", 7)
	commitOffset(t, client, "ahead", "orders", 1000)
	share := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "queue", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: "orders", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 4}},
	}}}
	binding := acl.Binding{
		Pattern:   acl.Pattern{Type: kmsg.ACLResourceTypeTopic, Name: "orders", PatternType: acl.Literal},
		Principal: "User:alice", Host: "*", Operation: kmsg.ACLOperationRead, Permission: kmsg.ACLPermissionTypeAllow,
	}
	_, shareErr := share.RequestWith(ctx, client)
	_, aclErr := client.Request(ctx, &kmsg.CreateACLsRequest{
		Creations: []kmsg.CreateACLsRequestCreation{binding.ToCreation()},
	})
	_, userErr := old.admin().AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "hush"},
	})
	quotaErr := quotatest.Set(ctx, old.admin(), "user=alice", "producer_byte_rate", 1e6)
	_, configErr := old.admin().AlterBrokerConfigs(ctx, []kadm.AlterConfig{
		{Name: "log.cleaner.threads", Value: new("2")},
	})
	must.OK(t, errors.Join(shareErr, aclErr, userErr, quotaErr, configErr))
	point := createBackup(t, client)
	if want := []string{kafka.SchemasTopic, "empty", "orders"}; !slices.Equal(point.Covered, want) ||
		len(point.Uncovered) != 1 || point.Uncovered[0].Topic != "local" || point.Groups != 3 {
		t.Errorf("got the point %+v, want it to cover %v and three groups", point, want)
	}
	before := old.meta.metadata.Image()
	old.produce("orders", 10, 5)
	old.stop()

	_, err := Start(ctx, newBackupNode(t, store, restoreSettings...).cfg)
	if err == nil || !strings.Contains(err.Error(), "has ACLs") {
		t.Errorf("restore without an authorizer: got %v", err)
	}
	n := startBackupNode(t, store, append(slices.Concat(restoreSettings, secured), "moldau.store.all.topics=false")...)
	n.restart() // The same settings restart the restored node.
	checkContiguous(t, "orders", n.consume("orders", 10), 10)
	checkContiguous(t, kafka.SchemasTopic, n.consume(kafka.SchemasTopic, 11), 10) // The last one is the gap.
	if records := readCommitted(t, n.client, "local"); len(records) != 0 {
		t.Errorf("the topic that is not covered has %d records", len(records))
	}
	client = n.client()
	for _, test := range []struct {
		group, topic string
		want         int64
	}{{"billing", "orders", 7}, {"ahead", "orders", 10}, {"billing", "local", 0}} {
		if got, ok := committedOffset(t, client, test.group, test.topic); got != test.want || ok != (got > 0) {
			t.Errorf("%+v: got the offset %d", test, got)
		}
	}
	shares, err := n.broker.groups.SaveShareOffsets(ctx)
	if err != nil || len(shares) != 1 || len(shares[0].Offsets) != 1 || shares[0].Offsets[0].Offset != 4 {
		t.Errorf("got the share groups %+v, %v", shares, err)
	}
	after := n.meta.metadata.Image()
	wantConfig := map[string]string{"retention.ms": "-1", "remote.storage.enable": "true"}
	for description, ok := range map[string]bool{
		"topic ID":       after.Topic("orders").ID == before.Topic("orders").ID,
		"topic configs":  maps.Equal(after.TopicConfig("orders"), wantConfig),
		"cluster config": n.shared.settings.Broker().LogCleanerThreads == 2,
		"user":           after.ScramCredential(1, "alice") != nil,
		"quota":          len(slices.Collect(after.ClientQuotas())) == 1,
		"ACL":            len(slices.Collect(after.ACLs())) == 1,
		"producer IDs":   after.NextProducerID() > before.NextProducerID()+1_000_000,
	} {
		if !ok {
			t.Errorf("the restore has lost the %s", description)
		}
	}
	if next := createBackup(t, client); !slices.Contains(next.Covered, "orders") {
		t.Errorf("the next backup covers only %v", next.Covered)
	}
}

// The records of a point outlive the deletion of their topic, DeleteRecords and compaction.
func TestRestorePointKeepsDeletedRecords(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), memstore.New()
	old := startBackupNode(t, store)
	old.createTopic("deleted", 1, nil)
	old.createTopic("truncated", 1, nil)
	old.createTopic("compacted", 1, offloadedTopic("cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.01",
		"segment.ms", "1"))
	topics := []string{"deleted", "truncated", "compacted"}
	for _, topic := range topics {
		old.produce(topic, 0, 10)
	}
	first := createBackup(t, old.client())
	var all kadm.Offsets
	all.AddOffset("truncated", 0, 10, -1)
	_, truncateErr := old.admin().DeleteRecords(ctx, all)
	_, deleteErr := old.admin().DeleteTopic(ctx, "deleted")
	must.OK(t, errors.Join(truncateErr, deleteErr))
	must.Eventually(t, "the tier has dropped the first version of all records", func() bool {
		old.produce("compacted", 0, 10)
		consumer := old.client(kgo.ConsumeTopics("compacted"))
		defer consumer.Close()
		oldest := consumer.PollRecords(ctx, 1).Records()[0].Offset
		return oldest >= 10 && old.firstLog("compacted").LocalLogStartOffset() >= 10
	})
	must.Eventually(t, "no deletion is pending", func() bool {
		return !slices.ContainsFunc(old.storeStatus().Partitions, func(p storetag.PartitionStatus) bool {
			return p.DeleteLagSegments > 0
		})
	})
	createBackup(t, old.client())

	n := startBackupNode(t, store, "moldau.restore.point="+first.ID, "moldau.store.read.only=true")
	for _, topic := range topics {
		checkContiguous(t, topic, n.consume(topic, 10), 10)
	}
	n = startBackupNode(t, store, drillSettings...)
	if records := readCommitted(t, n.client, "truncated"); len(records) != 0 {
		t.Errorf("%d deleted records are back", len(records))
	}
	if ends, err := n.admin().ListEndOffsets(ctx, "truncated"); err != nil || ends["truncated"][0].Offset != 11 {
		t.Errorf("got the end offsets %+v, %v; want the new record at offset 10", ends, err)
	}
}

// In every attempt of a backup, one topic is created during the cut, and one is deleted during the upload.
func TestBackupSucceedsWhileTopicsComeAndGo(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	c := newTestCluster(t, 3, staticVoters, backupSettings...)
	var admins atomic.Pointer[kadm.Client]
	var created atomic.Int64
	for i := range c.configs {
		c.configs[i] = nodehooks.With(c.configs[i], nodehooks.Hooks{FS: memfs.New(), OpenStore: store.Opener()})
	}
	// The third node never leads the backup, so it gets a request for each step.
	c.configs[2].Intercept = func(ctx context.Context, r *network.Request) bool {
		if strings.HasSuffix(r.Header.ClientID, "-backup") && created.Add(1)%6 == 1 {
			_, _ = admins.Load().CreateTopic(ctx, 1, 1, nil, fmt.Sprint("new-", created.Load()))
		}
		return false
	}
	c.start(0, 1, 2)
	awaitStoreOwnership(t, c)
	client := c.client()
	admins.Store(kadm.NewClient(client))
	for _, topic := range []string{"deleted", "orders"} {
		c.createTopic(client, topic, 1, nil)
		must.OK(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
		commitOffset(t, client, "readers-of-"+topic, topic, 1)
	}
	store.SetHook(func(ctx context.Context, op memstore.Op, phase memstore.Phase) {
		if op.Kind == memstore.Create && phase == memstore.Before && strings.Contains(op.Key, "deleted-") {
			_, _ = admins.Load().DeleteTopic(ctx, "deleted")
			for i := range c.nodes {
				_, _ = c.nodes[i].meta.metadata.Await(ctx, func(image *metadata.Image) bool {
					return image.Topic("deleted") == nil
				})
			}
		}
	})
	point := createBackup(t, client)
	want := []storetag.UncoveredTopic{
		{Topic: "new-1", Reason: "added during the backup"}, {Topic: "deleted", Reason: "deleted during the backup"},
	}
	if !slices.Equal(point.Covered, []string{"orders"}) || !slices.Equal(point.Uncovered, want) ||
		point.Partitions != 1 || point.Groups != 1 {
		t.Errorf("got the point %+v", point)
	}
	if records := readCommitted(t, startBackupNode(t, store, drillSettings...).client, "orders"); len(records) != 1 {
		t.Errorf("got %d records, want 1", len(records))
	}
}

func TestRestoreSkipsALostSegmentOnlyOnRequest(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupNode(t, store)
	old.createTopic("orders", 1, nil)
	old.produce("orders", 0, 10)
	createBackup(t, old.client())
	intact := store.Keys()
	old.produce("orders", 10, 10)
	commitOffset(t, old.client(), "billing", "orders", 15)
	createBackup(t, old.client())
	old.stop()
	for _, key := range store.Keys() {
		if strings.Contains(key, "orders-") && !slices.Contains(intact, key) {
			store.Remove(key)
		}
	}

	// Without the setting, the restore tries again instead of going on.
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var reads atomic.Int64
	store.SetHook(func(_ context.Context, op memstore.Op, phase memstore.Phase) {
		if phase == memstore.After && strings.Contains(op.Key, "orders-") && reads.Add(1) == 3 {
			interrupt()
		}
	})
	n := newBackupNode(t, store, restoreSettings...)
	if _, err := Start(ctx, n.cfg); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want a restore that waits", err)
	}

	n.cfg.Overrides = append(n.cfg.Overrides, "moldau.restore.skip.damaged=true")
	n.start()
	if got, _ := committedOffset(t, n.client(), "billing", "orders"); got != 10 {
		t.Errorf("got the offset %d, want 10", got)
	}
	n.produce("orders", 10, 15)
	checkContiguous(t, "orders", n.consume("orders", 25), 25)
	createBackup(t, n.client())
	checkContiguous(t, "orders", startBackupNode(t, store, drillSettings...).consume("orders", 25), 25)
}

func TestPeriodicBackupsReplaceExpiredOnes(t *testing.T) {
	t.Parallel()
	n := startBackupNode(t, memstore.New(), "moldau.backup.interval.ms=0", "moldau.backup.retention.ms=0")
	client := n.client()
	first := createBackup(t, client)
	_, err := n.admin().AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{
		{Name: "moldau.backup.interval.ms", Value: new("50")},
	})
	must.OK(t, err)
	must.Eventually(t, "a periodic backup has replaced the first one", func() bool {
		points := backupStatus(t, client).Points
		if len(points) == 0 {
			t.Fatal("the newest point was deleted")
		}
		return points[len(points)-1].ID != first.ID
	})
	recorder := httptest.NewRecorder()
	n.Handler().ServeHTTP(recorder, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if text := recorder.Body.String(); !strings.Contains(text, "\nmoldau_backup_interval_seconds 0.05\n") ||
		strings.Contains(text, "\nmoldau_backup_newest_timestamp_seconds 0\n") {
		t.Error("the metrics do not show the backups")
	}
}

func TestFailedBackupIsReportedAndRemoved(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startBackupNode(t, store)
	store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind == memstore.Create && strings.HasSuffix(op.Key, "manifest.json") {
			return memstore.FailAfter
		}
		return memstore.None
	}})
	_, err := admin.New(n.client(), admin.Options{}).CreateBackup(t.Context())
	status := backupStatus(t, n.client())
	if err == nil || !strings.Contains(err.Error(), memstore.ErrInjected.Error()) || status.LastFailure == nil {
		t.Errorf("got the error %v and the status %+v", err, status)
	}
	if keys := store.Keys(); slices.ContainsFunc(keys, func(k string) bool { return strings.Contains(k, "restore-") }) {
		t.Errorf("the point is left: %v", keys)
	}
}

func TestBackupNamesTheErrorOfAStoreThatHasNeverWorked(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	store.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.FailBefore)})
	_, err := admin.New(startBackupNode(t, store).client(), admin.Options{}).CreateBackup(t.Context())
	if err == nil || !strings.Contains(err.Error(), memstore.ErrInjected.Error()) {
		t.Errorf("got %v, want the error of the store", err)
	}
}

func TestBackupStatusExplainsAHangingStore(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startBackupNode(t, store, "moldau.store.timeout.ms=30000")
	store.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.Hang)})
	if got := backupStatus(t, n.client()).StoreError; !strings.Contains(got, "check the store") {
		t.Errorf("got the error %q, want one with a hint", got)
	}
	store.SetFaults(memstore.Faults{})
}

// For each request that a restore sends to the store, a new node stops at that request and then starts again.
func TestInterruptedRestoreIsResumed(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupNode(t, store)
	old.createTopic("orders", 1, nil)
	old.createTopic(kafka.SchemasTopic, 1, nil)
	old.produce("orders", 0, 10)
	old.produce(kafka.SchemasTopic, 0, 10)
	commitOffset(t, old.client(), "billing", "orders", 7)
	createBackup(t, old.client())
	old.stop()

	for limit, wasInterrupted := int64(1), true; wasInterrupted; limit++ {
		// Each takeover adds an object that later restores read, so every round needs its own copy of the store.
		clone := memstore.New()
		for _, key := range store.Keys() {
			data, _ := store.Get(key)
			clone.Put(key, data)
		}
		ctx, interrupt := context.WithCancel(t.Context())
		var requests atomic.Int64
		clone.SetHook(func(_ context.Context, _ memstore.Op, phase memstore.Phase) {
			if phase == memstore.After && requests.Add(1) == limit {
				interrupt()
			}
		})
		n := newBackupNode(t, clone, restoreSettings...)
		var err error
		n.Node, err = Start(ctx, n.cfg)
		wasInterrupted = ctx.Err() != nil
		interrupt()
		if errors.Is(err, context.Canceled) {
			n.start()
		} else if err != nil {
			t.Fatalf("interrupted at request %d: %v", limit, err)
		}
		checkContiguous(t, "orders", n.consume("orders", 10), 10)
		if got := n.firstLog(kafka.SchemasTopic).LogEndOffset(); got != 11 { // The last record is the gap in the IDs.
			t.Errorf("interrupted at request %d: got %d schemas, want 11", limit, got)
		}
		if got, _ := committedOffset(t, n.client(), "billing", "orders"); got != 7 {
			t.Errorf("interrupted at request %d: got the offset %d, want 7", limit, got)
		}
		n.stop()
	}
}

func TestResumedRestoreChecksThatTheOldClusterIsStillStopped(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		old := newVirtualTieredNode(t, store)
		old.start()
		point := createBackup(t, old.client())
		old.stop()
		view := store.NewClient()
		ctx := interruptAtTakeover(t, view)
		n := newVirtualTieredNode(t, view, "moldau.restore.point=latest")
		if _, err := Start(ctx, n.cfg); !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want an interrupted restore", err)
		}
		view.SetFaults(memstore.Faults{})
		old.start()
		must.Eventually(t, "the old cluster has a heartbeat", func() bool {
			return slices.Contains(store.Keys(), "_moldau/heartbeat")
		})
		checkStartFails(t, n.cfg, "still running")
		createBackup(t, old.client())
		old.stop()
		checkStartFails(t, n.cfg, "--point "+point.ID)
		n.cfg.Overrides = append(n.cfg.Overrides, "moldau.restore.point="+point.ID)
		n.start()
	})
}

func checkStartFails(t *testing.T, cfg Config, want string) {
	t.Helper()
	node, err := Start(t.Context(), cfg)
	if err == nil {
		_ = node.Shutdown(t.Context())
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

// The ACLs are imported last. Until then, a user with the client ID of a broker could read all topics.
func TestOnlyNodesPassTheRestoreGateIfEveryoneIsAllowed(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	settings := securedSettings("allow.everyone.if.no.acl.found=true", "super.users=")
	old := startBackupNode(t, store, settings...)
	root := old.client(loginAs("root"))
	_, err := kadm.NewClient(root).CreateACLs(t.Context(),
		kadm.NewACLs().Allow("User:bob").Topics("salaries").Operations(kmsg.ACLOperationRead))
	must.OK(t, err)
	createBackup(t, root)
	settings = append(settings, drillSettings...)
	startBackupNode(t, store, settings...)

	n := newBackupNode(t, store, append(settings, "moldau.restore.brokers=2")...)
	logged := logToFile(t, &n.cfg)
	n.startWaitingRestore()
	for user, isAdmitted := range map[string]bool{"root": true, "alice": false} {
		seed := n.client(loginAs(user), kgo.ClientID("broker-2-fetcher-0")).SeedBrokers()[0]
		if _, err := seed.Request(t.Context(), kmsg.NewPtrMetadataRequest()); (err == nil) != isAdmitted {
			t.Errorf("%s: got the error %v", user, err)
		}
	}
	if got := strings.Count(logged(), "ACLs do not apply until the restore is complete"); got != 1 {
		t.Errorf("got %d warnings, want 1", got)
	}
}

func TestOrphansOfARestoreAreReportedAndDeletedOnRequest(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		old := newVirtualTieredNode(t, store)
		old.start()
		old.createTopic("events", 1, offloadedTopic("internal.segment.bytes", "20000"))
		old.writeKeys("events", 100)
		createBackup(t, old.client())
		needed := objectsOf(store, "events", "")
		old.writeKeys("events", 500)
		old.awaitOffloaded("events")
		old.stop()
		time.Sleep(time.Second)
		n := newVirtualTieredNode(t, store, "moldau.restore.point=latest", "moldau.backup.retention.ms=0")
		newer := path.Dir(needed[0]) + "/00000000000000000000-" + kafka.NewUUID().String() + ".log"
		all := objectsOf(store, "events", "")
		for _, start := range []func(){n.start, n.restart} {
			start()
			must.Eventually(t, "the status reports the orphans", func() bool {
				c := n.storeStatus().Check
				return c != nil && !c.Finished.IsZero() && c.Orphans == len(all)-len(needed)
			})
			if got := objectsOf(store, "events", ""); !slices.Equal(got, all) {
				t.Fatalf("the broker has deleted objects by itself: %d of %d remain", len(got), len(all))
			}
		}
		store.Put(newer, nil) // An orphan of the new cluster must be a day old.
		n.checkStore(storetag.CheckArgs{DeleteOrphans: true})
		want := slices.Sorted(slices.Values(append(needed, newer)))
		if got := objectsOf(store, "events", ""); !slices.Equal(got, want) {
			t.Errorf("got the objects %v, want %v", got, want)
		}
	})
}

// startWaitingRestore starts a node whose restore waits for a second broker until the test ends.
func (n *testNode) startWaitingRestore() {
	t := n.t
	t.Helper()
	resolved, err := n.cfg.resolve()
	must.OK(t, err)
	node := &Node{shared: newSharedServer(resolved)}
	var starting sync.WaitGroup
	t.Cleanup(starting.Wait)
	starting.Go(func() {
		if err := node.start(t.Context()); !errors.Is(err, context.Canceled) {
			t.Errorf("the start has ended with %v", err)
		}
		_ = node.Shutdown(t.Context())
	})
	must.Eventually(t, "/readyz explains the wait", func() bool {
		return strings.Contains(fmt.Sprint(node.shared.health.Readiness()), "only 1 of 2 brokers")
	})
	n.Node = node
}

func TestClientsAreKeptOutDuringARestore(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	createBackup(t, startBackupNode(t, store).client())
	ports := testport.Addresses(t, 3)
	n := newBackupNode(t, store, append([]string{
		"moldau.restore.brokers=2", "controller.quorum.bootstrap.servers=" + ports[1],
		"listeners=PLAINTEXT://" + ports[0] + ",CONTROLLER://" + ports[1] + ",PUBLIC://" + ports[2],
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PUBLIC:PLAINTEXT",
	}, drillSettings...)...)
	n.startWaitingRestore()
	ctx := t.Context()
	for _, test := range []struct {
		clientID, address string
		admitted          bool
	}{{"billing", ports[0], false}, {"broker-2-fetcher-0", ports[0], true}, {"broker-2-fetcher-0", ports[2], false}} {
		_, err := peer.DoOnce(ctx, peer.Options{ClientID: test.clientID}, test.address, kmsg.NewPtrMetadataRequest())
		if (err == nil) != test.admitted {
			t.Errorf("%+v: got the error %v", test, err)
		}
	}
}

func TestRestoreIsRefused(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupNode(t, store)
	old.createTopic("orders", 1, nil)
	empty := memstore.New()
	checkStartFails(t, newBackupNode(t, empty, restoreSettings...).cfg, "has no restore point")
	if keys := empty.Keys(); len(keys) > 0 {
		t.Errorf("a restore from a wrong URL has written %v", keys)
	}
	point := createBackup(t, old.client())
	checkStartFails(t, newBackupNode(t, store, "moldau.restore.point=yesterday").cfg, `no restore point "yesterday"`)
	// Renew the heartbeat before each read, because the old cluster does so only every few seconds.
	view := store.NewClient()
	view.SetHook(func(context.Context, memstore.Op, memstore.Phase) {
		store.Put("_moldau/heartbeat", time.Now().AppendFormat(nil, time.RFC3339Nano))
	})
	checkStartFails(t, newBackupNode(t, view, "moldau.restore.point=latest").cfg, "still running")
	sameID := newBackupNode(t, store, restoreSettings...).cfg
	sameID.Environ = []string{"CLUSTER_ID=" + old.ClusterID()}
	checkStartFails(t, sameID, "another cluster ID")
	store.Damage("_moldau/restore-points/"+point.ID+"/metadata.0", 3)
	checkStartFails(t, newBackupNode(t, store, restoreSettings...).cfg, "wrong checksum")
	createBackup(t, old.client()) // The old cluster still owns the store.
	old.stop()
	old.cfg.Overrides = append(old.cfg.Overrides, restoreSettings...)
	checkStartFails(t, old.cfg, "new directories in log.dirs")
}

func TestDrillDoesNotWriteToTheStore(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupNode(t, store)
	old.createTopic("orders", 1, nil)
	old.produce("orders", 0, 10)
	createBackup(t, old.client())
	view := store.NewClient()
	view.SetHook(func(_ context.Context, op memstore.Op, _ memstore.Phase) {
		if op.Kind != memstore.Open && op.Kind != memstore.List {
			t.Errorf("the drill has sent the request %+v", op)
		}
	})
	n := startBackupNode(t, view, drillSettings...)
	if records := readCommitted(t, n.client, "orders"); len(records) != 10 {
		t.Errorf("got %d records, want 10", len(records))
	}
	if _, err := admin.New(n.client(), admin.Options{}).CreateBackup(t.Context()); err == nil {
		t.Error("the drill has created a backup")
	} else if hint, ok := client.Hint(err); ok {
		t.Errorf("the error %q has the unrelated hint %q", err, hint)
	}
}

func TestDrillStartsNothingThatTheOldClusterRuns(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupNode(t, store)
	topics := []string{kafka.ConnectConfigTopic, kafka.SQLDefinitionsTopic("default")}
	for _, topic := range topics {
		old.createTopic(topic, 1, nil)
	}
	// write appends a record that names its cluster, and one as a Java worker writes it.
	write := func(n *testNode) client.Origin {
		cl := n.client()
		origin, err := client.LookupOrigin(t.Context(), cl, topics[0])
		must.OK(t, err)
		records := []*kgo.Record{{Topic: topics[0]}, {Topic: topics[0]}}
		origin.Mark(records[:1])
		must.OK(t, cl.ProduceSync(t.Context(), records...).FirstErr())
		return origin
	}
	write(old)
	createBackup(t, old.client())
	n := startBackupNode(t, store, drillSettings...)
	if report := n.shared.restored; report == nil || !report.HasConnectors || !report.HasQueries {
		t.Errorf("got the report %+v", report)
	}
	origin := write(n)
	var isCopied []bool
	for _, r := range readCommitted(t, n.client, topics[0]) {
		isCopied = append(isCopied, origin.IsCopied(r))
	}
	if want := []bool{true, true, false, false}; !slices.Equal(isCopied, want) {
		t.Errorf("got %v, want %v", isCopied, want)
	}
}

func TestBackupCallsNeedPermissions(t *testing.T) {
	t.Parallel()
	n := startBackupNode(t, memstore.New(), securedSettings()...)
	root, alice := n.client(loginAs("root")), n.client(loginAs("alice"))
	_, err := kadm.NewClient(root).CreateTopic(t.Context(), 1, 1, nil, "secret")
	must.OK(t, err)
	createBackup(t, root)
	requests := map[string]kmsg.Request{
		"describe": rpc.NewRequest(storetag.DescribeBackups, struct{}{}),
		"start":    rpc.NewRequest(storetag.StartBackup, struct{}{}),
		"step":     rpc.NewRequest(backup.Step, backup.StepArgs{}),
		"load":     rpc.NewRequest(backup.Load, backup.LoadArgs{}),
		"short":    rpc.NewRequest(backup.FindShort, backup.LoadArgs{}),
	}
	allowed := func() (names []string) {
		for name, req := range requests {
			resp, err := alice.Request(t.Context(), req)
			must.OK(t, err)
			if resp.(*kmsg.DescribeClusterResponse).ErrorCode != kerr.ClusterAuthorizationFailed.Code {
				names = append(names, name)
			}
		}
		return slices.Sorted(slices.Values(names))
	}
	if got := allowed(); len(got) > 0 {
		t.Errorf("a user without permissions may call %v", got)
	}
	for _, test := range []struct {
		operation kmsg.ACLOperation
		want      []string
	}{{kmsg.ACLOperationDescribe, []string{"describe"}}, {kmsg.ACLOperationAlter, []string{"describe", "start"}}} {
		_, err := kadm.NewClient(root).CreateACLs(t.Context(),
			kadm.NewACLs().Allow("User:alice").Clusters().Operations(test.operation))
		must.OK(t, err)
		if got := allowed(); !slices.Equal(got, test.want) {
			t.Errorf("a user with %v may call %v, want %v", test.operation, got, test.want)
		}
	}
	if got := backupStatus(t, alice).Points[0].Covered; len(got) > 0 {
		t.Errorf("the status reveals the topics %v", got)
	}
}

// The configuration files of the old cluster are not in the point, and the default retention is seven days.
// Clients and Iceberg tables may know the leader epochs of an earlier restore of the same point.
func TestEachRestoreUsesNewLeaderEpochs(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startBackupNode(t, store)
	_, err := n.admin().CreateTopic(t.Context(), 1, 1, nil, "orders")
	must.OK(t, err)
	must.OK(t, n.client().ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	createBackup(t, n.client())
	var previous kafka.LeaderEpoch
	for range 2 {
		n.stop()
		n = startBackupNode(t, store, restoreSettings...)
		readCommitted(t, n.client, "orders")
		epoch := n.meta.metadata.Image().Partition(kafka.TopicPartition{Topic: "orders"}).LeaderEpoch
		if epoch < previous+1000 {
			t.Errorf("got the leader epoch %d after %d, want a large gap", epoch, previous)
		}
		previous = epoch
	}
}

func TestRestoreKeepsTheRetentionOfTheOldBrokers(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupNode(t, store, "log.retention.hours=-1", "log.retention.bytes=1000000000",
		"log.cleanup.policy=compact")
	createBackup(t, old.client())
	got := startBackupNode(t, store, drillSettings...).shared.settings.Broker().TopicDefaults
	if got.RetentionMs != -1 || got.RetentionBytes != -1 || got.Cleanup.Delete || !got.Cleanup.Compact {
		t.Errorf("got the retention %d ms and %d bytes, and %+v", got.RetentionMs, got.RetentionBytes, got.Cleanup)
	}
}

// After a long outage, all points are older than their retention.
func TestRestoreDoesNotExpireTheOtherPoints(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupNode(t, store)
	createBackup(t, old.client())
	old.stop()
	catalog := restorepoint.NewCatalog(store)
	aged := &restorepoint.Manifest{}
	aged.ID = restorepoint.NewID(time.Now().Add(-72 * time.Hour))
	must.OK(t, catalog.Complete(t.Context(), aged))

	client := startBackupNode(t, store, restoreSettings...).client()
	createBackup(t, client)
	createBackup(t, client) // Expired points are deleted between two backups.
	if points := backupStatus(t, client).Points; points[len(points)-1].ID != aged.ID {
		t.Errorf("the point %s was deleted", aged.ID)
	}
}

func TestBrokerThatIsNotReadOnlyLeavesADrill(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	createBackup(t, startBackupNode(t, store).client())
	c := newTestCluster(t, 3, staticVoters, slices.Concat(backupSettings, drillSettings)...)
	c.configs[2].Overrides = append(slices.Clone(c.configs[2].Overrides), "moldau.store.read.only=false")
	id := kafka.NewUUID().String()
	ctx, stop := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer stop()
	result := make(chan error, 1)
	for i, cfg := range c.configs {
		cfg.Environ = []string{"CLUSTER_ID=" + id}
		cfg = nodehooks.With(cfg, nodehooks.Hooks{FS: memfs.New(), OpenStore: store.Opener()})
		starting.Go(func() {
			node, err := Start(ctx, cfg)
			if i == 2 {
				result <- err
			}
			if err == nil {
				<-ctx.Done()
				_ = node.Shutdown(ctx)
			}
		})
	}
	if err := <-result; err == nil || !strings.Contains(err.Error(), "moldau.store.read.only=true") {
		t.Errorf("the start has ended with %v", err)
	}
	if slices.Contains(store.Keys(), "_moldau/owners/2") {
		t.Error("the drill has taken over the store")
	}
}

// A user with all permissions on all topics must not be able to destroy the tier and the restore points.
func TestClientsCannotChangeTheRemoteLogMetadata(t *testing.T) {
	t.Parallel()
	const topic = kafka.RemoteLogMetadataTopic
	ctx, n := t.Context(), startBackupNode(t, memstore.New(), securedSettings()...)
	_, err := kadm.NewClient(n.client(loginAs("root"))).CreateACLs(ctx,
		kadm.NewACLs().Allow("User:alice").Topics("*").Operations(kmsg.ACLOperationAll))
	must.OK(t, err)
	client := n.client(loginAs("alice"), kgo.DisableIdempotentWrite())
	alice := kadm.NewClient(client)
	err = client.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr()
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("Produce: %v", err)
	}
	var all kadm.Offsets
	all.AddOffset(topic, 0, -1, -1)
	deleted, err := alice.DeleteRecords(ctx, all)
	if err = errors.Join(err, deleted.Error()); !errors.Is(err, kerr.InvalidTopicException) {
		t.Errorf("DeleteRecords: %v", err)
	}
	added, err := alice.UpdatePartitions(ctx, 100, topic)
	if err = errors.Join(err, added.Error()); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("CreatePartitions: %v", err)
	}
	_, err = alice.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}}, topic)
	must.OK(t, err)
	if got := n.shared.settings.Topic(topic).RetentionMs; got != -1 {
		t.Errorf("got retention.ms=%d", got)
	}
}

// The first point has no topic _schemas, and the third one is from a restored cluster.
func TestEachRestoreUsesNewSchemaAndProducerIDs(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startBackupNode(t, store)
	points := []string{createBackup(t, n.client()).ID}
	n.createTopic(kafka.SchemasTopic, 1, map[string]*string{"cleanup.policy": new("compact")})
	schema := &kgo.Record{Topic: kafka.SchemasTopic, Key: []byte(`{"keytype":"SCHEMA"}`), Value: []byte(`{"id":7}`)}
	must.OK(t, n.client().ProduceSync(t.Context(), schema).FirstErr())
	points = append(points, createBackup(t, n.client()).ID)
	previous := struct{ schemaID, producerID int64 }{schemaID: 7}
	for _, point := range []int{1, 2, 0, 1} {
		n.stop()
		n = startBackupNode(t, store, "moldau.restore.point="+points[point], "moldau.restore.force=true")
		var gap struct{ UsedIDs int64 }
		for _, r := range readCommitted(t, n.client, kafka.SchemasTopic) {
			_ = json.Unmarshal(r.Value, &gap)
		}
		producerID := int64(n.meta.metadata.Image().NextProducerID())
		if gap.UsedIDs < previous.schemaID+900_000 || producerID < previous.producerID+1<<31 {
			t.Errorf("got the schema ID %d and the producer ID %d after %+v", gap.UsedIDs, producerID, previous)
		}
		if minISR := n.meta.metadata.Image().TopicConfig(kafka.SchemasTopic)["min.insync.replicas"]; minISR == "2" {
			t.Error("a restore into one broker has set min.insync.replicas=2 for the schemas")
		}
		previous.schemaID, previous.producerID = gap.UsedIDs, producerID
		if len(points) == 2 {
			points = append(points, createBackup(t, n.client()).ID)
		}
	}
}

// interruptAtTakeover returns a context that is canceled when a restore is about to take over the store.
func interruptAtTakeover(t *testing.T, store *memstore.Store) context.Context {
	ctx, interrupt := context.WithCancel(t.Context())
	t.Cleanup(interrupt)
	store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind != memstore.Create {
			return memstore.None
		}
		interrupt()
		return memstore.FailBefore
	}})
	return ctx
}
