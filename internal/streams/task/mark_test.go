package task

import (
	"encoding/base64"
	"slices"
	"testing"
)

func TestMarksCanBeRemovedAgain(t *testing.T) {
	marks := []Mark{
		NewMark("a", [16]byte{1}, 7, 3).InCluster("c"), NewMark("b", [16]byte{2}, 0, -1).InCluster("c"),
		NewMark("c", [16]byte{3}, 1<<60, -1),
	}
	const header = "\x02\x00\x00\x00\x00\x00\x00\x00\x05"
	const counter = "\x00\x00\x00\x01@\x00\x00\x00\x00\x00\x00\x00\x07"
	encode := func(data string) string { return base64.StdEncoding.EncodeToString([]byte(data)) }
	for metadata, count := range map[string]byte{"": 0, encode(header + "\x00\x00\x00\x01" + counter): 1} {
		plain := Offset{Next: 7, Metadata: metadata}
		marked := plain.WithMarks(marks[:1]...).WithMarks(marks[1:]...).PaddedTo(400)
		// Kafka Streams reads as many counters as the header announces.
		if data, _ := base64.StdEncoding.DecodeString(marked.Metadata); data[12] != count || len(data) != 300 {
			t.Errorf("got the metadata %q, want %d counters in 300 bytes", data, count)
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

func TestNoMarkIsLeftOut(t *testing.T) {
	marks := slices.Repeat([]Mark{NewMark("a", [16]byte{1}, 7, 3)}, 500)
	if _, got := (Offset{}).WithMarks(marks...).CutMarks(); !slices.Equal(got, marks) {
		t.Errorf("got %d of %d marks", len(got), len(marks))
	}
}

func TestOutputMarksFillTheirRoom(t *testing.T) {
	var marks []Mark
	for i := range 1000 {
		mark := NewMark("out", [16]byte{byte(i % 3)}, 10_000_000_000, 50).InCluster("c")
		mark.Partition = int32(i / 3)
		marks = append(marks, mark)
	}
	for size, atLeast := range map[int]int{0: 0, 400: 25, 4096: 350, 20_000: len(marks)} {
		offset, added := (Offset{}).WithMarks(marks[0]).WithOutputMarks(size, marks...)
		_, got := offset.CutMarks()
		isMissing := func(m Mark) bool { return !slices.Contains(got[1:], m) }
		if added < atLeast || len(got) != 1+added || slices.ContainsFunc(marks[:added], isMissing) {
			t.Errorf("size %d: added %d marks and got %v, want at least %d", size, added, got[1:], atLeast)
		}
		if padded := len(offset.PaddedTo(size).Metadata); added > 0 && padded != size {
			t.Errorf("got %d bytes, want %d", padded, size)
		}
	}
}
