//go:build e2e

package debezium

import (
	"fmt"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/connect/connectors/mysql"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/test/harness/dataserver"
)

// binlogServer is a server, the connector for it, and a broker for schema histories.
type binlogServer struct {
	*dataserver.MySQL
	plugin connect.Plugin
	broker *moldautest.Broker
}

func TestMySQL(t *testing.T) {
	s := binlogServer{dataserver.StartMySQL(t), mysql.Plugins()[0], moldautest.Start(t)}
	s.compare(t, "defaults", nil)
	s.compare(t, "strings", map[string]string{
		"decimal.handling.mode": "string", "binary.handling.mode": "hex", "bigint.unsigned.handling.mode": "precise",
		"skipped.operations": "none", "include.schema.comments": "true", "enable.time.adjuster": "false",
		"column.propagate.source.type": ".*", "schema.history.internal.store.only.captured.tables.ddl": "true",
		"table.exclude.list": `.*\.(shapes|copied)`,
	})
	s.handOver(t)
}

func TestMySQLWithGTIDsAndCompression(t *testing.T) {
	s := binlogServer{dataserver.StartMySQL(t, "--gtid-mode=ON", "--enforce-gtid-consistency",
		"--binlog-transaction-compression", "--binlog-rows-query-log-events"), mysql.Plugins()[0], moldautest.Start(t)}
	s.compare(t, "transactions", map[string]string{
		"provide.transaction.metadata": "true", "include.query": "true", "decimal.handling.mode": "double",
		"column.exclude.list": `.*\.people\.note`, "column.mask.with.5.chars": `.*\.people\.name`,
		"message.key.columns": "transactions.keyless:b,a", "tombstones.on.delete": "false",
	})
	s.handOver(t)
}

func TestMariaDB(t *testing.T) {
	s := binlogServer{dataserver.StartMariaDB(t), mysql.Plugins()[1], moldautest.Start(t)}
	s.compare(t, "defaults", map[string]string{"include.query": "true"})
	s.handOver(t)
}

func (s binlogServer) config(database, replicaID string, extra map[string]string) map[string]string {
	config := map[string]string{
		"database.user":                                   "root",
		"database.server.id":                              replicaID,
		"database.include.list":                           database,
		"moldau.snapshot.added.tables":                    "false", // Debezium takes no snapshot of a renamed table.
		"topic.prefix":                                    "shop",
		"schema.history.internal.kafka.topic":             database + replicaID,
		"schema.history.internal.kafka.bootstrap.servers": s.broker.Addrs()[0],
	}
	config["database.hostname"], config["database.port"], _ = net.SplitHostPort(s.Addr)
	maps.Copy(config, extra)
	return config
}

func (s binlogServer) start(t *testing.T, config map[string]string, offsets ...connect.Offset) *connecttest.SourceRun {
	return connecttest.StartSource(t, s.plugin, config, connecttest.WithOffsets(offsets...),
		connecttest.WithCluster(connecttest.OpenCluster(s.broker.Addrs())))
}

func (s binlogServer) run(t *testing.T, database string, scripts ...string) {
	t.Helper()
	for _, path := range scripts {
		script, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		s.Exec("USE " + database + ";" + string(script))
	}
}

// compare lets both connectors take a snapshot and read the same changes.
func (s binlogServer) compare(t *testing.T, database string, settings map[string]string) {
	const shared = "../../../../internal/connect/connectors/mysql/testdata/"
	t.Run(database, func(t *testing.T) {
		s.Exec("CREATE DATABASE " + database + "; USE " + database + `;
			CREATE TABLE people (id INT PRIMARY KEY, name VARCHAR(20), note MEDIUMTEXT, photo LONGBLOB) CHARSET utf8mb4;
			CREATE TABLE keyless (a INT, b TEXT); CREATE TABLE documents (id INT PRIMARY KEY, j JSON);
			CREATE TABLE zz_end (id INT);
			INSERT INTO people (id, name) VALUES (1, 'Ann'), (2, 'Bo');
			INSERT INTO documents VALUES (1, '{"a":[1,"b"]}')`)
		defer s.Exec("DROP DATABASE " + database)
		s.run(t, database, shared+"tables.sql", shared+"rows.sql")
		java := startJava(t, s.plugin.Class, s.config(database, "11", settings))
		want := java.until(func(e event) bool { return strings.Contains(e.Value, `"snapshot":"last"`) })
		run := s.start(t, s.config(database, "12", settings))
		got := serialize(t, run.Next(len(want)))
		compareEvents(t, sortDefinitions(want), sortDefinitions(got), nil)

		s.run(t, database, shared+"rows.sql", "testdata/mysql_changes.sql")
		isEnd := func(e event) bool { return strings.HasSuffix(e.Topic, "zz_end") }
		want = java.until(isEnd)
		for got = nil; !slices.ContainsFunc(got, isEnd); {
			got = append(got, serialize(t, run.Next(1))...)
		}
		compareEvents(t, want, got[:slices.IndexFunc(got, isEnd)+1], nil)
	})
}

// sortDefinitions sorts the schema change events of a snapshot by their statements. Debezium's order is that of a hash
// table.
func sortDefinitions(events []event) []event {
	statement := func(e event) string { return e.Value[strings.LastIndex(e.Value, `"ddl":`):] }
	definitions := events[:slices.IndexFunc(events, func(e event) bool { return e.Topic != "shop" })]
	slices.SortFunc(definitions, func(a, b event) int { return strings.Compare(statement(a), statement(b)) })
	return events
}

// handOver lets Debezium and Moldau take turns with one offset and one schema history. The turns end inside rows events
// and transactions, and before and after DDL. Both are behind the server, so they need the history to name the columns.
func (s binlogServer) handOver(t *testing.T) {
	for _, database := range []string{"java_first", "go_first"} {
		t.Run(database, func(t *testing.T) {
			s.Exec(
				"CREATE DATABASE " + database + "; USE " + database + "; CREATE TABLE t (c0 INT); INSERT t VALUES (0)",
			)
			defer s.Exec("DROP DATABASE " + database)
			config := s.config(
				database,
				"13",
				map[string]string{"max.batch.size": "1", "include.schema.changes": "false"},
			)
			var offsets []connect.Offset
			var got []string
			isJavaNext, after := database == "java_first", regexp.MustCompile(`"after":\{[^}]*\}`)
			take := func(count int) {
				var events []event
				if isJavaNext {
					java := startJava(t, s.plugin.Class, config, offsets...)
					events = java.next(count)
					java.stop()
					offsets = []connect.Offset{events[count-1].Offset}
				} else {
					run := s.start(t, config, offsets...)
					events = serialize(t, run.Next(count))
					run.Crash()
					offsets = run.Offsets
				}
				for _, e := range events {
					got = append(got, after.FindString(e.Value))
				}
				t.Logf("Java: %t, last row: %s, offset: %v", isJavaNext, got[len(got)-1], offsets[0].Offset)
				isJavaNext = !isJavaNext
			}
			take(1)
			want := append([]string{`"after":{"c0":0}`}, s.renameAndInsert(database)...)
			for turn := 0; len(got) < len(want); turn++ {
				take(min([]int{1, 2, 2, 6, 5}[turn%5], len(want)-len(got)))
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("rows were lost, repeated or misread (-want +got):\n%s", diff)
			}
		})
	}
}

// renameAndInsert repeatedly renames the column of the table t and inserts rows. It returns the expected rows.
func (s binlogServer) renameAndInsert(database string) (rows []string) {
	for i := 1; i <= 4; i++ {
		s.Exec(fmt.Sprintf("USE %s; ALTER TABLE t CHANGE c%d c%d INT; BEGIN; INSERT t VALUES (1), (2); "+
			"INSERT t VALUES (3), (4); COMMIT; INSERT t VALUES (5); FLUSH LOGS", database, i-1, i))
		for value := 1; value <= 5; value++ {
			rows = append(rows, fmt.Sprintf(`"after":{"c%d":%d}`, i, value))
		}
	}
	return rows
}
