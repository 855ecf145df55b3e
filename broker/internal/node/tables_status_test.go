package node

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestStatusAndMetricsDescribeTables(t *testing.T) {
	t.Parallel()
	n, b := startTableNode(t, memstore.New(), "moldau.metrics.max.topics=1")
	for _, topic := range []string{"events", "omitted"} {
		n.createTopic(topic, 1, map[string]*string{"iceberg.enable": new("true")})
		n.produce(topic, 0, 10)
	}
	deleted := kadm.Offsets{"omitted": {0: {Topic: "omitted", At: 4}}}
	if _, err := n.admin().DeleteRecords(t.Context(), deleted); err != nil {
		t.Fatal(err)
	}
	progress := tableUpTo(7)
	progress.Table = storetag.Table{MetadataLocation: "m", Rows: 7, Columns: []storetag.Column{{Name: "id"}}}
	progress.CompleteAt, progress.Err, progress.Counters.Commits = time.Now().Add(-time.Hour), errors.New("denied"), 2
	b.Publish(awaitTable(t, b, "events").ID, progress)

	tables, err := admin.New(n.client(), admin.Options{}).ListTables(t.Context())
	if err != nil || len(tables) != 2 {
		t.Fatalf("the list is %+v and %v", tables, err)
	}
	if got := tables[0]; got.State != admin.TableFailing || got.LagRecords != 3 || got.LagMs < 3_600_000 ||
		got.Rows != 7 || got.Columns != nil {
		t.Errorf("the first table is %+v", got)
	}
	if got := tables[1]; got.State != admin.TablePending || got.LagRecords != 6 {
		t.Errorf("the second table is %+v", got)
	}
	s := n.scrape()
	s.want(3, "moldau_iceberg_lag_records", "topic", "events")
	s.want(9, "moldau_iceberg_lag_records")
	s.want(1, "moldau_iceberg_failing")
	s.want(2, "moldau_iceberg_commits_total", "topic", "events")
	if s.has("moldau_iceberg_lag_records", "topic", "omitted") {
		t.Error("moldau.metrics.max.topics is ignored")
	}
}

func TestTableStatusNeedsPermissionsOnTheTopic(t *testing.T) {
	t.Parallel()
	n, b := startTableNode(t, memstore.New(), securedSettings()...)
	root := kadm.NewClient(n.client(loginAs("root")))
	_, err := root.CreateTopic(t.Context(), 1, 1, map[string]*string{"iceberg.enable": new("true")}, "t")
	if err != nil {
		t.Fatal(err)
	}
	b.Publish(awaitTable(t, b, "t").ID,
		source.Progress{Warnings: []string{"no column secret"}, Table: storetag.Table{
			LastRowError: "secret", PartitionedBy: "secret", Columns: []storetag.Column{{Name: "id"}},
		}})
	alice := n.client(loginAs("alice"))
	call := func(topic string) storetag.BrokerTables {
		resp, err := alice.Request(t.Context(), rpc.NewRequest(storetag.Tables, storetag.TablesArgs{Topic: topic}))
		if err != nil {
			t.Fatal(err)
		}
		result, err := rpc.ResultOf(storetag.Tables, resp)
		if err != nil {
			t.Fatal(err)
		}
		return result
	}
	allow := func(op kmsg.ACLOperation) {
		acls := kadm.NewACLs().Allow("User:alice").Topics("t").ResourcePatternType(kadm.ACLPatternLiteral)
		if _, err := root.CreateACLs(t.Context(), acls.Operations(op)); err != nil {
			t.Fatal(err)
		}
	}
	if list, one := call(""), call("t"); len(list.Tables)+len(one.Tables) > 0 || one.Catalog.Namespace != "" {
		t.Errorf("without permissions: %+v and %+v", list, one)
	}
	allow(kmsg.ACLOperationDescribe)
	must.Eventually(t, "the table is listed", func() bool { return len(call("").Tables) == 1 })
	if got := call("t").Tables[0]; got.Columns != nil || strings.Contains(fmt.Sprint(got), "secret") {
		t.Errorf("with DESCRIBE: %+v", got)
	}
	allow(kmsg.ACLOperationRead)
	must.Eventually(t, "the columns are shown", func() bool { return call("t").Tables[0].Columns != nil })
}

func TestBrokerDescribesItsCatalog(t *testing.T) {
	t.Parallel()
	describe := func(overrides ...string) (*testNode, storetag.Catalog) {
		n, _ := startTableNode(t, memstore.New(), overrides...)
		return n, n.shared.gateway.DescribeCatalog(n.shared.listeners)
	}
	n, got := describe(securedSettings("moldau.http.listener=0.0.0.0:0", "moldau.console.enable=true")...)
	want := fmt.Sprintf("http://localhost:%d/iceberg", n.HTTPAddr().(*net.TCPAddr).Port)
	if got.URL != want || !got.RequiresLogin {
		t.Errorf("the built-in catalog is %+v, want the URL %s and a login", got, want)
	}
	_, got = describe("moldau.http.listener=localhost:0", "moldau.console.enable=false")
	if got.URL != "" {
		t.Errorf("the catalog that is not served is %+v", got)
	}
	_, got = describe("moldau.iceberg.catalog.url=https://lake/api")
	if got.URL != "https://lake/api" {
		t.Errorf("the external catalog is %+v", got)
	}
}
