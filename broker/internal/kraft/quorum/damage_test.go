package quorum

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// contents returns the files of the metadata directory.
func contents(t *testing.T, fsys vfs.FS) map[string][]byte {
	t.Helper()
	dir := filepath.Join(testDir, metadatalog.Folder)
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for _, e := range entries {
		if files[e.Name()], err = vfs.ReadFile(fsys, filepath.Join(dir, e.Name())); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// TestDamagedFilesLoseNothing starts with every file of the directory damaged in turn, in
// many places. Either the node has all of its metadata, from what is whole, or it refuses
// to start, says which file is wrong, and leaves all as it is.
func TestDamagedFilesLoseNothing(t *testing.T) {
	fsys := formatted(t)
	o := smallSegments(testOptions(t, fsys))
	o.RetentionBytes = 9_000
	q := open(t, o)
	if err := q.lead(); err != nil {
		t.Fatal(err)
	}
	const keys = 75
	for i := range keys {
		if err := q.do(setConfig(fmt.Sprint(i), "v")); err != nil {
			t.Fatal(err)
		}
		if i < keys-8 { // The newest records are in no snapshot.
			q.background()
		}
	}
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	whole := contents(t, fsys)
	if len(q.log.records.Segments()) < 3 || q.Snapshots.Newest().Offset == q.log.end.offset {
		t.Fatalf("too little to damage: %v", slices.Sorted(maps.Keys(whole)))
	}

	starts, refused := 0, 0
	start := func(name, what string, damaged []byte) {
		t.Helper()
		starts++
		copied := fsys.CrashClone(memfs.CrashOptions{})
		path := filepath.Join(testDir, metadatalog.Folder, name)
		if damaged == nil {
			if err := copied.Remove(path); err != nil {
				t.Fatal(err)
			}
		} else {
			f, err := copied.OpenFile(path, os.O_RDWR|os.O_TRUNC, 0)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt(damaged, 0); err != nil {
				t.Fatal(err)
			}
		}
		before := contents(t, copied)
		o := o
		o.FS, o.Core = copied, testCore(t, 1)
		q, err := Open(o)
		if err != nil {
			refused++
			if !strings.Contains(err.Error(), filepath.Join(testDir, metadatalog.Folder)) {
				t.Errorf("%s %s: the error does not say where: %v", name, what, err)
			}
			after := contents(t, copied)
			for n, data := range before {
				// The rest can be made anew.
				if ext := filepath.Ext(n); (ext == ".log" || ext == snapshot.Suffix || n == StateFile) && !bytes.Equal(data, after[n]) {
					t.Errorf("%s %s: refused, and changed %s from %d to %d bytes", name, what, n, len(data), len(after[n]))
				}
			}
			return
		}
		s := &stepped{t, q}
		if err := s.lead(); err != nil {
			t.Errorf("%s %s: %v", name, what, err)
			return
		}
		for i := range 30 { // It goes on, and so do snapshots and retention.
			if err := s.do(setConfig(fmt.Sprint("more", i), "v")); err != nil {
				t.Errorf("%s %s: %v", name, what, err)
				return
			}
			s.background()
		}
		for i := range keys {
			if configOf(q.Metadata.Image(), fmt.Sprint(i)) != "v" {
				t.Errorf("%s %s: lost key %d without a word", name, what, i)
				return
			}
		}
	}
	for name, data := range whole {
		start(name, "is gone", nil)
		start(name, "is empty", []byte{})
		for at := range data {
			if at%31 == 0 || at == len(data)-1 {
				flipped := bytes.Clone(data)
				flipped[at] ^= 1 << (at % 8)
				start(name, fmt.Sprintf("with a flipped bit at %d of %d", at, len(data)), flipped)
			}
		}
	}
	t.Logf("%d starts with a damaged file, %d refused", starts, refused)
}
