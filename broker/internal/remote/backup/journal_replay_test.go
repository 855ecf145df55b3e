package backup

import (
	"fmt"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// committedRange returns the log start offset and the high watermark, which must be the end of the log.
func (f *fixture) committedRange(r *replica.Replica) string {
	equal(f.t, "end of the log", r.Log().LogEndOffset(), r.Log().HighWatermark())
	return fmt.Sprint(r.Log().LogStartOffset(), "-", r.Log().HighWatermark())
}

// replayJournal runs the recovery of a leader whose epoch is above all others.
func (f *fixture) replayJournal(r *replica.Replica) error {
	_, err := f.ReplayJournal(f.ctx, r, 100)
	return err
}

func TestRestoredLeaderAppendsTheJournalAfterThePoint(t *testing.T) {
	// The name of each case is its topic, which ends at offset 2 in the point.
	tests := map[string]struct {
		log     string
		entries []journal.Entry
		want    string
	}{
		"idle":            {"oo", nil, "0-2"},
		"overlap":         {"oo", []journal.Entry{entryOf("", 3, 1, "rr"), entryOf("", 3, 2, "rr")}, "0-4"},
		"late-object":     {"oo", []journal.Entry{entryOf("", 3, 3, "r"), entryOf("", 3, 2, "r")}, "0-4"},
		"interrupted":     {"oor", []journal.Entry{entryOf("", 3, 2, "rr")}, "0-4"},
		"damaged":         {"o", []journal.Entry{entryOf("", 3, 2, "r")}, "0-1"},
		"damaged-deleted": {"o", []journal.Entry{afterDeletion(entryOf("", 3, 2, "r"))}, "2-3"},
		"deleted":         {"oo", []journal.Entry{afterDeletion(entryOf("", 3, 5, "r"))}, "5-6"},
		"all-deleted":     {"oo", []journal.Entry{afterDeletion(entryOf("", 3, 5, ""))}, "5-5"},
	}
	withFixture(t, func(f *fixture) {
		var p part
		var topics [][]metadata.Record
		for name, test := range tests {
			p.partitions = append(p.partitions, cutOf(name, 0, 2))
			topics = append(topics, newTopic(name, diskless))
			for _, e := range test.entries {
				e.Partition = partitionOf(name)
				f.putEntries("old", e)
			}
		}
		f.enterLastStage(f.putPoint("old", p, topics...))
		for name, test := range tests {
			r := f.addTopic(name, diskless)
			f.produce(r, test.log)
			must.OK(f.t, f.replayJournal(r))
			equal(f.t, name, f.committedRange(r), test.want)
			must.OK(f.t, f.replayJournal(r))
			equal(f.t, name+" again", f.committedRange(r), test.want)
		}
	})
}

func TestReplayFailsIfTheJournalOrTheLogDoes(t *testing.T) {
	withFixture(t, func(f *fixture) {
		r := f.addTopic("t", diskless)
		f.putEntries("old", entryOf("t", 3, 0, "r"), entryOf("t", 3, 1, "r"))
		f.enterLastStage(f.putPoint("old", partOf(cutOf("t", 0, 0)), newTopic("t", diskless)))
		f.planJournalEarly(f.ctx)
		equal(f.t, "planned objects", len(f.restoring.content.Load().plan.objects), 2)
		r.Log().Follow(50)
		if _, err := f.ReplayJournal(f.ctx, r, 49); err == nil {
			f.t.Error("a former leader has replayed the journal")
		}
		f.store.Remove(f.keys(journal.Prefix)[1])
		checkError(f.t, "deleted object", f.replayJournal(r), errJournalChanged.Error())
	})
}

func TestJournalContinuesOrReplacesTheSchemasOfThePoint(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTopic(kafka.SchemasTopic, plain)
		for name, test := range map[string]struct {
			// pointEnd is the end of _schemas in the point, which has 2 records.
			pointEnd kafka.Offset
			entry    journal.Entry
			want     int
			missing  []string
		}{
			"continued":            {2, entryOf(kafka.SchemasTopic, 3, 1, "oo"), 3, nil},
			"gap":                  {2, entryOf(kafka.SchemasTopic, 3, 3, "o"), 2, []string{"undecodable"}},
			"replaced":             {2, entryOf(kafka.SchemasTopic, 4, 0, "o"), 1, nil},
			"replaced with a gap":  {2, entryOf(kafka.SchemasTopic, 4, 1, "o"), 2, []string{"undecodable"}},
			"point without an end": {0, entryOf(kafka.SchemasTopic, 3, 0, "ooo"), 3, nil},
		} {
			f.takeJournal()
			f.putEntries("old", test.entry)
			p := part{schemas: []copiedPartition{{0, make([]copiedRecord, 2), test.pointEnd}, {partition: 1}}}
			m := f.putPoint("old", p, newTopic(kafka.SchemasTopic))
			f.enterLastStage(m)
			c := must.Get(f.read(f.ctx, m.ID))(f.t)
			var schemas []copiedPartition
			f.failEachOperation(func() (err error) {
				schemas, err = f.schemasWithTail(f.ctx, c, f.opts.Replicas.Image())
				return err
			})
			equal(f.t, name+": other partition", schemas[0].partition, 1)
			equal(f.t, name+": records", len(schemas[1].records), test.want)
			checkLines(f.t, name, c.plan.report.Missing, test.missing...)
		}
	})
}

func TestLostPartitionRecoversAllKnownRecordsOrStaysOffline(t *testing.T) {
	withFixture(t, func(f *fixture) {
		// The name of each case is its topic, whose tier ends at offset 2.
		for name, test := range map[string]struct {
			entry                journal.Entry
			pointStart, pointEnd kafka.Offset
			want, missing        string
		}{
			"complete":         {entryOf("", 3, 1, "rrr"), 0, 4, "0-4", ""},
			"former-leader":    {entryOf("", 2, 2, "r"), 0, 2, "0-2", ""},
			"deleted":          {afterDeletion(entryOf("", 3, 5, "r")), 0, 2, "5-6", ""},
			"deleted-in-point": {entryOf("", 2, 0, ""), 5, 5, "5-5", ""},
			"gap":              {entryOf("", 3, 3, "r"), 0, 2, "0-2", "2 to 3, because the journal lacks"},
			"missing-object":   {entryOf("", 3, 2, "rx"), 0, 2, "0-3", "3 to 3, because the object"},
			"missing-segments": {entryOf("", 2, 0, ""), 0, 4, "0-2", "2 to 3, because __remote_log_metadata"},
			"diverged":         {entryOf("", 4, 2, "r"), 0, 4, "0-2", "had discarded"},
		} {
			f.takeJournal()
			f.configure(func(*config.Broker) {})
			r := f.addTopic(name, diskless)
			f.produce(r, "oo")
			test.entry.Partition = partitionOf(name)
			f.putEntries("own", test.entry)
			f.putEntries("other", entryOf(name, 3, 2, "rrrrrrr"))
			f.putPoint("own", partOf(cutOf(name, test.pointStart, test.pointEnd)), newTopic(name, diskless))
			if test.missing != "" {
				checkError(f.t, name, f.replayJournal(r), test.missing)
				equal(f.t, name+" while offline", f.committedRange(r), "0-2")
				f.configure(func(c *config.Broker) { c.Backup.SkipDamaged = true })
			}
			f.failEachOperation(func() error { return f.replayJournal(r) })
			equal(f.t, name, f.committedRange(r), test.want)
			equal(f.t, name+": loss is logged", f.logs.Count("partition="+name+"-0 missing=") > 0, test.missing != "")
		}
		equal(f.t, "logged recoveries", f.logs.Count("Recovered the records"), 3)
	})
}

func TestOnlyAWritableDisklessPartitionIsRecoveredFromAnIntactJournal(t *testing.T) {
	withFixture(t, func(f *fixture) {
		r := f.addTopic("t", diskless)
		f.produce(r, "r")
		f.store.Put(journal.Prefix+"damaged", nil)
		checkError(f.t, "damaged journal", f.replayJournal(r), "unreadable objects "+journal.Prefix+"damaged")
		checkError(f.t, "classic topic", f.replayJournal(f.addTopic("classic", tiered)), "")
		_, err := f.ReplayJournal(f.ctx, r, firstEpoch)
		checkError(f.t, "leader has already written", err, "")
		f.loseStore()
		checkError(f.t, "store lost", f.replayJournal(r), "has taken it over")
		obstacles["read-only"](f)
		checkError(f.t, "read-only", f.replayJournal(r), "")
	})
}

func TestLostPartitionsShareOneSummary(t *testing.T) {
	withFixture(t, func(f *fixture) {
		a, b := f.addTopic("a", diskless), f.addTopic("b", diskless)
		f.apply(recovery("a"), recovery("b"))
		f.putEntries("own", entryOf("a", 3, 0, "r"), entryOf("b", 3, 0, "rr"))
		must.Get(f.ReplayJournal(f.ctx, a, firstEpoch+1))(f.t)
		f.failStore(memstore.List)
		must.Get(f.ReplayJournal(f.ctx, b, firstEpoch+1))(f.t)
		equal(f.t, "logs", []string{f.committedRange(a), f.committedRange(b)}, []string{"0-1", "0-2"})
	})
}

func TestLostPartitionIsCompleteAsOfItsLastEntryOrPoint(t *testing.T) {
	withFixture(t, func(f *fixture) {
		r, id, e := f.addTopic("t", diskless), partitionIDOf("t"), entryOf("t", firstEpoch, 2, "o")
		f.produce(r, "oo")
		summary, written := new(journal.Summary), time.Unix(2, 0)
		summary.Add(&e, nil)
		summary.AddTime(&e, written)
		for name, test := range map[string]struct {
			epoch                   kafka.LeaderEpoch
			end                     kafka.Offset
			startedSec, completeSec int64
		}{
			"later point":              {firstEpoch, 3, 3, 3},
			"earlier point":            {firstEpoch, 3, 1, 2},
			"point has more records":   {firstEpoch, 4, 3, 2},
			"empty point":              {firstEpoch, 0, 3, 2},
			"point of a former leader": {firstEpoch - 1, 3, 3, 2},
		} {
			lost := lostSummary{
				summaries: map[partitionID]*journal.Summary{id: summary}, pointStarted: time.Unix(test.startedSec, 0),
				cuts: map[partitionID]tiering.CutPartition{id: {LeaderEpoch: test.epoch, End: test.end}},
			}
			_, completeAt := lost.tailOf(id, r.Log())
			equal(f.t, name, completeAt.Unix(), test.completeSec)
		}
	})
}

func TestRecoveryUsesTheNewestIntactPointOfItsCluster(t *testing.T) {
	withFixture(t, func(f *fixture) {
		put := func(cluster string, end kafka.Offset) *restorepoint.Manifest {
			return f.putPoint(cluster, partOf(cutOf("t", 0, end)), newTopic("t", diskless))
		}
		chosenEnd := func() kafka.Offset {
			var lost lostSummary
			must.OK(f.t, f.addNewestPoint(f.ctx, &lost))
			return lost.cuts[partitionIDOf("t")].End
		}
		put("own", 1)
		put("own", 2)
		f.damage(put("own", 3), "part")
		f.damage(put("own", 4), "manifest.json")
		other := put("other", 5)
		f.beginPoint()
		equal(f.t, "own point", chosenEnd(), 2)
		f.apply(metadata.Restore{Point: other.ID, Stage: metadata.RestoreComplete}.Record())
		equal(f.t, "restored point", chosenEnd(), 5)
	})
}
