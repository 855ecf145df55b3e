package table

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/iceberg-go"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/objstore/memstore"
)

const retention = time.Minute

type fixture struct {
	t     *testing.T
	store *memstore.Store
	dir   Directory
}

func withTable(t *testing.T, test func(*fixture)) {
	bubble.Test(t, func(t *testing.T) {
		f := &fixture{t: t, store: memstore.New()}
		f.dir = DirectoryOf(f.store, "t", kafka.UUID{1})
		schema := iceberg.NewSchema(0, iceberg.NestedField{ID: 1, Name: "a", Type: iceberg.PrimitiveTypes.Int32})
		must.OK(t, StoreCatalog{}.Create(t.Context(), f.dir, schema, nil))
		test(f)
	})
}

func (f *fixture) load() *Table { return must.Get(StoreCatalog{}.Load(f.t.Context(), f.dir, nil))(f.t) }

// draft returns a draft that appends one file, and the key of that file.
func (f *fixture) draft() (*Draft, string) {
	t := f.load()
	d := t.NewDraft()
	url := d.NewFile(0)
	f.store.Put(must.Get(f.dir.Key(url))(f.t), nil)
	file := must.Get(
		iceberg.NewDataFileBuilder(*t.Spec(), iceberg.EntryContentData, url, iceberg.ParquetFile, nil, nil, nil, 1, 1),
	)(f.t)
	must.OK(f.t, d.Append(f.t.Context(), t, []iceberg.DataFile{file.Build()}))
	return d, must.Get(f.dir.Key(url))(f.t)
}

func (f *fixture) commit(d *Draft) error {
	t := f.load()
	checkpoint := Checkpoint{Offsets: map[int32]kafka.Offset{0: kafka.Offset(t.LastSequenceNumber + 1)}}
	change, err := d.Change(f.t.Context(), t, checkpoint, retention)
	if err != nil {
		return err
	}
	return StoreCatalog{}.Commit(f.t.Context(), t, change)
}

// append commits n snapshots, one for each retention period.
func (f *fixture) append(n int) {
	for range n {
		d, _ := f.draft()
		must.OK(f.t, f.commit(d))
		time.Sleep(retention)
	}
}

func TestUncommittedFileIsRemovedOnlyWhenItCannotBeCommitted(t *testing.T) {
	withTable(t, func(f *fixture) {
		f.append(1)
		slow, key := f.draft()
		foreign := f.dir.prefix + "data/00000-0-other.parquet"
		f.store.Put(foreign, nil)
		f.append(1)
		must.Get(f.load().RemoveUnused(f.t.Context(), func() {}))(f.t)
		if _, exists := f.store.Get(key); !exists {
			t.Error("a file was removed although it could still be committed")
		}
		f.append(1)
		must.Get(f.load().RemoveUnused(f.t.Context(), func() {}))(f.t)
		if _, exists := f.store.Get(key); exists {
			t.Error("the orphan was not removed")
		}
		if _, exists := f.store.Get(foreign); !exists {
			t.Error("the file of another program was removed")
		}
		if err := f.commit(slow); !errors.Is(err, ErrObsolete) {
			t.Errorf("committing the removed file: got %v, want ErrObsolete", err)
		}
	})
}

func TestCommitOfDeletedVersionHasNoEffect(t *testing.T) {
	withTable(t, func(f *fixture) {
		old := f.load()
		d, _ := f.draft()
		change := must.Get(d.Change(f.t.Context(), old, Checkpoint{}, retention))(f.t)
		f.append(1)
		if err := (StoreCatalog{}).Commit(f.t.Context(), old, change); !errors.Is(err, ErrConflict) {
			t.Errorf("got %v, want ErrConflict", err)
		}
		f.append(keptVersions + 1)
		must.Get(f.load().RemoveOldVersions(f.t.Context()))(f.t)
		must.OK(t, StoreCatalog{}.Commit(f.t.Context(), old, change))
		if current := f.load(); d.IsIn(current) || current.LastSequenceNumber != keptVersions+2 {
			t.Errorf("got the table at %s", current.MetadataLocation)
		}
	})
}

func TestLoadFindsVersionsThatAreNotListedYet(t *testing.T) {
	withTable(t, func(f *fixture) {
		f.store.SetFaults(memstore.Faults{ListDelay: 90 * time.Second})
		f.append(3)
		if got := f.load().LastSequenceNumber; got != 3 {
			t.Errorf("got the sequence number %d, want 3", got)
		}
	})
}

func TestFilesCannotBeReplacedTwice(t *testing.T) {
	withTable(t, func(f *fixture) {
		f.append(2)
		current := f.load()
		inventory := must.Get(current.Inventory(f.t.Context(), func() {}))(f.t)
		for _, want := range []error{nil, ErrObsolete} {
			d := current.NewDraft()
			must.OK(t, d.Replace(f.t.Context(), inventory, inventory.Files[:1], nil, 1))
			if err := f.commit(d); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}

func TestCheckpointSurvivesOtherPrograms(t *testing.T) {
	withTable(t, func(f *fixture) {
		f.append(2)
		m := f.load().Metadata
		first, second := m.Snapshots[0], m.Snapshots[1]
		foreign := &Snapshot{ID: 5, ParentID: first.ID}
		for name, c := range map[string]struct {
			snapshots []*Snapshot
			want      kafka.Offset
		}{
			"rollback":                {[]*Snapshot{second, first}, 1},
			"rollback and compaction": {[]*Snapshot{first, foreign}, 1},
			"compaction and expiry":   {[]*Snapshot{foreign}, 2},
		} {
			m.Snapshots, m.CurrentSnapshotID = c.snapshots, c.snapshots[len(c.snapshots)-1].ID
			if got := must.Get(m.readCheckpoint())(f.t).Offsets; !maps.Equal(got, map[int32]kafka.Offset{0: c.want}) {
				t.Errorf("%s: got the offsets %v, want %d", name, got, c.want)
			}
		}
	})
}

func TestTableAtOtherLocationIsRejected(t *testing.T) {
	withTable(t, func(f *fixture) {
		_, err := newTable(DirectoryOf(f.store, "t", kafka.UUID{2}), "", f.load().Metadata)
		if err == nil || !strings.Contains(err.Error(), "earlier topic") {
			t.Errorf("got %v, want an error about an earlier topic", err)
		}
	})
}

func TestFilesOfEarlierTableInDirectoryAreKept(t *testing.T) {
	withTable(t, func(f *fixture) {
		d, key := f.draft()
		must.OK(t, f.commit(d))
		schema := f.load().Schema()
		for version := range int64(2) { // An external catalog forgets a table without deleting its files.
			must.OK(t, f.store.Delete(f.t.Context(), f.dir.prefix+nameOfVersion(version+1)))
		}
		must.OK(t, StoreCatalog{}.Create(f.t.Context(), f.dir, schema, nil))
		f.append(3)
		must.Get(f.load().RemoveUnused(f.t.Context(), func() {}))(f.t)
		if _, exists := f.store.Get(key); !exists {
			t.Error("a file of the earlier table was removed")
		}
	})
}

func TestExternalCatalogDoesNotReplaceBuiltInTable(t *testing.T) {
	withTable(t, func(f *fixture) {
		current := f.load()
		err := NewRESTCatalog(tableconfig.Catalog{}).Create(f.t.Context(), f.dir, current.Schema(), nil)
		if err == nil || !strings.Contains(err.Error(), current.MetadataLocation) {
			t.Errorf("got %v, want an error that names the metadata file", err)
		}
	})
}

func TestInvalidSpecIsNotCommitted(t *testing.T) {
	withTable(t, func(f *fixture) {
		field := iceberg.PartitionField{SourceIDs: []int{1}, FieldID: 1000, Transform: iceberg.IdentityTransform{}}
		spec := iceberg.NewPartitionSpecID(1, field, field)
		if err := (StoreCatalog{}).Commit(f.t.Context(), f.load(), Change{Spec: &spec}); err == nil {
			t.Error("the commit has succeeded")
		}
		f.load()
	})
}

func TestHistoryIsBoundedEvenIfClockWasAhead(t *testing.T) {
	m := newMetadata("", iceberg.NewSchema(0), nil)
	summary := map[string]string{offsetsKey: strings.Repeat("1", maxHistorySize/10)}
	for id := range int64(30) {
		_, expired := m.expiry(time.Now().Add(-time.Hour))
		s := &Snapshot{ID: id + 1, ParentID: id, TimestampMs: time.Now().UnixMilli(), Summary: summary}
		m = m.apply(Change{snapshot: s, expired: expired})
		if warning := m.ExpiryWarning(time.Hour); strings.Contains(warning, "expire early") != (id >= 9) {
			t.Errorf("got the warning %q with %d snapshots", warning, len(m.Snapshots))
		}
	}
	if len(m.Snapshots) != 11 {
		t.Errorf("got %d snapshots, want 11", len(m.Snapshots))
	}
	m.LastUpdatedMs = time.Now().AddDate(1, 0, 0).UnixMilli()
	if warning := m.ExpiryWarning(time.Hour); !strings.Contains(warning, "in the future") {
		t.Errorf("got the warning %q, want one about the clock", warning)
	}
}

func TestEngineURL(t *testing.T) {
	got := []string{
		engineURL("s3://b/p"),
		engineURL("azure://a/c/p/q"),
		engineURL("azure://a/c"),
		engineURL("file:///d"),
	}
	want := []string{
		"s3://b/p",
		"abfss://c@a.dfs.core.windows.net/p/q",
		"abfss://c@a.dfs.core.windows.net",
		"file:///d",
	}
	if !slices.Equal(got, want) || !strings.HasPrefix(engineURL("./d"), "file:///") {
		t.Errorf("got %q and %q, want %q and an absolute URL", got, engineURL("./d"), want)
	}
}
