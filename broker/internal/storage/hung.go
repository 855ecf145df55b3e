package storage

import (
	"path/filepath"
	"slices"
)

// SetHungDirs makes the log directories with the given clean paths the only ones whose disks are known to hang, and
// reports whether that has changed anything. It does not block. Unlike a failure, a hang may end. Operations in such a
// directory are not refused, but new logs are created elsewhere if possible.
func (m *Manager) SetHungDirs(paths []string) (isChanged bool) {
	for _, d := range m.dirs {
		isHung := slices.Contains(paths, filepath.Clean(d.path))
		if d.isHung.Swap(isHung) != isHung {
			isChanged = true
		}
	}
	return isChanged
}

// CountHungDirs returns the number of online log directories that hang, and the number of those that do not.
func (m *Manager) CountHungDirs() (hung, working int) {
	for _, d := range m.dirs {
		switch {
		case d.err() != nil:
		case d.isHung.Load():
			hung++
		default:
			working++
		}
	}
	return hung, working
}

// HungDirSet returns a number that identifies the set of the log directories that hang. It is 0 if none does, and
// otherwise positive. With more than 62 directories, different sets can have the same number.
func (m *Manager) HungDirSet() (set int) {
	for i, d := range m.dirs {
		if d.err() == nil && d.isHung.Load() {
			set |= 1 << (i % 62)
		}
	}
	return set
}

// IsHung reports whether the disk of the log is known to hang. A method that takes the log's lock or accesses its files
// may then block indefinitely.
func (l *Log) IsHung() bool { return l.dir.isHung.Load() }
