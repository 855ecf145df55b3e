package metrics

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

func TestLogDirectoryLabelsAreAbsolute(t *testing.T) {
	logs, err := storage.Open(t.Context(), storage.Options{FS: memfs.New(), Dirs: []string{"data"}})
	if err != nil {
		t.Fatal(err)
	}
	var page strings.Builder
	e := newExposition(&page)
	writeLogs(e, logs)
	writeDirSizes(e, logs, nil)
	writeCleaner(e, cleaner.Stats{}, logs.Dirs())
	absolute, err := filepath.Abs("data")
	if err := errors.Join(err, e.flush(), logs.Close(t.Context(), checkpoint.NoBrokerEpoch)); err != nil {
		t.Fatal(err)
	}
	all := strings.Count(page.String(), "logdirectory=")
	if n := strings.Count(page.String(), fmt.Sprintf("logdirectory=%q", absolute)); n == 0 || n != all {
		t.Errorf("%d of %d labels are absolute:\n%s", n, all, &page)
	}
}
