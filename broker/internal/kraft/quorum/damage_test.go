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
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// contents returns the files of the metadata directory.
func contents(t *testing.T, fsys vfs.FS) map[string][]byte {
	t.Helper()
	dir := filepath.Join(testDir, metadatalog.DirName)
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

// The test corrupts each file of the metadata directory in turn, at many positions. The node must either recover all
// metadata from the intact files, or fail to start with an error that names the location and without modifying the
// files.
func TestCorruptedFilesLoseNoMetadata(t *testing.T) {
	fsys := newFormattedFS(t)
	o := smallSegments(testOptions(t, fsys))
	o.RetentionBytes = 9_000
	q := open(t, o)
	if err := q.becomeLeader(); err != nil {
		t.Fatal(err)
	}
	const keys = 75
	for i := range keys {
		if err := q.do(setConfig(fmt.Sprint(i), "v")); err != nil {
			t.Fatal(err)
		}
		if i < keys-8 { // Write the last records only to the log, so that no snapshot contains them.
			q.runBackgroundWork()
		}
	}
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	intact := contents(t, fsys)
	if len(q.log.records.Segments()) < 3 || q.Snapshots.Newest().Offset == q.log.end.offset {
		t.Fatalf("too little to damage: %v", slices.Sorted(maps.Keys(intact)))
	}

	starts, rejected := 0, 0
	start := func(name, desc string, damaged []byte) {
		t.Helper()
		starts++
		copied := fsys.CrashClone(memfs.CrashOptions{})
		path := filepath.Join(testDir, metadatalog.DirName, name)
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
			rejected++
			if !strings.Contains(err.Error(), filepath.Join(testDir, metadatalog.DirName)) {
				t.Errorf("%s %s: the error does not name the directory: %v", name, desc, err)
			}
			after := contents(t, copied)
			for n, data := range before {
				// Corrupt only segments, snapshots and quorum-state, because all other files can be rebuilt.
				ext := filepath.Ext(n)
				if (ext == ".log" || ext == snapshot.Suffix || n == StateFile) && !bytes.Equal(data, after[n]) {
					t.Errorf("%s %s: the failed start changed %s from %d to %d bytes",
						name, desc, n, len(data), len(after[n]))
				}
			}
			return
		}
		s := &steppedQuorum{t, q}
		if err := s.becomeLeader(); err != nil {
			t.Errorf("%s %s: %v", name, desc, err)
			return
		}
		for i := range 30 {
			// After recovering from the corrupted file, the node must still be able to append, write snapshots and
			// delete old segments.
			if err := s.do(setConfig(fmt.Sprint("more", i), "v")); err != nil {
				t.Errorf("%s %s: %v", name, desc, err)
				return
			}
			s.runBackgroundWork()
		}
		for i := range keys {
			if configOf(q.Metadata.Image(), fmt.Sprint(i)) != "v" {
				t.Errorf("%s %s: silently lost key %d", name, desc, i)
				return
			}
		}
	}
	for name, data := range intact {
		start(name, "is missing", nil)
		start(name, "is empty", []byte{})
		for at := range data {
			if at%testtier.Pick(251, 31) == 0 || at == len(data)-1 {
				flipped := bytes.Clone(data)
				flipped[at] ^= 1 << (at % 8)
				start(name, fmt.Sprintf("with a flipped bit at %d of %d", at, len(data)), flipped)
			}
		}
	}
	t.Logf("%d starts with a damaged file, %d rejected", starts, rejected)
}
