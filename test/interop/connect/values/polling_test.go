//go:build e2e

package values

import (
	"fmt"
	"strconv"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/jdbc"
)

// TestSlowPollingSource reads each value with its own task of the JDBC source. Unless that task fails or raises an
// alert, a sink writes the value to a column of the original type, which must then have the original value.
func TestSlowPollingSource(t *testing.T) {
	for _, db := range []*database{startPostgres(t), startMariaDB(t)} {
		sink := connecttest.StartSink(t, jdbc.Plugins()[0], map[string]string{
			"connection.url": db.url, "table.name.format": "copy_${topic}", "moldau.offsets.table": "",
		})
		sink.IsTolerant = true
		var compared, total int
		for _, table := range db.tables() {
			db.exec(fmt.Sprintf("CREATE TABLE %s (id int, v %s); CREATE TABLE copy_%[1]s (id int, v %[2]s); %s",
				table.name, table.definition, table.insert(0)))
			for id := range table.literals {
				sink.Write(poll(t, db, table, id)...)
			}
			want := db.read(table.name)
			for id, got := range db.read("copy_" + table.name) {
				compared++
				if !isEqual(got, want[id], table.canonical) {
					t.Errorf("%s: %s with %s: the copy has %q instead of %q", db.name, table.definition,
						table.literals[must.Get(strconv.Atoi(id))(t)], got, want[id])
				}
			}
			total += len(want)
		}
		if compared < total/2 {
			t.Errorf("%s: only %d of %d values have arrived", db.name, compared, total)
		}
	}
}

// poll returns the record of one row. It returns none if the task fails or raises an alert.
func poll(t *testing.T, db *database, table *table, id int) []connect.Record {
	run := connecttest.StartSource(t, jdbc.Plugins()[3], map[string]string{
		"connection.url": db.url, "mode": "bulk", "topic.prefix": table.name,
		"query": fmt.Sprintf("SELECT * FROM %s WHERE id = %d", table.name, id),
	})
	defer run.Crash()
	batch, err := run.Poll()
	if alert := run.Alert("values_changed"); err != nil || alert != "" {
		t.Logf("%s with %s: the error is %v, and the alert %q", table.definition, table.literals[id], err, alert)
		return nil
	}
	return batch.Records
}
