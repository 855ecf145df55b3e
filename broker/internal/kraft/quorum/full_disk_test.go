package quorum

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestFullDisk fills the disk: what makes the metadata grow is refused, deletions
// go on, the node starts again without a free byte, and recovers by itself.
func TestFullDisk(t *testing.T) {
	for name, segmentBytes := range map[string]int64{"within a segment": 0, "when a segment is full": 12_000} {
		t.Run(name, func(t *testing.T) { testFullDisk(t, segmentBytes) })
	}
}

func testFullDisk(t *testing.T, segmentBytes int64) {
	fsys := formatted(t)
	options := func() Options {
		o := testOptions(t, fsys)
		o.SegmentBytes = segmentBytes
		return o
	}
	q := open(t, options())
	if err := q.lead(); err != nil {
		t.Fatal(err)
	}
	if err := q.do(setConfig("a", "1")); err != nil {
		t.Fatal(err)
	}
	fill(t, fsys)
	refusedEventually(t, q)
	for range 300 {
		if err := q.do(removeConfig); err != nil {
			t.Fatalf("a deletion on the full disk: %v", err)
		}
	}
	q = open(t, options())
	if err := q.lead(); err != nil {
		t.Fatalf("start on the full disk: %v", err)
	}
	if configOf(q.Metadata.Image(), "a") != "" || q.Metadata.Image().MetadataVersion() == 0 {
		t.Fatal("the metadata is wrong after the start")
	}
	refusedEventually(t, q)
	fsys.SetCapacity(1 << 40)
	if err := q.do(setConfig("b", "2")); err != nil {
		t.Fatalf("with space again: %v", err)
	}
}

// TestStartWithoutAnyReserve starts when even deletions are refused. The node waits for space.
func TestStartWithoutAnyReserve(t *testing.T) {
	fsys := formatted(t)
	q := open(t, testOptions(t, fsys))
	if err := q.lead(); err != nil {
		t.Fatal(err)
	}
	fill(t, fsys)
	refused := false
	for range 20_000 {
		if refused = q.do(removeConfig) != nil; refused {
			break
		}
	}
	if !refused {
		t.Fatal("a full disk took everything")
	}
	for waits := false; !waits; waits = q.unwritable != nil {
		q = open(t, testOptions(t, fsys))
		if err := q.lead(); err != nil {
			t.Fatal(err)
		}
	}
	fsys.SetCapacity(1 << 40)
	if err := errors.Join(q.tick(), q.settle(t.Context()), q.do(setConfig("b", "2"))); err != nil {
		t.Fatalf("with space again: %v", err)
	}
}

func removeConfig(*controller.Core, time.Time) controller.Result {
	return controller.Result{Records: []metadata.Record{&metadata.ConfigRecord{ResourceType: metadata.ResourceTopic, ResourceName: "t", Name: "a"}}}
}

// fill leaves no free space.
func fill(t *testing.T, fsys *memfs.FS) {
	t.Helper()
	fsys.SetCapacity(1 << 40)
	total, usable, err := fsys.DiskUsage("/")
	if err != nil {
		t.Fatal(err)
	}
	fsys.SetCapacity(total - usable)
}

// refusedEventually writes until the reserve for emergencies is reached.
func refusedEventually(t *testing.T, q *stepped) {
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
	t.Fatal("a full disk took everything")
}

// A leader that cannot write would keep the whole cluster from changing, and from fencing the dead.
func TestLeaderWithAFullDiskHandsOver(t *testing.T) {
	s := newSimulation(t, 1, 3, 3)
	s.converge()
	full := s.leader()
	fill(t, full.fs)
	op := &operation{decide: func(c *controller.Core, now time.Time) controller.Result {
		return controller.Result{Records: slices.Repeat(setConfig("large", string(make([]byte, 30_000)))(c, now).Records, 40)}
	}, done: make(chan struct{})}
	if err := full.q.admit(op); err != nil || !errors.Is(op.err, kerr.KafkaStorageError) {
		t.Fatal(err, op.err)
	}
	s.converge()
	if s.leader() == full {
		t.Error("it still leads")
	}
}
