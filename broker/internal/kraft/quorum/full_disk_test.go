package quorum

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// On a full disk, operations that grow the metadata are rejected and deletions still succeed. The node can restart
// without any free space, and recovers when space is freed.
func TestFullDiskRejectsNewMetadataButAllowsDeletions(t *testing.T) {
	for name, segmentBytes := range map[string]int64{"within a segment": 0, "when a segment is full": 12_000} {
		t.Run(name, func(t *testing.T) { testFullDisk(t, segmentBytes) })
	}
}

func testFullDisk(t *testing.T, segmentBytes int64) {
	fsys := newFormattedFS(t)
	options := func() Options {
		o := testOptions(t, fsys)
		o.SegmentBytes = segmentBytes
		return o
	}
	q := open(t, options())
	if err := q.becomeLeader(); err != nil {
		t.Fatal(err)
	}
	if err := q.do(setConfig("a", "1")); err != nil {
		t.Fatal(err)
	}
	fillDisk(t, fsys)
	writeUntilRejected(t, q)
	for range 300 {
		if err := q.do(removeConfig); err != nil {
			t.Fatalf("a deletion on the full disk: %v", err)
		}
	}
	q = open(t, options())
	if err := q.becomeLeader(); err != nil {
		t.Fatalf("start on the full disk: %v", err)
	}
	if configOf(q.Metadata.Image(), "a") != "" || q.Metadata.Image().MetadataVersion() == 0 {
		t.Fatal("the metadata is wrong after the start")
	}
	writeUntilRejected(t, q)
	fsys.SetCapacity(1 << 40)
	if err := q.do(setConfig("b", "2")); err != nil {
		t.Fatalf("with space again: %v", err)
	}
}

// The node starts on a full disk after its preallocated space is used up, so that even deletions are rejected. It must
// wait until space is freed.
func TestStartOnFullDiskWithoutPreallocatedSpaceWaitsForSpace(t *testing.T) {
	testtier.RequireFull(t)
	fsys := newFormattedFS(t)
	q := open(t, testOptions(t, fsys))
	if err := q.becomeLeader(); err != nil {
		t.Fatal(err)
	}
	fillDisk(t, fsys)
	rejected := false
	for range 20_000 {
		rejected = q.do(removeConfig) != nil
		if rejected {
			break
		}
	}
	if !rejected {
		t.Fatal("no operation was rejected on a full disk")
	}
	for waits := false; !waits; waits = q.blockedWrite != nil {
		q = open(t, testOptions(t, fsys))
		if err := q.becomeLeader(); err != nil {
			t.Fatal(err)
		}
	}
	fsys.SetCapacity(1 << 40)
	if err := errors.Join(q.tick(), q.processReady(t.Context()), q.do(setConfig("b", "2"))); err != nil {
		t.Fatalf("with space again: %v", err)
	}
}

func removeConfig(*controller.Core, time.Time) controller.Result {
	return controller.Result{
		Records: []metadata.Record{&metadata.ConfigRecord{
			ResourceType: metadata.ResourceTopic,
			ResourceName: "t",
			Name:         "a",
		}},
	}
}

// fillDisk reduces the capacity of the file system so that no space is free.
func fillDisk(t *testing.T, fsys *memfs.FS) {
	t.Helper()
	fsys.SetCapacity(1 << 40)
	total, usable, err := fsys.DiskUsage("/")
	if err != nil {
		t.Fatal(err)
	}
	fsys.SetCapacity(total - usable)
}

// writeUntilRejected writes large records until the quorum rejects them because the disk is full.
func writeUntilRejected(t *testing.T, q *steppedQuorum) {
	t.Helper()
	value := string(make([]byte, 10_000))
	for range 200 {
		err := q.do(setConfig("large", value))
		if errors.Is(err, kerr.KafkaStorageError) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Fatal("no operation was rejected on a full disk")
}

// A quorum leader with a full disk must hand over its leadership. Otherwise it would block all metadata changes,
// including the fencing of dead brokers.
func TestLeaderWithFullDiskTransfersLeadership(t *testing.T) {
	s := newSimulation(t, 1, 3, 3)
	s.converge()
	full := s.leader()
	fillDisk(t, full.fs)
	op := &operation{decide: func(c *controller.Core, now time.Time) controller.Result {
		return controller.Result{
			Records: slices.Repeat(setConfig("large", string(make([]byte, 30_000)))(c, now).Records, 40),
		}
	}, done: make(chan struct{})}
	if err := full.q.admit(op); err != nil || !errors.Is(op.err, kerr.KafkaStorageError) {
		t.Fatal(err, op.err)
	}
	s.converge()
	if s.leader() == full {
		t.Error("the node with the full disk is still the leader")
	}
}
