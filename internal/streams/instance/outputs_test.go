package instance

import (
	"io"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/resettag"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/task"
)

// newWideTask returns one of the tasks of an application with one subtopology. It reads "in", and has written to each
// partition of "out" in turn.
func newWideTask(log io.Writer, tasks int, outputs int32) *ownedTask {
	in := &Instance{topology: &task.Topology{Subtopologies: make([]*task.Subtopology, 1)}}
	s := &session{
		thread:  &thread{Instance: in, logger: slog.New(slog.NewTextHandler(log, nil))},
		fetcher: &fetcher{topics: map[string]fetch.Metadata{"in": {Leaders: make([]fetch.Leader, tasks)}}},
	}
	owned := &ownedTask{session: s, outputs: map[topicPartition]output{}, maxMetadataSizes: map[string]int{}}
	for i := range outputs {
		o := output{next: fetch.NewPosition(1e9, 20), writtenAt: time.Unix(int64(i), 0)}
		owned.outputs[topicPartition{"out", i}] = o
	}
	return owned
}

func TestOutputMarksLeaveRoomForAReset(t *testing.T) {
	owned := newWideTask(io.Discard, 1, 1000)
	for _, reserved := range []int{500, defaultMaxMetadataSize} {
		owned.maxMetadataSizes["in"] = reserved
		offset := owned.withOutputMarks("in", task.Offset{}.WithMarks(task.Mark{}))
		if size := len(resettag.Add(math.MaxInt64, offset.Metadata)); size > defaultMaxMetadataSize {
			t.Errorf("got %d bytes after a reset, with %d bytes reserved", size, reserved)
		}
	}
}

func TestOutputMarksOfAllTasksFitIntoOneCommit(t *testing.T) {
	const maxBatchSize = 1 << 20
	for _, tasks := range []int{100, 300, 1000} {
		offset := newWideTask(io.Discard, tasks, 1000).withOutputMarks("in", task.Offset{}.WithMarks(task.Mark{}))
		_, marks := offset.CutMarks()
		if size := tasks * len(offset.Metadata); size > maxBatchSize/2 || len(marks) <= reservedOutputMarks {
			t.Errorf("%d tasks commit %d bytes, with %d marks each", tasks, size, len(marks))
		}
	}
}

func TestUrgentOutputMarksAreKeptIfNotAllFit(t *testing.T) {
	const partitions, lost, unchecked, newest = 2000, 0, 1, 1999
	var log strings.Builder
	owned := newWideTask(&log, 1, partitions)
	owned.outputs[topicPartition{"out", lost}] = output{isLost: true}
	owned.outputs[topicPartition{"out", unchecked}] = output{checkedEpoch: -1}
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
