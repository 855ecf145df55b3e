package main

import (
	"archive/tar"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"
)

// entry is a file, a directory or a symbolic link.
type entry struct {
	// kind is tar.TypeReg, tar.TypeDir or tar.TypeSymlink.
	kind byte
	mode int64
	uid  int
	data []byte
	// target is the target of a symbolic link.
	target string
}

// tree is a file tree in memory. Modes, owners and times never come from the disk, so they do not depend on the machine
// that builds the release. The zero value is an empty tree.
type tree struct {
	// entries is indexed by paths without a leading slash. It includes all parent directories.
	entries map[string]entry
	// err holds the errors of reading source files. The functions that write a tree return it.
	err error
}

// add adds or replaces an entry, and creates the missing parent directories.
func (t *tree) add(name string, e entry) {
	if t.entries == nil {
		t.entries = map[string]entry{}
	}
	t.entries[name] = e
	if parent := path.Dir(name); parent != "." && !t.has(parent) {
		t.addDir(parent, 0o755, 0)
	}
}

func (t *tree) has(name string) bool {
	_, ok := t.entries[name]
	return ok
}

func (t *tree) addDir(name string, mode int64, uid int) {
	t.add(name, entry{kind: tar.TypeDir, mode: mode, uid: uid})
}

func (t *tree) addFile(name string, mode int64, data []byte) {
	t.add(name, entry{kind: tar.TypeReg, mode: mode, data: data})
}

// addLink adds a relative symbolic link. Both arguments are paths from the root of the tree.
func (t *tree) addLink(name, target string) {
	relative, err := filepath.Rel(path.Dir(name), target)
	t.err = errors.Join(t.err, err)
	t.add(name, entry{kind: tar.TypeSymlink, mode: 0o777, target: relative})
}

// copyFile adds a file with the content of a file on disk.
func (t *tree) copyFile(name string, mode int64, source string) {
	data, err := os.ReadFile(source)
	t.err = errors.Join(t.err, err)
	t.addFile(name, mode, data)
}

// names returns the sorted paths of all entries. Each directory precedes its entries.
func (t *tree) names() []string { return slices.Sorted(maps.Keys(t.entries)) }

func (t *tree) writeTar(w io.Writer, modTime time.Time) error {
	if t.err != nil {
		return t.err
	}
	archive := tar.NewWriter(w)
	for _, name := range t.names() {
		e := t.entries[name]
		if e.kind == tar.TypeDir {
			name += "/"
		}
		err := archive.WriteHeader(&tar.Header{
			Typeflag: e.kind,
			Name:     name,
			Linkname: e.target,
			Size:     int64(len(e.data)),
			Mode:     e.mode,
			Uid:      e.uid,
			ModTime:  modTime,
		})
		if err != nil {
			return err
		}
		if _, err := archive.Write(e.data); err != nil {
			return err
		}
	}
	return archive.Close()
}
