//go:build e2e

package postgres

import (
	"encoding/json"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/dataserver"
)

func TestSlot(t *testing.T) {
	server := dataserver.StartPostgres(t)
	t.Run("dropped", func(t *testing.T) {
		f := newFixture(t, server, oneItem)
		run := f.start()
		run.Next(1)
		run.Crash()
		f.dropSlot()
		f.wantError(run.Open(), "the replication slot dropped does not exist")
		run = f.replace(run, "snapshot.mode=when_needed", "slot.drop.on.stop=true", "slot.failover=true")
		run.Restart()
		f.wantEvents(run.Next(1), "r items 1")
		if f.slot("failover") != "t" {
			t.Error("the slot is not a failover slot")
		}
		run.Crash()
		if f.slot("count(*)") != "0" {
			t.Error("slot.drop.on.stop has left the slot")
		}
	})
	t.Run("ahead_of_the_offset", func(t *testing.T) {
		f := newFixture(t, server, oneItem)
		run := f.start()
		run.Next(1)
		run.Crash()
		f.exec("INSERT INTO items VALUES (2)")
		f.slot("pg_replication_slot_advance(slot_name, pg_current_wal_lsn())")
		f.wantError(run.Open(), "is already at")
		run = f.replace(run, "offset.mismatch.strategy=trust_slot")
		run.Restart()
		f.exec("INSERT INTO items VALUES (3)")
		f.wantEvents(run.Next(1), "c items 3")
		run = f.replace(run) // The alert is stored with the offset.
		run.Restart()
		if alert := run.Alert("changes_missed"); !strings.Contains(alert, "public.items") {
			t.Errorf("got the alert %q after skipped changes", alert)
		}
	})
	t.Run("trusted_but_not_ahead", func(t *testing.T) {
		f := newFixture(t, server, oneItem)
		run := f.start("offset.mismatch.strategy=trust_slot")
		run.Next(1)
		f.exec("INSERT INTO items VALUES (2)")
		run.Next(1)
		run.Restart()
		if alert := run.Alert("changes_missed"); alert != "" {
			t.Errorf("got the alert %q", alert)
		}
	})
	t.Run("offset_of_another_server", func(t *testing.T) {
		f := newFixture(t, server, oneItem)
		run := f.start()
		run.Next(1)
		run.Offsets[0].Offset["lsn"] = int64(1 << 50)
		f.wantError(run.Open(), "This may be another server")
	})
	t.Run("in_use", func(t *testing.T) {
		f := newFixture(t, server, oneItem)
		first := f.start("snapshot.mode=no_data")
		defer first.Crash()
		f.wantError(
			f.replace(f.start("slot.name=other"), "slot.max.retries=0").Open(),
			"Give each connector its own slot.name",
		)
	})
	t.Run("other_plugin", func(t *testing.T) {
		f := newFixture(t, server, oneItem)
		f.exec("CREATE PUBLICATION dbz_publication FOR ALL TABLES")
		start := f.value(
			"SELECT lsn - '0/0' FROM pg_create_logical_replication_slot(current_database(), 'test_decoding')",
		)
		f.wantError(f.check(), "uses the plug-in test_decoding")
		// These are the steps on the reference page.
		f.exec("INSERT INTO items VALUES (2)")
		f.slot("pg_copy_logical_replication_slot(slot_name, 'copy', false, 'pgoutput')")
		offset := connect.Offset{
			Partition: map[string]any{"server": "shop"}, Offset: map[string]any{"lsn": json.Number(start)},
		}
		run := connecttest.StartSource(t, Plugins()[0], f.config("slot.name=copy"), connecttest.WithOffsets(offset))
		f.wantEvents(run.Next(1), "c items 2")
	})
	t.Run("retained_wal", func(t *testing.T) {
		f := newFixture(t, server, oneItem)
		run := f.start(alertSetting + "=1000000")
		f.exec("INSERT INTO items SELECT generate_series(2, 2000), repeat('x', 1000)")
		must.Eventually(f, "the alert is raised", func() bool {
			return strings.Contains(run.Alert("slot_retains_wal"), alertSetting)
		})
		if retained, lag := run.Gauge("slot_retained_bytes"), run.Gauge("slot_lag_bytes"); retained < 1e6 || lag < 9e5 {
			t.Errorf("the gauges are %v and %v, want at least 1 MB", retained, lag)
		}
		must.Eventually(f, "the alert is cleared", func() bool {
			f.exec("CHECKPOINT") // The slot releases WAL only up to the start of a checkpoint.
			f.commitNext(run)
			return run.Alert("slot_retains_wal") == ""
		})
	})
}

func TestInvalidatedSlot(t *testing.T) {
	f := newFixture(
		t, dataserver.StartPostgres(t, "max_slot_wal_keep_size=1MB"), itemsTable+"INSERT INTO items VALUES (1)",
	)
	run := f.start()
	run.Next(1)
	must.Eventually(f, "the alert says that the slot is lost", func() bool {
		f.exec("UPDATE items SET v = 'x'; SELECT pg_switch_wal(); CHECKPOINT")
		return strings.Contains(run.Alert("slot_retains_wal"), "has invalidated")
	})
	f.wantError(run.Open(), "has been invalidated")
	run = f.replace(run, "snapshot.mode=when_needed")
	run.Restart()
	f.exec("DELETE FROM items")
	f.wantEvents(run.Next(3), "r items 1", "d items 1", "- items 1")
}
