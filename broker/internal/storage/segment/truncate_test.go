package segment

import (
	"fmt"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
)

func TestTruncatedFilesEqualThoseOfTheRemainingBatches(t *testing.T) {
	batches := mixedBatches()
	for offset := kafka.Offset(99); offset <= 118; offset++ {
		n, _ := locate(batches, offset)
		want := closedFixture(t, batches[:n]...)
		for _, f := range []*fixture{newFixture(t, batches...), closedFixture(t, batches...)} {
			checkEqual(t, fmt.Sprint("Truncate to ", offset), must.Get(f.Truncate(offset))(t), want.NextOffset())
			must.OK(t, f.TruncateFiles(fixtureLimits))
			f.checkBatches(batches[:n])
			checkEqual(t, "file", f.content(LogSuffix), want.content(LogSuffix))
			f.add(batches[n:]...)
			must.OK(t, f.Seal())
			checkEqual(t, "damage", must.Get(f.verify(testVerifyOptions))(t), nil)
			checkEqual(t, "entries", len(f.content(IndexSuffix)), 5*offsetEntrySize)
		}
	}
}

func TestTruncateKeepsAGapAtTheEndOnlyIfNothingIsRemoved(t *testing.T) {
	for offset, want := range map[kafka.Offset]kafka.Offset{105: 105, 104: 103} {
		f := closedFixture(t, uniformBatches(3)...)
		f.SetNextOffset(105)
		checkEqual(t, "next offset", must.Get(f.Truncate(offset))(t), want)
		f.checkChanges(func() error { return f.TruncateFiles(fixtureLimits) }, "truncate .log 300")
		checkEqual(t, "next offset after TruncateFiles", f.NextOffset(), want)
	}
}

func TestTruncateOfASegmentWithoutAFileCreatesIt(t *testing.T) {
	f := newFixture(t)
	must.OK(t, f.Remove())
	f.SetNextOffset(105)
	checkEqual(t, "next offset", must.Get(truncate(f.Segment, 103))(t), testBase)
	f.checkFiles(".log")
}

func TestTruncateForgetsTheDamageThatItRemoves(t *testing.T) {
	for offset, kept := range map[kafka.Offset]int{101: 0, 102: 0, 105: 1, 106: 1, 109: 2} {
		f := damagedFixture(t)
		want := &Damage{Ranges: slices.Clone(f.Damage().Ranges[:kept])}
		if kept == 0 {
			want = nil
		}
		checkEqual(t, "next offset", must.Get(f.Truncate(offset))(t), offset)
		checkEqual(t, "size", f.Size(), int64(offset-testBase)*batchSize)
		checkEqual(t, "damage", f.Damage(), want)
	}
	f := damagedFixture(t)
	checkCorruptAt(t, "Truncate within damage", errorOf(f.Truncate(103)), 200)
	checkEqual(t, "next offset after the failure", f.NextOffset(), 110)
	must.Get(f.Truncate(106))(t)
	f.zero(500, 600)
	checkCorruptAt(t, "TruncateFiles after new damage", f.TruncateFiles(fixtureLimits), 600)
}

func TestDeletedSegmentIsReadableUntilItIsRemoved(t *testing.T) {
	batches := uniformBatches(3)
	f := closedFixture(t, batches...)
	must.OK(t, f.MarkDeleted())
	f.checkFiles(".index.deleted", ".log.deleted", ".timeindex.deleted")
	f.checkBatches(batches)
	f.checkChanges(f.Remove,
		"remove .log.deleted", "remove .index.deleted", "remove .timeindex.deleted", "remove .txnindex.deleted")

	f = closedFixture(t, batches...)
	f.faults.FailNth(2, errInjected, faultfs.Rename)
	checkErrorIs(t, "MarkDeleted", f.MarkDeleted(), errInjected)
	f.checkFiles(".index", ".log.deleted", ".timeindex.deleted")
	must.OK(t, f.Remove())
	f.checkFiles()

	f = closedFixture(t, batches...)
	f.checkChanges(f.RemoveInOrder, "remove .index", "remove .timeindex", "sync-dir /p-0",
		"remove .log", "sync-dir /p-0", "remove .txnindex", "sync-dir /p-0")
}
