package segment

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// inEachState runs a check on an active, a sealed and a reopened segment with the given batches.
func inEachState(t *testing.T, batches batchList, check func(*fixture)) {
	f := newFixture(t, batches...)
	check(f)
	must.OK(t, f.Seal())
	check(f)
	check(f.reopen(f.NextOffset()))
}

// locate returns the index and the file position of the first batch whose last offset is at least offset.
func locate(batches batchList, offset kafka.Offset) (i, position int) {
	for ; i < len(batches) && batches[i].LastOffset() < offset; i++ {
		position += len(batches[i])
	}
	return i, position
}

// checkRead compares one read with a linear search of the batches.
func (f *fixture) checkRead(batches batchList, from, upTo kafka.Offset, maxBytes int, minOne bool) {
	i, position := locate(batches, from)
	_, end := locate(batches, upTo)
	var want Slice
	if end > position {
		if size := len(batches[i]); minOne || size <= maxBytes {
			want = Slice{
				Position: int64(position), Size: min(end-position, max(maxBytes, size)),
				BaseOffset: batches[i].BaseOffset(), SegmentBase: testBase, UpperBound: min(upTo, f.NextOffset()),
			}
		}
	}
	got, found, err := f.Read(from, maxBytes, upTo, minOne)
	got.Release()
	if err != nil || got != want || found != (i < len(batches)) {
		f.t.Fatalf("Read(%d, %d, %d, %t) = %+v, %t, %v, want %+v", from, maxBytes, upTo, minOne, got, found, err, want)
	}
}

// checkBatches checks that the segment has exactly the given batches, and finds each of them.
func (f *fixture) checkBatches(batches batchList) {
	f.t.Helper()
	checkEqual(f.t, "size", f.Size(), int64(len(slices.Concat(batches...))))
	for from := kafka.Offset(testBase); from <= f.NextOffset(); from++ {
		f.checkRead(batches, from, math.MaxInt64, 1, true)
	}
}

func TestReadMatchesALinearSearch(t *testing.T) {
	batches := mixedBatches()
	inEachState(t, batches, func(f *fixture) {
		for from := kafka.Offset(99); from <= 118; from++ {
			for upTo := from; upTo <= 118; upTo++ {
				for _, maxBytes := range []int{batchSize, 300, 2000} {
					f.checkRead(batches, from, upTo, maxBytes, true)
					f.checkRead(batches, from, upTo, maxBytes, false)
				}
			}
		}
	})
	// Compaction has removed the last records of one segment, and all records of another.
	closedFixture(t, batches...).reopen(120).checkRead(batches, 116, 119, 2000, true)
	rawFixture(t, 120).checkBatches(nil)
}

func TestForEachBatchStartsAtTheBatchWithTheOffset(t *testing.T) {
	batches := mixedBatches()
	f := closedFixture(t, append(mixedBatches(), oldMessage(117, 0))...)
	for from := kafka.Offset(99); from <= 119; from++ {
		var got batchList
		must.OK(t, f.ForEachBatch(from, func(b record.Batch) (bool, error) {
			got = append(got, b.Clone())
			return len(got) < 3, nil
		}))
		i, _ := locate(batches, from)
		checkEqual(t, fmt.Sprint("from ", from), got, batches[i:min(i+3, len(batches))])
	}
	failing := func(record.Batch) (bool, error) { return true, errInjected }
	checkErrorIs(t, "failing callback", f.ForEachBatch(100, failing), errInjected)
	f.Retire()
	checkErrorIs(t, "at the end, which needs no file", f.ForEachBatch(118, failing), nil)
}

func TestReadsReportAFileThatHasBecomeShorter(t *testing.T) {
	f := closedFixture(t, batchAt(100), batchOfSize(101, 5000))
	slice := f.slice(100, 9000)
	kept := f.content(LogSuffix)[:5099]
	f.writeFile(LogSuffix, kept)
	got, err := slice.ReadAll([]byte("head"))
	checkErrorIs(t, "ReadAll", err, io.ErrUnexpectedEOF)
	checkEqual(t, "bytes", got, append([]byte("head"), kept...))
	checkEqual(t, "message", shortNames(err.Error()), "read .log: unexpected EOF")
	checkCorruptAt(t, "ForEachBatch", f.ForEachBatch(100, func(record.Batch) (bool, error) { return true, nil }), 100)
	checkErrorIs(t, "ReadExtents", slice.ReadExtents(true, func(Extent, []byte) bool { return true }), io.EOF)
	f.writeFile(LogSuffix, kept[:130])
	checkCorruptAt(t, "Read", errorOf3(f.Read(101, 1, 102, true)), 100)
}

func TestSliceReadsItsByteRange(t *testing.T) {
	f := newFixture(t, batchAt(100), batchAt(101), batchAt(102))
	slice := f.slice(101, 1)
	for _, free := range []int{0, batchSize - 1, batchSize} {
		dst := append(make([]byte, 0, 4+free), "head"...)
		got := must.Get(slice.ReadAll(dst))(t)
		checkEqual(t, "bytes", got, append([]byte("head"), batchAt(101)...))
		checkEqual(t, "buffer is reused", &got[0] == &dst[0], free == batchSize)
	}
	part := make([]byte, 20)
	must.Get(slice.ReadAt(part, 5))(t)
	checkEqual(t, "part", part, batchAt(101)[5:25])
	_, position, size := slice.File()
	checkEqual(t, "range", []int{int(position), size}, []int{100, 100})

	var empty Slice
	_, _, size = empty.File()
	checkEqual(t, "empty range", size, 0)
	checkEqual(t, "empty slice", must.Get(empty.ReadAll(part))(t), part)
	checkEqual(t, "placeholders", must.Get(empty.AvoidPlaceholders())(t), kafka.UnknownOffset)
	checkEqual(t, "references", empty.HasReferences(), false)
}

// The checksum of a batch does not cover its base offset and its length.
func TestReadRejectsImpossibleHeaders(t *testing.T) {
	for name, second := range map[string]record.Batch{
		"repeated offset":        batchAt(100),
		"offset at the end":      batchAt(103),
		"length beyond the file": flipped(batchAt(101), lengthByte),
		"incomplete header":      batchAt(101)[:record.HeaderSize-1],
		"incomplete old header":  oldMessage(101, 0)[:25],
	} {
		checkCorruptAt(t, name, errorOf3(rawFixture(t, 103, batchAt(100), second).Read(101, 1, 103, true)), 100)
	}
}

func TestReadTellsLostRecordsFromACompactionGap(t *testing.T) {
	for _, test := range []struct {
		name           string
		offsets, times []byte
		lost           bool
	}{
		{"no entries", nil, nil, false},
		{"entries below", offsetIndexOf(2, 200), timeIndexOf(1020, 2), false},
		{"offset index entry", offsetIndexOf(3, 300), timeIndexOf(1020, 2), true},
		{"time index entry", offsetIndexOf(2, 200), timeIndexOf(1030, 3), true},
	} {
		f := rawFixture(t, 104, uniformBatches(3)...)
		f.writeFile(IndexSuffix, test.offsets)
		f.writeFile(TimeIndexSuffix, test.times)
		_, found, err := f.Read(103, 1, 104, true)
		checkEqual(t, test.name, found, false)
		damage := must.Get(f.verify(testVerifyOptions))(t)
		if test.lost {
			checkCorruptAt(t, test.name, err, 300)
			checkEqual(t, test.name, damage.Ranges, []DamagedRange{{300, 300, 103, 104}})
		} else if err != nil || damage != nil {
			t.Errorf("%s: got the error %v and the damage %v", test.name, err, damage)
		}
	}
}

// damagedFixture returns uniformBatches(10), of which the offsets 102, 103 and 106 are known to be damaged.
func damagedFixture(t *testing.T) *fixture {
	f := closedFixture(t, uniformBatches(10)...)
	f.zero(200, 400)
	f.zero(600, 700)
	f.SetDamage(&Damage{Ranges: []DamagedRange{{200, 400, 102, 104}, {600, 700, 106, 107}}})
	return f
}

func TestReadStopsBeforeDamageAndResumesAfterIt(t *testing.T) {
	f := damagedFixture(t)
	for from, end := range map[kafka.Offset]kafka.Offset{100: 102, 101: 102, 104: 106, 105: 106, 107: 110} {
		slice := f.slice(from, 2000)
		checkEqual(t, "upper bound", slice.UpperBound, end)
		checkEqual(t, "bytes", must.Get(slice.ReadAll(nil))(t), slices.Concat(uniformBatches(10)[from-100:end-100]...))
		must.OK(t, f.VerifyRead(from, slice, alwaysTestEpoch))
		must.OK(t, f.VerifyRead(from, &Slice{}, alwaysTestEpoch))
	}
	for _, from := range []kafka.Offset{102, 103, 106} {
		checkErrorIs(t, fmt.Sprint("from ", from), errorOf3(f.Read(from, 1, 110, true)), ErrDamaged)
	}
	f.SetDamage(&Damage{Ranges: []DamagedRange{{0, 100, 100, 101}}})
	checkErrorIs(t, "below the base offset", errorOf3(f.Read(99, 1, 110, true)), ErrDamaged)
}

func TestConsumersGetPlaceholdersOnlyAtTheEnd(t *testing.T) {
	const empty = record.HeaderSize
	batches := batchList{
		placeholderAt(100, 101), placeholderAt(102, 102), batchAt(103), emptyBatch(txnOptions(104, 1), 104, 0),
		placeholderAt(105, 105), batchAt(106), placeholderAt(107, 108),
	}
	inEachState(t, batches, func(f *fixture) {
		for _, test := range []struct {
			from, upTo kafka.Offset
			maxBytes   int
			first, end kafka.Offset
			size       int
		}{
			{100, 109, 2000, 103, 105, batchSize + empty},
			{100, 109, 1, 103, 109, batchSize},
			{103, 109, batchSize + empty, 103, 109, batchSize + empty},
			{105, 109, 2000, 106, 107, batchSize},
			{107, 109, 2000, 107, 109, empty},
			{100, 103, 2000, 100, 103, 2 * empty},
		} {
			got := must.Get(SkipPlaceholders(test.from, test.upTo, func(from kafka.Offset) (Slice, error) {
				slice, _, err := f.Read(from, test.maxBytes, test.upTo, true)
				return slice, err
			}))(t)
			got.Release()
			if got.BaseOffset != test.first || got.UpperBound != test.end || got.Size != test.size {
				t.Errorf("%+v: got %+v", test, got)
			}
		}
	})
	checkEachFailure(t, "SkipPlaceholders", func(f *fixture) error {
		slice, err := SkipPlaceholders(100, 109, func(from kafka.Offset) (Slice, error) {
			slice, _, err := f.Read(from, 2000, 109, true)
			return slice, err
		})
		slice.Release()
		return err
	}, func() *fixture { return closedFixture(t, batches...) })

	slice := rawFixture(t, 102, batchAt(100), flipped(batchAt(101), magicByte)).slice(100, 2000)
	checkEqual(t, "before a corrupt header", must.Get(slice.AvoidPlaceholders())(t), kafka.UnknownOffset)
}

func TestExtentsDescribeTheCompleteBatchesOfASlice(t *testing.T) {
	// The large batches do not fit the buffer for headers, or cross its end.
	batches := batchList{
		batchAt(100), oldMessage(102, 0), batchOf(104, 1, 2), txnBatch(106, 7), markerAt(107, 7, record.ControlAbort),
		placeholderAt(108, 109), batchOfSize(110, 5000), batchOfSize(111, 3000), batchOfSize(112, 3000), batchAt(113),
		batchOfSize(114, 5000),
	}
	const none = kafka.NoProducerID
	want := []Extent{
		{First: 100, End: 101, HasData: true, Transaction: none},
		{First: 101, End: 103, HasData: true, Transaction: none},
		{First: 104, End: 106, HasData: true, Transaction: none},
		{First: 106, End: 107, HasData: true, Transaction: 7},
		{First: 107, End: 108, Transaction: 7},
		{First: 108, End: 110, Transaction: none},
	}
	f := newFixture(t, batches...)
	size := int(f.Size())
	for maxBytes, count := range map[int]int{size: 11, size - 1: 10, size - 5000: 10, 134: 2} {
		var got batchList
		must.OK(t, f.slice(100, maxBytes).ReadExtents(true, func(_ Extent, b []byte) bool {
			got = append(got, bytes.Clone(b))
			return true
		}))
		if !bytes.Equal(slices.Concat(got...), slices.Concat(batches[:count]...)) || len(got) != count {
			t.Errorf("%d bytes: got %d batches, want the first %d", maxBytes, len(got), count)
		}
	}
	slice := f.slice(100, size)
	var got []Extent
	must.OK(t, slice.Extents(func(e Extent) bool {
		got = append(got, e)
		return len(got) < len(want)
	}))
	for i := range want {
		want[i].position = int64(len(slices.Concat(batches[:i]...)))
		want[i].size = len(batches[i])
	}
	checkEqual(t, "extents", got, want)
	slice.Narrow(got[2], got[4])
	checkEqual(t, "offsets", []kafka.Offset{slice.BaseOffset, slice.UpperBound}, []kafka.Offset{104, 108})
	checkEqual(t, "bytes", must.Get(slice.ReadAll(nil))(t), slices.Concat(batches[2:5]...))
}

func TestSummaryReportsGapsAndOldFormats(t *testing.T) {
	f := newFixture(t, append(mixedBatches(), oldMessage(117, 2000))...)
	for _, test := range []struct {
		from kafka.Offset
		size int
		want Summary
	}{
		{101, 278, Summary{1030, true}},
		{104, 339, Summary{1040, false}},
		{116, 134, Summary{2000, false}},
	} {
		checkEqual(t, fmt.Sprint("from ", test.from), must.Get(f.slice(test.from, test.size).Summary())(t), test.want)
	}
	checkCorruptAt(t, "incomplete batch", errorOf(f.slice(100, 200).Summary()), 100)
}
