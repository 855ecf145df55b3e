package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// testNode is a node with helpers that use it through Kafka clients.
type testNode struct {
	*Node
	t   *testing.T
	dir string
	cfg Config
	// dialOptions connect clients to the node. They are set only on a simulated network.
	dialOptions []kgo.Opt
}

// startNode starts a node on free ports of localhost, with its data in memory.
func startNode(t *testing.T, overrides ...string) *testNode {
	t.Helper()
	return startNodeOn(t, memfs.New(), append([]string{"log.dirs=/data"}, overrides...)...)
}

// startNodeOnDisk is like startNode, but stores the data in the temporary directory testNode.dir.
func startNodeOnDisk(t *testing.T, overrides ...string) *testNode {
	t.Helper()
	n := &testNode{t: t, dir: t.TempDir()}
	n.cfg = Config{Logger: testLogger(t), Overrides: append([]string{
		"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "moldau.http.listener=", "log.dirs=" + n.dir,
		"controller.quorum.bootstrap.servers=localhost:0",
	}, overrides...)}
	n.start()
	return n
}

// useVirtualNetwork moves the node and its clients to a simulated host, so that they can run in virtual time. The
// caller must not have started the node.
func (n *testNode) useVirtualNetwork() {
	network := simnet.New()
	network.SetLatency(time.Millisecond)
	host := network.Host("node")
	n.cfg.Listen, n.cfg.Dial = host.Listen, host.DialContext
	// The idempotent producer holds a mutex while it waits for its ID, which would stop the virtual time.
	n.dialOptions = []kgo.Opt{kgo.Dialer(host.DialContext), kgo.DisableClientMetrics(), kgo.DisableIdempotentWrite()}
}

func (n *testNode) start() {
	n.t.Helper()
	node, err := Start(n.t.Context(), n.cfg)
	if err != nil {
		n.t.Fatal(err)
	}
	n.Node = node
	n.t.Cleanup(n.stop)
}

func (n *testNode) stop() {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), must.Timeout)
	defer cancel()
	if err := n.Shutdown(ctx); err != nil {
		n.t.Errorf("shutdown: %v", err)
	}
}

// restart stops the node cleanly and starts it again with the same data.
func (n *testNode) restart() {
	n.t.Helper()
	n.stop()
	n.start()
}

// clientOptions returns the default options of test clients. The clients refresh metadata every 100 ms instead of every
// five seconds. Their retry limit for unknown topics is raised, so that they still wait as long as by default.
func clientOptions(seeds ...string) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(seeds...),
		kgo.RetryTimeout(30 * time.Second),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.UnknownTopicRetries(200),
	}
}

func (n *testNode) client(opts ...kgo.Opt) *kgo.Client {
	n.t.Helper()
	cl, err := kgo.NewClient(slices.Concat(clientOptions(n.Addr("PLAINTEXT").String()), n.dialOptions, opts)...)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(cl.Close)
	return cl
}

func (n *testNode) admin() *kadm.Client { return kadm.NewClient(n.client()) }

func (n *testNode) createTopic(topic string, partitions int32, configs map[string]*string) {
	n.t.Helper()
	createTopic(n.t, n.client(), topic, partitions, 1, configs)
}

// produce writes count records with the values "topic/i", starting at i = from, and waits for their acknowledgements.
func (n *testNode) produce(topic string, from, count int, opts ...kgo.Opt) {
	n.t.Helper()
	cl := n.client(append([]kgo.Opt{kgo.DefaultProduceTopic(topic)}, opts...)...)
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Key: fmt.Append(nil, i+from), Value: fmt.Appendf(nil, "%s/%d", topic, i+from)}
	}
	ctx, cancel := context.WithTimeout(n.t.Context(), must.Timeout)
	defer cancel()
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		n.t.Fatalf("produce %d records to %s: %v", count, topic, err)
	}
	cl.Close()
}

// consume reads exactly count records from the start of the topic, and returns them by partition.
func (n *testNode) consume(topic string, count int, opts ...kgo.Opt) map[int32][]*kgo.Record {
	n.t.Helper()
	cl := n.client(append([]kgo.Opt{kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())},
		opts...)...)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(n.t.Context(), must.Timeout)
	defer cancel()
	byPartition, got := map[int32][]*kgo.Record{}, 0
	for got < count {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			n.t.Fatalf("after %d of %d records: %v", got, count, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			byPartition[r.Partition] = append(byPartition[r.Partition], r)
			got++
		})
	}
	if got != count {
		n.t.Fatalf("%d records, want %d", got, count)
	}
	return byPartition
}

// checkContiguous fails the test unless the offsets of each partition are contiguous from 0, and all values from
// "topic/0" to "topic/count-1" are present.
func checkContiguous(t *testing.T, topic string, byPartition map[int32][]*kgo.Record, count int) {
	t.Helper()
	seen := map[string]bool{}
	for p, records := range byPartition {
		for i, r := range records {
			if r.Offset != int64(i) {
				t.Fatalf("partition %d: record %d has offset %d", p, i, r.Offset)
			}
			seen[string(r.Value)] = true
		}
	}
	for i := range count {
		if v := fmt.Sprintf("%s/%d", topic, i); !seen[v] {
			t.Fatalf("record %s is missing", v)
		}
	}
}

// testLogger returns a logger that writes warnings and errors to the test log.
func testLogger(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

type testWriter struct{ t *testing.T }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimSuffix(string(p), "\n"))
	return len(p), nil
}

func TestEveryCodecRoundTripsAndSurvivesARestart(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t)
	codecs := map[string]kgo.CompressionCodec{
		"none":   kgo.NoCompression(),
		"gzip":   kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(),
		"lz4":    kgo.Lz4Compression(),
		"zstd":   kgo.ZstdCompression(),
	}
	for name, codec := range codecs {
		n.createTopic(name, 3, nil)
		n.produce(name, 0, 1000, kgo.ProducerBatchCompression(codec))
		checkContiguous(t, name, n.consume(name, 1000), 1000)
	}
	n.restart()
	for name := range codecs {
		n.produce(name, 1000, 10)
		checkContiguous(t, name, n.consume(name, 1010), 1010)
	}
}

func TestBatchesAreRecompressedToTopicCodec(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("z", 1, map[string]*string{"compression.type": kadm.StringPtr("zstd")})
	n.produce("z", 0, 500, kgo.ProducerBatchCompression(kgo.GzipCompression()))
	records := n.consume("z", 500)
	checkContiguous(t, "z", records, 500)
	for _, r := range records[0] {
		if got := r.Attrs.CompressionType(); got != 4 {
			t.Fatalf("record %d has codec %d, want zstd", r.Offset, got)
		}
	}
}

func TestTopicIsCreatedOnFirstUse(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.produce("fresh", 0, 5, kgo.AllowAutoTopicCreation())
	checkContiguous(t, "fresh", n.consume("fresh", 5), 5)
}

func TestConsumerGroupKeepsItsOffsetsAcrossRestart(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("orders", 4, nil)
	n.produce("orders", 0, 100)
	read := func(want int) {
		t.Helper()
		cl := n.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())
		defer cl.Close()
		ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
		defer cancel()
		for got := 0; got < want; {
			fetches := cl.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatalf("after %d of %d: %v", got, want, err)
			}
			got += fetches.NumRecords()
		}
		if err := cl.CommitUncommittedOffsets(ctx); err != nil {
			t.Fatal(err)
		}
	}
	read(100)
	n.restart()
	n.produce("orders", 100, 40)
	read(40)
	lags, err := n.admin().Lag(t.Context(), "billing")
	if err != nil || lags["billing"].Lag.Total() != 0 {
		t.Fatalf("lag %d, %v", lags["billing"].Lag.Total(), err)
	}
}

func TestGroupMembersSharePartitionsEvenly(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("shared", 6, nil)
	var members []*kgo.Client
	for range 3 {
		members = append(members, n.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("shared"),
			kgo.Balancers(kgo.CooperativeStickyBalancer())))
	}
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	for _, m := range members {
		go func() {
			for ctx.Err() == nil {
				m.PollFetches(ctx)
			}
		}()
	}
	admin := n.admin()
	for {
		groups, err := admin.DescribeGroups(ctx, "g")
		if err != nil {
			t.Fatal(err)
		}
		shares := map[int]int{}
		for _, m := range groups["g"].Members {
			if a, ok := m.Assigned.AsConsumer(); ok && len(a.Topics) == 1 {
				shares[len(a.Topics[0].Partitions)]++
			}
		}
		if groups["g"].State == "Stable" && shares[2] == 3 {
			return
		}
	}
}

func TestDescribeProducersReportsIdempotentProducer(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("t", 1, nil)
	n.produce("t", 0, 10)
	described, err := n.admin().DescribeProducers(t.Context(), kadm.TopicsSet{"t": {0: {}}})
	if err != nil {
		t.Fatal(err)
	}
	producers := described.SortedProducers()
	if len(producers) != 1 || producers[0].LastSequence != 9 {
		t.Fatalf("producers %+v", producers)
	}
}

func TestAdminCreatesAltersAndDeletesTopics(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	admin, ctx := n.admin(), t.Context()
	n.createTopic("a", 2, map[string]*string{"retention.ms": kadm.StringPtr("60000")})
	if _, err := admin.CreateTopic(ctx, 1, 1, nil, "a"); !errors.Is(err, kerr.TopicAlreadyExists) {
		t.Fatalf("creating again: %v", err)
	}
	if _, err := admin.CreatePartitions(ctx, 3, "a"); err != nil {
		t.Fatal(err)
	}
	topics, err := admin.ListTopics(ctx)
	if err != nil || len(topics["a"].Partitions) != 5 {
		t.Fatalf("topics %v, %v", topics, err)
	}
	n.produce("a", 0, 50)
	if _, err := admin.AlterTopicConfigs(ctx,
		[]kadm.AlterConfig{{Op: kadm.SetConfig, Name: "max.message.bytes", Value: kadm.StringPtr("200")}},
		"a"); err != nil {
		t.Fatal(err)
	}
	big := n.client(kgo.DefaultProduceTopic("a"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err := big.ProduceSync(ctx, &kgo.Record{Value: make([]byte, 500)}).
		FirstErr(); !errors.Is(err, kerr.MessageTooLarge) {
		t.Fatalf("a batch above max.message.bytes: %v", err)
	}
	configs, err := admin.DescribeTopicConfigs(ctx, "a")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range configs[0].Configs {
		if c.Key == "retention.ms" && (c.MaybeValue() != "60000" || c.Source != kmsg.ConfigSourceDynamicTopicConfig) {
			t.Fatalf("retention.ms %+v", c)
		}
	}
	if _, err := admin.DeleteTopics(ctx, "a"); err != nil {
		t.Fatal(err)
	}
	// List the topics with a new client, because the existing client has cached metadata from before the deletion.
	if topics, err = n.admin().ListTopics(ctx); err != nil || topics.Has("a") {
		t.Fatalf("after the deletion: %v, %v", topics, err)
	}
}

func TestDynamicBrokerConfigurationTakesEffectAtOnce(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("t", 1, nil)
	ctx := t.Context()
	if _, err := n.admin().AlterBrokerConfigs(ctx, []kadm.AlterConfig{{
		Op:    kadm.SetConfig,
		Name:  "message.max.bytes",
		Value: kadm.StringPtr("300"),
	}}); err != nil {
		t.Fatal(err)
	}
	cl := n.client(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err := cl.ProduceSync(ctx, &kgo.Record{Value: make([]byte, 500)}).
		FirstErr(); !errors.Is(err, kerr.MessageTooLarge) {
		t.Fatalf("a batch above message.max.bytes: %v", err)
	}
	results, err := n.admin().AlterBrokerConfigs(ctx, []kadm.AlterConfig{{
		Op:    kadm.SetConfig,
		Name:  "max.connections.per.ip",
		Value: kadm.StringPtr("1"),
	}})
	if err != nil || results[0].Err != nil {
		t.Fatal(err, results)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := n.client(kgo.RequestRetries(0)).Ping(ctx); err == nil {
		t.Fatal("a connection was accepted beyond max.connections.per.ip")
	}
}

func TestDeleteRecordsAdvancesLogStartOffset(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t)
	n.createTopic("d", 1, nil)
	n.produce("d", 0, 100)
	var upTo kadm.Offsets
	upTo.Add(kadm.Offset{Topic: "d", Partition: 0, At: 60})
	deleted, err := n.admin().DeleteRecords(t.Context(), upTo)
	if err != nil || deleted.Error() != nil {
		t.Fatal(err, deleted.Error())
	}
	crashed := startNodeOnDisk(t, "log.dirs="+copyDir(t, n.dir))
	for _, n := range []*testNode{n, crashed} {
		starts, err := n.admin().ListStartOffsets(t.Context(), "d")
		if o, _ := starts.Lookup("d", 0); err != nil || o.Offset != 60 {
			t.Fatalf("start %+v, %v", o, err)
		}
	}
	n.restart()
	if records := n.consume("d", 40); records[0][0].Offset != 60 {
		t.Fatalf("first offset %d", records[0][0].Offset)
	}
}

func TestRecordsAreReadableWhenEveryMessageIsFlushed(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t)
	n.createTopic("f", 2, map[string]*string{"flush.messages": kadm.StringPtr("1")})
	n.produce("f", 0, 200, kgo.MaxBufferedRecords(50))
	checkContiguous(t, "f", n.consume("f", 200), 200)
}

// TestPartitionLeaderCrashLosesNoAcknowledgedRecords starts a second node on a copy of a running node's directory. The
// copy has no clean-shutdown marker.
func TestPartitionLeaderCrashLosesNoAcknowledgedRecords(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t)
	n.createTopic("t", 3, nil)
	n.produce("t", 0, 30)
	crashed := startNodeOnDisk(t, "log.dirs="+copyDir(t, n.dir))
	checkContiguous(t, "t", crashed.consume("t", 30), 30)
	deadline := time.Now().Add(must.Timeout)
	for p := range int32(3) {
		for crashed.broker.replicas.Image().Topic("t").Partition(p).LeaderRecoveryState != metadata.LeaderRecovered {
			if time.Now().After(deadline) {
				t.Fatalf("partition %d is still recovering", p)
			}
			err := crashed.meta.metadata.WaitOffset(t.Context(), crashed.meta.metadata.PublishedOffset()+1)
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	crashed.produce("t", 30, 5)
}

func copyDir(t *testing.T, from string) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

func TestControllerLearnsWhichDirectoryAPartitionIsIn(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t)
	n.stop()
	n.cfg.Overrides = append(n.cfg.Overrides, "log.dirs="+n.dir+","+t.TempDir())
	n.start()
	n.createTopic("t", 4, nil)
	used := map[kafka.UUID]int{}
	for p := range int32(4) {
		tp := kafka.TopicPartition{Topic: "t", Partition: p}
		log, ok := n.broker.logs.Log(tp)
		if !ok {
			t.Fatalf("no log of %v", tp)
		}
		for {
			dir, _ := n.broker.replicas.Image().Partition(tp).Directory(n.shared.nodeID())
			if dir == log.DirectoryID() {
				used[dir]++
				break
			}
			ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
			err := n.meta.metadata.WaitOffset(ctx, n.meta.metadata.PublishedOffset()+1)
			cancel()
			if err != nil {
				t.Fatalf("%v is in %v, but the metadata has %v: %v", tp, log.DirectoryID(), dir, err)
			}
		}
	}
	if len(used) != 2 {
		t.Fatalf("partitions per directory %v, want both used", used)
	}
}

func TestNodeStartsIfOneLogDirectoryIsUnusable(t *testing.T) {
	t.Parallel()
	broken := t.TempDir() + "/file"
	if err := os.WriteFile(broken, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	good := t.TempDir()
	n := startNodeOnDisk(t, "log.dirs="+good+","+broken)
	n.createTopic("t", 4, nil)
	n.produce("t", 0, 20)
	checkContiguous(t, "t", n.consume("t", 20), 20)
	cfg := n.cfg
	cfg.Overrides = append(cfg.Overrides, "log.dirs="+broken)
	if _, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "cannot be used") {
		t.Fatalf("started without any log directory: %v", err)
	}
}

// TestRecreatedTopicDoesNotReuseOldLog puts the directory of a deleted topic in the place of a new topic with the same
// name. This state occurs when a node crashes after the deletion is committed to the metadata but before the directory
// is removed.
func TestRecreatedTopicDoesNotReuseOldLog(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t)
	n.createTopic("t", 1, nil)
	n.produce("t", 0, 7)
	n.stop()
	old := copyDir(t, n.dir+"/t-0")
	n.start()
	if _, err := n.admin().DeleteTopics(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	n.createTopic("t", 1, nil)
	n.stop()
	if err := errors.Join(os.RemoveAll(n.dir+"/t-0"), os.CopyFS(n.dir+"/t-0", os.DirFS(old))); err != nil {
		t.Fatal(err)
	}
	n.start()
	n.produce("t", 0, 3)
	checkContiguous(t, "t", n.consume("t", 3), 3)
	strays, err := filepath.Glob(n.dir + "/t-0.*-stray")
	if err != nil || len(strays) != 0 {
		// The directory of the deleted topic must be removed rather than renamed to -stray, because the metadata
		// records the deletion.
		t.Fatalf("stray directories: %v, %v", strays, err)
	}
}

func TestUnreachableAdvertisedListenerIsLoggedWithHint(t *testing.T) {
	t.Parallel()
	address := testport.Address(t)
	warnings := &warningLog{seen: make(chan string, 16)}
	cfg := Config{Logger: slog.New(slog.NewTextHandler(warnings, nil)), Overrides: []string{
		"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "advertised.listeners=PLAINTEXT://" + address,
		"moldau.http.listener=",
		"log.dirs=" + t.TempDir(), "controller.quorum.bootstrap.servers=localhost:0",
	}}
	n, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	select {
	case line := <-warnings.seen:
		if !strings.Contains(line, "hint=\"set advertised.listeners") || !strings.Contains(line, address) {
			t.Fatalf("unexpected warning: %s", line)
		}
	case <-time.After(must.Timeout):
		t.Fatal("no warning about the advertised address")
	}
}

// warningLog is a log destination that sends each line with a troubleshooting hint to the channel seen.
type warningLog struct{ seen chan string }

func (w *warningLog) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "hint=") {
		w.seen <- string(p)
	}
	return len(p), nil
}

func TestOtherLocalUsersCannotReadTheData(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	startNodeOnDisk(t, "log.dirs="+dir)
	for _, path := range []string{dir, filepath.Join(dir, kafka.ClusterMetadataTopic+"-0")} {
		if mode := must.Get(os.Stat(path))(t).Mode(); mode&0o007 != 0 {
			t.Errorf("%s has the mode %v", path, mode)
		}
	}
}

func TestLockedLogDirIsRejected(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t)
	cfg := n.cfg
	_, err := Start(t.Context(), cfg)
	if err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Fatalf("started: %v", err)
	}
}

func TestLogDirsOfAnotherNodeOrClusterAreRejected(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t)
	n.stop()
	for override, want := range map[string]string{
		"node.id=7": "set node.id=1",
	} {
		cfg := n.cfg
		cfg.Overrides = append(cfg.Overrides, override)
		if _, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", override, err, want)
		}
	}
	cfg := n.cfg
	cfg.Environ = []string{"CLUSTER_ID=AAAAAAAAQACAAAAAAAAAAA"}
	if _, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "belongs to cluster") {
		t.Errorf("another cluster: %v", err)
	}
	other := startNodeOnDisk(t)
	other.stop()
	cfg = n.cfg
	cfg.Overrides = append(cfg.Overrides, "log.dirs="+n.dir+","+other.dir)
	_, err := Start(t.Context(), cfg)
	if err == nil || !strings.Contains(err.Error(), "choose the directories of one cluster") {
		t.Errorf("directories of two clusters: %v", err)
	}
	file := n.dir + "/meta.properties"
	for _, damaged := range []string{"", "garbage\n", "broker.id=1\n"} {
		if err := os.WriteFile(file, []byte(damaged), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Start(t.Context(), n.cfg); err == nil || !strings.Contains(err.Error(), "restore the file") {
			t.Errorf("with meta.properties %q: %v", damaged, err)
		}
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if _, err := Start(t.Context(), n.cfg); err == nil || !strings.Contains(err.Error(), "meta.properties") {
		t.Errorf("without meta.properties: %v", err)
	}
}
