//go:build e2e

package postgres

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/dataserver"
)

// fixture is a database of its own, whose name is also that of its slot.
type fixture struct {
	testing.TB
	server *dataserver.Postgres
	name   string
}

func newFixture(t testing.TB, server *dataserver.Postgres, schema string) *fixture {
	t.Helper()
	name := strings.ToLower(t.Name()[strings.LastIndex(t.Name(), "/")+1:])
	f := &fixture{t, server, name[:min(len(name), 63)]}
	server.Exec(t, "postgres", "CREATE DATABASE "+f.name)
	f.exec(schema)
	return f
}

const itemsTable = "CREATE TABLE items (id int PRIMARY KEY, v text);"

func (f *fixture) exec(sql string) [][]string {
	f.Helper()
	return f.server.Exec(f, f.name, sql)
}

func (f *fixture) value(sql string) string {
	f.Helper()
	return f.exec(sql)[0][0]
}

func (f *fixture) slot(expression string) string {
	f.Helper()
	return f.value("SELECT " + expression + " FROM pg_replication_slots WHERE slot_name = '" + f.name + "'")
}

// config returns a configuration with further settings of the form name=value.
func (f *fixture) config(settings ...string) map[string]string {
	config := map[string]string{
		"database.hostname": f.server.Host, "database.port": f.server.Port, "database.user": "postgres",
		"database.password": dataserver.PostgresPassword, "database.dbname": f.name, "slot.name": f.name,
		"topic.prefix": "shop", "status.update.interval.ms": "50",
	}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		config[name] = value
	}
	return config
}

func (f *fixture) start(settings ...string) *connecttest.SourceRun {
	f.Helper()
	return connecttest.StartSource(f, Plugins()[0], f.config(settings...))
}

// replace stops a run, and returns one with its offsets and other settings. The new run has not been opened.
func (f *fixture) replace(run *connecttest.SourceRun, settings ...string) *connecttest.SourceRun {
	run.Crash()
	return connecttest.NewSourceRun(f, Plugins()[0], f.config(settings...), connecttest.WithOffsets(run.Offsets...))
}

// proxy returns a proxy for the server, and the setting that selects it.
func (f *fixture) proxy() (*dataserver.Proxy, string) {
	proxy := dataserver.StartProxy(f, f.server.Addr)
	_, port, _ := net.SplitHostPort(proxy.Addr)
	return proxy, "database.port=" + port
}

func (f *fixture) check(settings ...string) error {
	f.Helper()
	source, err := newSource(connecttest.Config(f, Plugins()[0], f.config(settings...)))
	if err != nil {
		return err
	}
	return source.(connect.Checker).Check(f.Context())
}

// commitNext commits the next batch, which may have no records.
func (f *fixture) commitNext(run *connecttest.SourceRun) {
	f.Helper()
	batch, err := run.Poll()
	if err != nil {
		f.Fatal(err)
	}
	run.Commit(batch)
}

func (f *fixture) dropSlot() {
	f.Helper()
	must.Eventually(f, "the slot is free", func() bool { return f.slot("active") == "f" })
	f.exec("SELECT pg_drop_replication_slot('" + f.name + "')")
}

func (f *fixture) wantError(err error, part string) {
	f.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		f.Errorf("got the error %v, want one that contains %q", err, part)
	}
}

// wantEvents compares records with summaries such as "c items 7".
func (f *fixture) wantEvents(records []connect.Record, want ...string) {
	f.Helper()
	if diff := cmp.Diff(want, summaries(records)); diff != "" {
		f.Errorf("unexpected events (-want +got):\n%s", diff)
	}
}

func summaries(records []connect.Record) (texts []string) {
	for _, r := range records {
		operation, key := any("-"), ""
		if value, ok := r.Value.Value.(*connect.Struct); ok && value.Get("op") != nil {
			operation = value.Get("op")
		}
		if fields, ok := r.Key.Value.(*connect.Struct); ok {
			key = fmt.Sprintln(fields.Values...)
		}
		texts = append(
			texts, strings.TrimSpace(fmt.Sprintln(operation, strings.TrimPrefix(r.Topic, "shop.public."), key)),
		)
	}
	return texts
}

func events(operation, table string, first, last int) (texts []string) {
	for id := first; id <= last; id++ {
		texts = append(texts, fmt.Sprint(operation, " ", table, " ", id))
	}
	return texts
}

func after(r connect.Record) *connect.Struct {
	row, _ := r.Value.Value.(*connect.Struct).Get("after").(*connect.Struct)
	return row
}

// wantCopy applies the records of a table with the columns id and v, and compares the result with the table.
func (f *fixture) wantCopy(records []connect.Record, table string) {
	f.Helper()
	if diff := cmp.Diff(f.rows(table), replay(records, table)); diff != "" {
		f.Errorf("the events do not add up to the table %s (-want +got):\n%s", table, diff)
	}
}

func (f *fixture) rows(table string) map[string]string {
	rows := map[string]string{}
	for _, row := range f.exec("SELECT id, v FROM " + table) {
		rows[row[0]] = row[1]
	}
	return rows
}

func replay(records []connect.Record, table string) map[string]string {
	got := map[string]string{}
	for _, r := range records {
		if r.Topic == "shop.public."+table && r.Value.Value != nil {
			got[fmt.Sprint(r.Key.Value.(*connect.Struct).Get("id"))] = "deleted"
			if row := after(r); row != nil {
				got[fmt.Sprint(row.Get("id"))], _ = row.Get("v").(string)
			}
		}
	}
	maps.DeleteFunc(got, func(_, v string) bool { return v == "deleted" })
	return got
}

// heartbeats keeps Poll from blocking while a test waits for something other than a record.
const heartbeats = "heartbeat.interval.ms=20"

// await commits batches until a condition holds.
func (f *fixture) await(run *connecttest.SourceRun, description string, isTrue func() bool) {
	f.Helper()
	for deadline := time.Now().Add(must.Timeout); !isTrue(); f.commitNext(run) {
		if time.Now().After(deadline) {
			f.Fatalf("wait for %q: timed out. The activity is %q, and snapshot_failed %q", description, run.Activity(),
				run.Alert("snapshot_failed"))
		}
	}
}

// awaitAlert waits until an alert contains a text, or is cleared if the text is empty.
func (f *fixture) awaitAlert(run *connecttest.SourceRun, name, part string) {
	f.Helper()
	f.await(run, name+" has "+part, func() bool {
		alert := run.Alert(name)
		return strings.Contains(alert, part) && (alert == "") == (part == "")
	})
}

func (f *fixture) awaitEvent(run *connecttest.SourceRun, event string) {
	f.Helper()
	f.await(run, event, func() bool { return slices.Contains(summaries(run.Records), event) })
}

func (f *fixture) awaitCopy(run *connecttest.SourceRun, table string) {
	f.Helper()
	want := f.rows(table)
	f.await(run, "the events add up to "+table, func() bool { return maps.Equal(want, replay(run.Records, table)) })
}
