//go:build e2e

package jdbc

import (
	"fmt"
	"math/big"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/test/harness/dataserver"
)

func sourceTests() map[string]func(*fixture) {
	return map[string]func(*fixture){
		"SourceSurvivesCrashes":        testSourceSurvivesCrashes,
		"SourceKeepsEqualTimestamps":   testSourceKeepsEqualTimestamps,
		"SourceContinuesJavaOffsets":   testSourceContinuesJavaOffsets,
		"SourceStreamsThroughFailures": testSourceStreamsThroughFailures,
		"SourceDividesTables":          testSourceDividesTables,
		"SourceReportsUnusableTables":  testSourceReportsUnusableTables,
		"SourceReadsTypes":             testSourceReadsTypes,
	}
}

func sourceOf(v vendor) connect.Plugin { return Plugins()[3+v] }

func (f *fixture) sourceSettings(mode string, pairs ...string) settings {
	return with(
		f.settings("mode", mode, "catalog.pattern", f.database, "topic.prefix", "db-", "poll.interval.ms", "10"),
		pairs...)
}

// createEvents creates a table with the IDs from 1 to 30. Three rows share each timestamp, and later IDs come first.
func (f *fixture) createEvents() {
	f.exec("CREATE TABLE events (id " + choose(f.db, "SERIAL", "INT AUTO_INCREMENT") + " PRIMARY KEY, changed " +
		choose(f.db, "TIMESTAMP", "DATETIME(6)") + " NOT NULL)")
	var rows []string
	for i := range 30 {
		rows = append(rows, fmt.Sprintf("('2020-01-01 00:00:00.00000%d')", 9-i/3))
	}
	f.exec("INSERT INTO events (changed) VALUES " + joinEach(rows, ",", func(s string) string { return s }))
}

func ids(records []connect.Record) (ids []int) {
	for _, r := range records {
		ids = append(ids, int(r.Value.Value.(*connect.Struct).Get("id").(int32)))
	}
	return ids
}

func (f *fixture) wantIDs(query string, got []int) {
	f.Helper()
	f.wantRows(query, mapEach(got, strconv.Itoa)...)
}

func testSourceSurvivesCrashes(f *fixture) {
	f.createEvents()
	run := connecttest.StartSource(f, sourceOf(confluent), f.sourceSettings("incrementing", "batch.max.rows", "4"))
	f.wantIDs("SELECT id FROM events ORDER BY id", ids(run.NextWithCrashes(30)))
	f.wantEqual("db-events", run.Records[0].Topic)

	run = connecttest.StartSource(f, sourceOf(aiven), f.sourceSettings("timestamp+incrementing", "batch.max.rows", "4",
		"query", "SELECT * FROM events -- all;", "incrementing.column.name", "id", "timestamp.column.name", "changed",
		"db.timezone", "Asia/Tokyo"))
	f.wantIDs("SELECT id FROM events ORDER BY changed, id", ids(run.NextWithCrashes(30)))
	f.exec(
		"UPDATE events SET changed = '2999-01-01' WHERE id = 6",
		"UPDATE events SET changed = '2021-01-01' WHERE id = 7",
	)
	f.wantEqual([]int{7}, ids(run.Next(1)))
	f.wantEqual([]connect.Offset{
		{
			Partition: map[string]any{"query": "query"},
			Offset: map[string]any{
				"incrementing":    int64(7),
				"timestamp":       int64(1609426800000),
				"timestamp_nanos": int64(0),
			},
		},
	}, run.Offsets)
}

func testSourceKeepsEqualTimestamps(f *fixture) {
	f.createEvents()
	run := connecttest.StartSource(f, sourceOf(confluent),
		f.sourceSettings("timestamp", "batch.max.rows", "4", "timestamp.columns.mapping", ".*events:[changed]"))
	for range 9 { // Each batch completes one timestamp, and starts the next one.
		run.Next(1)
		run.Restart()
	}
	run.Next(3)
	f.wantIDs("SELECT id FROM events ORDER BY id", slices.Compact(slices.Sorted(slices.Values(ids(run.Records)))))
}

func testSourceContinuesJavaOffsets(f *fixture) {
	f.createEvents()
	offset := map[string]any{"incrementing": 5, "timestamp": 1577836800000, "timestamp_nanos": 8000}
	for _, partition := range []map[string]any{
		{"protocol": "1", "table": choose(f.db, "public", f.database) + ".events"}, {"table": "events"},
	} {
		run := connecttest.StartSource(f, sourceOf(confluent),
			f.sourceSettings("timestamp+incrementing", "timestamp.column.name", "CHANGED"),
			connecttest.WithOffsets(connect.Offset{Partition: partition, Offset: offset}))
		f.wantEqual([]int{6, 1, 2, 3}, ids(run.Next(1)))
	}
}

func testSourceStreamsThroughFailures(f *fixture) {
	const rows, rowBytes = 900, 100_000
	f.createEvents()
	f.exec("CREATE TABLE numbers AS SELECT (a.id - 1) * 30 + b.id AS n FROM events a, events b",
		"ALTER TABLE numbers ADD PRIMARY KEY (n)")
	proxy := dataserver.StartProxy(f, f.addr)
	run := connecttest.StartSource(
		f,
		sourceOf(confluent),
		f.sourceSettings(
			"incrementing",
			urlSetting,
			f.url(proxy.Addr),
			"query",
			fmt.Sprintf("SELECT n, REPEAT('x', %d) AS text FROM numbers", rowBytes),
			"incrementing.column.name",
			"n",
		),
	)
	var got []string
	for batches := 1; len(got) < rows; batches++ {
		for _, r := range run.Next(1) {
			got = append(got, fmt.Sprint(r.Value.Value.(*connect.Struct).Get("n")))
		}
		run.Records = nil
		switch batches {
		case 1:
			var memory runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&memory)
			if memory.HeapAlloc > rows*rowBytes/3 {
				f.Errorf("the heap has %d bytes", memory.HeapAlloc)
			}
			proxy.Cut()
		case 6:
			f.restart()
		case 12:
			run.Restart()
		}
	}
	f.wantRows("SELECT n FROM numbers ORDER BY n", got...)
}

func testSourceDividesTables(f *fixture) {
	var runs []*connecttest.SourceRun
	for index := range 2 {
		runs = append(runs, connecttest.StartSource(f, sourceOf(confluent), f.sourceSettings("bulk",
			"table.blacklist", "t0", "table.poll.interval.ms", "10", "poll.interval.ms", "3600000"),
			connecttest.WithIndex(index, 2)))
	}
	if runs[0].Alert("no_tables") == "" {
		f.Error("the alert is not raised")
	}
	want := make([][]string, 2)
	for i := range 7 {
		f.exec(fmt.Sprintf("CREATE TABLE t%d AS SELECT 1 AS id", i))
		owner := 1
		if (&connect.Task{Count: 2}).Owns(fmt.Sprint(choose(f.db, "public", f.database), ".t", i)) {
			owner = 0
		}
		if i > 0 {
			want[owner] = append(want[owner], fmt.Sprint("db-t", i))
		}
	}
	for i, run := range runs {
		f.wantEqual(want[i], mapEach(run.Next(len(want[i])), func(r connect.Record) string { return r.Topic }))
	}
	f.wantEqual("", runs[0].Alert("no_tables"))
}

func testSourceReportsUnusableTables(f *fixture) {
	f.exec("CREATE TABLE t (id INT)")
	for column, want := range map[string]string{"": "no auto-increment", "x": "no column x", "id": "may be null"} {
		values := f.sourceSettings("incrementing", "incrementing.column.name", column)
		wantError(f.T, connecttest.NewSourceRun(f, sourceOf(confluent), values).Open(), want)
	}
	_, err := connecttest.StartSource(f, sourceOf(confluent), f.sourceSettings("bulk", "query", "SELECT x FROM t")).
		Poll()
	wantError(f.T, err, "cannot read the query")
}

func testSourceReadsTypes(f *fixture) {
	type column struct {
		sqlType, literal string
		want             any
	}
	decimal := func(unscaled int64) []byte { return connect.DecimalBytes(big.NewInt(unscaled)) }
	columns := append([]column{
		{"SMALLINT", "-1", int16(-1)},
		{"BIGINT", "9223372036854775807", int64(1<<63 - 1)},
		{"INT", "NULL", nil},
		{"DOUBLE PRECISION", "0.1", 0.1},
		{"TEXT", "''", ""},
		{"JSON", "'[1]'", "[1]"},
		{"DECIMAL(30,2)", "-1.5", decimal(-150)},
		{"DATE", "'1969-12-31'", int32(-1)},
		{"TIME(3)", "'08:00:01.5'", int32(23*3600_000 + 1500)},
	}, choose(f.db, []column{
		{"BOOLEAN", "true", true},
		{"REAL", "0.1", float32(0.1)},
		{"BYTEA", `'\x00ff'`, []byte{0, 255}},
		{"NUMERIC(4)", "12", int16(12)},
		{"NUMERIC(4,1)", "1.5", 1.5},
		{"NUMERIC(20,-2)", "1200", decimal(12)},
		{"NUMERIC", "0", decimal(0)},
		{"MONEY", "-1234.5", -1234.5},
		{"mood", "'ok'", "ok"},
		{"TIMESTAMP", "'1970-01-01 09:00:01.5'", int64(1500)},
		{"TIMESTAMPTZ", "'1970-01-01 01:00:02+01'", int64(2000)},
		{"TIMESTAMP", "'infinity'", int64(infinity)},
		{"TIMETZ", "'05:30:01+05:30'", int32(1000)},
		{"DATE", "'0001-12-31 BC'", int32(-719163)},
	}, []column{
		{"BOOLEAN", "true", int8(1)},
		{"FLOAT", "0.1", float32(0.1)},
		{"BLOB", "X'00ff'", []byte{0, 255}},
		{"BIT(3)", "5", int8(5)},
		{"INT UNSIGNED", "4294967295", int64(1<<32 - 1)},
		{"DECIMAL(4)", "12", decimal(12)},
		{
			"ENUM('ok')",
			"'ok'",
			"ok",
		},
		{"YEAR", "1971", int32(365)},
		{"DATETIME(6)", "'1970-01-01 09:00:01.5'", int64(1500)},
	})...)
	definitions, literals, want := "id INT NOT NULL", "1", []any{int32(1)}
	for i, c := range columns {
		definitions, literals = fmt.Sprintf("%s, c%d %s", definitions, i, c.sqlType), literals+", "+c.literal
		want = append(want, c.want)
	}
	f.exec(choose(f.db, "CREATE TYPE mood AS ENUM ('ok')", "DO 1"),
		"CREATE TABLE t ("+definitions+choose(f.db, ", skipped INT[])", ")"), "INSERT INTO t VALUES ("+literals+")")
	run := connecttest.StartSource(f, sourceOf(confluent),
		f.sourceSettings("bulk", "numeric.mapping", "best_fit", "db.timezone", "Asia/Tokyo"))
	records := run.Next(2)
	f.wantEqual(want, records[0].Value.Value.(*connect.Struct).Values)
	if alert := run.Alert("values_changed"); !strings.Contains(alert, choose(f.db, "column skipped", "column c10")) {
		f.Errorf("the alert is %q", alert)
	}
	schema := records[0].Value.Schema
	f.wantEqual([]any{"t", false, true, "30", true}, []any{
		schema.Name, schema.Fields[0].Schema.Optional, schema.Fields[1].Schema.Optional,
		schema.Fields[7].Schema.Parameter("connect.decimal.precision"), schema == records[1].Value.Schema,
	})
}
