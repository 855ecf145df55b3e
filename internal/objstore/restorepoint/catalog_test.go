package restorepoint

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/memstore"
)

var noon = time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)

// create writes a point whose backup took a minute.
func create(t *testing.T, c *Catalog, started time.Time) *Manifest {
	t.Helper()
	m := &Manifest{RestorePoint: storetag.RestorePoint{
		ID: NewID(started), Time: started, Completed: started.Add(time.Minute),
	}}
	must.OK(t, c.Begin(t.Context(), m.ID))
	var err error
	m.Metadata, err = c.Write(t.Context(), m.ID, "metadata.0", []byte("content"))
	must.OK(t, err)
	must.OK(t, c.Complete(t.Context(), m))
	must.OK(t, c.Refresh(t.Context()))
	return m
}

func TestNeedsKeepsSegmentsThatWereAliveDuringABackup(t *testing.T) {
	c := NewCatalog(memstore.New())
	if c.Needs(noon, noon) {
		t.Error("a store without points needs a segment")
	}
	create(t, c, noon)
	must.OK(t, c.Begin(t.Context(), NewID(noon.Add(24*time.Hour))))
	for _, test := range []struct {
		name             string
		created, deleted time.Duration
		want             bool
	}{
		{"deleted before the point", -2 * time.Hour, -time.Hour, false},
		{"deleted by a broker with a slow clock", -2 * time.Hour, -time.Minute, true},
		{"alive during the point", -time.Hour, time.Hour, true},
		{"uploaded by a broker with a fast clock", 3 * time.Minute, time.Hour, true},
		{"between the points", time.Hour, 2 * time.Hour, false},
		{"uploaded by a running backup", 25 * time.Hour, 26 * time.Hour, true},
	} {
		if got := c.Needs(noon.Add(test.created), noon.Add(test.deleted)); got != test.want {
			t.Errorf("%s: got %t, want %t", test.name, got, test.want)
		}
	}
}

func TestExpiredSparesTheNewestAndTheRunningPoints(t *testing.T) {
	c := NewCatalog(memstore.New())
	oldest, older := create(t, c, noon), create(t, c, noon.Add(time.Hour))
	create(t, c, noon.Add(2*time.Hour))
	incomplete := NewID(noon.Add(3 * time.Hour))
	must.OK(t, c.Begin(t.Context(), incomplete))
	for now, want := range map[time.Duration][]string{
		3 * time.Hour:               nil,
		4*time.Hour + time.Minute:   {oldest.ID},
		8 * time.Hour:               {older.ID, oldest.ID},
		3*time.Hour + 2*MaxDuration: {incomplete, older.ID, oldest.ID},
	} {
		if got := c.Expired(noon.Add(now), 4*time.Hour); !slices.Equal(got, want) {
			t.Errorf("after %v: got %v, want %v", now, got, want)
		}
	}
}

func TestAnnouncedPointIsKnownBeforeTheStoreListsIt(t *testing.T) {
	store := memstore.New()
	store.SetFaults(memstore.Faults{ListDelay: time.Hour})
	writer, reader := NewCatalog(store), NewCatalog(store)
	m := create(t, writer, noon)
	reader.Announce(m.ID)
	must.OK(t, reader.Refresh(t.Context()))
	if got := reader.Newest(); got == nil || got.ID != m.ID {
		t.Fatalf("got %+v, want the point %s", got, m.ID)
	}
	must.OK(t, writer.Delete(t.Context(), m.ID))
	must.OK(t, reader.Refresh(t.Context()))
	if got := reader.Points(); len(got) != 0 {
		t.Errorf("a deleted point is still known: %+v", got)
	}
}

func TestInterruptedDeletionLeavesAnIncompletePoint(t *testing.T) {
	store := memstore.New()
	c := NewCatalog(store)
	m := create(t, c, noon)
	store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind == memstore.Delete && op.Key == keyOf(m.ID, manifestName) {
			return memstore.FailAfter
		}
		return memstore.None
	}})
	if err := c.Delete(t.Context(), m.ID); !errors.Is(err, memstore.ErrInjected) {
		t.Fatalf("got %v, want the injected error", err)
	}
	must.OK(t, c.Refresh(t.Context()))
	if points := c.Points(); len(points) != 1 || len(c.Describe()) != 0 {
		t.Errorf("got %+v, want one incomplete point", points)
	}
	store.SetFaults(memstore.Faults{})
	must.OK(t, c.Delete(t.Context(), m.ID))
	if keys := store.Keys(); len(keys) != 0 {
		t.Errorf("objects are left: %v", keys)
	}
}

func TestDamageIsReported(t *testing.T) {
	store := memstore.New()
	c := NewCatalog(store)
	m := create(t, c, noon)
	if err := c.Begin(t.Context(), m.ID); !errors.Is(err, fs.ErrExist) {
		t.Errorf("begin an existing point: got %v", err)
	}
	store.Damage(keyOf(m.ID, m.Metadata.Name), 1)
	if _, err := c.Read(t.Context(), m.ID, m.Metadata); !errors.Is(err, ErrDamaged) {
		t.Errorf("read a damaged object: got %v", err)
	}
	manifest, _ := store.Get(keyOf(m.ID, manifestName))
	store.Put(keyOf(m.ID, manifestName), []byte(strings.Replace(string(manifest), `"groups":0`, `"groups":1`, 1)))
	c = NewCatalog(store)
	must.OK(t, c.Refresh(t.Context()))
	if got := c.Describe(); len(got) != 1 || !strings.Contains(got[0].Damage, "checksum") || c.Newest() != nil {
		t.Errorf("got %+v, want a damaged point", got)
	}
}

func TestDamageOfAKnownManifestIsReported(t *testing.T) {
	store := memstore.New()
	c := NewCatalog(store)
	key := keyOf(create(t, c, noon).ID, manifestName)
	intact, _ := store.Get(key)
	check := func(damage string, c *Catalog, update func(*Catalog, context.Context) error) {
		t.Helper()
		must.OK(t, update(c, t.Context()))
		if got := c.Describe(); len(got) != 1 || got[0].Damage == "" || c.Newest() != nil {
			t.Errorf("%s: got %+v, want a damaged point", damage, got)
		}
	}
	repair := func() {
		t.Helper()
		store.Put(key, intact)
		if err := c.Refresh(t.Context()); err != nil || c.Newest() == nil {
			t.Errorf("the repaired point is not complete: %v", err)
		}
	}
	store.Put(key, []byte("garbage"))
	check("replaced", c, (*Catalog).Refresh)
	repair()
	store.Damage(key, int64(len(intact)/2))
	check("flipped bit", c, (*Catalog).Reload)
	repair()
	store.Remove(key)
	check("deleted", c, (*Catalog).Refresh)
	check("deleted before a restart", NewCatalog(store), (*Catalog).Refresh)
	repair()
}

func FuzzDecodeManifest(f *testing.F) {
	id := NewID(noon)
	seed, err := (&Manifest{RestorePoint: storetag.RestorePoint{ID: id}}).encode()
	must.Get(f, err)(f)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		if m, err := decodeManifest(id, data); err == nil && m.ID != id {
			t.Errorf("accepted the manifest of the point %q", m.ID)
		}
	})
}
