package segment

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

// A lookup that started at the beginning of the file would fail at the destroyed batch.
func TestLookupsStartAtTheLastValidIndexEntry(t *testing.T) {
	batches := uniformBatches(10)
	inEachState(t, batches, func(f *fixture) {
		f.zero(100, 200)
		f.zero(700, 800)
		for _, offset := range []kafka.Offset{102, 108} {
			f.checkRead(batches, offset, 110, 1, true)
			match, _, err := f.FindTimestamp(batches[offset-testBase].MaxTimestamp(), 0)
			must.OK(t, err)
			checkEqual(t, "offset for a timestamp", match.Offset, offset)
		}
	})
	for _, position := range []int32{-1, 850, 900, 990, 1000, 1001} {
		f := closedFixture(t, batches...)
		f.writeFile(IndexSuffix, offsetIndexOf(2, 200, 7, 700, 8, position))
		f.checkBatches(batches)
		f.zero(600, 700)
		f.checkRead(batches, 108, 110, 1, true)
	}
	f := closedFixture(t, batches...)
	f.writeFile(IndexSuffix, offsetIndexOf(1, 900, 2, 900, 3, 900, 4, 900, 5, 900))
	f.checkBatches(batches)

	// This entry points to a record value that is a batch of another segment.
	batches = batchList{batchWithValue(100, batchAt(7)), batchAt(101)}
	f = closedFixture(t, batches...)
	f.writeFile(IndexSuffix, offsetIndexOf(1, int32(bytes.Index(batches[0], batchAt(7)))))
	f.checkBatches(batches)
}

func TestSearchOfALargeIndexFileFindsEachEntry(t *testing.T) {
	const entries = 1100
	var pairs []int32
	for i := range int32(entries) {
		pairs = append(pairs, i, i)
	}
	f := newFixture(t)
	f.writeFile(IndexSuffix, offsetIndexOf(pairs...))
	file := must.Get(f.faults.OpenFile(f.path(IndexSuffix), os.O_RDONLY, 0))(t)
	defer file.Close()
	search := func(target int32) (n int, last int32, err error) {
		last = -1
		n, err = searchEntries(file, offsetEntrySize, entries,
			func(e []byte) bool { return parseOffsetEntry(e).relative <= target },
			func(e []byte) { last = parseOffsetEntry(e).position })
		return n, last, err
	}
	for target := int32(-1); target < entries; target++ {
		if n, last, err := search(target); err != nil || n != int(target)+1 || last != target {
			t.Fatalf("target %d: got %d entries up to %d, %v", target, n, last, err)
		}
	}
	f.faults.FailNth(1, errInjected)
	checkErrorIs(t, "failed read", errorOf3(search(0)), errInjected)
}

func TestValidIndexEntriesEndAtTheFirstOneOutOfOrder(t *testing.T) {
	for _, test := range []struct {
		offsets, times []byte
		want           int
	}{
		{offsetIndexOf(0, 1, 1, 999), timeIndexOf(0, 0, 1, 9), 2},
		{offsetIndexOf(1, 100, 2, 200)[:15], timeIndexOf(5, 1, 6, 2)[:23], 1},
		{offsetIndexOf(1, 100, 1, 200, 3, 300), timeIndexOf(5, 1, 5, 2, 7, 3), 1},
		{offsetIndexOf(1, 100, 2, 100, 3, 300), timeIndexOf(5, 1, 6, 0, 7, 3), 1},
		{offsetIndexOf(1, 100, 2, 1000, 3, 300), timeIndexOf(5, 1, 6, 10, 7, 3), 1},
		{offsetIndexOf(1, 100, 2, 200, 0, 0), timeIndexOf(5, 1, 6, 1, 0, 0), 2},
		{offsetIndexOf(0, 0), timeIndexOf(-1, 0), 0},
	} {
		checkEqual(t, fmt.Sprintf("offsets %x", test.offsets), countValidOffsetEntries(test.offsets, 1000), test.want)
		checkEqual(t, fmt.Sprintf("times %x", test.times), countValidTimeEntries(test.times, 10), test.want)
	}
}
