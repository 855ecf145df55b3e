package segment

import (
	"fmt"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

func TestIndexEntriesAreDecodedWithTheBaseOffset(t *testing.T) {
	checkEqual(t, "offset entry", ParseOffsetIndexEntry(testBase, uniformOffsets), OffsetIndexEntry{102, 200})
	checkEqual(t, "time entry", ParseTimeIndexEntry(testBase, uniformTimes), TimestampOffset{1020, 102})
}

func TestFindEndStartsAtTheLastIndexEntryIfItIsValid(t *testing.T) {
	// The scan ends at offset 102 unless an index entry lets it skip the damaged batch.
	latest := batchAt(104)
	latest.SetLeaderEpoch(testEpoch + 1)
	log := slices.Concat(batchAt(100), batchAt(101), flipped(batchAt(102), magicByte), batchAt(103), latest,
		oldMessage(105, 0))
	for _, test := range []struct {
		log, index string
		entries    []byte
		valid      bool
	}{
		{".log", ".index", offsetIndexOf(1, 100, 3, 300), true},
		{".log", ".index", offsetIndexOf(3, 300, 4, 400)[:11], true},
		{".log.swap", ".index.swap", offsetIndexOf(3, 300), true},
		{".log.swap", ".index", offsetIndexOf(3, 300), false},
		{".log.deleted", ".index", offsetIndexOf(3, 300), false},
		{".log", ".index", nil, false},
		{".log", ".index", offsetIndexOf(4, 300), false},
		{".log", ".index", offsetIndexOf(3, 350), false},
		{".log", ".index", offsetIndexOf(3, -1), false},
		{".log", ".index", offsetIndexOf(6, 534), false},
	} {
		f := newFixture(t)
		f.writeFile(test.log, log)
		f.writeFile(test.index, test.entries)
		next, epoch, err := FindEnd(f.faults, f.path(test.log), testBase)
		must.OK(t, err)
		want := []int{102, testEpoch}
		if test.valid {
			want = []int{106, testEpoch + 1}
		}
		checkEqual(t, fmt.Sprint(test), []int{int(next), int(epoch)}, want)
	}
	checkEachFailure(t, "FindEnd",
		func(f *fixture) error { return errorOf3(FindEnd(f.faults, f.path(".other"), testBase)) },
		func() *fixture {
			f := newFixture(t)
			f.writeFile(".other", log)
			return f
		})
}
