//go:build e2e

package sql

import (
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestFailingQueryIsVisibleToAlertsAndScripts(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.execute(t, `
		CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1);
		CREATE STREAM huge AS SELECT EXPLODE(GENERATE_SERIES(1, n)) FROM s;
		INSERT INTO s VALUES (20000);`)
	// The lag follows the sink, and must be a JSON number.
	awaitResponse(t, n.rest+"/statements", "SHOW QUERIES", `"ERROR","HUGE",1,`)

	resp, err := http.Get("http://" + n.http + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	exported, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	alerts, err := os.ReadFile("../../../deploy/prometheus/alerts.yml")
	names := regexp.MustCompile(`moldau_sql_\w+`).FindAllString(string(alerts), -1)
	if len(names) == 0 {
		t.Fatalf("found no alerts for SQL: %v", err)
	}
	for _, name := range names {
		if !strings.Contains(string(exported), "# TYPE "+name+" ") {
			t.Errorf("an alert uses %s, which is not exported", name)
		}
	}
}
