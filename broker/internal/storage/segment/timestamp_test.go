package segment

import (
	"fmt"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestFindTimestampMatchesALinearSearch(t *testing.T) {
	batches := mixedBatches()
	var all []TimestampMatch
	for _, b := range batches {
		for r := range b.Records(record.DefaultMaxDecompressed) {
			all = append(all, TimestampMatch{b.Offset(&r), b.Timestamp(&r), testEpoch})
		}
	}
	check := func(f *fixture) {
		checkEqual(t, "largest timestamp", must.Get(f.LargestTimestamp())(t), TimestampOffset{1060, 113})
		for target := int64(995); target <= 1065; target += 5 {
			for from := kafka.Offset(99); from <= 117; from++ {
				var want TimestampMatch
				i := slices.IndexFunc(all, func(m TimestampMatch) bool {
					return m.Timestamp >= target && m.Offset >= from
				})
				if i >= 0 {
					want = all[i]
				}
				if got, ok, err := f.FindTimestamp(target, from); err != nil || got != want || ok != (i >= 0) {
					t.Fatalf("FindTimestamp(%d, %d) = %+v, %t, %v, want %+v", target, from, got, ok, err, want)
				}
			}
		}
	}
	inEachState(t, batches, check)
	check(rawFixture(t, 117, batches...))

	got, _, err := FindTimestampIn(batches[1], 1020, 103)
	must.OK(t, err)
	checkEqual(t, "FindTimestampIn", got, TimestampMatch{103, 1020, testEpoch})
}

// Retention deletes a segment by its largest timestamp.
func TestLargestTimestampDoesNotTrustAWrongIndexEntry(t *testing.T) {
	for _, times := range [][]byte{nil, timeIndexOf(7, 13), timeIndexOf(9000, 13), timeIndexOf(0, 17)} {
		setUp := func() *fixture {
			f := rawFixture(t, 117, mixedBatches()...)
			f.writeFile(TimeIndexSuffix, times)
			return f
		}
		checkEqual(t, fmt.Sprintf("%x", times), must.Get(setUp().LargestTimestamp())(t), TimestampOffset{1060, 113})
		checkEachFailure(t, "LargestTimestamp", func(f *fixture) error { return errorOf(f.LargestTimestamp()) }, setUp)
	}
	f := rawFixture(t, 102, batchOf(100, 0), batchOf(101, 5))
	checkEqual(t, "no index and a first timestamp of 0", must.Get(f.LargestTimestamp())(t), TimestampOffset{5, 101})
}

func TestFindLargestReturnsTheFirstRecordWithTheLargestTimestamp(t *testing.T) {
	compacted := emptyBatch(testOptions(110), 110, 9000)
	for name, test := range map[string]struct {
		batches batchList
		want    TimestampMatch
	}{
		"empty":            {},
		"no timestamps":    {batches: batchList{batchOf(100, -1)}},
		"no records":       {batches: batchList{compacted}},
		"only untimed":     {batches: batchList{batchOf(100, -1), compacted}},
		"repeated":         {mixedBatches(), TimestampMatch{113, 1060, testEpoch}},
		"within a batch":   {mixedBatches()[:4], TimestampMatch{102, 1030, testEpoch}},
		"zero":             {batchList{batchOf(100, 0)}, TimestampMatch{100, 0, testEpoch}},
		"zero, compacted":  {batchList{batchOf(100, 0), compacted}, TimestampMatch{100, 0, testEpoch}},
		"old, compacted":   {batchList{oldMessage(101, 5), compacted}, TimestampMatch{101, 5, kafka.NoLeaderEpoch}},
		"diskless records": {batchList{referenceAt(100, 1)}, TimestampMatch{100, 1000, testEpoch}},
	} {
		inEachState(t, test.batches, func(f *fixture) {
			got, ok, err := f.FindLargest()
			if err != nil || got != test.want || ok != (test.want != TimestampMatch{}) {
				t.Errorf("%s: got %+v, %t, %v, want %+v", name, got, ok, err, test.want)
			}
		})
	}
	checkEachFailure(t, "FindLargest", func(f *fixture) error { return errorOf3(f.FindLargest()) },
		func() *fixture { return closedFixture(t, batchAt(100), compacted) })
}

func TestFindTimestampDecodesOnlyBatchesThatCanMatch(t *testing.T) {
	f := rawFixture(t, 103, oldMessage(100, 2000), flipped(batchAt(101), timestampByte), batchOf(102, 3000))
	checkCorruptAt(t, "damaged batch", errorOf3(f.FindTimestamp(1000, 101)), 34)
	for target, from := range map[int64]kafka.Offset{1001: 101, 1000: 102, 2001: 100} {
		got, _, err := f.FindTimestamp(target, from)
		must.OK(t, err)
		checkEqual(t, "offset", got.Offset, 102)
	}
}
