package lake

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// newMaintainer commits n rows one by one, and returns a maintainer for their table.
func (f *fixture) newMaintainer(n int) *maintainer {
	for range n {
		f.produceValues("v")
		f.mustIngest()
	}
	m := &maintainer{task: f.newTask()}
	must.Get(m.task.load(f.t.Context()))(f.t)
	return m
}

func TestLostFileDoesNotStopMerges(t *testing.T) {
	f := newFixture(t, tableconfig.Append, 1)
	m := f.newMaintainer(5)
	lost := f.keys(".parquet")[2]
	data, _ := f.store.Get(lost)
	must.OK(t, f.store.Delete(t.Context(), lost))
	for range 3 {
		if _, err := m.maintain(t.Context()); err == nil || !strings.Contains(err.Error(), lost) {
			t.Errorf("got %v, want an error about %s", err, lost)
		}
	}
	if current := f.load(); current.Current().Count(table.TotalDataFiles) != 2 || len(current.Snapshots) != 6 {
		t.Errorf("got %d snapshots and the summary %v, want one merge of the other files", len(current.Snapshots),
			current.Current().Summary)
	}
	f.store.Put(lost, data)
	must.Get(m.maintain(t.Context()))(t)
	f.expectRows(slices.Repeat([]testRow{{"value": "v"}}, 5)...)
}

// Each metadata file lists all snapshots, so keeping these files as long as the snapshots would take quadratic space.
func TestMetadataFilesAreRemovedBeforeSnapshotsExpire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, tableconfig.Append, 1)
		f.settings.SnapshotRetention = 24 * time.Hour
		m := f.newMaintainer(15)
		time.Sleep(2 * time.Minute)
		must.Get(m.maintain(t.Context()))(t)
		if files := f.keys(".metadata.json"); len(files) != 10 {
			t.Errorf("got %d metadata files, want 10", len(files))
		}
	})
}

func TestRoundWithoutMergesReadsEachManifestOnce(t *testing.T) {
	f := newFixture(t, tableconfig.Append, 1)
	m := f.newMaintainer(1)
	reads := map[string]int{}
	f.store.SetHook(func(_ context.Context, op memstore.Op, phase memstore.Phase) {
		if phase == memstore.Before && strings.HasSuffix(op.Key, ".avro") {
			reads[op.Key]++
		}
	})
	work := m.task.Admission.Begin(admission.Iceberg)
	defer work.End(t.Context())
	must.Get(m.mergeFiles(t.Context(), work, time.Hour))(t)
	if counts := slices.Collect(maps.Values(reads)); !slices.Equal(counts, []int{1, 1}) {
		t.Errorf("got the reads %v, want one of the manifest list and one of the manifest", reads)
	}
}

func TestPartitionsThatDuckDBMissesCauseWarnings(t *testing.T) {
	const schema = `{"type":"record","name":"R","fields":[{"name":"u","type":{"type":"string","logicalType":"uuid"}},
		{"name":"t","type":{"type":"long","logicalType":"timestamp-micros"}}]}`
	const before1970, after1970 = "\x01", "\x02" // These are -1 and 1 in Avro.
	for _, c := range []struct {
		transform, column, time string
		want                    bool
	}{
		{"bucket[4]", "u", after1970, true},
		{"bucket[4]", "t", before1970, false},
		{"day", "t", before1970, true},
		{"month", "t", before1970, true},
		{"day", "t", after1970, false},
		{"hour", "t", before1970, false},
	} {
		f := newFixture(t, tableconfig.Append, 1)
		f.settings.PartitionBy = []tableconfig.PartitionField{{Column: c.column, Transform: c.transform}}
		f.register(1, "AVRO", schema)
		f.produceValues("\x00\x00\x00\x00\x01\x48" + "123e4567-e89b-12d3-a456-426614174000" + c.time)
		f.mustIngest()
		m := f.newMaintainer(0)
		must.Get(m.maintain(t.Context()))(t)
		warnings := m.task.warningsAbout(f.load())
		if got := strings.Contains(strings.Join(warnings, ""), "DuckDB"); got != c.want || len(warnings) > 1 {
			t.Errorf("%+v: the warnings are %q", c, warnings)
		}
	}
}
