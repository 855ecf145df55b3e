package streams_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	streamsadmin "moldau.dev/moldau/internal/streams/admin"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

// fastGroups makes streams groups rebalance without delays.
var fastGroups = []string{
	"group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0",
	"group.streams.min.heartbeat.interval.ms=20", "group.streams.heartbeat.interval.ms=20",
	"transaction.state.log.num.partitions=1",
}

// startBroker starts a broker whose streams groups rebalance without delays. Each topic gets four partitions.
func startBroker(t *testing.T, topics ...string) *moldautest.Broker {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithLogger(slog.New(slog.DiscardHandler)), moldautest.WithConfig(fastGroups...))
	for _, topic := range topics {
		b.CreateTopic(topic, 4)
	}
	return b
}

// running is an instance in a test.
type running struct {
	*streams.Instance
	t      *testing.T
	cancel context.CancelFunc

	mu  sync.Mutex
	log strings.Builder
}

func start(t *testing.T, b *moldautest.Broker, topology *streams.Topology, config streams.Config) *running {
	t.Helper()
	r, err := tryStart(t, b, topology, config)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func tryStart(t *testing.T, b *moldautest.Broker, topology *streams.Topology, config streams.Config) (*running, error) {
	ctx, cancel := context.WithCancel(t.Context())
	r := &running{t: t, cancel: cancel}
	config.Brokers, config.CommitInterval = b.Addrs(), cmp.Or(config.CommitInterval, 10*time.Millisecond)
	config.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(r, t.Output()), nil))
	if config.StateDir == "" {
		config.StateDir = t.TempDir()
	}
	var err error
	if r.Instance, err = topology.Start(ctx, config); err != nil {
		cancel()
		return nil, err
	}
	t.Cleanup(func() { r.Wait() })
	return r, nil
}

func (r *running) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(p)
}

func (r *running) hasLogged(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Contains(r.log.String(), text)
}

func (r *running) stop() {
	r.t.Helper()
	r.cancel()
	if err := r.Wait(); err != nil {
		r.t.Fatal(err)
	}
}

// metric returns the sum of all series of a metric.
func (r *running) metric(name string) (sum float64) {
	response := httptest.NewRecorder()
	r.Metrics().ServeHTTP(response, httptest.NewRequest("GET", "/metrics", nil))
	series := regexp.MustCompile(`(?m)^` + name + `\{.*\} (.+)$`)
	for _, match := range series.FindAllStringSubmatch(response.Body.String(), -1) {
		value, _ := strconv.ParseFloat(match[1], 64)
		sum += value
	}
	return sum
}

const (
	restoredMetric  = "kafka_streams_stream_task_metrics_restore_total"
	processedMetric = "kafka_streams_stream_thread_metrics_process_total"
)

func produce(t *testing.T, b *moldautest.Broker, records ...*kgo.Record) {
	t.Helper()
	cl := b.Client(kgo.ProducerLinger(0))
	defer cl.Close()
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func record(topic, key, value string) *kgo.Record {
	return &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}
}

// keys has enough keys to reach every partition.
var keys = strings.Fields("a b c d e f g h i j k l m n o p")

// counter counts the records of each key of the topic "events".
type counter struct {
	*streams.Topology
	events *streams.Stream[string, string]
	counts *streams.Table[string, int64]
}

func newCounter(store string) counter {
	t := streams.New("app")
	events := streams.From[string, string](t, "events")
	counts := events.GroupByKey().Count(store)
	counts.To("counts")
	return counter{t, events, counts}
}

// countOnceMore sends one more record for each key, and waits until r reports the given count for all of them.
func (c counter) countOnceMore(t *testing.T, b *moldautest.Broker, r *running, want int64) {
	t.Helper()
	var records []*kgo.Record
	for _, key := range keys {
		records = append(records, record("events", key, "x"))
	}
	produce(t, b, records...)
	for _, key := range keys {
		must.Eventually(t, fmt.Sprint(key, " has the count ", want), func() bool {
			got, _, err := c.counts.Get(t.Context(), r.Instance, key)
			if err != nil || got > want {
				t.Fatalf("%s has the count %d and the error %v, want %d", key, got, err, want)
			}
			return got == want
		})
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want one with %q", err, text)
	}
}

func TestRestartRestoresOnlyWhatTheStateDirectoryLacks(t *testing.T) {
	for _, atLeastOnce := range []bool{false, true} {
		t.Run(fmt.Sprint("atLeastOnce=", atLeastOnce), func(t *testing.T) {
			b, c := startBroker(t, "events"), newCounter("counts")
			first, second := t.TempDir(), t.TempDir()
			for i, step := range []struct {
				dir      string
				restored int
			}{{first, 0}, {first, 0}, {second, 2 * len(keys)}, {first, len(keys)}} {
				r := start(t, b, c.Topology, streams.Config{StateDir: step.dir, AtLeastOnce: atLeastOnce})
				c.countOnceMore(t, b, r, int64(i+1))
				r.stop()
				if got := r.metric(restoredMetric); got != float64(step.restored) {
					t.Errorf("run %d restored %v records, want %d", i+1, got, step.restored)
				}
			}
		})
	}
}

func TestLocalStateIsDiscardedAfterAReset(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	config := streams.Config{StateDir: t.TempDir()}
	r := start(t, b, c.Topology, config)
	c.countOnceMore(t, b, r, 1)
	r.stop()
	admin := kadm.NewClient(b.Client())
	_, topicErr := admin.DeleteTopic(t.Context(), "app-counts-changelog")
	_, groupErr := admin.DeleteGroup(t.Context(), "app")
	_, planErr := admin.DeleteTopic(t.Context(), "app-plan")
	if err := errors.Join(topicErr, groupErr, planErr); err != nil {
		t.Fatal(err)
	}
	r = start(t, b, c.Topology, config)
	must.Eventually(t, "the input is reprocessed", func() bool {
		return r.metric(processedMetric) == float64(len(keys))
	})
	c.countOnceMore(t, b, r, 2)
	if !r.hasLogged("its changelog was re-created") {
		t.Error("the log does not say why the state was discarded")
	}
}

// The broker has committed the transaction, but the instance cannot know that.
func TestCommitWithUnknownOutcomeIsNotRepeated(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	r := start(t, b, c.Topology, streams.Config{ClientOptions: []kgo.Opt{kgo.RequestRetries(0)}})
	c.countOnceMore(t, b, r, 1)
	hasRecords := func(req kmsg.Request) bool {
		return !strings.HasSuffix(req.(*kmsg.EndTxnRequest).TransactionalID, "-offsets")
	}
	// The broker commits, but its response is lost. The client's second request does not reveal the outcome either.
	b.Inject(moldautest.Fault{DropResponse: true, Times: 1, Match: hasRecords}, "EndTxn")
	b.Inject(moldautest.Fault{Error: "UNKNOWN_SERVER_ERROR", Times: 1, Match: hasRecords}, "EndTxn")
	c.countOnceMore(t, b, r, 2)
	c.countOnceMore(t, b, r, 3)
	r.stop()
	if got := r.metric("moldau_streams_thread_restarts_total"); got == 0 {
		t.Error("the fault has not ended a session")
	}
	if got := len(b.Records("counts", 3*len(keys))); got != 3*len(keys) {
		t.Errorf("got %d results, want %d", got, 3*len(keys))
	}
}

func withQueries(secret string) streams.Config {
	return streams.Config{Queries: streams.QueryConfig{Listen: "127.0.0.1:0", Secret: secret + "0123456789abcdef"}}
}

func TestNewInstanceWarmsUpAndServesQueries(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	first := start(t, b, c.Topology, withQueries(""))
	c.countOnceMore(t, b, first, 1)
	setGroupConfig(t, b, "streams.acceptable.recovery.lag", "0")

	second := start(t, b, c.Topology, withQueries(""))
	must.Eventually(t, "the second instance runs a task", func() bool { return hasActive(second) })
	if !second.hasLogged(`active="" standby="" warmup=0_`) {
		t.Error("the tasks have moved without a warm-up")
	}
	c.countOnceMore(t, b, first, 2)
	c.countOnceMore(t, b, second, 3)
	if first.metric(processedMetric) == float64(3*len(keys)) {
		t.Error("the second instance has processed nothing")
	}
	first.stop()
	c.countOnceMore(t, b, second, 4)
	_, _, err := c.counts.Get(t.Context(), first.Instance, "a")
	wantError(t, err, "the instance has stopped")
}

func hasActive(r *running) bool { return r.hasLogged("active=0_") }

func setGroupConfig(t *testing.T, b *moldautest.Broker, key, value string) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "app",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
	}}
	if resp, err := req.RequestWith(t.Context(), b.Client()); err != nil || resp.Resources[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
}

func TestQueryWithAnotherSecretFails(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	first := start(t, b, c.Topology, withQueries("first"))
	second := start(t, b, c.Topology, withQueries("second"))
	must.Eventually(t, "both have tasks", func() bool { return hasActive(first) && hasActive(second) })
	must.Eventually(t, "a query for a key of the other instance fails", func() bool {
		return slices.ContainsFunc(keys, func(key string) bool {
			_, _, err := c.counts.Get(t.Context(), first.Instance, key)
			if err != nil {
				wantError(t, err, "give all instances the same Queries.Secret")
			}
			return err != nil
		})
	})
}

func TestStandbyTakesOverWithoutRestoring(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	config := withQueries("")
	config.StandbyReplicas = 1
	first := start(t, b, c.Topology, config)
	config.Threads = 2
	c.countOnceMore(t, b, first, 1)
	second := start(t, b, c.Topology, config)
	must.Eventually(t, "the second instance has a copy of all state", func() bool {
		return second.metric(restoredMetric) == float64(len(keys))
	})
	first.stop()
	c.countOnceMore(t, b, second, 2)
	if got := second.metric(restoredMetric); got != float64(len(keys)) {
		t.Errorf("%v records were restored, want only the %d of the standbys", got, len(keys))
	}
}

func TestNewVersionMustNotLoseStateByAccident(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	old := start(t, b, c.Topology, withQueries(""))
	c.countOnceMore(t, b, old, 1)

	renamed := newCounter("totals")
	_, err := tryStart(t, b, renamed.Topology, streams.Config{})
	wantError(t, err, "Store counts is removed or renamed")

	retyped := streams.New("app")
	streams.TableFrom(retyped, "events", streams.TableOptions[string, string]{StoreName: "counts"})
	_, err = tryStart(t, b, retyped, streams.Config{AllowStateLoss: true})
	wantError(t, err, "its entries cannot be read")

	extended := newCounter("counts")
	streams.GroupBy(extended.events, "by-value", func(_, value string) string { return value }).Count("values")
	upgraded := start(t, b, extended.Topology, withQueries(""))
	extended.countOnceMore(t, b, upgraded, 2)
	must.Eventually(t, "the old instance knows that it is old", func() bool { return old.hasLogged("upgrade it") })
	old.stop()
	upgraded.stop()

	renamed.countOnceMore(t, b, start(t, b, renamed.Topology, streams.Config{AllowStateLoss: true}), 1)
}

func TestFirstStartAfterJavaNoticesAMisspelledStore(t *testing.T) {
	b := startBroker(t, "events", "app-counts-changelog", "app-users-join-history-changelog")
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "events", LeaderEpoch: -1, Metadata: "AgAAAAAAAAAA"}) // Java's stream time is 0.
	if err := kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "app", offsets); err != nil {
		t.Fatal(err)
	}
	_, err := tryStart(t, b, newCounter("count").Topology, streams.Config{})
	wantError(t, err, "app-counts-changelog is not used by this version")
	c := newCounter("counts")
	c.countOnceMore(t, b, start(t, b, c.Topology, streams.Config{}), 1)
}

func TestLastWindowClosesWithoutALaterRecord(t *testing.T) {
	b := startBroker(t, "events", "windows")
	topology := streams.New("app", streams.IdleTimeout(time.Millisecond))
	pages := streams.GroupBy(streams.From[string, string](topology, "events"), "by-page",
		func(_, page string) string { return page })
	pages.WindowedBy(streams.Tumbling(time.Second)).Count("views").Final().To("windows")
	open := pages.WindowedBy(streams.Tumbling(time.Hour)).Count("hourly")
	for i, key := range keys {
		r := record("events", key, "/tea")
		r.Timestamp = time.UnixMilli(int64(i%2) * 999)
		produce(t, b, r)
	}
	r := start(t, b, topology, streams.Config{})
	result := b.Records("windows", 1)[0]
	if count := binary.BigEndian.Uint64(result.Value); count != uint64(len(keys)) {
		t.Errorf("the window has the count %d, want %d", count, len(keys))
	}
	produce(t, b, record("windows", "/tea", ""))
	if all := b.Records("windows", 2); all[0].Partition != all[1].Partition {
		t.Error("the result is not in the partition of its key")
	}
	got, err := open.Get(t.Context(), r.Instance, "/tea")
	hour := streams.Window{Start: time.Unix(0, 0).UTC(), End: time.Unix(3600, 0).UTC()}
	if want := []streams.WindowValue[int64]{{Window: hour, Value: 16}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the query returned %v and %v, want %v", got, err, want)
	}
}

func TestGlobalTableIsLoadedFirstAndFollowed(t *testing.T) {
	b := startBroker(t, "events", "names", "out")
	topology := streams.New("app")
	names := streams.GlobalTableFrom[string, string](topology, "names")
	streams.JoinGlobal(streams.From[string, string](topology, "events"), names,
		func(_, id string) string { return id }, func(_, name string) string { return name }).To("out")
	produce(t, b, record("events", "a", "1"), record("names", "1", "Ann"))
	topics, err := kadm.NewClient(b.Client()).ListTopics(t.Context(), "names")
	if err != nil {
		t.Fatal(err)
	}
	// An instance that did not wait for the table would process the event during this delay.
	b.Inject(moldautest.Fault{Delay: time.Second, Times: 1, Match: func(req kmsg.Request) bool {
		fetched := req.(*kmsg.FetchRequest).Topics
		return len(fetched) > 0 && fetched[0].TopicID == topics["names"].ID
	}}, "Fetch")
	r := start(t, b, topology, streams.Config{})
	b.WantRecords("out", "Ann")
	produce(t, b, record("names", "2", "Bob"), &kgo.Record{Topic: "names", Key: []byte("1")})
	must.Eventually(t, "the table has the changes", func() bool {
		_, hasAnn, _ := names.Get(t.Context(), r.Instance, "1")
		bob, _, _ := names.Get(t.Context(), r.Instance, "2")
		return !hasAnn && bob == "Bob"
	})
}

func TestSkipsCanBeReadFromTheCommittedOffsets(t *testing.T) {
	b := startBroker(t, "events", "names", "out")
	topology := streams.New("app")
	streams.TableFrom[string, string](topology, "names").ToStream().To("out")
	produce(t, b, &kgo.Record{Topic: "names", Value: []byte("Ann")}, record("names", "2", "Bob"))
	start(t, b, topology, streams.Config{})
	var skips admin.Skips
	must.Eventually(t, "the skip is committed", func() bool {
		committed, _ := kadm.NewClient(b.Client()).FetchOffsets(t.Context(), "app")
		skips = streamsadmin.CountSkips(committed)
		return len(skips.Skipped) > 0
	})
	if got := admin.FormatSkips(skips.Skipped); got != "1 null_key" || skips.LastSkipped.IsZero() {
		t.Errorf("got the skips %q at %v", got, skips.LastSkipped)
	}
}

func TestNullKeyInAGlobalTableIsVisibleToAlerts(t *testing.T) {
	b := startBroker(t, "events", "names", "out")
	topology := streams.New("app")
	streams.GlobalTableFrom[string, string](topology, "names")
	streams.From[string, string](topology, "events").To("out")
	produce(t, b, &kgo.Record{Topic: "names", Value: []byte("Ann")}, record("events", "a", "1"))
	r := start(t, b, topology, streams.Config{})
	b.WantRecords("out", "1")
	if got := r.metric("moldau_streams_skipped_records_total"); got != 1 {
		t.Errorf("%v records count as skipped, want 1", got)
	}
	alerts := string(must.Get(os.ReadFile("../deploy/prometheus/alerts.yml"))(t))
	if name := "moldau_streams_last_skip_timestamp_seconds"; r.metric(name) == 0 || !strings.Contains(alerts, name) {
		t.Errorf("%s is not set, or no alert uses it", name)
	}
}

func incrementing(parse func(string) (int, error), options ...streams.TopologyOption) *streams.Topology {
	t := streams.New("app", options...)
	numbers := streams.TryMap(streams.From[string, string](t, "events"), func(_, text string) (int, error) {
		return parse(text)
	})
	streams.Map(numbers, func(_ string, n int) string { return strconv.Itoa(n + 1) }).To("out")
	return t
}

func TestFailedRecordStopsTheInstanceUntilAPolicyHandlesIt(t *testing.T) {
	b := startBroker(t, "events", "out")
	produce(t, b, record("events", "a", "1"), record("events", "a", "two"), record("events", "a", "3"))
	err := start(t, b, incrementing(strconv.Atoi), streams.Config{}).Wait()
	if failure, ok := errors.AsType[*streams.RecordError](err); !ok || failure.Offset != 1 {
		t.Fatalf("got the error %v, want a RecordError for offset 1", err)
	}
	wantError(t, err, "dead-letter topic")

	r := start(t, b, incrementing(strconv.Atoi, streams.DeadLetterTopic("dead")), streams.Config{})
	b.WantRecords("out", "2", "4")
	b.WantRecords("dead", "two")
	if got := r.metric("moldau_streams_failed_records_total"); got != 1 {
		t.Errorf("the metric counts %v failed records, want 1", got)
	}
}

func TestUnavailableServiceIsRetriedInsteadOfSkipped(t *testing.T) {
	b := startBroker(t, "events", "out")
	produce(t, b, record("events", "a", "1"), record("events", "a", "2"))
	var calls atomic.Int32
	start(t, b, incrementing(func(text string) (int, error) {
		if calls.Add(1) == 2 {
			return 0, streams.ErrUnavailable
		}
		return strconv.Atoi(text)
	}, streams.SkipFailures()), streams.Config{})
	b.WantRecords("out", "2", "3")
}

func TestStartAtEndSkipsOnlyTheRecordsBeforeTheFirstStart(t *testing.T) {
	b := startBroker(t, "events", "out")
	produce(t, b, record("events", "a", "1"))
	r := start(t, b, incrementing(strconv.Atoi), streams.Config{StartAtEnd: true})
	must.Eventually(t, "the positions are committed", func() bool {
		return r.metric("kafka_streams_stream_thread_metrics_commit_total") > 0
	})
	r.stop()
	produce(t, b, record("events", "a", "2"))
	start(t, b, incrementing(strconv.Atoi), streams.Config{StartAtEnd: true})
	b.WantRecords("out", "3")
}

func TestDeletedInputIsReported(t *testing.T) {
	b := startBroker(t, "out")
	b.CreateTopic("events", 1)
	r := start(t, b, incrementing(strconv.Atoi), streams.Config{})
	b.Produce("events", "1")
	b.WantRecords("out", "2")
	r.stop()
	b.Produce("events", "2", "3", "4")
	var before kadm.Offsets
	before.AddOffset("events", 0, 3, -1)
	if _, err := kadm.NewClient(b.Client()).DeleteRecords(t.Context(), before); err != nil {
		t.Fatal(err)
	}
	r = start(t, b, incrementing(strconv.Atoi), streams.Config{})
	b.WantRecords("out", "2", "5")
	if !r.hasLogged("partition=events-0 records=2") {
		t.Error("the log does not report the two lost records")
	}
}

func TestJoinOfUnequalTopicsStopsWithAHint(t *testing.T) {
	b := startBroker(t, "events")
	b.CreateTopic("names", 3)
	topology := streams.New("app")
	streams.JoinTable(streams.From[string, string](topology, "events"),
		streams.TableFrom[string, string](topology, "names"), func(a, b string) string { return a + b }).To("out")
	wantError(t, start(t, b, topology, streams.Config{}).Wait(), "repartition one of them")
}

func TestInstanceWaitsForAMissingInput(t *testing.T) {
	b, c := startBroker(t), newCounter("counts")
	config := streams.Config{StateDir: t.TempDir()}
	r := start(t, b, c.Topology, config)
	must.Eventually(t, "the missing topic is reported", func() bool { return r.hasLogged("events") })
	b.CreateTopic("events", 2)
	c.countOnceMore(t, b, r, 1)

	_, err := tryStart(t, b, c.Topology, config)
	wantError(t, err, "give each instance its own StateDir")
}

func TestInvalidConfigIsRejected(t *testing.T) {
	for field, config := range map[string]streams.Config{
		"Brokers":            {Brokers: []string{"a:9092,b:9092"}},
		"StateMemory":        {StateMemory: 256},
		"Threads":            {Threads: -1},
		"CommitInterval":     {CommitInterval: 100},
		"TransactionTimeout": {CommitInterval: time.Minute, TransactionTimeout: time.Second},
		"MaxRecordSize":      {MaxRecordSize: 1 << 30},
		"MaxTimeAhead":       {MaxTimeAhead: -1},
		"StandbyReplicas":    {StandbyReplicas: -1},
		"ReplicationFactor":  {ReplicationFactor: 1 << 16},
		"Queries.Listen":     {Queries: streams.QueryConfig{Secret: "0123456789abcdef"}},
		"Queries.Secret":     {Queries: streams.QueryConfig{Listen: "127.0.0.1:0", Secret: "secret"}},
	} {
		wantError(t, newCounter("counts").Run(t.Context(), config), "streams.Config."+field+" is")
	}
}
