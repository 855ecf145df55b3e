package memfs

import (
	"maps"

	"moldau.dev/moldau/internal/base/vfs"
)

type volume struct{ fsys *FS }

// OpenVolume returns a handle that syncs the entire file system.
func (f *FS) OpenVolume(string) (vfs.Volume, error) { return volume{f}, nil }

// Sync makes all files and directories durable.
func (v volume) Sync() error {
	v.fsys.mu.Lock()
	defer v.fsys.mu.Unlock()
	v.fsys.root.syncTree()
	v.fsys.pending = nil
	return nil
}

func (n *node) syncTree() {
	if !n.isDir() {
		n.sync()
		return
	}
	n.syncedNames = maps.Clone(n.names)
	for _, child := range n.names {
		child.syncTree()
	}
}

func (volume) Close() error { return nil }
