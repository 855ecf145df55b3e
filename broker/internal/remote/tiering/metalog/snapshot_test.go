package metalog

import (
	"bytes"
	"reflect"
	"testing"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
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
