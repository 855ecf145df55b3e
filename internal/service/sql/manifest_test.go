package sql

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/manifest"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/service/servicetest"
)

// managedNode is a node that a test configures as `moldau apply` does.
type managedNode struct {
	manifest.Cluster
	t          *testing.T
	statements string
}

func startManagedNode(t *testing.T, node *servicetest.Node) *managedNode {
	client, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka))
	must.OK(t, err)
	t.Cleanup(client.Close)
	registry := registryclient.HTTP{URL: node.Registry, Do: servicetest.Client.Do, MaxResponseSize: 1 << 20}
	return &managedNode{t: t, statements: node.SQL + "/statements", Cluster: manifest.Cluster{
		Admin:    admin.New(client, admin.Options{}),
		Registry: registryclient.Client{Transport: registry.Send},
		SQL: func(_ context.Context, path string, body []byte) (*http.Response, error) {
			return servicetest.Client.Post(node.SQL+path, "application/json", bytes.NewReader(body))
		},
	}}
}

// plan returns a plan, and a text with its changes and warnings or with its problems.
func (n *managedNode) plan(text string, prune ...manifest.Kind) (*manifest.Plan, string) {
	m, err := manifest.Parse([]manifest.File{{Name: "f", Text: []byte(text)}},
		manifest.Environment{Getenv: os.Getenv, ReadFile: os.ReadFile})
	if err != nil {
		return nil, err.Error()
	}
	plan, err := n.Plan(n.t.Context(), m, manifest.Options{Prune: prune})
	if err != nil {
		return nil, err.Error()
	}
	var summary []string
	for _, change := range plan.Changes {
		summary = append(summary, fmt.Sprint(change.Action, " ", change.Resource))
	}
	return plan, strings.Join(append(summary, plan.Warnings...), "; ")
}

func (n *managedNode) wantPlan(text, want string, prune ...manifest.Kind) *manifest.Plan {
	n.t.Helper()
	plan, got := n.plan(text, prune...)
	if got != want {
		n.t.Fatalf("%s\n got: %s\nwant: %s", text, got, want)
	}
	return plan
}

// apply checks and applies a plan, and checks that the next one has no changes.
func (n *managedNode) apply(text, want string, prune ...manifest.Kind) {
	n.t.Helper()
	must.OK(n.t, n.Apply(n.t.Context(), n.wantPlan(text, want, prune...)))
	if again, got := n.plan(text, prune...); again == nil || len(again.Changes) > 0 {
		n.t.Fatalf("%s\nthe second plan is: %s", text, got)
	}
}

const ordersTopic = `
topics: [{name: orders, partitions: 1}]
schemas:
  - subject: orders-value
    schema: '{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}'
`

func TestDefinitionsFollowTheManifest(t *testing.T) {
	n := startManagedNode(t, startNodes(t, 1)[0])
	pipeline := func(condition string) string {
		return ordersTopic + `sql:
  - statement: CREATE TABLE sold AS SELECT item, COUNT(*) AS n FROM known GROUP BY item
  - properties: {auto.offset.reset: earliest}
    statement: |
      CREATE TYPE label AS VARCHAR;
      CREATE STREAM known AS SELECT CAST(item AS label) AS item FROM orders WHERE ` + condition
	}
	n.apply(pipeline("item <> '$${x}'"), "create first version of subject orders-value; create topic orders; "+
		"create type LABEL; create stream KNOWN; create table SOLD; "+
		"the SQL service can check stream KNOWN, table SOLD only after the earlier changes")

	// The topic needs no declaration for INSERT, which must not register another schema.
	expect(t, n.statements, "INSERT INTO orders (item) VALUES ('tea')", "Row inserted")
	await(t, n.statements, "SELECT * FROM sold", `["tea",1]`)
	n.wantPlan(pipeline("ITEM   <> '$${x}' -- The layout does not matter."), "", manifest.Topics, manifest.Schemas)

	n.wantPlan(pipeline("itm <> ''"), "f:11: stream KNOWN: column ITM does not exist")
	n.wantPlan(pipeline("item <>"), "f:11: unexpected end of the statement")
	n.apply(pipeline("item <> ''"), "update stream KNOWN")

	expect(t, n.statements, `CREATE STREAM more (k INT KEY, item STRING)
		WITH (KAFKA_TOPIC='more', PARTITIONS=1, FORMAT='JSON'); ALTER STREAM more ADD COLUMN note ARRAY<INT>;
		INSERT INTO orders WITH (QUERY_ID='copy') SELECT item FROM more PARTITION BY NULL`, "Created query")
	insert := "sql: [{statement: INSERT INTO orders %s SELECT item FROM more PARTITION BY NULL}]"
	n.wantPlan(fmt.Sprintf(insert, ""), "f:1: the query that inserts into ORDERS has no name")
	n.wantPlan(fmt.Sprintf(insert, "WITH (QUERY_ID='again')"),
		"f:1: query AGAIN would do the same as the existing query COPY")

	m, _, err := n.Export(t.Context(), []manifest.Kind{manifest.SQL})
	must.OK(t, err)
	var exported strings.Builder
	must.OK(t, m.WriteYAML(&exported))
	n.wantPlan(exported.String(), "", manifest.SQL)
	n.apply("sql: [{statement: 'CREATE TABLE sold AS SELECT item, COUNT(*) AS n FROM known GROUP BY item'}]",
		"delete query COPY; delete stream MORE; stream KNOWN is kept, because a declared definition uses it; "+
			"type LABEL is kept, because a declared definition uses it", manifest.SQL)
	n.apply(exported.String(), "create stream MORE; create query COPY; "+
		"the SQL service can check query COPY only after the earlier changes")
	expect(t, n.statements, "DESCRIBE more", `["NOTE","ARRAY<INTEGER>",""]`)
}
