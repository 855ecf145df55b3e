package segment

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestSearchBatchFindsTheFirstIntactBatch(t *testing.T) {
	garbage := func(n int) record.Batch { return bytes.Repeat([]byte{0xff}, n) }
	// Each of these headers claims 64 KiB, which the search must read to reject it.
	decoys := func(n int) record.Batch {
		return bytes.Repeat(flipped(batchAt(101), lengthByte)[:record.HeaderSize], n)
	}
	const lastInChunk = readChunkSize - record.HeaderSize + 1
	for name, test := range map[string]struct {
		file batchList
		want int64 // want is 0 if there is no batch to find.
	}{
		"at the start position":   {batchList{garbage(1), placeholderAt(101, 101)}, 1},
		"before other bytes":      {batchList{garbage(1), batchAt(101), garbage(50)}, 1},
		"before the start":        {batchList{batchAt(101)}, 0},
		"at the end":              {batchList{garbage(7), placeholderAt(101, 101)}, 7},
		"across two reads":        {batchList{garbage(lastInChunk + 1), batchAt(101)}, lastInChunk + 1},
		"after a wrong checksum":  {batchList{garbage(1), flipped(batchAt(101), timestampByte), batchAt(102)}, 101},
		"after a wrong magic":     {batchList{garbage(1), flipped(batchAt(101), magicByte), batchAt(102)}, 101},
		"after a lower offset":    {batchList{garbage(1), batchAt(100), batchAt(101)}, 101},
		"at the highest offset":   {batchList{garbage(1), batchAt(101 + 1<<31), batchAt(100 + 1<<31)}, 101},
		"incomplete":              {batchList{garbage(1), batchAt(101)[:batchSize-1]}, 0},
		"after a few candidates":  {batchList{decoys(10), batchOfSize(101, 70000)}, 10 * record.HeaderSize},
		"after too much checking": {batchList{decoys(300), batchOfSize(101, 70000)}, 0},
	} {
		file := slices.Concat(test.file...)
		got, ok, err := SearchBatch(t.Context(), bytes.NewReader(file), 1, int64(len(file)), 101)
		if err != nil || got != test.want || ok != (test.want > 0) {
			t.Errorf("%s: got %d, %t, %v, want %d", name, got, ok, err, test.want)
		}
	}
	file := bytes.NewReader(slices.Concat(garbage(100), batchAt(101)))
	for size, want := range map[int64]bool{199: false, 200: true, 1000: true} {
		_, ok, err := SearchBatch(t.Context(), file, 50, size, 101)
		must.OK(t, err)
		checkEqual(t, fmt.Sprint("size ", size), ok, want)
	}
	checkErrorIs(t, "file shorter than size", errorOf3(SearchBatch(t.Context(), file, 0, 1000, 102)), nil)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	checkErrorIs(t, "canceled", errorOf3(SearchBatch(ctx, file, 0, 200, 101)), context.Canceled)
}
