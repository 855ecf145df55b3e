//go:build e2e

package postgres

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/test/harness/dataserver"
)

// TestChangesWithoutEvents runs statements while the connector is stopped, and checks whether the table then gets a
// snapshot and an alert. The quick tier runs only a few of the cases.
func TestChangesWithoutEvents(t *testing.T) {
	const (
		alter, publication = "ALTER TABLE items ", "ALTER PUBLICATION dbz_publication "
		update             = ";UPDATE items SET v = '2';"
		fixedSize          = "CREATE TABLE items (id int PRIMARY KEY, v char(1)); INSERT INTO items VALUES (1, '1')"
		withEnum           = oneItem + "CREATE TYPE color AS ENUM ('red');" + alter + "ADD c color DEFAULT 'red'"
		viaRoot            = "publish.via.partition.root=true"
		part               = "CREATE TABLE part (LIKE items);"
		attach, detach     = alter + "ATTACH PARTITION part FOR VALUES FROM (5) TO (9)", alter + "DETACH PARTITION rest"
		uniqueKey          = "CREATE TABLE items (id int NOT NULL UNIQUE, v text); INSERT INTO items VALUES (1, 'a')"
		noKey              = "CREATE TABLE items (id int, v text); INSERT INTO items VALUES (1, 'a')"
		newPart            = "CREATE TABLE part PARTITION OF items FOR VALUES FROM (5) TO (9);" +
			"INSERT INTO items VALUES (5);"
		filled   = alter + "ADD a int; UPDATE items SET a = 1;"
		unlogged = alter + "SET UNLOGGED" + update + alter + "SET LOGGED"
	)
	quick := []string{
		"outbox", "maintenance", "converted_key", "filled_and_renamed", "brief_partition", "unlogged_and_added",
	}
	plugin := Plugins()[0] // A worker also passes its own settings to it.
	plugin.Settings = append(plugin.Settings, []connect.Setting{{Name: "transforms"}, {Name: "transforms.*"}}...)
	server := dataserver.StartPostgres(t)
	for name, test := range map[string]struct{ schema, setting, statements, want string }{
		"stable_default":   {"", "", alter + "ADD at timestamptz DEFAULT now()", "snapshot"},
		"volatile_default": {"", "", alter + "ADD n float8 DEFAULT random()", "snapshot"},
		"vacuumed_default": {"", "", alter + "ADD n int DEFAULT 1;CLUSTER items USING items_pkey", "snapshot"},
		"excluded_default": {"", "column.exclude.list=.*[.]n", alter + "ADD n int DEFAULT 1", ""},
		"without_rows":     {"", "moldau.snapshot.added.tables=false", alter + "ADD n int DEFAULT 1", "alert"},
		"no_default":       {"", "", alter + "ADD n int;" + alter + "ALTER n SET DEFAULT 1", ""},
		"renamed_column":   {"", "", alter + "RENAME v TO w", "snapshot"},
		"converted":        {"", "", alter + "ALTER v TYPE varchar(9) USING v || 'x'", "snapshot"},
		"converted_key":    {"", "", alter + "ALTER id TYPE bigint USING id + 7", "snapshot alert"},
		"maintenance": {"", "", "CLUSTER items USING items_pkey; GRANT SELECT ON items TO PUBLIC;" + alter +
			"OWNER TO pg_monitor; GRANT USAGE ON SCHEMA public TO pg_monitor; REINDEX TABLE items", ""},
		"renamed_label":       {withEnum, "", "ALTER TYPE color RENAME VALUE 'red' TO 'pink'", "snapshot"},
		"added_label":         {withEnum, "", "ALTER TYPE color ADD VALUE 'blue' BEFORE 'red'", ""},
		"truncated":           {fixedSize, "", "TRUNCATE items; INSERT INTO items VALUES (1, '1')", ""},
		"unlogged":            {"", "", unlogged, "snapshot alert"},
		"unlogged_fixed_size": {fixedSize, "", unlogged, "snapshot alert"},
		"unlogged_and_added":  {"", "", unlogged + ";" + alter + "ADD n int, ADD m int DEFAULT 1", "snapshot alert"},
		"dropped_and_unlogged": {
			oneItem + alter + "ADD n int", "", alter + "DROP n;" + unlogged, "snapshot alert",
		},
		"identity_column": {"", "", alter + "ADD n int GENERATED ALWAYS AS IDENTITY", "snapshot"},
		"checked_domain":  {"", "", "CREATE DOMAIN d int CHECK (VALUE > 0);" + alter + "ADD n d", "snapshot"},
		"other_name": {
			"", ownItems, alter + "RENAME TO other; UPDATE other SET v = '2'; ALTER TABLE other RENAME TO items",
			"snapshot alert",
		},
		"other_schema": {
			oneItem + "CREATE SCHEMA s; CREATE PUBLICATION dbz_publication FOR TABLES IN SCHEMA public", "",
			alter + "SET SCHEMA s; UPDATE s.items SET v = '2'; ALTER TABLE s.items SET SCHEMA public", "snapshot alert",
		},
		"other_options": {"", "", publication + "SET (publish = 'insert')" + update + publication +
			"SET (publish = 'insert, update, delete, truncate')", "snapshot alert"},
		"attached":        {partitionedItems, viaRoot, part + "INSERT INTO part VALUES (5);" + attach, "snapshot"},
		"attached_empty":  {partitionedItems, viaRoot, part + attach, ""},
		"new_partition":   {partitionedItems, viaRoot, newPart, ""},
		"brief_partition": {partitionedItems, viaRoot, newPart + "DROP TABLE part", "alert"},
		"detached":        {partitionedItems, viaRoot, detach, "alert"},
		"attached_again": {
			partitionedItems, viaRoot, detach + ";" + alter + "ATTACH PARTITION rest DEFAULT", "snapshot alert",
		},
		"partition_default": {partitionedItems, viaRoot, alter + "ADD n int DEFAULT 1", "snapshot"},

		"outbox":      {"", "transforms=a transforms.a.type=EventRouter", alter + "ADD n int DEFAULT 1", "alert"},
		"no_key":      {noKey, "", alter + "ADD n int DEFAULT 1", "alert"},
		"first_key":   {noKey, "", alter + "ADD n serial PRIMARY KEY", "alert"},
		"renamed_key": {"", "", alter + "RENAME id TO code", "snapshot alert"},
		"unique_key":  {uniqueKey, "", alter + "ALTER id TYPE bigint USING id + 7", "snapshot alert"},
		"shifted_key": {"", filtered, alter + "ALTER id TYPE int USING id + 7", "snapshot alert"},
		"custom_key": {
			"", "message.key.columns=public.items:v", alter + "ALTER v TYPE char(2) USING v || 'x'", "snapshot alert",
		},
		"filled_and_renamed": {"", "", filled + alter + "RENAME a TO b", "snapshot"},
		"filled_and_dropped": {"", "", filled + alter + "DROP a", ""},
		"new_options": {"", "", publication + "SET (publish = 'insert')" + update + publication +
			"SET (publish = 'insert, update, delete')", "alert"},
		"own_options": {
			oneItem + "CREATE PUBLICATION dbz_publication FOR TABLE items", filtered + " " + viaRoot,
			"CREATE TABLE more (id int PRIMARY KEY) PARTITION BY RANGE (id)", "",
		},
	} {
		if !testtier.IsFull() && !slices.Contains(quick, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, server, cmp.Or(test.schema, oneItem))
			config := f.config(append(strings.Fields(test.setting), heartbeats, fastSignals)...)
			run := connecttest.StartSource(t, plugin, config)
			run.Next(1)
			run.Crash()
			f.exec(test.statements)
			run.Restart()
			f.awaitSnapshots(run)
			if got := effects(run); got != test.want {
				t.Errorf("got %q, want %q. The events are %q", got, test.want, summaries(reads(run)))
			}
		})
	}
}

// awaitSnapshots waits until the stream has reached the present, and no snapshot is pending.
func (f *fixture) awaitSnapshots(run *connecttest.SourceRun) {
	f.Helper()
	f.exec("SELECT pg_logical_emit_message(true, 'end', '')")
	f.awaitEvent(run, "m shop.message end")
	f.await(run, "no snapshot is pending", func() bool { return run.Gauge("snapshot_pending_tables") == 0 })
}

func effects(run *connecttest.SourceRun) string {
	var words []string
	if slices.ContainsFunc(reads(run)[1:], func(r connect.Record) bool { return r.Topic == "shop.public.items" }) {
		words = append(words, "snapshot")
	}
	if strings.Contains(run.Alert("changes_missed"), "public.items") {
		words = append(words, "alert")
	}
	return strings.Join(words, " ")
}

func testDefaultWhileRunning(f *fixture) {
	f.exec("ALTER TABLE items DROP v")
	run := f.start(heartbeats)
	run.Next(1)
	f.exec("ALTER TABLE items ADD v text DEFAULT now()")
	f.awaitCopy(run, "items")
}

// testCrashBetweenOffsets stores the progress of a snapshot without the position of the stream. The stream then repeats
// an update that is older than the rewrite.
func testCrashBetweenOffsets(f *fixture) {
	run := f.start(heartbeats, "lsn.flush.mode=manual")
	f.awaitCopy(run, "items")
	run.Crash()
	position := run.Offsets[0]
	f.exec("UPDATE items SET v = 'b'; ALTER TABLE items ALTER v TYPE varchar(9) USING v || 'x'")
	run.Restart()
	f.awaitCopy(run, "items")
	run.Restart()
	if pending := run.Gauge("snapshot_pending_tables"); pending != 0 {
		f.Errorf("%v tables are read again, although all offsets were stored", pending)
	}
	run.Offsets[0], run.Records = position, nil
	run.Restart()
	f.awaitEvent(run, "u items 1")
	f.awaitCopy(run, "items")
}

func testColumnRenamedInNewTable(f *fixture) {
	run := f.start(heartbeats)
	run.Next(1)
	f.exec("CREATE TABLE more (id int PRIMARY KEY, a int); INSERT INTO more VALUES (7); ALTER TABLE more RENAME a TO b")
	f.awaitEvent(run, "r more 7")
}

func testAddedColumnSetting(f *fixture) {
	run := f.start("column.exclude.list=.*[.]v")
	run.Next(1)
	run = f.replace(run, heartbeats)
	run.Restart()
	f.awaitCopy(run, "items")
}

func testAlwaysFollowsThePause(f *fixture) {
	f.exec("CREATE TABLE log (v int); CREATE TABLE more AS SELECT 1")
	const always = "snapshot.mode=always"
	run := f.start(always, "table.exclude.list=.*more")
	run.Next(1)
	run = f.replace(run, always, "max.batch.size=1")
	f.exec("UPDATE items SET v = 'b'; INSERT INTO log VALUES (1)")
	f.exec("ALTER TABLE items ALTER v TYPE varchar(9) USING v || 'x'")
	run.Restart()
	f.wantEvents(run.Next(1), "u items 1")
	run.Restart()
	f.exec("INSERT INTO log VALUES (2)")
	f.wantEvents(run.Next(5), "c log", "r items 1", "r log", "r more", "c log")
	f.wantCopy(run.Records, "items")
	if pending := run.Gauge("snapshot_pending_tables"); pending != 0 {
		f.Errorf("%v tables are read again", pending)
	}
}

func testSlotAdvancedDuringSnapshot(f *fixture) {
	run := f.start()
	f.exec("INSERT INTO items VALUES (2)")
	f.slot("pg_replication_slot_advance(slot_name, pg_current_wal_lsn())")
	run.Next(1)
	f.exec("INSERT INTO items VALUES (3)")
	_, err := run.Poll()
	f.wantError(err, "another client has advanced")
	f.wantError(run.Open(), "is already at")
}

// repeat runs a statement again and again, until the returned function is called.
func (f *fixture) repeat(statement string) (stop func()) {
	conn, done := f.session(), make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for pause.For(f.Context(), 20*time.Millisecond) == nil {
			select {
			case <-done:
				return
			default:
				_ = conn.Exec(f.Context(), statement).Close()
			}
		}
	})
	return func() {
		close(done)
		running.Wait()
	}
}

func TestSnapshotWaitsForDurableAndOpenWrites(t *testing.T) {
	testtier.RequireFull(t)
	server := dataserver.StartPostgres(t, "wal_writer_delay=10s")
	t.Run("asynchronous_commit", func(t *testing.T) {
		f := newFixture(t, server, oneItem)
		run := f.start(noData, fastSignals)
		// This session flushes the WAL only if the task waits for that.
		defer f.repeat(`SELECT pg_logical_emit_message(true, '', '') FROM pg_stat_activity
			WHERE query LIKE '%wal_writer_delay%' AND pid <> pg_backend_pid()`)()
		end := f.value(`SET synchronous_commit = off; BEGIN; UPDATE items SET v = 'b'; COMMIT;
			SELECT pg_current_wal_insert_lsn()`)
		request(run, connect.SnapshotStart, "public.items")
		f.awaitEvent(run, "r items 1")
		if f.value(fmt.Sprintf("SELECT pg_current_wal_flush_lsn() >= '%s'", end)) != "t" {
			t.Error("the snapshot has a row that a crash of the server would lose")
		}
	})
	t.Run("standby", func(t *testing.T) {
		primary := newFixture(t, server, oneItem+"CREATE PUBLICATION dbz_publication")
		f := &fixture{t, server.StartStandby(t), primary.name}
		stop := primary.repeat("SELECT pg_log_standby_snapshot(), pg_logical_emit_message(true, '', '')")
		run := f.start(heartbeats) // Creating a slot waits for such a record.
		stop()
		run.Next(1)
		// The writer has the highest transaction ID, so that no view lists it.
		owner, writer := primary.session(), primary.session()
		must.OK(t, owner.Exec(t.Context(), "BEGIN; ALTER PUBLICATION dbz_publication ADD TABLE items").Close())
		must.OK(t, writer.Exec(t.Context(), "BEGIN; UPDATE items SET v = 'late'").Close())
		must.OK(t, owner.Exec(t.Context(), "COMMIT").Close())
		f.awaitActivity(run, "waits for transactions")
		must.OK(t, writer.Exec(t.Context(), "COMMIT").Close())
		f.await(run, "the late value arrives", func() bool { return replay(run.Records, "items")["1"] == "late" })
	})
}
