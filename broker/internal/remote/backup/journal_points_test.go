package backup

import (
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestUnusedObjectIsKeptUntilALaterOwnPointIsComplete(t *testing.T) {
	withFixture(t, func(f *fixture) {
		isKept := func(key string) bool {
			return must.Get(f.KeptObjects(f.ctx))(f.t)(objstore.Object{Key: key}, record.ObjectID{})
		}
		equal(f.t, "no point", isKept("a"), true)
		f.putPoint("own", part{})
		equal(f.t, "first point", isKept("a"), false)
		running := f.putPoint("own", part{})
		f.store.Remove(pointPrefix + running.ID + "/manifest.json")
		f.store.Remove(pointPrefix + running.ID + "/completed")
		equal(f.t, "during a backup", isKept("b"), true)
		must.OK(f.t, f.opts.Catalog.Complete(f.ctx, running))
		equal(f.t, "after that backup", isKept("b"), true)
		f.putPoint("other", part{})
		equal(f.t, "point of another cluster", isKept("b"), true)
		f.putPoint("own", part{})
		equal(f.t, "later point", isKept("b"), false)
		equal(f.t, "forgotten object", isKept("a"), true)
		f.failStore(memstore.List)
		_, err := f.KeptObjects(f.ctx)
		checkError(f.t, "failed listing", err, "list the restore points")
		f.configure(func(c *config.Broker) { c.Backup.Interval = 0 })
		equal(f.t, "no periodic backups", isKept("a"), false)
	})
}

func TestCleanupDeletesTheJournalBeforeTheNewestPoint(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var seen sightings
		f.putEntries("own", entryOf("t", 0, 0, "r"))
		must.OK(f.t, f.cleanUpJournal(f.ctx, &seen))
		f.putPoint("own", part{})
		f.putEntries("own", entryOf("t", 0, 1, "r"))
		f.failEachOperation(func() error { return f.cleanUpJournal(f.ctx, &seen) })
		equal(f.t, "journal", f.takeJournal(), "t 1-2, unrelated 0-0")
	})
}

func TestCleanupResumesAndWarnsOncePerOutage(t *testing.T) {
	withFixture(t, func(f *fixture) {
		interval := defaultSettings().Store.Diskless.CleanupInterval
		f.putEntries("own", entryOf("t", 0, 0, "r"))
		obstacles["read-only"](f)
		f.background(f.runJournalCleanup)
		time.Sleep(interval + 1)
		f.configure(func(*config.Broker) {})
		time.Sleep(interval)
		equal(f.t, "warnings without a failure", f.logs.Count("Cannot delete"), 0)
		f.putPoint("own", part{})
		f.failStore(memstore.Delete)
		time.Sleep(3 * interval)
		f.failStore()
		time.Sleep(interval)
		equal(f.t, "warnings", f.logs.Count("Cannot delete"), 1)
		equal(f.t, "journal", f.takeJournal(), "")
	})
}

func TestDelayOfRequestedPointsDoublesWithEachRecentPoint(t *testing.T) {
	withFixture(t, func(f *fixture) {
		starts := func(idle time.Duration, newestID string) bool {
			f.running = nil
			f.lastEnded = time.Now().Add(-idle)
			must.Get(f.RequestPoint(f.ctx, newestID))(f.t)
			return f.running != nil
		}
		checkDelay := func(what string, intervals time.Duration, newestID string) {
			equal(f.t, what+": too early", starts(intervals*f.journalInterval()-1, newestID), false)
			equal(f.t, what+": in time", starts(intervals*f.journalInterval(), newestID), true)
		}
		checkDelay("no point", 1, "")
		_, err := f.RequestPoint(f.ctx, "")
		checkError(f.t, "running backup", err, "")
		f.putPoint("own", part{})
		id := f.putPoint("own", part{}).ID
		equal(f.t, "caller lacks the newest point", starts(time.Hour, ""), false)
		checkDelay("two points", 4, id)
		time.Sleep(time.Hour)
		checkDelay("an hour later", 1, id)
		f.lastFailure = &storetag.BackupFailure{}
		checkDelay("failed backup", 32, id)
	})
}

func TestLeaderRequestsAPointThatItsJournalContinues(t *testing.T) {
	withFixture(t, func(f *fixture) {
		isRequested := func() bool {
			f.running = nil
			f.round()
			must.OK(f.t, f.opts.Catalog.Refresh(f.ctx))
			f.failEachOperation(func() error {
				f.running = nil
				return f.requestPointIfNeeded(f.ctx, &pointWaits{})
			})
			return f.running != nil
		}
		f.addTopic(kafka.SchemasTopic, plain)
		f.addTopic("app-repartition", diskless)
		f.addTopic("offline", diskless)
		f.apply(election("offline", kafka.NoNode))
		equal(f.t, "no partition needs a point", isRequested(), false)
		f.addTopic("t", diskless)
		equal(f.t, "no point", isRequested(), true)
		p := partOf(cutOf("t", 0, 0))
		f.putPoint("own", p, newTopic("t", tiered))
		equal(f.t, "not diskless in the point", isRequested(), true)
		f.putPoint("own", p, newTopic("t", diskless), mirroring("t"))
		equal(f.t, "mirrored in the point", isRequested(), true)
		f.damage(f.putPoint("own", p, newTopic("t", diskless)), "part")
		equal(f.t, "damaged point", isRequested(), true)
		f.putPoint("own", p, newTopic("t", diskless))
		equal(f.t, "own point", isRequested(), false)
		f.putPoint("old", p, newTopic("t", diskless))
		equal(f.t, "point of another cluster", isRequested(), true)
		state := metadata.Restore{Point: f.putPoint("old", p, newTopic("t", diskless)).ID}
		state.Stage = metadata.RestoreComplete
		f.apply(state.Record())
		equal(f.t, "restored point", isRequested(), false)
		f.addTopic("new", diskless)
		equal(f.t, "new topic", isRequested(), true)
		obstacles["restoring"](f)
		equal(f.t, "restoring", isRequested(), false)
	})
}

func TestStatusReportsAnOverduePoint(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTopic("t", diskless)
		f.round()
		f.background(f.runPointRequests)
		time.Sleep((overduePointIntervals+1)*f.journalInterval() + 1)
		equal(f.t, "at the limit", f.disklessStatus(),
			storetag.DisklessStatus{JournalLagMs: overduePointIntervals * f.journalInterval().Milliseconds()})
		time.Sleep(3 * f.journalInterval())
		equal(f.t, "above the limit", f.disklessStatus().JournalError, errPointOverdue.Error())
		equal(f.t, "warnings", f.logs.Count("is overdue"), 1)
	})
}
