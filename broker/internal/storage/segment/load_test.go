package segment

import (
	"encoding/binary"
	"math"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestLoadTailCompletesTheIndexesAfterACleanShutdown(t *testing.T) {
	batches := uniformBatches(10)
	for _, test := range []struct {
		name           string
		offsets, times []byte
		incomplete     bool
	}{
		{"complete indexes", uniformOffsets, uniformTimes, false},
		{"no entries", nil, nil, true},
		{"offset entries are missing", uniformOffsets[:8], uniformTimes, true},
		{"the last time entry is missing", uniformOffsets, uniformTimes[:48], true},
		{"torn entries", uniformOffsets[:20], uniformTimes[:30], true},
	} {
		f := rawFixture(t, 0, batches...)
		f.writeFile(IndexSuffix, test.offsets)
		f.writeFile(TimeIndexSuffix, test.times)
		checkEqual(t, test.name, must.Get(f.LoadTail(fixtureLimits))(t), true)
		checkEqual(t, test.name, f.NextOffset(), 110)
		f.checkBatches(batches)
		checkEqual(t, test.name, must.Get(f.SealTail(fixtureLimits))(t), test.incomplete)
		f.checkIndexes(uniformOffsets, uniformTimes)
	}
	f := rawFixture(t, 0, batchOf(100, record.NoTimestamp, record.NoTimestamp))
	checkEqual(t, "no timestamps and no index files", must.Get(f.LoadTail(fixtureLimits))(t), true)
}

func TestLoadTailDetectsInconsistentFiles(t *testing.T) {
	for name, test := range map[string]struct {
		offsets, times []byte
		last           record.Batch
	}{
		"zeros in the offset index": {offsets: offsetIndexOf(2, 200, 0, 0)},
		"position at the end":       {offsets: offsetIndexOf(3, 300)},
		"position within a batch":   {offsets: offsetIndexOf(2, 250)},
		"negative offset":           {offsets: offsetIndexOf(-1, 200)},
		"offset of another batch":   {offsets: offsetIndexOf(1, 200)},
		"time entry at the end":     {times: timeIndexOf(2000, 3)},
		"incomplete batch":          {last: batchAt(103)[:batchSize-1]},
		"repeated offset":           {last: batchAt(102)},
		"offset out of range":       {last: batchAt(testBase + 1<<31)},
	} {
		f := rawFixture(t, 0, append(uniformBatches(3), test.last)...)
		f.writeFile(IndexSuffix, test.offsets)
		f.writeFile(TimeIndexSuffix, test.times)
		checkEqual(t, name, must.Get(f.LoadTail(fixtureLimits))(t), false)
	}
}

func TestRecoverScansFromTheLastTrustedIndexEntry(t *testing.T) {
	batches := uniformBatches(10)
	padding := make([]byte, 48)
	for _, test := range []struct {
		name           string
		offsets, times []byte
		from, want     kafka.Offset
	}{
		{"at the base offset", uniformOffsets, uniformTimes, 100, 100},
		{"at the first entry", uniformOffsets, uniformTimes, 102, 100},
		{"at an entry", uniformOffsets, uniformTimes, 106, 104},
		{"after an entry", uniformOffsets, uniformTimes, 107, 106},
		{"padded by Kafka", slices.Concat(uniformOffsets, padding), slices.Concat(uniformTimes, padding), 110, 108},
		{"wrong time entry after from", uniformOffsets, timeIndexOf(1020, 2, 1025, 6), 105, 102},
		{"short time index", uniformOffsets, uniformTimes[:12], 110, 102},
		{"empty time index", uniformOffsets, nil, 110, 100},
		{"empty offset index", nil, uniformTimes, 110, 100},
		{"offset entry after the last time entry", offsetIndexOf(3, 300), uniformTimes[:12], 110, 100},
		{"entry for another batch", offsetIndexOf(4, 500), uniformTimes, 110, 100},
		{"entry within a batch", offsetIndexOf(4, 450), uniformTimes, 110, 100},
		{"time entry for a lost record", uniformOffsets, timeIndexOf(1100, 10), 111, 100},
	} {
		f := rawFixture(t, 0, batches...)
		f.writeFile(IndexSuffix, test.offsets)
		f.writeFile(TimeIndexSuffix, test.times)
		first := kafka.Offset(math.MaxInt64)
		trailing := must.Get(f.Recover(fixtureLimits, test.from, func(b record.Batch) error {
			first = min(first, b.BaseOffset())
			return nil
		}))(t)
		checkEqual(t, test.name, trailing, TrailingBytes{})
		checkEqual(t, test.name, first, test.want)
		f.checkBatches(batches)
		must.OK(t, f.Seal())
		f.checkIndexes(uniformOffsets, uniformTimes)
	}
}

func TestInvalidIndexEntriesAreRemovedDurably(t *testing.T) {
	f := closedFixture(t, uniformBatches(10)...)
	f.writeFile(IndexSuffix, slices.Concat(uniformOffsets, make([]byte, 8)))
	f.checkChanges(func() error { return errorOf(f.Recover(fixtureLimits, 110, ignoreBatch)) })
	f.checkChanges(f.TrimIndexes, "truncate .index 32", "sync .index")
}

func TestRecoverPassesOnlyCurrentBatchesToTheCallback(t *testing.T) {
	f := rawFixture(t, 0, oldMessage(101, 0), batchAt(102), oldMessage(103, 0))
	var got batchList
	must.Get(f.Recover(fixtureLimits, 0, func(b record.Batch) error {
		got = append(got, b.Clone())
		return nil
	}))(t)
	checkEqual(t, "batches", got, batchList{batchAt(102)})
	checkEqual(t, "next offset", f.NextOffset(), 104)
	_, err := f.Recover(fixtureLimits, 0, func(record.Batch) error { return errInjected })
	checkErrorIs(t, "failing callback", err, errInjected)
}

func TestRecoverTellsInterruptedWritesFromDamage(t *testing.T) {
	// The trailing bytes start at position 508, so a sector ends within the leading zeros of their base offset.
	const start = sectorSize - 4
	zeroed := func(from, to int) record.Batch {
		b := batchOfSize(101, 1200)
		clear(b[from-start : to-start])
		return b
	}
	// The value of this batch looks like the base offset of the next one.
	misleading := batchWithValue(101, binary.BigEndian.AppendUint64(nil, 102))
	for name, test := range map[string]struct {
		trailing  batchList
		unwritten bool
	}{
		"part of a header":             {batchList{batchAt(101)[:40]}, true},
		"only a header":                {batchList{batchAt(101)[:record.HeaderSize]}, true},
		"part of a batch":              {batchList{misleading[:len(misleading)-1]}, true},
		"zeros":                        {batchList{make([]byte, 200)}, true},
		"a sector of zeros":            {batchList{zeroed(1024, 1536)}, true},
		"zeros in the last sector":     {batchList{zeroed(1536, start+1200)}, true},
		"zeros across two sectors":     {batchList{zeroed(1025, 1600)}, false},
		"wrong checksum":               {batchList{flipped(batchAt(101), timestampByte), make([]byte, 2000)}, false},
		"wrong checksum of old format": {batchList{flipped(oldMessage(101, 0), timestampByte)}, false},
		"wrong magic":                  {batchList{flipped(batchAt(101), magicByte), make([]byte, 2000)}, false},
		"wrong length of the last":     {batchList{flipped(batchAt(101), lengthByte)}, false},
		"wrong length of an empty one": {batchList{flipped(placeholderAt(101, 101), lengthByte)}, false},
		"wrong length before another":  {batchList{flipped(misleading, lengthByte), batchAt(102)}, false},
		"wrong length of a short one":  {batchList{flipped(placeholderAt(101, 101), lengthByte), batchAt(102)}, false},
	} {
		f := rawFixture(t, 0, batchOfSize(100, start), slices.Concat(test.trailing...))
		size := f.Size()
		got := must.Get(f.Recover(fixtureLimits, 0, ignoreBatch))(t)
		if got.Unwritten != test.unwritten || got.Bytes != size-start || ignoreCorruption(got.Err) == nil {
			t.Errorf("%s: got %+v", name, got)
		}
		f.checkChanges(f.DropTrailingBytes, "truncate .log 508", "sync .log")
	}
	// Here the whole base offset is in the lost sector.
	f := rawFixture(t, 0, batchOfSize(100, sectorSize-8), batchAt(0))
	checkEqual(t, "zeros as base offset", must.Get(f.Recover(fixtureLimits, 0, ignoreBatch))(t).Unwritten, true)
	checkEachFailure(t, "Recover", func(f *fixture) error { return errorOf(f.Recover(fixtureLimits, 0, ignoreBatch)) },
		func() *fixture { return rawFixture(t, 0, batchAt(100), batchAt(101)[:80]) })
}

func TestRecoverStopsAtAnOffsetOutOfOrder(t *testing.T) {
	for name, second := range map[string]record.Batch{
		"overlap":              batchOf(100, 1, 2),
		"repeated old message": oldMessage(100, 0),
		"out of range":         batchAt(testBase + 1<<31),
	} {
		f := rawFixture(t, 0, batchAt(100), second)
		got := must.Get(f.Recover(fixtureLimits, 0, ignoreBatch))(t)
		if got.Unwritten || got.Bytes != int64(len(second)) || f.NextOffset() != 101 {
			t.Errorf("%s: got %+v and the next offset %d", name, got, f.NextOffset())
		}
	}
}
