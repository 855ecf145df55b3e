//go:build e2e

package sql

import (
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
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

func TestDoctorReportsFailingQueriesAndSkippedRows(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.execute(t, `
		CREATE STREAM s (n INT, k STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1);
		CREATE STREAM huge AS SELECT EXPLODE(GENERATE_SERIES(1, n)) FROM s;
		CREATE TABLE counts AS SELECT k, COUNT(*) FROM s GROUP BY k;
		INSERT INTO s VALUES (20000, NULL);`)
	wanted := regexp.MustCompile(
		`(?s)queries: 1 SQL query is failing.*CSAS_HUGE.*QUERIES' -b .*CTAS_COUNTS_\d+: 1 null_key`)
	must.Eventually(t, "the doctor has both findings", func() error {
		// The findings make the command fail.
		output, _ := exec.CommandContext(t.Context(), binary, "doctor", "-b", n.kafka).CombinedOutput()
		if !wanted.Match(output) {
			return errors.New(string(output))
		}
		return nil
	})
	resp := must.Get(http.Get("http://" + n.http + "/api/v1/doctor"))(t)
	defer resp.Body.Close()
	if text := string(must.Get(io.ReadAll(resp.Body))(t)); !strings.Contains(text, "1 SQL query is failing") {
		t.Errorf("the console has the findings %s", text)
	}
}
