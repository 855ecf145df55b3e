package flow

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
	"moldau.dev/moldau/internal/streams/grouptest"
	"moldau.dev/moldau/internal/streams/plan"
)

const (
	processID = "0a1b2c3d-0000-4000-8000-0123456789ab"
	soldGroup = "_moldau-sql-default-CTAS_SOLD_0-f1e8b014"
)

func newFacts(topics ...string) *facts {
	f := &facts{
		now: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), topics: map[string]bool{}, hasAllWriters: true,
		writers: map[string][]historytag.Writer{}, plans: map[string]*plan.Plan{},
	}
	for _, topic := range topics {
		f.topics[topic] = true
	}
	return f
}

// read adds a running group that has the same lag in each of the topics.
func (f *facts) read(group, groupType string, lag int64, topics ...string) *admin.Reader {
	r := admin.Reader{
		Group: &client.Group{Group: group, Type: groupType, State: "Stable"}, Topics: map[string]*admin.Reading{},
	}
	for _, topic := range topics {
		r.Topics[topic] = &admin.Reading{Lag: &lag, IsBehind: lag > 1, Age: time.Duration(lag) * time.Second}
	}
	f.readers = append(f.readers, r)
	return &f.readers[len(f.readers)-1]
}

func (f *facts) write(clientID, topic string, rate float64) {
	w := historytag.Writer{Principal: "User:shop", ClientID: clientID, Rate: rate, Ago: 3 * time.Second}
	f.writers[topic] = append(f.writers[topic], w)
}

// pipeline returns a source, a query, a table and a sink, in this order, and a plain producer and group.
func pipeline(t *testing.T) *facts {
	f := newFacts("orders", "sold", "rejected", "late", "old", "_connect-configs", soldGroup+"-x-repartition")
	must.OK(t, json.Unmarshal([]byte(`{
		"shop": {"status": {"type": "source", "tasks": [{"id": 1, "state": "FAILED", "trace": "no route\nat x"}]},
			"info": {"config": {"connector.class": "a.MirrorSourceConnector", "source.cluster.alias": "east"}}},
		"search": {"status": {"type": "sink"}, "info": {"config": {"topics": "sold, secret"}},
			"explain": {"incidents": [{"name": "rejected", "count": 2, "time": "2026-03-01T11:00:00Z"}]}}}`),
		&f.connectors))
	must.OK(t, json.Unmarshal([]byte(`[{"id": "CTAS_SOLD_0", "consumerGroupId": "`+soldGroup+`", "moldau":
		{"state": "RUNNING", "sourceTopics": ["orders"], "sinkTopic": "sold", "deadLetterTopic": "late"}}]`),
		&f.queries))
	f.write("connector-producer-shop-0", "orders", 2)
	f.write("connector-producer-shop-1", "orders", 3)
	f.write("connector-producer-deleted-0", "orders", 0)
	f.write("_moldau-sql-default-CSAS_DROPPED_1-00000000-"+processID+"-1-producer", "orders", 0)
	f.write("web\x1b", "orders", 1)
	f.write("web", "secret", 1)
	f.write(soldGroup+"-"+processID+"-1-producer", "sold", 4)
	f.write("connector-dlq-producer-search-0", "rejected", 0)
	f.read(soldGroup, client.StreamsGroup, 90, "orders", soldGroup+"-x-repartition")
	f.plans[soldGroup] = grouptest.Reader(soldGroup, "orders")
	f.plans[soldGroup].Retired = []string{soldGroup + "-x-repartition", "old"}
	f.read("connect-search", client.ClassicGroup, 1, "sold", "old")
	f.read("billing", client.ConsumerGroup, 7, "orders", "secret").State = "Empty"
	f.tables = []admin.Table{{Topic: "sold"}}
	f.tables[0].LagRecords, f.tables[0].LagMs = 5, 180_000
	return f
}

// render returns one line for each edge, and for each node that has problems.
func render(v *View) string {
	var lines []string
	for _, e := range v.Edges {
		line := fmt.Sprintf("%s > %s [%s]", e.from, e.to, e.Role)
		if e.Rate != nil {
			line += fmt.Sprintf(" %v/s", *e.Rate)
		}
		if e.Lag != nil {
			line += fmt.Sprint(" lag ", *e.Lag)
		}
		lines = append(lines, strings.Join(append([]string{line}, e.Problems...), "! "))
	}
	for _, n := range v.Nodes {
		if len(n.Problems) > 0 {
			lines = append(lines, fmt.Sprintf("%s: %s", n, strings.Join(n.Problems, "; ")))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func checkLines(t *testing.T, got, want string) {
	t.Helper()
	want = strings.TrimSpace(strings.ReplaceAll(want, "\t", ""))
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestGroupsAndProducersArePartOfTheirConnectorOrQuery(t *testing.T) {
	g := assemble(pipeline(t))
	checkLines(t, render(g.View(Filter{})), `
		connector search > topic rejected [dead-letters] 0/s
		connector shop > topic orders [writes] 5/s
		connector shop: task 1 failed: no route
		producer web (User:shop) > topic orders [writes] 1/s
		query CTAS_SOLD_0 > topic late [dead-letters]
		query CTAS_SOLD_0 > topic sold [writes] 4/s
		query CTAS_SOLD_0: behind by 1m30s after a repartitioning
		topic orders > group billing [reads] lag 7! not running, with a lag of 7
		topic orders > query CTAS_SOLD_0 [reads] lag 90! behind by 1m30s
		topic sold > connector search [reads] lag 1! skipped 2 rejected
		topic sold > table sold [reads] lag 5! behind by 3m`)
	if n := g.byID["connector:shop"]; !n.IsFailed || n.Detail != "mirror of east" || g.View(Filter{}).Unused != 1 {
		t.Errorf("got %+v and %d unused topics", n, g.View(Filter{}).Unused)
	}
	if text := must.Get(json.Marshal(g))(t); strings.Contains(string(text), "secret") {
		t.Errorf("the graph names a hidden topic: %s", text)
	}
}

func TestQueryAndSourceAreRecognizedWithoutTheirServices(t *testing.T) {
	f := pipeline(t)
	f.connectors, f.queries, f.unknown = nil, nil, []Gap{{"SQL queries", "timeout"}}
	v := assemble(f).View(Filter{Focus: "table:sold"})
	for _, want := range []string{"connector shop > topic orders", "query CTAS_SOLD_0 > topic sold"} {
		if !strings.Contains(render(v), want) || len(v.Unknown) != 1 {
			t.Errorf("got\n%s\nwant %s and a gap", render(v), want)
		}
	}
}

func TestApplicationsOfEachKindOwnTheirTopics(t *testing.T) {
	f := newFacts("lines", "counts", "bad", "words-plan", "words-by-word-repartition", "words-counts-changelog",
		"java-s-changelog", "java-eu-s-changelog", "dlq.jobs")
	f.read("words", client.StreamsGroup, 0, "lines", "words-by-word-repartition")
	f.plans["words"] = grouptest.WordCount("words")
	f.plans["words"].DeadLetterTopics = []string{"bad"}
	f.write("words", "words-plan", 0)
	f.write("words-"+processID+"-1-producer", "counts", 2)
	java := f.read("java", client.ClassicGroup, 0, "counts")
	java.Assignor, java.Members = "stream", []client.Member{{ClientID: "custom-StreamThread-1-consumer"}}
	f.write("custom-StreamThread-1-producer", "lines", 3)
	f.read("java-eu", client.ClassicGroup, 0, "lines").State = "Empty"
	f.write("java-eu-"+processID+"-StreamThread-2-producer", "java-eu-s-changelog", 0)
	f.read("jobs", client.ShareGroup, 0, "counts").DeadLetterTopic = "dlq.jobs"
	f.writers["lines"] = append(f.writers["lines"], historytag.Writer{IsOthers: true, Rate: 9})
	g := assemble(f)
	checkLines(t, render(g.View(Filter{})), `
		application java > topic lines [writes] 3/s
		application words > topic bad [dead-letters]
		application words > topic counts [writes] 2/s
		other producers > topic lines [writes] 9/s
		share group jobs > topic dlq.jobs [dead-letters]
		topic counts > application java [reads] lag 0
		topic counts > share group jobs [reads] lag 0
		topic lines > application java-eu [reads] lag 0
		topic lines > application words [reads] lag 0`)
	for topic, owner := range map[string]string{
		"words-plan": "words", "java-s-changelog": "java", "java-eu-s-changelog": "java-eu",
	} {
		if got := g.Impact(topic, nil); got[0] != "application "+owner+" keeps its state in it" ||
			len(g.Usage(topic).Writers) != 1 {
			t.Errorf("%s: got %q", topic, got)
		}
	}
}

func TestImpactNamesUsersAndWhatIsDownstream(t *testing.T) {
	isSearch := func(n *Node) bool { return n.Name == "search" }
	checkLines(t, strings.Join(assemble(pipeline(t)).Impact("orders", isSearch), "\n"), `
		connector shop writes to it
		query CTAS_SOLD_0 reads it
		group billing reads it
		producer web (User:shop) last wrote to it 3s ago
		further downstream: topic sold, table sold`)
}

func TestFocusLeavesOutTheOtherReadersOfInputs(t *testing.T) {
	var got []string
	for _, n := range assemble(pipeline(t)).View(Filter{Focus: "table:sold"}).Nodes {
		got = append(got, fmt.Sprintf("%s +%d", n, n.More))
	}
	checkLines(t, strings.Join(got, "\n"), `
		table sold +0
		topic sold +1
		query CTAS_SOLD_0 +1
		topic orders +1
		connector shop +0
		producer web (User:shop) +0`)
}

func TestLargeViewHasALimitAndPrefersProblems(t *testing.T) {
	f := newFacts()
	for i := range 2000 {
		topic := fmt.Sprint("topic-", i)
		f.topics[topic] = true
		f.write("agent", topic, 1)
		f.read(fmt.Sprint("group-", i), client.ConsumerGroup, int64(i/1999*100), topic)
	}
	g := assemble(f)
	v := g.View(Filter{MaxNodes: 60})
	if len(v.Nodes) != 60 || v.Omitted != 4001-60 || !strings.Contains(render(v), "group-1999 [reads] lag 100!") {
		t.Errorf("got %d nodes, %d omitted, and\n%s", len(v.Nodes), v.Omitted, render(v))
	}
	if v := g.View(Filter{Search: "agent", MaxNodes: 60}); len(v.Nodes) != 1+2*maxFanOut || v.Nodes[0].More != 1995 {
		t.Errorf("got %d nodes, and the first has %d more edges", len(v.Nodes), v.Nodes[0].More)
	}
	if v := g.View(Filter{Search: "TOPIC-1", MaxNodes: 60}); v.Nodes[0].Name != "topic-1" {
		t.Errorf("the first node is %s, want the exact match", v.Nodes[0])
	}
}

func TestRateOfReaderDoesNotCountTransactionMarkers(t *testing.T) {
	graphAt := func(seconds, end, lag int64) *Graph {
		f := newFacts("orders")
		f.now = f.now.Add(time.Duration(seconds) * time.Second)
		f.write("shop", "orders", 5)
		f.read("billing", client.ConsumerGroup, lag, "orders").Topics["orders"].End = end
		return assemble(f)
	}
	// The end advances by 10 offsets per second, of which 5 are records. The group reads 80% of them.
	g := graphAt(10, 100, 20)
	g.AddRates(graphAt(0, 0, 0))
	if rate := g.Usage("orders").Readers[0].Rate; rate == nil || math.Abs(*rate-4) > 1e-9 {
		t.Errorf("got %s", render(g.View(Filter{})))
	}
}

func TestEdgesAreOrderedFromUpstreamToDownstream(t *testing.T) {
	var got []string
	for _, e := range assemble(pipeline(t)).View(Filter{Focus: "table:sold"}).Edges {
		got = append(got, e.To)
	}
	checkLines(t, strings.Join(got, " "), "topic:orders topic:orders query:CTAS_SOLD_0 topic:sold table:sold")
}

func TestSkipsAreOnAnEdgeOnlyIfTheirTopicIsKnown(t *testing.T) {
	// Build the metadata of a committed offset. After its header, one section holds the number of late records and the
	// time of the most recent one.
	now := time.Now()
	section := binary.AppendVarint([]byte("\x00\x05#late\x06\x01s"), now.UnixMilli())
	metadata := base64.StdEncoding.EncodeToString(
		slices.Concat([]byte{2}, make([]byte, 15), []byte{byte(len(section))}, section, make([]byte, 8)))
	for _, inputs := range [][]string{{"orders"}, {"orders", "users"}} {
		f := newFacts(inputs...)
		f.now = now
		f.plans["app"] = grouptest.Reader("app", inputs...)
		f.read("app", client.StreamsGroup, 0, inputs...).Offsets = kadm.OffsetResponses{
			"orders": {0: {Offset: kadm.Offset{Metadata: metadata}}},
		}
		want := map[int]string{1: "lag 0! skipped 3 late", 2: "application app: skipped 3 late"}[len(inputs)]
		if got := render(assemble(f).View(Filter{})); !strings.Contains(got, want) || strings.Count(got, "late") > 1 {
			t.Errorf("got\n%s\nwant %s", got, want)
		}
	}
}

func TestAssignedTopicIsReadWhateverTheSettingsSay(t *testing.T) {
	f := newFacts("orders")
	must.OK(t, json.Unmarshal([]byte(`{"search": {"status": {"type": "sink"},
		"info": {"config": {"topics": "${env:TOPICS}"}}}}`), &f.connectors))
	r := f.read("connect-search", client.ClassicGroup, 0, "orders")
	r.Members = []client.Member{{Assigned: map[string][]int32{"orders": {0}}}}
	checkLines(t, strings.Join(assemble(f).Impact("orders", nil), "\n"), "connector search reads it")
}

func TestGrowthImpactNamesTheReadersAndWhatFollowsAQuery(t *testing.T) {
	checkLines(t, strings.Join(assemble(pipeline(t)).GrowthImpact("orders"), "\n"), `
		query CTAS_SOLD_0 reads it, and can stop with an error if it aggregates, joins or keeps other state
		group billing reads it, and can skip the first records of a new partition with auto.offset.reset=latest
		further downstream: topic sold, connector search, table sold`)
}
