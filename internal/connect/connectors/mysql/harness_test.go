//go:build e2e

package mysql

import (
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/test/harness/dataserver"
)

// fixture is a database of its own on a shared server, and the settings of a connector that captures it.
type fixture struct {
	testing.TB
	server   *dataserver.MySQL
	database string
	config   map[string]string
}

var fixtures atomic.Int64

func newFixture(t testing.TB, server *dataserver.MySQL) *fixture {
	id := 100 + fixtures.Add(1)
	f := &fixture{TB: t, server: server, database: fmt.Sprint("db", id)}
	f.config = map[string]string{
		"database.user": "root", "database.server.id": strconv.FormatInt(id, 10), "topic.prefix": "p",
		"database.include.list": f.database, "include.schema.changes": "false",
		historyKey: "io.debezium.storage.file.history.FileSchemaHistory",
		historyKey + ".store.only.captured.databases.ddl": "true",
	}
	f.connectTo(server.Addr)
	server.Exec("CREATE DATABASE " + f.database)
	return f
}

func (f *fixture) connectTo(address string) {
	f.config["database.hostname"], f.config["database.port"], _ = net.SplitHostPort(address)
}

// try runs statements in the fixture's database.
func (f *fixture) try(statements string) error {
	_, err := f.server.DB.ExecContext(f.Context(), "USE "+f.database+"; "+statements)
	return err
}

func (f *fixture) exec(statements string) {
	f.Helper()
	if err := f.try(statements); err != nil {
		f.Fatalf("%.200s: %v", statements, err)
	}
}

func (f *fixture) execFile(name string) {
	f.Helper()
	statements, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		f.Fatal(err)
	}
	f.exec(string(statements))
}

// query returns each row as its values with spaces between them.
func (f *fixture) query(columns, from string) (lines []string) {
	f.Helper()
	rows, err := f.server.DB.QueryContext(f.Context(), "SELECT CONCAT_WS(' ', "+columns+") FROM "+from)
	if err != nil {
		f.Fatal(err)
	}
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		var line string
		if err := rows.Scan(&line); err != nil {
			f.Fatal(err)
		}
		lines = append(lines, line)
	}
	if err := rows.Err(); err != nil {
		f.Fatal(err)
	}
	return lines
}

// with returns the connector's settings with a new history, and with further ones in the form key=value.
func (f *fixture) with(settings ...string) map[string]string {
	config := maps.Clone(f.config)
	config[historyFileKey] = filepath.Join(f.TempDir(), "history")
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		config[key] = value
	}
	return config
}

func (f *fixture) start(settings ...string) *connecttest.SourceRun {
	f.Helper()
	return connecttest.StartSource(f, Plugins()[0], f.with(settings...))
}

// startStreaming starts a connector, and waits for the end of its snapshot.
func (f *fixture) startStreaming(settings ...string) *connecttest.SourceRun {
	f.Helper()
	run := f.start(settings...)
	f.finishSnapshot(run)
	return run
}

func (f *fixture) finishSnapshot(run *connecttest.SourceRun) {
	f.Helper()
	for len(run.Offsets) == 0 || run.Offsets[0].Offset["snapshot"] != nil {
		batch, err := run.Poll()
		if err != nil {
			f.Fatal(err)
		}
		run.Commit(batch)
	}
}

// wantFailure polls until the connector fails, and checks the error.
func (f *fixture) wantFailure(run *connecttest.SourceRun, message string) {
	f.Helper()
	batch, err := run.Poll()
	for ; err == nil; batch, err = run.Poll() {
		run.Commit(batch)
	}
	f.wantError(err, message)
}

func (f *fixture) wantError(err error, message string) {
	f.Helper()
	if err == nil || !strings.Contains(err.Error(), message) {
		f.Fatalf("got the error %v, want one that contains %q", err, message)
	}
}

func (f *fixture) wantEvents(records []connect.Record, want ...string) {
	f.Helper()
	if diff := cmp.Diff(want, summarize(records)); diff != "" {
		f.Fatalf("the events differ (-want +got):\n%s", diff)
	}
}

func field(value any, path ...string) any {
	for _, name := range path {
		s, ok := value.(*connect.Struct)
		if !ok {
			return nil
		}
		value = s.Get(name)
	}
	return value
}

// summarize returns the parts of records that do not depend on when the connector ran.
func summarize(records []connect.Record) (lines []string) {
	for _, r := range records {
		var parts []string
		for _, name := range []string{"op", "before", "after", "transaction", "ddl", "status", "event_count"} {
			if value := field(r.Value.Value, name); value != nil {
				parts = append(parts, connecttest.Text(value))
			}
		}
		lines = append(lines, strings.Join(parts, " "))
	}
	return lines
}

// tombstone is the summary of a record without a value.
const tombstone = ""
