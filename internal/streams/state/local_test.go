package state

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

func TestLocalStoreKeepsCommitsAndIsEmptyAfterDamage(t *testing.T) {
	dir, key := t.TempDir(), []byte("k")
	// reopen returns the stored value, and then stores another one.
	reopen := func(clears bool, value string) (string, error) {
		db := must.Get(OpenLocal(dir, slog.New(slog.DiscardHandler)))
		defer func() { must.OK(t, db.Close()) }()
		s := db.Open("s")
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
	if got := must.Get(reopen(false, "1")) + must.Get(reopen(false, "2")) + must.Get(reopen(true, "3")); got != "1" {
		t.Errorf("read %q, want only the first value", got)
	}
	for _, file := range must.Get(filepath.Glob(filepath.Join(dir, "*.sst"))) {
		data := must.Get(os.ReadFile(file))
		data[10]++
		must.OK(t, os.WriteFile(file, data, 0o600))
	}
	if got, err := reopen(false, "4"); got != "" || err != nil {
		t.Errorf("after the damage: got %q and %v, want an empty store", got, err)
	}
}
