package integration

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/client/loadgen"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/moldautest"
)

// openLoadgen starts a test broker and connects a Cluster to it.
func openLoadgen(t *testing.T, opts ...moldautest.Option) (*moldautest.Broker, *loadgen.Cluster) {
	t.Helper()
	b := moldautest.Start(t, opts...)
	c, err := loadgen.Open(t.Context(), loadgen.Config{
		Options: []kgo.Opt{kgo.SeedBrokers(b.Addr()), kgo.Dialer(b.DialContext)},
		PIDs:    []int{os.Getpid()},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return b, c
}

// topicNames returns the names of the broker's topics, excluding internal topics.
func topicNames(t *testing.T, b *moldautest.Broker) []string {
	t.Helper()
	listed, err := kadm.NewClient(b.Client()).ListTopics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return listed.Names()
}

// countRecords returns the number of records in a topic.
func countRecords(t *testing.T, b *moldautest.Broker, topic string) int64 {
	t.Helper()
	ends, err := kadm.NewClient(b.Client()).ListEndOffsets(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	sum := int64(0)
	ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum
}

// smallProduce returns the options of a Produce benchmark that finishes quickly.
func smallProduce() loadgen.ProduceOptions {
	return loadgen.ProduceOptions{
		Topic: loadgen.Topic{Partitions: 3}, Window: loadgen.Window{Bytes: 300_000}, Connections: 2, InFlight: 3,
		RecordSize: 100, BatchSize: 4096, BatchesPerRequest: 1, Acks: -1,
	}
}

func TestProduceCountMatchesRecordsInTopic(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*loadgen.ProduceOptions){
		"pipelined":              func(*loadgen.ProduceOptions) {},
		"one at a time":          func(o *loadgen.ProduceOptions) { o.InFlight = 1 },
		"one record per request": func(o *loadgen.ProduceOptions) { o.BatchSize, o.Window.Bytes = 0, 20_000 },
		"several partitions":     func(o *loadgen.ProduceOptions) { o.BatchesPerRequest = 3 },
		"compressed":             func(o *loadgen.ProduceOptions) { o.Codec = loadgen.Codec(compress.Zstd) },
		"acks=1":                 func(o *loadgen.ProduceOptions) { o.Acks = 1 },
		"fixed rate":             func(o *loadgen.ProduceOptions) { o.Rate, o.Window.Bytes = 20_000, 100_000 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, c := openLoadgen(t)
			o := smallProduce()
			o.Topic.Keep = true
			change(&o)
			r, err := c.Produce(t.Context(), loadgen.ScenarioProduce, o)
			if err != nil {
				t.Fatal(err)
			}
			kept := topicNames(t, b)
			if len(kept) != 1 || !strings.HasPrefix(kept[0], "moldau-bench-produce-") {
				t.Fatalf("got topics %v, want one generated topic", kept)
			}
			if got := countRecords(t, b, kept[0]); got != r.Records || r.Records == 0 {
				t.Errorf("the load counted %d records, but the topic has %d", r.Records, got)
			}
			if r.Ended != loadgen.EndedByBytes || r.Bytes < o.Window.Bytes || r.Latency == nil || r.Latency.Count == 0 {
				t.Errorf("ended by %s after %d bytes, latency %+v", r.Ended, r.Bytes, r.Latency)
			}
			if r.Latency != nil && r.Latency.Corrected != (o.Rate > 0) {
				t.Errorf("corrected is %v at rate %v", r.Latency.Corrected, o.Rate)
			}
			lacksUsage := r.Broker == nil && runtime.GOOS == "linux"
			if r.APIVersions["Produce"] < 9 || lacksUsage || r.Schema != loadgen.Schema ||
				r.Cluster.ClusterID == "" {
				t.Errorf("the result is missing its API versions, broker usage, schema or cluster ID: %+v", r)
			}
		})
	}
}

func TestProduceWithoutAcksCountsSentRequests(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	o := smallProduce()
	o.Acks, o.Topic.Keep = 0, true
	r, err := c.Produce(t.Context(), loadgen.ScenarioProduce, o)
	if err != nil || r.Bytes < o.Window.Bytes {
		t.Fatalf("%d bytes, %v", r.Bytes, err)
	}
	topic := topicNames(t, b)[0]
	for countRecords(t, b, topic) < r.Records && t.Context().Err() == nil {
		// With acks=0 there is no response to wait for, so poll until the records arrive.
		time.Sleep(10 * time.Millisecond)
	}
}

func TestProduceDeletesOnlyTopicsItCreated(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t, moldautest.WithTopic("orders", 2))
	o := smallProduce()
	for _, name := range []string{"", "made", "orders"} {
		o.Topic.Name = name
		if _, err := c.Produce(t.Context(), loadgen.ScenarioProduce, o); err != nil {
			t.Fatal(err)
		}
	}
	if left := topicNames(t, b); !slices.Equal(left, []string{"orders"}) {
		t.Errorf("got topics %v, want only orders", left)
	}
	if countRecords(t, b, "orders") == 0 {
		t.Error("the existing topic received no records")
	}
}

func TestCreatedTopicsHaveShortRetention(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	o := smallProduce()
	o.Topic.Keep = true
	o.Topic.Configs = map[string]string{"segment.bytes": "10485760"}
	if _, err := c.Produce(t.Context(), loadgen.ScenarioProduce, o); err != nil {
		t.Fatal(err)
	}
	configs, err := kadm.NewClient(b.Client()).DescribeTopicConfigs(t.Context(), topicNames(t, b)[0])
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"retention.ms": "3600000", "file.delete.delay.ms": "1000", "segment.bytes": "10485760"}
	for _, config := range configs[0].Configs {
		if value, ok := want[config.Key]; ok && config.MaybeValue() != value {
			t.Errorf("%s is %s, want %s", config.Key, config.MaybeValue(), value)
		}
	}
}

func TestProduceStopsAtFirstBrokerError(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	fault := b.Inject(moldautest.Fault{Error: "NOT_ENOUGH_REPLICAS", Skip: 10, Times: 1}, "Produce")
	o := smallProduce()
	o.Window = loadgen.Window{Duration: time.Hour}
	_, err := c.Produce(t.Context(), loadgen.ScenarioProduce, o)
	if !errors.Is(err, kerr.NotEnoughReplicas) || !strings.Contains(err.Error(), "produce to partition") {
		t.Errorf("got error %v, want NOT_ENOUGH_REPLICAS for a partition", err)
	}
	if fault.Hits() != 1 || len(topicNames(t, b)) != 0 {
		t.Errorf("%d hits, topics %v", fault.Hits(), topicNames(t, b))
	}
}

func TestProduceFailsOnDisconnect(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	o := smallProduce()
	o.Window = loadgen.Window{Duration: time.Hour}
	for name, load := range map[string]func() error{
		"pipelined": func() error {
			_, err := c.Produce(t.Context(), loadgen.ScenarioProduce, o)
			return err
		},
		"one at a time": func() error {
			o := o
			o.InFlight = 1
			_, err := c.Produce(t.Context(), loadgen.ScenarioProduce, o)
			return err
		},
	} {
		b.Inject(moldautest.Fault{Disconnect: true, Skip: 10, Times: 1}, "Produce")
		if err := load(); err == nil {
			t.Errorf("%s: got no error after a disconnect", name)
		}
	}
}

func TestCanceledProduceReturnsResultAndDeletesTopic(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	ctx, cancel := context.WithCancel(t.Context())
	o := smallProduce()
	o.Window = loadgen.Window{Duration: time.Hour, Progress: func(p loadgen.Progress) {
		if !p.WarmingUp && p.Bytes > 0 {
			cancel()
		}
	}}
	r, err := c.Produce(ctx, loadgen.ScenarioProduce, o)
	if err != nil || r.Ended != loadgen.EndedByInterrupt || r.Bytes == 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	if left := topicNames(t, b); len(left) != 0 {
		t.Errorf("topics %v were not deleted", left)
	}
}

func TestProduceStopsAtByteLimit(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	o := smallProduce()
	o.Window = loadgen.Window{Duration: time.Hour, MaxBytes: 200_000}
	o.Topic.Keep = true
	r, err := c.Produce(t.Context(), loadgen.ScenarioProduce, o)
	if err != nil || r.Ended != loadgen.EndedByLimit {
		t.Fatalf("ended by %v, %v", r, err)
	}
	const batch = 4096
	if sent := countRecords(t, b, topicNames(t, b)[0]) * 110; sent > 200_000+batch*6 {
		t.Errorf("about %d bytes were written", sent)
	}
}

func TestConsumeBenchmarkRereadsTopicUntilByteTargetIsReached(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	o := loadgen.ConsumeOptions{
		Topic: loadgen.Topic{Partitions: 3}, Window: loadgen.Window{Bytes: 5_000_000}, Consumers: 4, FetchBytes: 50_000,
		Fill: 500_000, RecordSize: 100, BatchSize: 4096,
	}
	r, err := c.Consume(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	// The benchmark reads ten times the size of the topic, which is possible only if the consumers wrap around to the
	// first offset.
	if r.Bytes < o.Window.Bytes || r.Records < r.Bytes/130 || r.APIVersions["Fetch"] < 12 {
		t.Errorf("%d records in %d bytes, versions %v", r.Records, r.Bytes, r.APIVersions)
	}
	if left := topicNames(t, b); len(left) != 0 {
		t.Errorf("topics %v were not deleted", left)
	}
}

func TestConsumeBenchmarkDoesNotProduceToNonEmptyTopic(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t, moldautest.WithTopic("orders", 1))
	client := b.Client()
	for range 10 {
		err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: make([]byte, 1000)}).FirstErr()
		if err != nil {
			t.Fatal(err)
		}
	}
	o := loadgen.ConsumeOptions{
		Topic:      loadgen.Topic{Name: "orders"},
		Window:     loadgen.Window{Bytes: 50_000},
		Consumers:  1,
		FetchBytes: 1 << 20,
		Fill:       1 << 20,
		RecordSize: 10,
		BatchSize:  100,
	}
	r, err := c.Consume(t.Context(), o)
	if err != nil || r.Bytes < 50_000 || countRecords(t, b, "orders") != 10 {
		t.Errorf("%+v, %v; the topic has %d records", r, err, countRecords(t, b, "orders"))
	}
}

func TestConsumeReturnsBrokerError(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	b.Inject(moldautest.Fault{Error: "TOPIC_AUTHORIZATION_FAILED", Skip: 5}, "Fetch")
	_, err := c.Consume(t.Context(), loadgen.ConsumeOptions{
		Topic:      loadgen.Topic{Partitions: 1},
		Window:     loadgen.Window{Duration: time.Hour},
		Consumers:  2,
		FetchBytes: 1000,
		Fill:       1000,
		RecordSize: 10,
		BatchSize:  100,
	})
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("got error %v, want TOPIC_AUTHORIZATION_FAILED", err)
	}
}

func endToEndOptions() loadgen.EndToEndOptions {
	return loadgen.EndToEndOptions{
		Topic:  loadgen.Topic{Partitions: 5},
		Window: loadgen.Window{Warmup: 100 * time.Millisecond, Duration: 500 * time.Millisecond},
		Rate:   2000, Producers: 2, InFlight: 5, Consumers: 2, RecordSize: 100, BatchSize: 4096, Acks: -1,
	}
}

func TestEndToEndReceivesEveryRecord(t *testing.T) {
	b, c := openLoadgen(t)
	r, err := c.EndToEnd(t.Context(), endToEndOptions())
	if err != nil {
		t.Fatal(err)
	}
	// On a busy machine the benchmark may run longer than configured, so derive the expected number of records from its
	// actual duration.
	due := 2000 * r.Seconds
	// A stall can cover the whole measurement. The result then has no records and no latencies.
	hasLatencies := r.Latency != nil && r.Latency.Count == r.Records && r.Latency.Corrected
	if r.Missing != 0 || float64(r.Records) < due*0.9-2000*r.BehindSeconds || r.Records > 0 && !hasLatencies {
		t.Errorf("%d records of about %.0f, %d missing, latency %+v", r.Records, due, r.Missing, r.Latency)
	}
	if left := topicNames(t, b); len(left) != 0 {
		t.Errorf("topics %v were not deleted", left)
	}
}

// TestEndToEndLatencyIncludesBrokerPause checks the correction for coordinated omission. The broker delays one Produce
// request, and the records that are scheduled during the delay must have a high latency too.
func TestEndToEndLatencyIncludesBrokerPause(t *testing.T) {
	testtier.RequireFull(t)
	b, c := openLoadgen(t)
	o := endToEndOptions()
	o.Producers = 1
	o.Consumers = 1
	o.InFlight = 1
	o.Window = loadgen.Window{Duration: 2 * time.Second}
	b.Inject(moldautest.Fault{Delay: time.Second, Skip: 20, Times: 1}, "Produce")
	r, err := c.EndToEnd(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	// Time spent waiting for the broker must not be reported as a wake-up delay of the load generator.
	if r.Load.Late == nil || r.Load.Late.Max > 500 || r.Load.Late.Count > r.Records {
		t.Errorf("the load was late by %+v", r.Load.Late)
	}
	// About half of the records were scheduled while the broker was paused, so the pause must show in the p90 latency.
	// Without the correction for coordinated omission, only one request would be slow.
	if r.Latency.P90 < 300 || r.Latency.Max < 900 || r.Missing != 0 {
		t.Errorf("latency %+v, %d missing", r.Latency, r.Missing)
	}
}

func TestEndToEndBenchmarkRejectsExistingTopic(t *testing.T) {
	t.Parallel()
	_, c := openLoadgen(t, moldautest.WithTopic("orders", 1))
	o := endToEndOptions()
	o.Topic.Name = "orders"
	if _, err := c.EndToEnd(t.Context(), o); err == nil || !strings.Contains(err.Error(), "topic of its own") {
		t.Errorf("got error %v, want an error about the existing topic", err)
	}
}

func TestProductionCountsEachRecordOnceAndEachDelivery(t *testing.T) {
	t.Parallel()
	for _, transaction := range []time.Duration{0, 20 * time.Millisecond} {
		b, c := openLoadgen(t)
		r := must.Get(c.Production(t.Context(), loadgen.ProductionOptions{
			Topic: loadgen.Topic{Name: "t", Partitions: 3, Keep: true}, Window: loadgen.Window{Bytes: 50_000},
			Rate: 2000, Producers: 2, Groups: 2, Members: 1, Keys: 7, RecordSize: 500, Transaction: transaction,
			Codec: loadgen.Codec(compress.Zstd), Interval: time.Millisecond,
		}))(t)
		if r.Records != 100 || r.Latency.Count != 200 || r.Missing != 0 || slices.Max(r.PeakLatencies) < r.Latency.P50 {
			t.Errorf("got %+v with the latency %+v", r, r.Latency)
		}
		consumer := b.Client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		for left := r.Records; left > 0; {
			for record := range consumer.PollFetches(t.Context()).RecordsAll() {
				left--
				if len(record.Value) != 500 || !json.Valid(record.Value) || record.ProducerID < 0 ||
					record.Attrs.IsTransactional() != (transaction > 0) {
					t.Fatalf("got the record %+v", record)
				}
			}
		}
	}
}

func smallProduction() loadgen.ProductionOptions {
	return loadgen.ProductionOptions{
		Topic: loadgen.Topic{Name: "t", Partitions: 1}, Window: loadgen.Window{Bytes: 1000},
		Rate: 2000, Producers: 1, Groups: 1, Members: 1, Keys: 1, RecordSize: 500, Interval: time.Millisecond,
	}
}

func TestProductionLeavesTheGroupsOfApplicationsAlone(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	admin, offsets := kadm.NewClient(b.Client()), kadm.Offsets{}
	must.Get(admin.CreateTopic(t.Context(), 1, 1, nil, "orders"))(t)
	offsets.AddOffset("orders", 0, 0, -1)
	must.OK(t, admin.CommitAllOffsets(t.Context(), "t-0", offsets))
	must.Get(c.Production(t.Context(), smallProduction()))(t)
	if groups := must.Get(admin.ListGroups(t.Context()))(t).Groups(); !slices.Equal(groups, []string{"t-0"}) {
		t.Errorf("got the groups %q", groups)
	}
}

func TestProductionCountsTheBytesAndTransactionsOfLateRecords(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	b.Inject(moldautest.Fault{Delay: time.Second}, "Produce")
	o := smallProduction()
	o.Transaction = time.Minute
	o.Window = loadgen.Window{Duration: 500 * time.Millisecond}
	if r := must.Get(c.Production(t.Context(), o))(t); r.CompressedBytes == 0 || r.Transactions != 1 {
		t.Errorf("got %+v", r)
	}
}

func TestInterruptedProductionAbortsItsTransaction(t *testing.T) {
	t.Parallel()
	b, c := openLoadgen(t)
	ctx, interrupt := context.WithCancel(t.Context())
	o := smallProduction()
	o.Transaction = time.Minute
	o.Window = loadgen.Window{Duration: time.Minute, Progress: func(p loadgen.Progress) {
		if p.Bytes > 0 {
			interrupt()
		}
	}}
	must.Get(c.Production(ctx, o))(t)
	all := must.Get(kadm.NewClient(b.Client()).ListTransactions(t.Context(), nil, nil))(t).Sorted()
	if len(all) != 1 || !strings.HasSuffix(all[0].State, "Abort") {
		t.Errorf("got the transactions %+v", all)
	}
}

func TestProductionFailsAtOnceWithoutPermissions(t *testing.T) {
	t.Parallel()
	for api, test := range map[string]struct {
		code string
		want error
	}{
		"DescribeLogDirs": {"CLUSTER_AUTHORIZATION_FAILED", loadgen.ErrUnknownFreeSpace},
		"FindCoordinator": {"GROUP_AUTHORIZATION_FAILED", kerr.GroupAuthorizationFailed},
	} {
		b, c := openLoadgen(t)
		b.Inject(moldautest.Fault{Error: test.code}, api)
		o := smallProduction()
		o.Window = loadgen.Window{Duration: time.Millisecond}
		_, err := c.Production(t.Context(), o)
		if !errors.Is(err, test.want) || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: got %v", api, err)
		}
	}
}

func TestCompareAlternatesOrderOfClustersBetweenRounds(t *testing.T) {
	t.Parallel()
	_, a := openLoadgen(t)
	_, b := openLoadgen(t)
	var order []string
	comparison, err := loadgen.Compare(t.Context(), a, b, 3,
		func(ctx context.Context, c *loadgen.Cluster) (*loadgen.Result, error) {
			return c.Produce(ctx, loadgen.ScenarioProduce, smallProduce())
		}, func(_ int, c *loadgen.Cluster) {
			order = append(order, map[*loadgen.Cluster]string{a: "a", b: "b"}[c])
		})
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(order, ""); got != "abbaab" {
		t.Errorf("got order %s, want abbaab", got)
	}
	if len(comparison.A) != 3 || len(comparison.B) != 3 || comparison.Metrics[0].Name != "throughput" ||
		comparison.Metrics[0].Ratio <= 0 {
		t.Errorf("%+v", comparison)
	}
	if _, err := json.Marshal(comparison); err != nil {
		t.Error(err)
	}
}

func TestBenchmarkComparisonErrorNamesTheFailedRun(t *testing.T) {
	t.Parallel()
	_, a := openLoadgen(t)
	broken := errors.New("broken")
	_, err := loadgen.Compare(t.Context(), a, a, 1,
		func(context.Context, *loadgen.Cluster) (*loadgen.Result, error) { return nil, broken },
		func(int, *loadgen.Cluster) {})
	if !errors.Is(err, broken) || !strings.Contains(err.Error(), "round 1 on") {
		t.Errorf("got error %v, want the load's error with its round and cluster", err)
	}
}

func TestOpenFailsForUnreachableCluster(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := loadgen.Open(ctx, loadgen.Config{
		Options: []kgo.Opt{kgo.SeedBrokers("127.0.0.1:1"), kgo.RetryTimeout(time.Second), kgo.RequestRetries(0)},
	})
	if err == nil {
		t.Error("Open succeeded, want an error")
	}
}
