//go:build e2e

package postgres

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/dataserver"
)

const (
	noData, smallChunks = "snapshot.mode=no_data", "incremental.snapshot.chunk.size=3"
	fastSignals         = "signal.poll.interval.ms=10"
	tenItems            = itemsTable + "INSERT INTO items SELECT generate_series(1, 10), 'a';"
)

func TestIncrementalSnapshot(t *testing.T) {
	server := dataserver.StartPostgres(t)
	for name, test := range map[string]func(*fixture){
		"added_table": testAddedTable, "concurrent_writes": testConcurrentWrites, "created_table": testCreatedTable,
		"open_writer": testOpenWriter, "invisible_commit": testInvisibleCommit, "signal_table": testSignalTable,
		"requests": testRequests, "keys": testKeys, "large_values": testLargeValues,
		"hidden_keys": testHiddenKeys, "filtered_keys": testFilteredKeys,
		"crash_between_offsets": testCrashBetweenOffsets,
	} {
		t.Run(name, func(t *testing.T) { test(newFixture(t, server, tenItems)) })
	}
}

func (f *fixture) session() *pgconn.PgConn {
	conn := must.Get(pgconn.Connect(f.Context(), f.server.URL(f.name)))(f)
	f.Cleanup(func() { closeSession(conn) })
	return conn
}

func request(run *connecttest.SourceRun, action connect.SnapshotAction, tables ...string) {
	run.RequestSnapshot(connect.SnapshotRequest{Action: action, Tables: tables})
}

func (f *fixture) awaitActivity(run *connecttest.SourceRun, part string) {
	f.Helper()
	f.await(run, "the activity has "+part, func() bool { return strings.Contains(run.Activity(), part) })
}

func reads(run *connecttest.SourceRun) []connect.Record {
	return slices.DeleteFunc(slices.Clone(run.Records), func(r connect.Record) bool {
		value, ok := r.Value.Value.(*connect.Struct)
		return !ok || value.Get("op") != "r"
	})
}

func testAddedTable(f *fixture) {
	f.exec("CREATE TABLE first (id int PRIMARY KEY)")
	run := f.start("table.include.list=public.first")
	f.commitNext(run)
	run = f.replace(run, smallChunks)
	run.Restart()
	f.wantEvents(run.NextWithCrashes(10), events("r", "items", 1, 10)...)
	source := run.Records[0].Value.Value.(*connect.Struct).Get("source").(*connect.Struct)
	if marker := source.Get("snapshot"); marker != "incremental" {
		f.Errorf("source.snapshot is %v", marker)
	}
	run.Restart()
	f.exec("INSERT INTO first VALUES (1)")
	f.wantEvents(run.Next(1), "c first 1")
}

func testConcurrentWrites(f *fixture) {
	const rows = 300
	f.exec(fmt.Sprintf("INSERT INTO items SELECT generate_series(11, %d), 'a'", rows))
	run := f.start(noData, heartbeats, fastSignals, "incremental.snapshot.chunk.size=7", "max.batch.size=5")
	f.commitNext(run)
	var writers sync.WaitGroup
	var isDone atomic.Bool
	stop := func() {
		isDone.Store(true)
		writers.Wait()
	}
	defer stop()
	for writer := range 2 {
		conn := f.session()
		writers.Go(func() {
			for i := writer; i < 2000 && !isDone.Load(); i += 2 { // A deadlock or a duplicate key changes nothing.
				_ = conn.Exec(f.Context(), fmt.Sprintf(`UPDATE items SET v = '%d' WHERE id %% 150 = %d;
					DELETE FROM items WHERE id = %d; UPDATE items SET id = -id WHERE id = %d`,
					i, i*7%100, i*33%rows, i*51%rows)).Close()
			}
		})
	}
	request(run, connect.SnapshotStart, "public.items")
	for _, count := range []int{20, 50, 80} {
		f.await(run, "the snapshot advances", func() bool { return len(reads(run)) >= count })
		_, _ = run.Poll() // This batch is lost.
		run.Restart()
	}
	f.await(run, "the snapshot ends", func() bool { return run.Gauge("snapshot_pending_tables") == 0 })
	stop()
	f.awaitCopy(run, "items")
	read := slices.Sorted(slices.Values(summaries(reads(run))))
	if len(slices.Compact(slices.Clone(read))) != len(read) {
		f.Errorf("rows are read twice: %v", read)
	}
}

func testCreatedTable(f *fixture) {
	f.exec("CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY LIST (id)")
	f.exec("CREATE PUBLICATION dbz_publication FOR TABLE parts")
	all := f.start(heartbeats, "table.exclude.list=.*(hidden|part.*)", "publication.name=all", "slot.name=created_all")
	parts := f.start(heartbeats, "table.include.list=.*part.*")
	f.commitNext(parts) // The snapshot has locked the tables.
	f.exec("CREATE TABLE created (id serial PRIMARY KEY, v text DEFAULT 'a'); INSERT INTO created VALUES (1)")
	f.exec("CREATE TABLE part1 PARTITION OF parts FOR VALUES IN (1); INSERT INTO parts VALUES (1)")
	f.exec(`CREATE TABLE hidden (id int PRIMARY KEY); INSERT INTO hidden VALUES (2); ALTER TABLE hidden RENAME TO shown;
		CREATE TABLE part2 (id int PRIMARY KEY); INSERT INTO part2 VALUES (2);
		ALTER TABLE parts ATTACH PARTITION part2 FOR VALUES IN (2)`)
	f.awaitEvent(all, "r shown 2")
	f.wantEvents(reads(all), append(events("r", "items", 1, 10), "r shown 2")...)
	f.awaitEvent(parts, "r part2 2")
	f.wantEvents(reads(parts), "r part2 2")
}

// testOpenWriter changes a table before it is published, and commits afterwards. The stream lacks that change.
func testOpenWriter(f *fixture) {
	run := f.start("publication.autocreate.mode=no_tables", "snapshot.include.collection.list=.*more", heartbeats)
	f.exec("CREATE TABLE more (LIKE items INCLUDING ALL); INSERT INTO more TABLE items")
	writer := f.session()
	must.OK(f, writer.Exec(f.Context(), "BEGIN; UPDATE more SET v = 'late'").Close())
	f.exec("ALTER PUBLICATION dbz_publication ADD TABLE more, items; INSERT INTO items VALUES (11)")
	f.awaitActivity(run, "waits for transactions")
	f.awaitEvent(run, "c items 11")
	must.OK(f, writer.Exec(f.Context(), "COMMIT").Close())
	f.awaitCopy(run, "more")
	f.awaitAlert(run, "changes_missed", "")
}

// testInvisibleCommit has a commit that is streamed while it waits for a synchronous standby.
func testInvisibleCommit(f *fixture) {
	configure := func(statement string) {
		f.exec("ALTER SYSTEM " + statement)
		f.exec("SELECT pg_reload_conf()")
	}
	run := f.start(noData, heartbeats, fastSignals, smallChunks, "max.batch.size=1")
	f.exec("INSERT INTO items VALUES (11, 'a')")
	f.awaitEvent(run, "c items 11")
	request(run, connect.SnapshotStart, "public.items")
	f.awaitEvent(run, "r items 1")
	configure("SET synchronous_standby_names = 'missing'")
	var writer sync.WaitGroup
	release := func() {
		configure("RESET synchronous_standby_names")
		writer.Wait()
	}
	defer release()
	// The server applies the setting shortly after the reload.
	var isBlocked bool
	for attempt := 0; !isBlocked; attempt++ {
		conn := f.session()
		var hasEnded atomic.Bool
		writer.Go(func() {
			_ = conn.Exec(f.Context(), fmt.Sprintf("UPDATE items SET v = '%d' WHERE id = 10", attempt)).Close()
			hasEnded.Store(true)
		})
		must.Eventually(f, "the update has ended or waits", func() bool {
			isBlocked = len(f.exec("SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'")) > 0
			return isBlocked || hasEnded.Load()
		})
	}
	f.awaitActivity(run, "waits for transactions")
	release()
	f.awaitCopy(run, "items")
}

func testSignalTable(f *fixture) {
	settings := []string{noData, heartbeats, filtered, ownItems, "signal.data.collection=public.signals"}
	f.wantError(f.check(settings...), "CREATE TABLE public.signals")
	f.exec("CREATE TABLE signals (id text PRIMARY KEY, type text, data text)")
	run := f.start(settings...)
	signal := func(id, filter string) {
		f.exec(fmt.Sprintf(`INSERT INTO signals VALUES ('%s', 'execute-snapshot', $${"data-collections": [".*"],
			"additional-conditions": [{"data-collection": "public.items", "filter": %q}]}$$)`, id, filter))
	}
	signal("attack", "pg_drop_replication_slot('other') IS NULL")
	f.awaitAlert(run, "signal_rejected", "must not call")
	signal("typo", "idd > 8")
	f.awaitAlert(run, "snapshot_failed", `"idd" in the condition is not a column`)
	signal("valid", "id > 8 AND v <> 'it''s' AND now() > TIMESTAMP '2000-01-01' + INTERVAL '1' DAY")
	f.awaitEvent(run, "r items 10")
	run.Restart()
	f.exec("INSERT INTO items VALUES (11)")
	f.awaitEvent(run, "c items 11")
	f.wantEvents(reads(run), "r items 9", "r items 10")
	f.awaitAlert(run, "signal_rejected", "")
	f.awaitAlert(run, "snapshot_failed", "")
}

func testRequests(f *fixture) {
	run := f.start(noData, heartbeats, fastSignals, ownItems)
	f.commitNext(run)
	f.exec(strings.Replace(swapItems, "(2,", "(20,", 1))
	f.awaitAlert(run, "changes_missed", "moldau connectors snapshot test TABLE")
	request(run, connect.SnapshotPause)
	request(run, connect.SnapshotStart, "public.items")
	f.awaitActivity(run, "paused, with 1 table pending")
	f.awaitAlert(run, "changes_missed", "")
	run.Restart()
	f.commitNext(run)
	f.wantEvents(reads(run))
	request(run, connect.SnapshotResume)
	f.awaitCopy(run, "items")
}

func testKeys(f *fixture) {
	f.exec(`CREATE TABLE log AS SELECT 1 AS v; CREATE TABLE empty (v int);
		CREATE TABLE pairs (b int NOT NULL, a text NOT NULL, UNIQUE (a, b));
		INSERT INTO pairs SELECT b, a FROM generate_series(9, 10) b, unnest(ARRAY['it''s', '"x"']) a`)
	run := f.start(noData, heartbeats, fastSignals, smallChunks)
	request(run, connect.SnapshotStart, "public.(empty|log|pairs)")
	f.awaitEvent(run, "r pairs it's 10")
	f.wantEvents(reads(run), append(events("r", `pairs "x"`, 9, 10), events("r", "pairs it's", 9, 10)...)...)
	f.awaitAlert(run, "snapshot_failed", "rows of public.log cannot be read. The error for public.log is: it needs a")
	request(run, connect.SnapshotStop, "public.log")
	f.awaitAlert(run, "snapshot_failed", "")
}

func testHiddenKeys(f *fixture) {
	f.exec(`CREATE TABLE people (id int NOT NULL, v text NOT NULL UNIQUE);
		INSERT INTO people SELECT id, 'secret' || id FROM items`)
	run := f.start(noData, heartbeats, fastSignals, smallChunks, "column.mask.with.3.chars=.*[.]v",
		"message.key.columns=public.people:id")
	request(run, connect.SnapshotStart, "public.people")
	f.awaitWithoutOffset(run, "secret", func() bool { return run.Alert("snapshot_failed") != "" })
	f.exec("CREATE UNIQUE INDEX ON people (id)")
	request(run, connect.SnapshotStart, "public.people")
	f.awaitWithoutOffset(run, "secret", func() bool { return len(reads(run)) == 10 })
}

func testFilteredKeys(f *fixture) {
	f.exec(`CREATE TABLE names (id text PRIMARY KEY); INSERT INTO names VALUES ('a'), ('b'), ('c'), ('d'), ('secret');
		CREATE PUBLICATION dbz_publication FOR TABLE names WHERE (id < 's')`)
	run := f.start(noData, heartbeats, fastSignals, smallChunks, "table.include.list=public.names")
	request(run, connect.SnapshotStart, "public.names")
	f.awaitWithoutOffset(run, "secret", func() bool { return len(reads(run)) == 4 })
}

// awaitWithoutOffset waits for a condition, and fails if an offset contains a text in the meantime.
func (f *fixture) awaitWithoutOffset(run *connecttest.SourceRun, hidden string, isTrue func() bool) {
	f.Helper()
	f.await(run, "the snapshot ends or fails", func() bool {
		if offsets := fmt.Sprint(run.Offsets); strings.Contains(offsets, hidden) {
			f.Fatalf("the offsets disclose a value: %s", offsets)
		}
		return isTrue()
	})
}

func testLargeValues(f *fixture) {
	f.exec("UPDATE items SET v = repeat('x', 1 << 20)")
	run := f.start(noData, fastSignals)
	request(run, connect.SnapshotStart, "public.items")
	if first := run.Next(1); len(first) != 4 {
		f.Errorf("the first batch has %d rows of 1 MiB, want 4", len(first))
	}
	run.Next(10 - len(run.Records))
	f.wantEvents(run.Records, events("r", "items", 1, 10)...)
}
