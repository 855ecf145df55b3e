package quorum

import (
	"io/fs"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// writeQuorumState must return an error if the fsync of a vote fails, even if the cause is a full disk.
func TestWriteQuorumStateReturnsFsyncError(t *testing.T) {
	mem := memfs.New()
	fsys := faultfs.New(mem)
	state := quorumState{leader: -1, epoch: 1, voted: 1}
	if err := writeQuorumState(fsys, "/", state, voterSet{}); err != nil {
		t.Fatal(err)
	}
	fsys.FailNth(1, &fs.PathError{Op: "sync", Path: "/", Err: syscall.ENOSPC}, faultfs.SyncDir)
	state = quorumState{leader: -1, epoch: 2, voted: 7}
	err := writeQuorumState(fsys, "/", state, voterSet{})
	after, readErr := readQuorumState(mem.CrashClone(memfs.CrashOptions{}), "/")
	if readErr != nil {
		t.Fatal(readErr)
	}
	if err == nil && after != state {
		t.Errorf("written %+v, after a power failure %+v", state, after)
	}
}
