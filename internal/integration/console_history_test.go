package integration

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/servicetest"
)

// startWithTraffic starts two brokers. It writes five records to each of two partitions, which have different leaders,
// in one transaction. It fetches some of them, and commits offset 1 in both for the group "billing" and for the group
// of a SQL query. It sends no request to the console.
func startWithTraffic(t *testing.T) *servicetest.Node {
	node := servicetest.Start(t, service.Services{console.Definition()}, 2, "offsets.topic.replication.factor=1",
		"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1",
		"transaction.state.log.num.partitions=1")[1]
	client, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.TransactionalID("shop"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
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
	must.OK(t, client.BeginTransaction())
	must.OK(t, client.ProduceSync(t.Context(), records...).FirstErr())
	must.OK(t, client.EndTransaction(t.Context(), kgo.TryCommit))
	client.AddConsumeTopics("orders")
	if err := client.PollFetches(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	for _, group := range []string{"billing", "_moldau-sql-default-Q"} {
		must.OK(t, kadm.NewClient(client).CommitAllOffsets(t.Context(), group, offsets))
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
	var o struct {
		Groups  int
		Behind  []any
		History *struct{ Points [][4]float64 }
	}
	getJSON(t, startWithTraffic(t).Console+"/api/v1/overview", &o)
	if o.History == nil || len(o.History.Points) < 2 {
		t.Fatalf("history: %v, want at least two points", o.History)
	}
	if o.Groups != 1 || len(o.Behind) != 2 {
		t.Errorf("%d groups are counted and %d are behind; want 1, and 2 with the query", o.Groups, len(o.Behind))
	}
	// Ten records in ten seconds are one per second. Replication, the transaction markers and the commits must not
	// count. On a slow machine, the records can be spread over two points.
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
	if points[0][1] != 10 {
		t.Errorf("points: %v, want a lag of 8 records and 2 markers", points)
	}
}

func TestClusterWithoutAuthorizerIsNotAnError(t *testing.T) {
	t.Parallel()
	want := startConsole(t)
	want("GET acls/list", 200, `"notice"`, "authorizer.class.name", "!problem")
	want("POST acls/allow?arg=alice&arg=read&topic=orders", 400, "SECURITY_DISABLED")
}
