package task

import (
	"encoding/base64"
	"slices"
	"testing"
)

func TestMarksAreCountersThatCanBeRemovedAgain(t *testing.T) {
	marks := []Mark{NewMark("a", [16]byte{1}, 7, 3).InCluster("c"), NewMark("b", [16]byte{2}, 0, -1)}
	const header = "\x02\x00\x00\x00\x00\x00\x00\x00\x05"
	const counter = "\x00\x00\x00\x01@\x00\x00\x00\x00\x00\x00\x00\x07"
	encode := func(data string) string { return base64.StdEncoding.EncodeToString([]byte(data)) }
	for metadata, count := range map[string]byte{"": 2, encode(header + "\x00\x00\x00\x01" + counter): 3} {
		plain := Offset{Next: 7, Metadata: metadata}
		marked := plain.WithMarks(marks...)
		// Kafka Streams reads as many counters as the header announces.
		if data, _ := base64.StdEncoding.DecodeString(marked.Metadata); data[metadataHeaderSize-1] != count {
			t.Errorf("got the metadata %q, want %d counters", data, count)
		}
		if got, gotMarks := marked.CutMarks(); got != plain || !slices.Equal(gotMarks, marks) {
			t.Errorf("got %v and %v, want %v and %v", got, gotMarks, plain, marks)
		}
	}
	for _, metadata := range []string{"member-1", encode(header + "\x00\x00\x00\x01" + counter[:7])} {
		if got, gotMarks := (Offset{Metadata: metadata}).CutMarks(); got.Metadata != metadata || gotMarks != nil {
			t.Errorf("got %v and %v for the metadata %q", got, gotMarks, metadata)
		}
	}
}

func TestMarksLeaveRoomForCountersAndFacts(t *testing.T) {
	const header = "\x02\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x01\x00\x00\x0b\x00"
	plain := Offset{Metadata: base64.StdEncoding.EncodeToString(append([]byte(header), make([]byte, 0xb00+8)...))}
	marked := plain.WithMarks(slices.Repeat([]Mark{plain.Seal()}, 32)...)
	if got, marks := marked.CutMarks(); got != plain || len(marks) != 6 || len(marked.Metadata) > maxMetadataSize {
		t.Errorf("got %d marks in %d bytes, want the 6 that fit", len(marks), len(marked.Metadata))
	}
}
