package instance

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/task"
)

func TestUrgentOutputMarksAreKeptIfNotAllFit(t *testing.T) {
	const partitions, lost, unchecked, newest = 2000, 0, 1, 1999
	var log strings.Builder
	s := &session{thread: &thread{logger: slog.New(slog.NewTextHandler(&log, nil))}, fetcher: &fetcher{}}
	owned := &ownedTask{session: s, outputs: map[topicPartition]output{}}
	for i := range int32(partitions) {
		o := output{next: fetch.NewPosition(1e9, 20), writtenAt: time.Unix(int64(i), 0), isLost: i == lost}
		if i == unchecked {
			o.checkedEpoch = -1
		}
		owned.outputs[topicPartition{"out", i}] = o
	}
	for range 2 {
		offset := owned.withOutputMarks("in", task.Offset{}.WithMarks(task.Mark{}))
		_, marks := offset.CutMarks()
		if len(offset.Metadata) > defaultMaxMetadataSize || len(marks) < 300 {
			t.Fatalf("got %d marks in %d bytes", len(marks), len(offset.Metadata))
		}
		got := []int32{marks[1].Partition, marks[2].Partition, marks[3].Partition}
		if want := []int32{lost, unchecked, newest}; !slices.Equal(got, want) {
			t.Errorf("got the partitions %v first, want %v", got, want)
		}
	}
	if strings.Count(log.String(), "more partitions than it can check") != 1 {
		t.Errorf("got the log %q, want one warning", log.String())
	}
}
