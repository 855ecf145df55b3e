package quorum

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// Each disk operation fails in turn while a snapshot from the leader replaces the log, and then the node loses power.
// After the restart, the log must be either unchanged or fully replaced.
func TestInterruptedSnapshotInstallIsAtomic(t *testing.T) {
	failure := errors.New("the disk failed")
	found := map[string]int{}
	for n := 1; ; n++ {
		inner := newFormattedFS(t)
		fsys := faultfs.New(inner)
		q := open(t, smallSegments(testOptions(t, fsys)))
		if err := q.becomeLeader(); err != nil {
			t.Fatal(err)
		}
		for i := range 40 {
			if err := q.do(setConfig(fmt.Sprint(i), "v")); err != nil {
				t.Fatal(err)
			}
		}
		before := q.log.end
		at := logPosition{offset: before.offset + 50, epoch: before.epoch}
		h := q.snapshotHeader(1)
		h.ID = at.id()
		leader := memfs.New()
		if err := snapshot.Write(leader, "/", h, q.Metadata.Image().Records(), time.UnixMilli(1)); err != nil {
			t.Fatal(err)
		}
		data, err := vfs.ReadFile(leader, "/"+h.Name())
		if err != nil {
			t.Fatal(err)
		}
		received, err := q.Snapshots.Receive(h.ID, 2, func(_ int64, w io.Writer) error {
			_, err := w.Write(data)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		q.offer = &fetchedSnapshot{at: at, header: received.Header, image: received.Image}

		injected := fsys.FailNth(n, failure)
		err = q.installSnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(at.index())}})
		injected.Remove()
		again := open(t, testOptions(t, inner.CrashClone(memfs.CrashOptions{Seed: uint64(n), KeepPercent: 50})))
		switch again.log.end {
		case at:
			found["snapshot"]++
		case before:
			found["log"]++
		default:
			t.Fatalf("fault %d: the log ends at %+v, neither at %+v nor at %+v", n, again.log.end, before, at)
		}
		if configOf(again.Metadata.Image(), "0") != "v" && again.log.end == at {
			t.Fatalf("fault %d: the snapshot's metadata is missing", n)
		}
		if injected.Hits() > 0 {
			continue
		}
		if err != nil || again.log.end != at {
			t.Fatalf("without a fault: the log ends at %+v, %v", again.log.end, err)
		}
		if found["log"] == 0 || found["snapshot"] < 3 {
			t.Errorf("the crashes did not cover both outcomes: %v", found)
		}
		return
	}
}
