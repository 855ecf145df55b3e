package console

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/servicetest"
)

// startWithTraffic starts two brokers. It writes five records to each of two partitions, which have different leaders,
// fetches some of them, and commits offset 1 in both for the group "billing". It sends no request to the console.
func startWithTraffic(t *testing.T) *servicetest.Node {
	node := servicetest.Start(t, service.Services{Definition()}, 2, "offsets.topic.replication.factor=1")[1]
	client, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(t.Context(), 2, 2, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	var records []*kgo.Record
	var offsets kadm.Offsets
	for i := range int32(10) {
		records = append(records, &kgo.Record{Topic: "orders", Partition: i % 2})
		offsets.AddOffset("orders", i%2, 1, -1)
	}
	if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	client.AddConsumeTopics("orders")
	if err := client.PollFetches(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	if err := kadm.NewClient(client).CommitAllOffsets(t.Context(), "billing", offsets); err != nil {
		t.Fatal(err)
	}
	return node
}

func getJSON(t *testing.T, url string, v any) {
	t.Helper()
	resp, err := servicetest.Client.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(v); err != nil {
		t.Fatal(err)
	}
}

func TestFirstOverviewHasEarlierTrafficOfAllBrokers(t *testing.T) {
	t.Parallel()
	var o overview
	getJSON(t, startWithTraffic(t).Console+"/api/v1/overview", &o)
	if o.History == nil || len(o.History.Points) < 2 {
		t.Fatalf("history: %v, want at least two points", o.History)
	}
	// Ten records in ten seconds are one per second. Replication and the commit must not count. On a slow machine, the
	// records can be spread over two points.
	var highest, bytesIn, bytesOut float64
	for _, p := range o.History.Points {
		highest = max(highest, p[1])
		bytesIn += p[2]
		bytesOut += p[3]
	}
	if bytesIn == 0 || bytesOut == 0 {
		t.Errorf("points: %v, want produced and fetched bytes", o.History.Points)
	}
	if highest > 1 || highest < 1 && len(o.History.Points) == 2 || highest == 0 {
		t.Errorf("points: %v, want a peak of one record per second", o.History.Points)
	}
}

func TestLagIsRecordedAcrossBrokers(t *testing.T) {
	testtier.RequireFull(t)
	t.Parallel()
	node := startWithTraffic(t)
	var points [][2]int64
	must.Eventually(t, "the first sample", func() bool {
		getJSON(t, node.Console+"/api/v1/lag-history?group=billing", &points)
		return len(points) > 0
	})
	if points[0][1] != 8 {
		t.Errorf("points: %v, want a lag of 8", points)
	}
}

func TestClusterWithoutAuthorizerIsNotAnError(t *testing.T) {
	t.Parallel()
	want := start(t)
	want("GET acls/list", 200, `"notice"`, "authorizer.class.name", "!problem")
	want("POST acls/allow?arg=alice&arg=read&topic=orders", 400, "SECURITY_DISABLED")
}
