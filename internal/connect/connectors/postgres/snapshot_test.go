//go:build e2e

package postgres

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/dataserver"
)

func TestSnapshot(t *testing.T) {
	server := dataserver.StartPostgres(t)
	const threeItems = itemsTable + "INSERT INTO items SELECT generate_series(1, 3);"
	t.Run("continues_at_the_table_and_key", func(t *testing.T) {
		f := newFixture(t, server, itemsTable+`INSERT INTO items SELECT generate_series(12, 1, -1);
			CREATE TABLE pairs (b int, a text, PRIMARY KEY (a, b));
			INSERT INTO pairs SELECT b, a FROM generate_series(9, 11) b, unnest(ARRAY['it''s', '"x"']) a`)
		run := f.start("max.batch.size=2")
		f.wantEvents(run.NextWithCrashes(18), slices.Concat(events("r", "items", 1, 12),
			events("r", `pairs "x"`, 9, 11), events("r", "pairs it's", 9, 11))...)
		run.Restart()
		f.exec("INSERT INTO items VALUES (13)")
		f.wantEvents(run.Next(1), "c items 13")
	})
	t.Run("converges_with_changes_between_crashes", func(t *testing.T) {
		f := newFixture(t, server, itemsTable+`INSERT INTO items SELECT generate_series(1, 40), 'first';
			CREATE TABLE later (LIKE items INCLUDING ALL); INSERT INTO later TABLE items`)
		run := f.start("max.batch.size=7")
		for round := 1; len(run.Offsets) == 0 || run.Offsets[0].Offset["snapshot_completed"] == false; round++ {
			f.commitNext(run)
			if activity := run.Activity(); round == 1 && !strings.Contains(activity, "table 1 of 2") {
				t.Errorf("the activity is %q, want the progress", activity)
			}
			for _, table := range []string{"items", "later"} {
				f.exec(
					fmt.Sprintf(
						`UPDATE %s SET v = 'round %d' WHERE id %% 5 = %[2]d %% 5;
					DELETE FROM %[1]s WHERE id = %[2]d * 3;
					UPDATE %[1]s SET id = -id WHERE id = 41 - %[2]d; INSERT INTO %[1]s VALUES (100 + %[2]d, 'new')`,
						table,
						round,
					),
				)
			}
			run.Restart()
		}
		f.exec("INSERT INTO items VALUES (0)")
		must.Eventually(f, "the stream has caught up", func() bool {
			return slices.Contains(summaries(run.Next(1)), "c items 0")
		})
		f.wantCopy(run.Records, "items")
		f.wantCopy(run.Records, "later")
	})
	t.Run("does_not_block_the_creation_of_other_slots", func(t *testing.T) {
		f := newFixture(t, server, threeItems)
		f.start("max.batch.size=1").Next(1)
		f.exec("SET statement_timeout = '30s'; SELECT pg_create_logical_replication_slot('other', 'pgoutput', true)")
	})
	t.Run("table_without_a_key_is_repeated", func(t *testing.T) {
		f := newFixture(t, server, threeItems+"CREATE TABLE log AS SELECT generate_series(1, 3)")
		run := f.start("max.batch.size=2")
		f.wantEvents(run.Next(4), "r items 1", "r items 2", "r items 3", "r log")
		run.Restart()
		f.wantEvents(run.Next(3), "r log", "r log", "r log")
	})
	t.Run("starts_over_if_an_earlier_table_is_added", func(t *testing.T) {
		f := newFixture(t, server, threeItems)
		run := f.start("max.batch.size=2")
		run.Next(2)
		run.Crash()
		f.exec("CREATE TABLE early (id int PRIMARY KEY); INSERT INTO early VALUES (1)")
		run.Restart()
		f.wantEvents(run.Next(4), "r early 1", "r items 1", "r items 2", "r items 3")
	})
	t.Run("starts_over_if_the_order_of_the_key_changes", func(t *testing.T) {
		f := newFixture(t, server, itemsTable+"INSERT INTO items SELECT generate_series(8, 11)")
		run := f.start("max.batch.size=1")
		run.Next(1)
		run.Crash()
		f.exec("ALTER TABLE items ALTER id TYPE text")
		run.Restart()
		f.wantEvents(run.Next(1), "r items 10")
	})
	t.Run("key_operators_outside_the_search_path", func(t *testing.T) {
		f := newFixture(t, server, `CREATE SCHEMA extensions; CREATE EXTENSION citext SCHEMA extensions;
			CREATE TABLE items (id extensions.citext COLLATE "C" PRIMARY KEY, v text);
			INSERT INTO items VALUES ('a'), ('B'), ('c')`)
		run := f.start("max.batch.size=1")
		run.Next(1)
		run.Restart()
		for run.Offsets[0].Offset["snapshot_completed"] == false {
			f.commitNext(run)
		}
		f.wantCopy(run.Records, "items")
	})
	t.Run("crash_before_the_first_offset", func(t *testing.T) {
		f := newFixture(t, server, itemsTable)
		run := f.start()
		f.exec("INSERT INTO items VALUES (1)")
		run.Restart()
		f.exec("INSERT INTO items VALUES (2)")
		f.wantEvents(run.Next(2), "r items 1", "c items 2")
	})
	t.Run("always", func(t *testing.T) {
		f := newFixture(t, server, threeItems)
		run := f.start("snapshot.mode=always", "snapshot.locking.mode=shared")
		run.Next(3)
		run.Restart()
		f.wantEvents(run.Next(3), events("r", "items", 1, 3)...)
	})
	t.Run("initial_only_and_dry_run_leave_no_trace", func(t *testing.T) {
		f := newFixture(t, server, threeItems)
		f.wantEvents(f.start("snapshot.mode=initial_only", "max.batch.size=1").NextWithCrashes(3),
			events("r", "items", 1, 3)...)
		dry := connecttest.StartSource(t, Plugins()[0], f.config("snapshot.mode=no_data"), connecttest.WithDryRun())
		f.wantEvents(dry.Next(3), events("r", "items", 1, 3)...)
		if f.slot("count(*)") != "0" || f.value("SELECT count(*) FROM pg_publication") != "0" {
			t.Error("a slot or a publication has been created")
		}
	})
}
