package objstore_test

import (
	"path/filepath"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/objstoretest"
)

func TestConformance(t *testing.T) {
	for name, newStore := range map[string]func(*testing.T) objstore.Store{
		"disk": func(t *testing.T) objstore.Store {
			return objstore.NewDir(vfs.Default, filepath.Join(t.TempDir(), "a"))
		},
		"memfs":    func(*testing.T) objstore.Store { return objstore.NewDir(memfs.New(), "/a/b") },
		"memstore": func(*testing.T) objstore.Store { return memstore.New() },
		"timeout":  func(*testing.T) objstore.Store { return objstore.WithTimeout(memstore.New(), time.Minute) },
		"prefix": func(t *testing.T) objstore.Store {
			fsys := memfs.New()
			objstoretest.Create(t, objstore.NewDir(fsys, "/a"), "b/other", nil)
			s, err := objstore.Open(objstore.Location{Scheme: objstore.File, Dir: "/a", Prefix: "b/c-"}, fsys, nil)
			if err != nil {
				t.Fatal(err)
			}
			return s
		},
	} {
		t.Run(name, func(t *testing.T) { objstoretest.Run(t, 600_000, newStore) })
	}
}
