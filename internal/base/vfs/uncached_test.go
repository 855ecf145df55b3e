package vfs_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/internal/base/vfs"
)

func TestUncachedReadsNeedNoAlignment(t *testing.T) {
	content := make([]byte, 3*4096+100)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	name := filepath.Join(t.TempDir(), "file")
	if err := vfs.WriteFile(vfs.Default, name, content); err != nil {
		t.Fatal(err)
	}
	f, err := vfs.OpenUncached(vfs.Default, name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	reads := [][2]int{{0, 4096}, {1, 10}, {4095, 2}, {100, len(content) - 100}, {4096, 1 << 20}, {1 << 20, 1}}
	for _, r := range reads {
		got := make([]byte, r[1])
		n, err := f.ReadAt(got, int64(r[0]))
		want := content[min(r[0], len(content)):min(r[0]+r[1], len(content))]
		if !bytes.Equal(got[:n], want) || (err == nil) != (n == r[1]) || err != nil && !errors.Is(err, io.EOF) {
			t.Errorf("a read of %d bytes at %d returned %d bytes and %v", r[1], r[0], n, err)
		}
	}
}
