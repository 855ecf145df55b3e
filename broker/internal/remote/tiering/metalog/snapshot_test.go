package metalog

import (
	"bytes"
	"os"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

var events = remotemeta.Partition{Topic: "events", TopicID: kafka.UUID{1}}

func snapshotOf(t testing.TB, count int) (snapshotHeader, []*remotemeta.Segment, []byte) {
	header := snapshotHeader{topicID: kafka.UUID{2}, next: []position{{3, 7}, {0, -1}, {4, 0}}}
	var segments []*remotemeta.Segment
	for i := range kafka.Offset(count) {
		s := &remotemeta.Segment{ID: kafka.NewUUID(), Start: i, End: i + 1, State: remotemeta.State(i % 3)}
		if s.State == remotemeta.DeleteStarted {
			s.UpdatedMs = 77
		}
		segments = append(segments, s)
	}
	var file bytes.Buffer
	if err := writeSnapshot(&file, header,
		map[remotemeta.Partition][]*remotemeta.Segment{events: segments}); err != nil {
		t.Fatal(err)
	}
	return header, segments, file.Bytes()
}

func TestSnapshotRestoresTheIndex(t *testing.T) {
	header, segments, file := snapshotOf(t, 3000)
	var index remotemeta.Index
	got, err := readSnapshot(bytes.NewReader(file), &index)
	if err != nil || !reflect.DeepEqual(got, header) || !reflect.DeepEqual(index.Segments(events), segments) {
		t.Errorf("got %+v and %d segments: %v", got, index.Len(), err)
	}
}

func TestHeaderOfVersion1HasNoLeaderEpochs(t *testing.T) {
	c := flex.Decoder([]byte("\x00\x01" + "0123456789abcdef" + "\x02" + "\x00\x00\x00\x00\x00\x00\x00\x05"))
	var header snapshotHeader
	header.code(&c)
	if want := []position{{5, kafka.NoLeaderEpoch}}; c.Err() != nil || !reflect.DeepEqual(header.next, want) {
		t.Errorf("got %v and the error %v, want %v", header.next, c.Err(), want)
	}
}

func TestDamagedSnapshotIsRejected(t *testing.T) {
	_, _, file := snapshotOf(t, 3)
	for i := range file {
		flipped := bytes.Clone(file)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{file[:i], flipped} {
			if _, err := readSnapshot(bytes.NewReader(damaged), &remotemeta.Index{}); err == nil {
				t.Fatalf("damage at position %d was not detected", i)
			}
		}
	}
}

func FuzzSnapshot(f *testing.F) {
	_, _, file := snapshotOf(f, 3)
	f.Add(file)
	f.Fuzz(func(_ *testing.T, data []byte) { _, _ = readSnapshot(bytes.NewReader(data), &remotemeta.Index{}) })
}

func TestUnknownSnapshotVersionIsRejected(t *testing.T) {
	for _, version := range []byte{0, snapshotVersion + 1} {
		c := flex.Decoder(append([]byte{0, version}, "0123456789abcdef\x01"...))
		new(snapshotHeader).code(&c)
		if c.Err() == nil {
			t.Errorf("version %d is accepted", version)
		}
	}
}

func TestRestartContinuesFromAnIntactSnapshot(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		disk := memfs.New()
		p := storedIn(0)
		c.createTopic(leader, leader)
		l, stop := c.run(disk)
		must.OK(t, l.Append(c.briefly(), added(p, 0, 0)))
		stop()

		c.fail(kmsg.Fetch, kerr.KafkaStorageError.Code)
		l, stop = c.run(disk)
		synctest.Wait()
		must.OK(t, l.SyncAll(c.briefly()))
		wantSegments(t, l, p, "[0]")
		stop()
		c.logged.Want(c.t, "level=WARN", 0)

		file := must.Get(disk.OpenFile("/snapshot", os.O_WRONLY, 0))(t)
		must.OK(t, file.Truncate(must.Get(file.Size())(t)-1))
		wantSegments(t, c.open(disk), p, "[]")
		c.logged.Want(c.t, "Ignoring the snapshot", 1)
	})
}

func TestSnapshotIsSavedIfItIsWorthwhileAndNoRepairIsPending(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for _, test := range []struct {
			unsaved         int
			lost            []int32
			isLast, isSaved bool
		}{
			{unsaved: 0, isLast: true},
			{unsaved: 1, isLast: true, isSaved: true},
			{unsaved: 1, isLast: true, lost: []int32{0}},
			{unsaved: minUnsaved - 1},
			{unsaved: minUnsaved, isSaved: true},
		} {
			disk := memfs.New()
			l := c.open(disk)
			for start := range kafka.Offset(minUnsaved / 5) {
				l.index.Apply(added(events, start, 0))
			}
			l.unsaved = test.unsaved
			l.lost = test.lost
			l.saveSnapshot(test.isLast)
			if _, err := disk.Stat("/snapshot"); (err == nil) != test.isSaved {
				t.Errorf("%+v: got %v", test, err)
			}
		}
	})
}
