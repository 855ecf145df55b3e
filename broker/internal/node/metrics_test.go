package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/race"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// scrape is a parsed snapshot of /metrics.
type scrape struct {
	t        *testing.T
	families map[string]*dto.MetricFamily
}

func (n *testNode) scrape() *scrape {
	n.t.Helper()
	var text bytes.Buffer
	if err := n.shared.metrics.Write(n.t.Context(), &text); err != nil {
		n.t.Fatal(err)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(&text)
	if err != nil {
		n.t.Fatal(err)
	}
	return &scrape{n.t, families}
}

// find returns the sample of a metric that has exactly these labels, or nil. The labels are given as alternating names
// and values.
func (s *scrape) find(name string, labels ...string) *dto.Metric {
	s.t.Helper()
	var found *dto.Metric
	for _, m := range s.families[name].GetMetric() {
		if maps.Equal(labelsOf(m), pairs(labels)) {
			if found != nil {
				s.t.Fatalf("%s%v is exported twice", name, labels)
			}
			found = m
		}
	}
	return found
}

func pairs(list []string) map[string]string {
	m := map[string]string{}
	for i := 0; i+1 < len(list); i += 2 {
		m[list[i]] = list[i+1]
	}
	return m
}

func labelsOf(m *dto.Metric) map[string]string {
	labels := map[string]string{}
	for _, l := range m.GetLabel() {
		labels[l.GetName()] = l.GetValue()
	}
	return labels
}

func (s *scrape) has(name string, labels ...string) bool { return s.find(name, labels...) != nil }

func (s *scrape) value(name string, labels ...string) float64 {
	s.t.Helper()
	m := s.find(name, labels...)
	switch {
	case m == nil:
		s.t.Fatalf("there is no %s%v", name, labels)
	case m.Counter != nil:
		return m.Counter.GetValue()
	case m.Gauge != nil:
		return m.Gauge.GetValue()
	}
	return m.GetUntyped().GetValue()
}

func (s *scrape) want(want float64, name string, labels ...string) {
	s.t.Helper()
	if got := s.value(name, labels...); got != want {
		s.t.Errorf("%s%v is %v, want %v", name, labels, got, want)
	}
}

// values returns the distinct values that a label of a metric has.
func (s *scrape) values(name, label string) []string {
	seen := map[string]bool{}
	for _, m := range s.families[name].GetMetric() {
		if v, ok := labelsOf(m)[label]; ok {
			seen[v] = true
		}
	}
	return slices.Sorted(maps.Keys(seen))
}

// batchAt returns a batch with the given number of records, which all have the same timestamp.
func batchAt(at time.Time, records int) []byte {
	b := record.NewBuilder(record.NewOptions(0))
	for i := range records {
		b.Append(at.UnixMilli(), nil, fmt.Append(nil, i))
	}
	return b.Build()
}

// write produces a batch to each of the given partitions, and returns their total size in bytes.
func (c *rawClient) write(topic string, batches map[int32][]byte) (size int) {
	c.t.Helper()
	for partition, batch := range batches {
		resp := sendRequest[*kmsg.ProduceResponse](c, produceRequest(topic, partition, batch))
		if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
			c.t.Fatalf("produce to %s-%d: error %d", topic, partition, code)
		}
		size += len(batch)
	}
	return size
}

func TestTopicMetricsMatchTraffic(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t)
	n.createTopic("events", 2, nil)
	n.createTopic("other", 1, nil)
	c := n.rawWithTopicNames()
	size := c.write("events", map[int32][]byte{0: batchAt(time.Now(), 7), 1: batchAt(time.Now(), 30)})
	otherSize := c.write("other", map[int32][]byte{0: batchAt(time.Now(), 5)})
	code := sendRequest[*kmsg.ProduceResponse](c,
		produceRequest("events", 0, []byte("nonsense"))).Topics[0].Partitions[0].ErrorCode
	if code == 0 {
		t.Fatal("an invalid batch was accepted")
	}
	corrupt := batchAt(time.Now(), 1)
	corrupt[len(corrupt)-1]++
	sendRequest[*kmsg.ProduceResponse](c, produceRequest("other", 0, corrupt))

	s := n.scrape()
	s.want(1, "kafka_server_brokertopicmetrics_invalidmessagecrcrecords_total")
	s.want(37, "kafka_server_brokertopicmetrics_messagesin_total", "topic", "events")
	s.want(float64(size), "kafka_server_brokertopicmetrics_bytesin_total", "topic", "events")
	s.want(3, "kafka_server_brokertopicmetrics_totalproducerequests_total", "topic", "events")
	s.want(1, "kafka_server_brokertopicmetrics_failedproducerequests_total", "topic", "events")
	s.want(42, "kafka_server_brokertopicmetrics_messagesin_total")
	s.want(float64(size+otherSize), "kafka_server_brokertopicmetrics_bytesin_total")
	s.want(0, "kafka_server_brokertopicmetrics_bytesout_total")
	s.want(7, "kafka_log_log_logendoffset", "topic", "events", "partition", "0")
	s.want(30, "kafka_log_log_logendoffset", "topic", "events", "partition", "1")
	s.want(float64(otherSize), "kafka_log_log_size", "topic", "other", "partition", "0")
	s.want(float64(size+otherSize), "moldau_log_directory_size_bytes", "logdirectory", n.dir)
	s.want(3, "kafka_server_replicamanager_leadercount")
	s.want(1, "kafka_log_log_numlogsegments", "topic", "events", "partition", "0")

	fetched := sendRequest[*kmsg.FetchResponse](c, fetchRequest("events", 1)).Topics[0].Partitions[0].RecordBatches
	if sendRequest[*kmsg.FetchResponse](c, fetchRequest("nowhere", 0)).Topics[0].Partitions[0].ErrorCode == 0 {
		t.Fatal("a fetch from an unknown topic succeeded")
	}
	s = n.scrape()
	s.want(float64(len(fetched)), "kafka_server_brokertopicmetrics_bytesout_total", "topic", "events")
	s.want(float64(len(fetched)), "kafka_server_brokertopicmetrics_bytesout_total")
	s.want(1, "kafka_server_brokertopicmetrics_totalfetchrequests_total", "topic", "events")
	s.want(0, "kafka_server_brokertopicmetrics_failedfetchrequests_total", "topic", "events")
	s.want(1, "kafka_server_brokertopicmetrics_failedfetchrequests_total")

	if _, err := n.admin().DeleteTopics(t.Context(), "events"); err != nil {
		t.Fatal(err)
	}
	must.Eventually(t, "the metrics of a deleted topic are gone, but not from the total", func() bool {
		s = n.scrape()
		return !s.has("kafka_server_brokertopicmetrics_messagesin_total", "topic", "events") &&
			s.value("kafka_server_brokertopicmetrics_messagesin_total") == 42
	})
}

// The lag metrics match the records and offset commits of a real client.
func TestGroupLagMetricsMatchCommits(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("events", 1, nil)
	const records = 50
	old := time.Now().Add(-time.Hour)
	cl := n.client(kgo.DefaultProduceTopic("events"))
	for i := range records { // Produce the records one at a time, so that each gets its own batch.
		r := &kgo.Record{Timestamp: old.Add(time.Duration(i) * time.Minute), Value: fmt.Append(nil, i)}
		if err := cl.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	labels := []string{"group", crashGroup, "topic", "events", "partition", "0"}
	check := func(offset, lag int, oldest time.Time) {
		t.Helper()
		before := time.Now()
		s := n.scrape()
		after := time.Now()
		s.want(float64(lag), "moldau_group_lag", labels...)
		s.want(float64(offset), "moldau_group_offset", labels...)
		// Allow a tolerance of 2 ms, because record timestamps are in whole milliseconds.
		low := before.Sub(oldest).Seconds() - 0.002
		high := after.Sub(oldest).Seconds() + 0.002
		if age := s.value("moldau_group_lag_seconds", labels...); age < low || age > high {
			t.Errorf("the oldest record is %v seconds old, want %v to %v", age, low, high)
		}
	}
	commit := func(at int64) {
		t.Helper()
		offsets := kadm.Offsets{}
		offsets.AddOffset("events", 0, at, -1)
		if err := commitOnceLoaded(t.Context(), n.admin(), offsets); err != nil {
			t.Fatal(err)
		}
	}
	for _, at := range []int{0, 20, 49} {
		commit(int64(at))
		check(at, records-at, old.Add(time.Duration(at)*time.Minute))
		// Scrape the metrics again. This time the lag in seconds is computed from a cached record timestamp.
		check(at, records-at, old.Add(time.Duration(at)*time.Minute))
	}
	commit(10)
	if _, err := n.admin().DeleteRecords(t.Context(), offsetsOf("events", 30)); err != nil {
		t.Fatal(err)
	}
	// The record at the committed offset has been deleted, so the lag covers only the remaining records.
	check(10, 20, old.Add(30*time.Minute))
	n.scrape().want(20, "moldau_group_deleted_offsets", labels...)
	commit(records)
	s := n.scrape()
	s.want(0, "moldau_group_lag", labels...)
	s.want(0, "moldau_group_lag_seconds", labels...)

	n.restart()
	commit(40)
	check(40, 10, old.Add(40*time.Minute))
	s = n.scrape()
	s.want(1, "moldau_group_state", "group", crashGroup, "state", "Empty")
	s.want(0, "moldau_group_members", "group", crashGroup)
	s.want(1, "kafka_coordinator_group_groupmetadatamanager_numgroupsempty")
	must.Eventually(t, "the coordinator has loaded all its partitions", func() bool {
		return n.scrape().value("kafka_server_group_coordinator_metrics_num_partitions", "state", "active") == 50
	})
}

func offsetsOf(topic string, offset int64) kadm.Offsets {
	offsets := kadm.Offsets{}
	offsets.AddOffset(topic, 0, offset, -1)
	return offsets
}

func TestRequestsAreCountedByAPIVersionAndError(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("events", 1, nil)
	c := n.rawWithTopicNames()
	for range 5 {
		sendRequest[*kmsg.ListGroupsResponse](c, kmsg.NewPtrListGroupsRequest())
	}
	sendRequest[*kmsg.ProduceResponse](c, produceRequest(kafka.ConsumerOffsetsTopic, 0, batchAt(time.Now(), 1)))
	c.write("events", map[int32][]byte{0: batchAt(time.Now(), 1)})
	waiting := fetchRequest("events", 0)
	waiting.Topics[0].Partitions[0].FetchOffset = 1
	waiting.MaxWaitMillis, waiting.MinBytes = 200, 1
	sendRequest[*kmsg.FetchResponse](c, waiting)

	// Poll the metrics, because the broker may count a request after the client has received the response.
	must.Eventually(t, "all requests are counted", func() bool {
		s := n.scrape()
		lists := s.find("kafka_network_requestmetrics_requests_total", "request", "ListGroups", "version", "4")
		produces := s.find("kafka_network_requestmetrics_requests_total", "request", "Produce", "version", "9")
		return s.has("kafka_network_requestmetrics_requests_total", "request", "FetchConsumer", "version", "12") &&
			lists.GetCounter().GetValue() == 5 && produces.GetCounter().GetValue() == 2
	})
	s := n.scrape()
	s.want(2, "kafka_network_requestmetrics_requests_total", "request", "Produce", "version", "9")
	s.want(5, "kafka_network_requestmetrics_errors_total", "request", "ListGroups", "error", "NONE")
	s.want(1, "kafka_network_requestmetrics_errors_total", "request", "Produce", "error", "NONE")
	if !s.has("kafka_network_requestmetrics_errors_total", "request", "Produce", "error",
		"UNKNOWN_TOPIC_OR_PARTITION") {
		t.Errorf("errors of Produce: %v", s.values("kafka_network_requestmetrics_errors_total", "error"))
	}
	for request, count := range map[string]uint64{"ListGroups": 5, "Produce": 2, "FetchConsumer": 1} {
		for _, phase := range []string{
			"totaltimems", "localtimems", "remotetimems", "responsequeuetimems", "responsesendtimems", "throttletimems",
			"requestbytes",
		} {
			name := "kafka_network_requestmetrics_" + phase
			if got := s.find(name, "request", request).GetHistogram().GetSampleCount(); got != count {
				t.Errorf("%s of %s counts %d requests, want %d", name, request, got, count)
			}
		}
	}
	total := s.find("kafka_network_requestmetrics_totaltimems", "request", "FetchConsumer").GetHistogram().
		GetSampleSum()
	remote := s.find("kafka_network_requestmetrics_remotetimems", "request", "FetchConsumer").GetHistogram().
		GetSampleSum()
	local := s.find("kafka_network_requestmetrics_localtimems", "request", "FetchConsumer").GetHistogram().
		GetSampleSum()
	// The time that a long-poll fetch waits for records must be reported in the RemoteTimeMs metric, not in
	// LocalTimeMs. This also applies if the fetch waits on the goroutine that handles requests.
	if total < 199 || remote <= 0 || local > total-remote+1e-6 {
		t.Errorf("a fetch that waited 200 ms took %v ms: %v local, %v remote", total, local, remote)
	}
}

func TestMetricsReportNumberOfOpenConnections(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	// At startup, the node connects to its own advertised address to check that it is reachable. Wait until that
	// connection is closed, so that it does not affect the connection counts below.
	must.Eventually(t, "the node has tried its own address", func() bool {
		return n.scrape().value("kafka_server_socket_server_metrics_connection_close_total", "listener",
			"PLAINTEXT") == 1
	})
	open := func() float64 {
		return n.scrape().value("kafka_server_socket_server_metrics_connection_count", "listener", "PLAINTEXT")
	}
	silent := n.dial("PLAINTEXT")
	must.Eventually(t, "the connection is counted", func() bool { return open() == 1 })
	cl := n.client()
	if err := cl.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	s := n.scrape()
	software := s.values("kafka_server_socket_server_metrics_connections", "clientsoftwarename")
	if !slices.Equal(software, []string{"kgo", "unknown"}) {
		t.Errorf("client software %v", software)
	}
	cl.Close()
	_ = silent.Close()
	must.Eventually(t, "the connections are closed", func() bool { return open() == 0 })
	s = n.scrape()
	created := s.value("kafka_server_socket_server_metrics_connection_creation_total", "listener", "PLAINTEXT")
	s.want(created, "kafka_server_socket_server_metrics_connection_close_total", "listener", "PLAINTEXT")
	s.want(created, "moldau_connections_closed_total", "listener", "PLAINTEXT", "reason", "client")
}

func TestMetricCardinalityIsBounded(t *testing.T) {
	t.Parallel()
	n := startNode(t, "moldau.metrics.max.topics=2", "moldau.metrics.max.partitions=4", "moldau.metrics.max.groups=2")
	for _, topic := range []string{"a", "b", "c"} {
		n.createTopic(topic, 3, nil)
		n.produce(topic, 0, 10)
	}
	admin := n.admin()
	for _, group := range []string{"g1", "g2", "g3"} {
		offsets := kadm.Offsets{}
		for p := range int32(3) {
			offsets.AddOffset("a", p, 0, -1)
		}
		must.Eventually(t, "the group commits", func() bool {
			return admin.CommitAllOffsets(t.Context(), group, offsets) == nil
		})
	}
	s := n.scrape()
	topics := s.values("kafka_server_brokertopicmetrics_bytesin_total", "topic")
	if want := []string{kafka.ConsumerOffsetsTopic, "a"}; !slices.Equal(topics, want) {
		t.Errorf("topics %v, want %v", topics, want)
	}
	s.want(2, "moldau_metrics_dropped", "kind", "topics")
	// There are 59 partitions: 3 in each of 3 topics, and 50 in __consumer_offsets.
	if got := len(s.families["kafka_log_log_size"].GetMetric()); got != 4 {
		t.Errorf("%d partitions", got)
	}
	s.want(55, "moldau_metrics_dropped", "kind", "partitions")
	if groups := s.values("moldau_group_members", "group"); !slices.Equal(groups, []string{"g1", "g2"}) {
		t.Errorf("groups %v", groups)
	}
	s.want(1, "moldau_metrics_dropped", "kind", "groups")
	// When the limit on metric series is reached, a group's lag is exported either for all of its partitions or for
	// none.
	if groups := s.values("moldau_group_lag", "group"); !slices.Equal(groups, []string{"g1"}) {
		t.Errorf("groups with lags: %v", groups)
	}
	s.want(3, "moldau_metrics_dropped", "kind", "group partitions")
	// The aggregate metrics still count the topics, partitions and groups whose individual series were dropped because
	// of the cardinality limit.
	s.want(59, "kafka_server_replicamanager_partitioncount")
	s.want(3, "kafka_coordinator_group_groupmetadatamanager_numgroups")
	if in := s.value("kafka_server_brokertopicmetrics_messagesin_total"); in < 30 {
		t.Errorf("%v records in, want 30 and those of the groups", in)
	}
}

// TestProduceMetricsDoNotAllocate checks that recording metrics adds no allocations to a Produce request. The whole
// node must stay within the limit that TestHotPathsDoNotAllocatePerRecord sets for the handler.
func TestProduceMetricsDoNotAllocate(t *testing.T) {
	if race.Enabled {
		t.Skip("the race detector allocates")
	}
	n := startNodeOnDisk(t)
	n.createTopic("events", 1, nil)
	conn := n.dial("PLAINTEXT")
	batch := batchAt(time.Now(), 1)
	req := produceRequest("events", 0, batch)
	req.Version, req.Topics[0].TopicID = 13, n.raw().topicID("events")
	frame := frameOf(req, 1)
	buf := make([]byte, 4096)
	roundTrip := func() {
		if _, err := conn.Write(frame); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(conn, buf[:4]); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(conn, buf[4:4+int(buf[2])<<8+int(buf[3])]); err != nil {
			t.Fatal(err)
		}
	}
	if got := testing.AllocsPerRun(1000, roundTrip); got > 3 {
		t.Errorf("%v allocations for a produce request, at most 3 are allowed", got)
	}
	if in := n.scrape().value("kafka_server_brokertopicmetrics_messagesin_total", "topic", "events"); in < 1000 {
		t.Errorf("%v records counted", in)
	}
}

// A metrics scrape must not hang, even after the node has stopped.
func TestMetricsAreServedWhileTheNodeStops(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("events", 1, nil)
	n.stop()
	s := n.scrape()
	s.want(6, "kafka_server_kafkaserver_brokerstate")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.shared.metrics.Write(ctx, io.Discard); !errors.Is(err, context.Canceled) {
		t.Errorf("scrape with a canceled context: %v", err)
	}
	if !strings.Contains(n.shared.health.Readiness().Reasons[0].Detail, "stopping") {
		t.Errorf("%+v", n.shared.health.Readiness())
	}
}

func TestGroupLagIncludesPartitionsOnOtherBrokers(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "offsets.topic.num.partitions=1", "moldau.http.listener=localhost:0")
	c.start(0, 1, 2)
	cl := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	admin, offsets := kadm.NewClient(cl), kadm.Offsets{}
	createTopic(t, cl, "t", 3, 1, nil)
	for p := range int32(3) {
		for hours := range time.Duration(3) {
			err := cl.ProduceSync(t.Context(), &kgo.Record{
				Topic:     "t",
				Partition: p,
				Timestamp: time.Now().Add((hours - 3) * time.Hour),
			}).FirstErr()
			if err != nil {
				t.Fatal(err)
			}
		}
		if p > 0 { // A partition without a commit counts too.
			offsets.AddOffset("t", p, int64(p), -1)
		}
	}
	must.Eventually(t, "the offsets are committed", func() bool {
		return admin.CommitAllOffsets(t.Context(), "g", offsets) == nil
	})
	var s *scrape
	must.Eventually(t, "one node shows all partitions", func() bool {
		return slices.ContainsFunc(c.nodes, func(n *testNode) bool {
			s = n.scrape()
			return len(s.values("moldau_group_lag_seconds", "partition")) == 3
		})
	})
	for partition, want := range map[string]int{"0": 3, "1": 2, "2": 1} {
		labels := []string{"group", "g", "topic", "t", "partition", partition}
		s.want(float64(want), "moldau_group_lag", labels...)
		if age := s.value("moldau_group_lag_seconds", labels...); int(age/3600) != want {
			t.Errorf("partition %s is %v s behind, want %d h", partition, age, want)
		}
	}
}

func TestMemberWithoutCommitsHasALag(t *testing.T) {
	t.Parallel()
	n := startNode(t, "group.initial.rebalance.delay.ms=0")
	n.createTopic("events", 1, nil)
	n.produce("events", 0, 7)
	member := n.client(kgo.ConsumerGroup("stuck"), kgo.ConsumeTopics("events"), kgo.DisableAutoCommit())
	must.OK(t, member.PollFetches(t.Context()).Err())
	s, labels := n.scrape(), []string{"group", "stuck", "topic", "events", "partition", "0"}
	s.want(7, "moldau_group_lag", labels...)
	if !s.has("moldau_group_lag_seconds", labels...) || s.has("moldau_group_offset", labels...) {
		t.Error("want an age, and no offset")
	}
	if lags := must.Get(n.shared.metrics.GroupLags(t.Context(), []string{"stuck"}))(t); lags["stuck"].Records != 7 {
		t.Errorf("the history records %+v, want a lag of 7", lags)
	}
}

func TestTransactionMarkerHasNoAge(t *testing.T) {
	t.Parallel()
	n := startNode(t, "transaction.state.log.num.partitions=1")
	n.createTopic("events", 1, nil)
	producer := n.client(kgo.TransactionalID("t"))
	must.OK(t, producer.BeginTransaction())
	must.OK(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "events"}).FirstErr())
	must.OK(t, client.CommitTransaction(t.Context(), producer))
	must.OK(t, commitOnceLoaded(t.Context(), n.admin(), offsetsOf("events", 1)))
	labels := []string{"group", crashGroup, "topic", "events", "partition", "0"}
	must.Eventually(t, "only the marker waits", func() bool {
		s := n.scrape()
		return s.value("moldau_group_lag", labels...) == 1 && s.value("moldau_group_lag_seconds", labels...) == 0
	})
}
