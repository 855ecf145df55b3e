package state

import (
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"moldau.dev/moldau/internal/base/must"
)

func TestLocalStoreKeepsCommitsAndIsEmptyAfterDamage(t *testing.T) {
	dir, key := t.TempDir(), []byte("k")
	// reopen returns the stored value, and then stores another one.
	reopen := func(clears bool, value string) (string, error) {
		db := must.Get(OpenLocal(dir, slog.New(slog.DiscardHandler)))(t)
		defer func() { must.OK(t, db.Close()) }()
		s := must.Get(db.Open("s"))(t)
		defer s.Close()
		if clears {
			must.OK(t, s.Clear())
		}
		s.Set([]byte("other"), nil)
		old := string(s.Get(key))
		s.Set(key, []byte(value))
		defer s.Set(key, []byte("uncommitted"))
		return old, errors.Join(s.Err(), s.Commit())
	}
	got := must.Get(reopen(false, "1"))(t) + must.Get(reopen(false, "2"))(t) + must.Get(reopen(true, "3"))(t)
	if got != "1" {
		t.Errorf("read %q, want only the first value", got)
	}
	for _, file := range must.Get(filepath.Glob(filepath.Join(dir, "*.sst")))(t) {
		data := must.Get(os.ReadFile(file))(t)
		data[10]++
		must.OK(t, os.WriteFile(file, data, 0o600))
	}
	if got, err := reopen(false, "4"); got != "" || err != nil {
		t.Errorf("after the damage: got %q and %v, want an empty store", got, err)
	}
	must.OK(t, os.Remove(must.Get(filepath.Glob(filepath.Join(dir, "*.sst")))(t)[0]))
	if got, err := reopen(false, "5"); got != "" || err != nil {
		t.Errorf("after the loss of a file: got %q and %v, want an empty store", got, err)
	}
}

func TestLocalDatabaseIsReplacedWhenAReadFindsDamage(t *testing.T) {
	l := &localDB{fs: vfs.Default, dir: t.TempDir(), logger: slog.New(slog.DiscardHandler)}
	s, other := must.Get(l.Open("s"))(t), must.Get(l.Open("other"))(t)
	for range 5000 {
		s.Set([]byte(rand.Text()), nil)
	}
	must.OK(t, errors.Join(s.Commit(), l.db.engine.Flush()))
	files := must.Get(filepath.Glob(filepath.Join(l.dir, "*.sst")))(t)
	file := must.Get(os.OpenFile(files[len(files)-1], os.O_WRONLY, 0))(t)
	must.Get(file.WriteAt([]byte("damage"), 50_000))(t)
	must.OK(t, file.Close())
	scanAll := func() error {
		for key := range s.Scan(nil, []byte{0xff}) {
			s.Get(key)
		}
		defer s.Close()
		return s.Err()
	}
	if scanAll() == nil || other.Err() == nil {
		t.Error("a store has not failed")
	}
	if _, err := l.Open("s"); !errors.Is(err, errDamaged) {
		t.Fatalf("while another store is open: got %v, want errDamaged", err)
	}
	other.Close()
	s = must.Get(l.Open("s"))(t)
	must.OK(t, errors.Join(scanAll(), l.Close()))
}

// fillableFS has no free space until it has been asked fullFor times.
type fillableFS struct {
	vfs.FS
	fullFor atomic.Int32
}

func (fs *fillableFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if fs.fullFor.Add(-1) >= 0 {
		return vfs.DiskUsage{}, nil
	}
	return vfs.DiskUsage{AvailBytes: minFreeBytes}, nil
}

func TestLocalDatabaseSurvivesAFullDisk(t *testing.T) {
	fs := &fillableFS{}
	fs.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if fs.fullFor.Load() > 0 && op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "MANIFEST") {
			return syscall.ENOSPC
		}
		return nil
	}))
	l := &localDB{fs: fs, dir: "index", logger: slog.New(slog.DiscardHandler)}
	fs.fullFor.Store(1)
	if _, err := l.Open("s"); err == nil {
		t.Fatal("a store was opened on a full disk")
	}
	s := must.Get(l.Open("s"))(t)
	fs.fullFor.Store(1)
	must.OK(t, errors.Join(s.Commit(), l.db.engine.Flush()))
	s.Close()
	must.OK(t, l.Close())
}
