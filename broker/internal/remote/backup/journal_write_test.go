package backup

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// round writes the journal once, and returns the result of takeJournal.
func (f *fixture) round() string {
	must.OK(f.t, f.writeRoundLocked(f.ctx, false))
	return f.takeJournal()
}

func (f *fixture) disklessStatus() (status storetag.DisklessStatus) {
	f.JournalStatus(&status)
	return status
}

func TestJournalHasTheChangesOfDisklessTopicsAndSchemas(t *testing.T) {
	withFixture(t, func(f *fixture) {
		schemas := f.addTopic(kafka.SchemasTopic, plain)
		f.produce(schemas, "o")
		f.produce(f.addTopic("classic", tiered), "o")
		f.produce(f.addTopic("mirrored", diskless), "o")
		f.apply(mirroring("mirrored")...)
		equal(f.t, "no diskless topic", f.round(), "")
		r := f.addTopic("t", diskless)
		f.addTopic("empty", diskless)
		for _, name := range []string{"a", "b", "c"} {
			f.addTopic(name, diskless)
			f.apply(election(name, kafka.NoNode))
		}
		f.produce(r, "rr")
		equal(f.t, "first round", f.round(), "_schemas 0-1, empty 0-0, t 0-2")
		equal(f.t, "no change", f.round(), "")
		must.OK(f.t, r.Log().IncrementLogStartOffset(1))
		equal(f.t, "new log start", f.round(), "t 2-2")
		f.apply(setting("t", "retention.ms=-1"), election("empty", 1))
		equal(f.t, "new retention and epoch", f.round(), "empty 0-0, t 2-2")

		for _, name := range []string{"t", "empty", "a", "b", "c"} {
			f.apply(setting(name, "diskless.enable=false"), election(name, 1))
		}
		f.produce(r, "o")
		f.produce(schemas, "o")
		equal(f.t, "no longer diskless", f.round(), "t 2-3")
	})
}

func TestJournalCanBeDisabled(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.configure(func(c *config.Broker) { c.Backup.Interval = 0 })
		equal(f.t, "status without diskless topics", f.disklessStatus().JournalError, "")
		r := f.addTopic("t", diskless)
		f.produce(r, "r")
		equal(f.t, "no periodic backups", f.round(), "")
		equal(f.t, "status", f.disklessStatus().JournalError, errJournalDisabled.Error())
		checkError(f.t, "flush", f.FlushJournal(f.ctx, r, 1), "")
		obstacles["read-only"](f)
		equal(f.t, "read-only", f.round(), "")
		f.configure(func(*config.Broker) {})
		f.opts.SupportsDiskless = false
		equal(f.t, "not supported", f.round(), "")
	})
}

func TestFlushReturnsOnlyWhenTheJournalHasTheBatchesOfThisLeader(t *testing.T) {
	withFixture(t, func(f *fixture) {
		r, classic := f.addTopic("t", diskless), f.addTopic("classic", tiered)
		injected := memstore.ErrInjected.Error()
		f.produce(r, "oo")
		f.failStore(memstore.Create)
		checkError(f.t, "classic topic", f.FlushJournal(f.ctx, classic, 0), "")
		equal(f.t, "status before a round", f.disklessStatus().JournalError, "")
		for range 3 {
			checkError(f.t, "failed store", f.FlushJournal(f.ctx, r, 2), injected)
			time.Sleep(time.Second)
		}
		equal(f.t, "lag", f.disklessStatus().JournalLagMs, 3000)
		checkLines(f.t, "status", []string{f.disklessStatus().JournalError}, injected)
		equal(f.t, "warnings", f.logs.Count("Cannot write the journal"), 1)

		f.failStore()
		checkError(f.t, "retry", f.FlushJournal(f.ctx, r, 2), "")
		equal(f.t, "journal", f.takeJournal(), "t 0-2")
		equal(f.t, "status", f.disklessStatus(), storetag.DisklessStatus{})
		checkError(f.t, "beyond the log", f.FlushJournal(f.ctx, r, 3), storage.ErrLogChanged.Error())
		f.failStore(memstore.Create)
		f.produce(r, "r")
		checkError(f.t, "written before", f.FlushJournal(f.ctx, r, 2), "")
		f.apply(election("t", 1), setting("t", "diskless.enable=false"))
		checkError(f.t, "written in another epoch", f.FlushJournal(f.ctx, r, 2), injected)
	})
}

func TestJournalIsWrittenPeriodicallyAndAtOnceForASchema(t *testing.T) {
	withFixture(t, func(f *fixture) {
		r := f.addTopic("t", diskless)
		f.addTopic(kafka.SchemasTopic, plain)
		f.background(f.runJournal)
		after := func(delay time.Duration) string {
			time.Sleep(delay)
			synctest.Wait()
			return f.takeJournal()
		}
		equal(f.t, "start", after(0), "_schemas 0-0, t 0-0")
		f.produce(r, "r")
		equal(f.t, "before the interval", after(f.journalInterval()-1), "")
		equal(f.t, "after the interval", after(1), "t 0-1")
		log := replica.CoordinatorLog{Replicas: f.opts.Replicas}
		must.Get(log.Append(schemasPartition, firstEpoch, batchOf('o', 0, firstEpoch)))(f.t)
		equal(f.t, "new schema", after(0), "_schemas 0-1")
		f.produce(r, "r")
		f.apply(election("t", kafka.NoNode))
		must.OK(f.t, f.FinishJournal(f.ctx))
		equal(f.t, "shutdown", after(0), "t 1-2")
	})
}

func TestFullObjectOfTheJournalIsStoredDuringTheRound(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.failStore(memstore.Create)
		round, half := journalRound{service: f.Service}, &journal.Entry{Batches: make([]byte, journalObjectBytes/2)}
		checkError(f.t, "first half", round.add(f.ctx, half), "")
		checkError(f.t, "second half", round.add(f.ctx, half), "write the journal")
	})
}

func TestOnlyARestoringBrokerLooksForTheOwnerBeforeItWritesTheJournal(t *testing.T) {
	withFixture(t, func(owner *fixture) {
		f := newFixture(owner.t, owner.store, "own")
		f.addTopic("t", diskless)
		f.addTopic(kafka.SchemasTopic, plain)
		checkError(f.t, "unknown owner", f.writeRoundLocked(f.ctx, false), "has not been checked")
		equal(f.t, "unknown owner", f.takeJournal(), "")
		obstacles["restoring"](f)
		equal(f.t, "restoring", f.round(), "t 0-0")
	})
}

func TestCursorContinuesWhereTheJournalMatchesTheLog(t *testing.T) {
	withFixture(t, func(f *fixture) {
		// The log has the offsets [1, 4) in the leader epoch 3, and [4, 6) in the epoch 4.
		r := f.addTopic("t", diskless)
		f.produce(r, "rrrr")
		f.apply(election("t", 1))
		f.produce(r, "rr")
		must.OK(f.t, r.Log().IncrementLogStartOffset(1))
		for name, test := range map[string]struct {
			epoch                      kafka.LeaderEpoch
			next, tierEnd              kafka.Offset
			from, gapEnd, inheritedEnd kafka.Offset
		}{
			"first entry":             {epoch: kafka.NoLeaderEpoch, from: 1},
			"first entry after tier":  {epoch: kafka.NoLeaderEpoch, tierEnd: 2, from: 2, inheritedEnd: 2},
			"new batch":               {epoch: 4, next: 5, tierEnd: 5, from: 5},
			"tier has overtaken":      {epoch: 4, next: 4, tierEnd: 5, from: 5, gapEnd: 5},
			"next epoch":              {epoch: 3, next: 4, tierEnd: 4, from: 4},
			"tier of another leader":  {epoch: 3, next: 4, tierEnd: 5, from: 5, inheritedEnd: 5},
			"truncated after writing": {epoch: 3, next: 6, from: 1},
		} {
			c := cursor{replica: r, leaderEpoch: test.epoch, next: test.next, logStart: 1}
			c.retention = retentionOf(r.Log().Config())
			e := must.Get(c.read(test.tierEnd, 6, journal.Base{}))(f.t)
			equal(f.t, name, []kafka.Offset{e.From, e.To, c.gapEnd, c.inheritedEnd},
				[]kafka.Offset{test.from, 6, test.gapEnd, test.inheritedEnd})
			equal(f.t, name+": bytes", len(e.Batches), int(6-test.from)*record.ReferenceSize)
			equal(f.t, name+": second read", must.Get(c.read(test.tierEnd, 6, journal.Base{}))(f.t), nil)
		}
	})
}

func TestCursorSkipsLargeRunsOfOrdinaryBatchesExceptSchemas(t *testing.T) {
	withFixture(t, func(f *fixture) {
		c := cursor{replica: f.addTopic("t", diskless)}
		schemas := cursor{replica: f.addTopic(kafka.SchemasTopic, plain)}
		isCopied := func(c *cursor, kinds string) bool {
			f.produce(c.replica, kinds)
			return len(must.Get(c.read(0, math.MaxInt64, journal.Base{}))(f.t).Batches) > 0
		}
		equal(f.t, "small batch", isCopied(&c, "o"), true)
		equal(f.t, "large batch with a reference", isCopied(&c, "rL"), true)
		equal(f.t, "reference", isCopied(&c, "r"), true)
		equal(f.t, "large batch", isCopied(&c, "L"), false)
		equal(f.t, "end of the gap", c.gapEnd, 5)
		equal(f.t, "large schema", isCopied(&schemas, "L"), true)
	})
}

func TestFormerLeaderWritesOnlyWhatIsMissingAtShutdown(t *testing.T) {
	withFixture(t, func(f *fixture) {
		r, lost := f.addTopic("t", diskless), f.addTopic("lost", diskless)
		f.produce(r, "rr")
		must.OK(f.t, r.Log().IncrementLogStartOffset(1))
		f.apply(election("t", kafka.NoNode), recovery("lost"))
		equal(f.t, "recovering leader", (&cursor{replica: lost}).isDue(true), false)
		for c, want := range map[*cursor]bool{
			{logStart: 1, next: 2}:             false,
			{logStart: 1, next: 1}:             true,
			{logStart: 0, next: 2}:             true,
			{leaderEpoch: kafka.NoLeaderEpoch}: true,
		} {
			what := fmt.Sprintf("epoch %d at %d-%d", c.leaderEpoch, c.logStart, c.next)
			c.replica = r
			equal(f.t, what+" at shutdown", c.isDue(true), want)
			equal(f.t, what, c.isDue(false), false)
		}
	})
}

func TestJournalContinuesAPointUnlessAGapOrAConflictFollowsIt(t *testing.T) {
	withFixture(t, func(f *fixture) {
		r, base := f.addTopic("t", diskless), journal.Base{End: 2, LeaderEpoch: firstEpoch}
		settled := time.Now().Add(-settleTime)
		for name, test := range map[string]struct {
			cursor
			want bool
		}{
			"gap in the point":          {cursor{gapEnd: 2, referencesEnd: 9}, true},
			"gap after the point":       {cursor{gapEnd: 3, referencesEnd: 4}, false},
			"no later reference":        {cursor{gapEnd: 3, referencesEnd: 3}, true},
			"deleted gap":               {cursor{gapEnd: 3, referencesEnd: 4, logStart: 3}, true},
			"recent election":           {cursor{inheritedEnd: 3, inheritedAt: settled}, true},
			"earlier election":          {cursor{inheritedEnd: 3, inheritedAt: settled.Add(-1)}, false},
			"election before the point": {cursor{inheritedEnd: 2}, true},
		} {
			test.replica = r
			equal(f.t, name, test.continues(base), test.want)
		}
		base.LeaderEpoch--
		equal(f.t, "conflict", (&cursor{replica: r}).continues(base), false)
	})
}
