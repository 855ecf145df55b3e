package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry"
	"moldau.dev/moldau/internal/service/servicetest"
	"moldau.dev/moldau/internal/service/sql"
)

// startSQLNodes starts nodes that each have their own state directory.
func startSQLNodes(t *testing.T, n int, settings ...string) []*servicetest.Node {
	t.Parallel()
	return startSQLCluster(t, n, settings...)
}

// startSQLCluster is like startSQLNodes for a test that is already parallel.
func startSQLCluster(t *testing.T, n int, settings ...string) []*servicetest.Node {
	settings = append(settings, "moldau.sql.state.dir="+t.TempDir()+"/{id}", "moldau.sql.nice=0")
	return servicetest.Start(t, service.Services{registry.Definition(), sql.Definition()}, n, settings...)
}

// postSQL sends statements, and returns the status and the body of the response.
func postSQL(t *testing.T, url, statements string) string {
	t.Helper()
	body, _ := json.Marshal(map[string]string{"sql": statements})
	resp, err := servicetest.Client.Post(url, "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return fmt.Sprintf("%d\n%s", resp.StatusCode, text)
}

func expectSQL(t *testing.T, url, statements, want string) {
	t.Helper()
	if got := postSQL(t, url, statements); !strings.Contains(got, want) {
		t.Errorf("%s: got %s, want %s", statements, got, want)
	}
}

// awaitSQL repeats statements until their response contains want.
func awaitSQL(t *testing.T, url, statements, want string) {
	t.Helper()
	must.Eventually(t, want, func() error {
		if got := postSQL(t, url, statements); !strings.Contains(got, want) {
			return fmt.Errorf("%s: got %s", statements, got)
		}
		return nil
	})
}

const createCards = `CREATE STREAM cards (id INT KEY, card STRING)
	WITH (KAFKA_TOPIC='cards', VALUE_FORMAT='AVRO', PARTITIONS=4);
	INSERT INTO cards VALUES (1, '4111');`

func TestEachStatementHasItsEntity(t *testing.T) {
	node := startSQLNodes(t, 1)[0]
	for _, c := range [][2]string{
		{createCards, "\"commandId\":\"stream/`CARDS`/create\""},
		{"CREATE STREAM copy AS SELECT * FROM cards", `"queryId":"CSAS_COPY`},
		{"SHOW STREAMS", `{"isWindowed":false,"keyFormat":"KAFKA","name":"CARDS","topic":"cards","type":"STREAM"`},
		{"LIST TABLES", `"tables":[]`},
		{"SHOW STREAMS EXTENDED", `"extended":true`},
		{"DESCRIBE STREAMS", `"sourceConstraints":["COPY"]`},
		{"DESCRIBE cards", `{"name":"ID","schema":{"fields":null,"memberSchema":null,"type":"INTEGER"},"type":"KEY"}`},
		{"SHOW QUERIES", `"queryType":"PERSISTENT","sinkKafkaTopics":["COPY"],"sinks":["COPY"],"state":"RUNNING"`},
		{"SHOW QUERIES EXTENDED", `"sources":["CARDS"]`},
		{"EXPLAIN SELECT card FROM cards EMIT CHANGES", `"fields":[{"name":"CARD"`},
		{"EXPLAIN SELECT card FROM cards", `"@type":"queryDescription"`},
		{"SHOW TOPICS EXTENDED", `"name":"cards","replicaInfo":[1,1,1,1]`},
		{"CREATE TYPE money AS DECIMAL(9, 2); SHOW TYPES", `"parameters":{"precision":9,"scale":2}`},
		{"SET 'auto.offset.reset'='earliest'; SHOW PROPERTIES", `"overwrittenProperties":["auto.offset.reset"]`},
		{"DEFINE V = 'x'; SHOW VARIABLES", `"variables":[{"name":"V","value":"x"}]`},
		{"SHOW FUNCTIONS", `"name":"SUM","type":"AGGREGATE"`},
		{"DESCRIBE FUNCTION len", `"returnType":"INTEGER"`},
		{"ASSERT SCHEMA SUBJECT 'cards-value'", `"exists":true,"id":null`},
		{"ASSERT NOT EXISTS TOPIC cards TIMEOUT 0 SECONDS", `"error_code":41700`},
		{"TERMINATE ALL", `"commandId":"terminate/ALL/execute"`},
		{"SELECT * FROM cards", `"error_code":40002`},
	} {
		expectSQL(t, node.SQL+"/ksql", c[0], c[1])
	}
	expectSQL(t, node.SQL+"/query", "DROP STREAM copy", "only SELECT and PRINT")
	expectSQL(t, node.SQL+"/ksql", "DROP STREAM copy", "SUCCESS")
	expectSQL(t, node.SQL+"/query", "PRINT cards FROM BEGINNING LIMIT 1", "Value format: AVRO\nrowtime: 2")
	expectSQL(t, node.SQL+sql.PeerPath, "", `"error_code":40400`)
}

func TestOtherNodeStartsEngineAndRespondsToPeers(t *testing.T) {
	nodes := startSQLNodes(t, 2)
	expectSQL(t, nodes[0].SQL+"/ksql", createCards+"SET 'auto.offset.reset'='earliest';"+
		"CREATE TABLE n AS SELECT id, COUNT(*) FROM cards GROUP BY id", "200\n")
	awaitSQL(t, nodes[0].SQL+"/ksql", "SHOW QUERIES EXTENDED", `"node-2:8088":"RUNNING"`)
	for _, node := range nodes {
		awaitSQL(t, node.SQL+"/query-stream", "SELECT * FROM n WHERE id = 1", "[1,1]")
	}
}

func TestReadOnlyNodeRejectsSQLChanges(t *testing.T) {
	node := startSQLNodes(t, 1, "moldau.http.read.only=true")[0]
	for _, path := range []string{"/ksql", "/statements", "/inserts-stream"} {
		expectSQL(t, node.SQL+path, createCards, `"error_code":40300`)
	}
	expectSQL(t, node.SQL+"/ksql", "SHOW STREAMS", "200\n")
}

func TestLoginsPermissionsAndMasksApplyToBothProtocols(t *testing.T) {
	postgres := testport.Address(t)
	node := startSQLNodes(t, 1,
		"listeners=PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "listener.name.out.plain.sasl.jaas.config="+
			`org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="a" user_bob="b";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS;User:alice", "moldau.http.masked.fields=cards:value.card",
		"moldau.sql.postgres.listener="+postgres)[0]
	as := func(login string) string { return strings.Replace(node.SQL, "//", "//"+login+"@", 1) + "/statements" }
	const query = "SELECT card FROM cards"
	expectSQL(t, as("alice:wrong"), query, `"error_code":40100`)
	expectSQL(t, as("bob:b"), createCards, `"error_code":40301,"message":"User:bob does not have the ACL`)
	expectSQL(t, as("alice:a"), createCards+query, `{"row":["***"]}`)

	for login, want := range map[string]string{"alice:a": "***", "alice:wrong": "28P01", "bob:b": "SQLSTATE 42"} {
		conn, err := pgconn.Connect(t.Context(), "postgres://"+login+"@"+postgres+"?sslmode=disable")
		var rows [][][]byte
		if err == nil {
			result := conn.ExecParams(t.Context(), query, nil, nil, nil, nil).Read()
			rows, err = result.Rows, result.Err
			conn.Close(t.Context())
		}
		if got := fmt.Sprintf("%s %v", rows, err); !strings.Contains(got, want) {
			t.Errorf("%s got %s, want %s", login, got, want)
		}
	}
}

func TestStatementsAreAuditedForTheirUser(t *testing.T) {
	node := startSQLNodes(t, 1,
		"listeners=PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "listener.name.out.plain.sasl.jaas.config="+
			`org.apache.kafka.common.security.plain.PlainLoginModule required user_ana="a";`,
		"moldau.audit.topic=_audit")[0]
	url := strings.Replace(node.SQL, "//", "//ana:a@", 1) + "/statements"
	expectSQL(t, url, createCards+"SELECT card FROM cards; DROP STREAM cards DELETE TOPIC", `{"row":["4111"]}`)
	missing := map[string]bool{
		"allowed SQL statement cards": true, "allowed Produce cards": true, "allowed Fetch cards": true,
		"change CreateTopics": true, "change DeleteTopics": true,
	}
	reader := must.Get(kgo.NewClient(kgo.SeedBrokers(node.Kafka), kgo.ConsumeTopics("_audit"),
		kgo.MetadataMinAge(100*time.Millisecond)))(t)
	defer reader.Close()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	for len(missing) > 0 && ctx.Err() == nil {
		for r := range reader.PollFetches(ctx).RecordsAll() {
			var l struct{ Event, Principal, Host, Request, Resource string }
			if json.Unmarshal(r.Value, &l) == nil && l.Principal == "User:ana" && l.Host == "127.0.0.1" {
				delete(missing, strings.TrimSpace(l.Event+" "+l.Request+" "+l.Resource))
			}
		}
	}
	if len(missing) > 0 {
		t.Errorf("the audit log lacks %v", missing)
	}
}

func TestPersistentQueriesPassThroughTheAdmissionControl(t *testing.T) {
	node := startSQLNodes(t, 1)[0]
	expectSQL(t, node.SQL+"/ksql", createCards, "SUCCESS")
	expectSQL(t, node.SQL+"/ksql", "CREATE STREAM copy AS SELECT * FROM cards", "SUCCESS")
	charged := regexp.MustCompile(`moldau_background_cpu_seconds_total\{kind="sql"\} (0\.|[1-9])`)
	must.Eventually(t, "the node has charged the SQL process", func() bool {
		postSQL(t, node.SQL+"/ksql", "INSERT INTO cards (id, card) VALUES (1, 'a');")
		metrics := httptest.NewRecorder()
		node.Handler().ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "http://localhost/metrics", nil))
		return charged.Match(metrics.Body.Bytes())
	})
}
