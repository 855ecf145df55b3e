package backup

import (
	"cmp"
	"slices"
	"testing"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

func TestBaseHasTheEpochOfTheLastRecordInThePoint(t *testing.T) {
	last := &remotemeta.Segment{Start: 2, End: 4, FirstEpoch: 1}
	last.SetExtras(remotemeta.Extra{
		LaterEpochs: []leaderepoch.Entry{{Epoch: 2, StartOffset: 3}, {Epoch: 3, StartOffset: 4}},
	})
	c := content{image: newImage(t, newTopic(kafka.SchemasTopic))}
	c.part = partOf(cutOf("exact", 0, 4), cutOf("shorter", 0, 3), cutOf("empty", 4, 4))
	c.partitions[0].Segments = []*remotemeta.Segment{{End: 2}, last}
	c.partitions[1].Segments = c.partitions[0].Segments
	c.schemas = []copiedPartition{{end: 7}, {partition: 1, end: 8}}
	equal(t, "bases", c.bases(), map[partitionID]journal.Base{
		partitionIDOf("exact"):   {End: 4, LeaderEpoch: firstEpoch, LastEpoch: 2},
		partitionIDOf("shorter"): {End: 3, LeaderEpoch: firstEpoch},
		partitionIDOf("empty"):   {End: 4, LeaderEpoch: firstEpoch},
		schemasID:                {End: 7, LeaderEpoch: firstEpoch},
	})
}

// plan returns the plan of a restore of the latest point, and empties the journal.
func (f *fixture) plan(m *restorepoint.Manifest) (plan *journalPlan) {
	f.t.Helper()
	c, state := must.Get(f.read(f.ctx, m.ID))(f.t), metadata.Restore{Point: m.ID, IsLatest: true}
	state.JournalUntilMs = must.Get(f.journalEnd(f.ctx, state))(f.t)
	f.putEntries("too late", entryOf("t", 3, 2, "r"))
	f.failEachOperation(func() (err error) {
		plan, err = f.planJournal(f.ctx, c, state)
		return err
	})
	for _, key := range f.keys(journal.Prefix) {
		f.store.Remove(key)
	}
	equal(f.t, "plan is cached", must.Get(f.planJournal(f.ctx, c, state))(f.t) == plan, true)
	return plan
}

func TestPlanReportsWhatTheJournalRecoversAndLacks(t *testing.T) {
	withFixture(t, func(f *fixture) {
		p := partOf(cutOf("t", 0, 2), cutOf("app-changelog", 0, 2))
		p.groups = []group.Saved{savedGroup("at 0", "t", 0), savedGroup("at 2", "t", 2), savedGroup("unset", "t", -1)}
		m := f.putPoint("old", p,
			newTopic("t", diskless, "retention.ms=1000"), newTopic("app-changelog", diskless), newTopic("u", plain))
		relaxed := func(e journal.Entry) journal.Entry {
			e.Retention = &restorepoint.Retention{Ms: 2000, Bytes: -1, Policy: "delete"}
			return e
		}
		const recovered, retention = "t (1 offset)", "t (retention.ms=2000)"
		next := entryOf("t", 3, 2, "r")
		for name, test := range map[string]struct {
			entry journal.Entry
			// cluster is that of the point by default. isOlder is true for an object from before the point.
			cluster           journal.Cluster
			isOlder, isNeeded bool
			want              []string
		}{
			"in the point":  {entry: entryOf("t", 3, 0, "xx")},
			"overlap":       {entry: entryOf("t", 3, 1, "xr"), isNeeded: true, want: []string{recovered}},
			"former leader": {entry: entryOf("t", 2, 2, "r")},
			"transaction":   {entry: entryOf("t", 3, 2, "t"), isNeeded: true, want: []string{recovered, "t"}},
			"gap": {
				entry: entryOf("t", 3, 3, "r"), isNeeded: true, want: []string{"2 to 3, because the journal"},
			},
			"missing object": {
				entry: entryOf("t", 3, 2, "rxr"), isNeeded: true, want: []string{recovered, "3 to 4"},
			},
			"unclean election": {entry: entryOf("t", 4, 2, "r"), isNeeded: true, want: []string{"had discarded"}},
			"deleted records":  {entry: afterDeletion(next), isNeeded: true, want: []string{recovered, `"at 0"`}},
			"changelog": {
				entry: entryOf("app-changelog", 3, 2, "r"), isNeeded: true, want: []string{"stays at the point"},
			},
			"idle changelog":  {entry: entryOf("app-changelog", 3, 1, "r")},
			"uncovered topic": {entry: entryOf("u", 3, 0, "r"), want: []string{"does not cover"}},
			"new topic":       {entry: entryOf("new", 3, 0, "r"), want: []string{"created after the point"}},
			"new empty topic": {entry: entryOf("new", 3, 0, "")},
			"deleted topic":   {entry: entryOf("deleted", 3, 0, "r"), isOlder: true},
			"new retention":   {entry: relaxed(entryOf("t", 3, 2, "")), want: []string{retention}},
			"old retention":   {entry: relaxed(entryOf("t", 3, 2, "")), isOlder: true},
			"slow clock": {
				entry: relaxed(next), isOlder: true, isNeeded: true, want: []string{recovered, retention},
			},
			"other cluster":   {entry: next, cluster: journal.Cluster{ID: "b"}, want: []string{"the cluster b"}},
			"earlier cluster": {entry: next, cluster: journal.Cluster{ID: "b"}, isOlder: true},
			"this restore":    {entry: next, cluster: journal.Cluster{ID: "own", RestoredFrom: m.ID}},
			"earlier restore": {
				entry: next, cluster: journal.Cluster{ID: "b", RestoredFrom: m.ID}, isNeeded: true,
				want: []string{recovered},
			},
		} {
			o := journal.Object{Cluster: cmp.Or(test.cluster, journal.Cluster{ID: "old"}), TimeMs: m.Time.UnixMilli()}
			o.Entries = []journal.Entry{test.entry}
			if test.isOlder {
				o.TimeMs--
			}
			f.putObject(o)
			plan := f.plan(m)
			r := plan.report
			checkLines(f.t, name, slices.Concat(r.Recovered, r.Transactional, r.Settings, r.Missing), test.want...)
			equal(f.t, name+": object is needed", len(plan.objects) > 0, test.isNeeded)
			equal(f.t, name+": objects with schemas", len(plan.schemaObjects), 0)
		}
	})
}

func TestPlanNamesSilentLeadersAndUnreadableObjects(t *testing.T) {
	withFixture(t, func(f *fixture) {
		second := entryOf("t", 3, 0, "rr")
		second.Partition.Partition = 1
		p := partOf(cutOf("t", 0, 0), tiering.CutPartition{Partition: second.Partition, LeaderEpoch: firstEpoch})
		m := f.putPoint("old", p, newTopic("t", diskless), []metadata.Record{newPartition("t", 1, 2)})
		damaged := f.putObject(journal.Object{})
		f.store.Damage(damaged, 0)
		f.putEntries("old", second)
		r := f.plan(m).report
		checkLines(f.t, "recovered", r.Recovered, "t (2 offsets)")
		checkLines(f.t, "last writes", r.LastWrites, "broker 1 at", "broker 2 before the point")
		checkLines(f.t, "missing", r.Missing, damaged)
	})
}

func TestUnlistedObjectIsReadBeforeItCountsAsMissing(t *testing.T) {
	store, at := memstore.New(), record.Location{Position: 1, Size: 2}
	store.Put(objects.Key(at.Object), make([]byte, 3))
	stored := storedObjects{store: store, sizes: map[string]int64{}}
	equal(t, "unlisted object", stored.has(t.Context(), at), true)
	at.Size++
	equal(t, "truncated object", stored.has(t.Context(), at), false)
	equal(t, "reads", store.Stats().Requests[memstore.Open], 1)
}
