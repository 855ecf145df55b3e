// Package memfs is an in-memory file system that can simulate crashes. It tracks which changes have been synced, and
// [FS.CrashClone] returns a state that a power failure could leave behind.
//
// Files consist of 4 KiB blocks. Each file has a visible state and a durable state, and File.Sync copies the first to
// the second. Directories have the same two states, which SyncDir makes equal. The file system also keeps an ordered
// list of the directory changes that have not been synced.
//
// Invariants:
//
//   - Synced data survives every crash.
//   - An unsynced block is kept, lost or torn.
//   - An unsynced directory change is either kept or lost, and a rename is atomic.
//   - A directory change survives only if the earlier changes to the same names survive.
//   - Syncing a file does not make its directory entry or its parent directories durable. This is deliberately stricter
//     than most real file systems.
//
// An FS also supports locks, a limit on open files, and a capacity beyond which writes fail with ENOSPC. It has no
// permissions, links or access times. Relative paths are resolved from the root. An FS is safe for concurrent use.
package memfs
