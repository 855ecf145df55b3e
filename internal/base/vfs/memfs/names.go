package memfs

import (
	"slices"
	"syscall"
	"time"
)

// edit is a change to one directory entry. The field "from" is the old inode, and "to" is the new one. A nil inode
// means that the entry does not exist.
type edit struct {
	dir      *node
	name     string
	from, to *node
	synced   bool
}

// change is an atomic directory operation. A rename modifies two directory entries, and any other operation modifies
// one.
type change struct{ edits []edit }

// apply changes the directory entries as c describes, and adds c to the list of unsynced changes.
func (f *FS) apply(c *change) {
	now := time.Now()
	for i := range c.edits {
		e := &c.edits[i]
		e.dir.modTime = now
		setName(e.dir.names, e.name, e.to)
		if e.to != nil {
			e.to.links++
		}
		if e.from != nil {
			e.from.links--
		}
	}
	for _, e := range c.edits {
		if e.from != nil {
			f.freeIfUnreferenced(e.from)
		}
	}
	f.pending = append(f.pending, c)
}

func setName(names map[string]*node, name string, n *node) {
	if n == nil {
		delete(names, name)
		return
	}
	names[name] = n
}

// SyncDir makes a directory's entries durable. After a rename between two directories, it syncs only the entry in this
// directory, not the one in the other.
func (f *FS) SyncDir(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	dir, err := f.find(name)
	if err == nil && !dir.isDir() {
		err = syscall.ENOTDIR
	}
	if err != nil {
		return pathError("sync", name, err)
	}
	if f.open >= f.maxOpen {
		return pathError("open", name, syscall.EMFILE)
	}
	f.pending = slices.DeleteFunc(f.pending, func(c *change) bool {
		done := true
		for i := range c.edits {
			e := &c.edits[i]
			if e.dir == dir && !e.synced {
				e.synced = true
				setName(dir.syncedNames, e.name, e.to)
			}
			done = done && e.synced
		}
		return done
	})
	return nil
}
