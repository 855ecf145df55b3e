package storage

import (
	"fmt"
	"slices"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestTruncateCommittedEmptiesALogThatCompactionMayHaveSeen(t *testing.T) {
	t.Parallel()
	// The log has the segments [0, 4) and [4, 6).
	for name, test := range map[string]struct {
		compacts                    bool
		high, cleaned, offset, want kafka.Offset
	}{
		"not compacted":            {false, 6, 0, 2, 2},
		"cleanable":                {true, 6, 0, 3, 0},
		"in the active segment":    {true, 6, 0, 4, 4},
		"at the high watermark":    {true, 2, 0, 2, 2},
		"compacted earlier":        {false, 6, 3, 2, 0},
		"after the compacted part": {false, 6, 3, 3, 3},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newLogFixture(t).fill(4, 2)
			changeConfig(fx.Log, func(c *config.Topic) { c.Cleanup.Compact = test.compacts })
			fx.highWatermark.Store(int64(test.high))
			fx.cleaned.Store(int64(test.cleaned))
			must.OK(t, fx.TruncateCommitted(test.offset, 1))
			wantRange(t, fx.Log, 0, test.want)
		})
	}
}

func TestStableOffsetAtIsTheStartOfTheOldestOpenTransaction(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(1, 0)
	mustAppend(t, fx.Log, producerBatch(7, 0, true))
	fx.fill(1, 1)
	mustAbort(t, fx.Log, 7)
	for end, want := range []kafka.Offset{0, 1, 1, 1, 1, 5} {
		wantEqual(t, fmt.Sprint("at ", end), must.Get(fx.StableOffsetAt(kafka.Offset(end)))(t), want)
	}
}

func TestEndMirroringAbortsOnlyMirroredTransactions(t *testing.T) {
	t.Parallel()
	// Producer 7 begins a transaction at offset 0 in epoch 1, and producer 8 at offset 1 in epoch 5.
	for name, test := range map[string]struct {
		start           kafka.Offset
		epoch, ownEpoch kafka.LeaderEpoch
		wantOpen        []kafka.ProducerID
	}{
		"first leader":                         {0, 5, 5, []kafka.ProducerID{8}},
		"later leader":                         {0, 6, 5, []kafka.ProducerID{8}},
		"first leader without mirrored epochs": {1, 5, 5, []kafka.ProducerID{8}},
		"later leader without mirrored epochs": {1, 6, 5, []kafka.ProducerID{7, 8}},
		"mirroring has not ended":              {0, 6, 7, []kafka.ProducerID{7, 8}},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newLogFixture(t)
			mustAppend(t, fx.Log, producerBatch(7, 0, true))
			must.Get(fx.AppendAsLeader(producerBatch(8, 0, true), 5, clientAppend))(t)
			commitAll(fx.Log)
			must.OK(t, fx.IncrementLogStartOffset(test.start))
			must.Get(fx.Lead(test.epoch))(t)
			wantEqual(t, "the epoch of the last record", fx.LastEpoch(), 5)
			must.OK(t, fx.EndMirroring(test.epoch, test.ownEpoch, fx.m.env.nowMs(), 100))
			var open []kafka.ProducerID
			for _, p := range fx.OpenTransactions() {
				open = append(open, p.ProducerID)
			}
			slices.Sort(open)
			wantEqual(t, "the open transactions", open, test.wantOpen)
			wantEqual(t, "the known producers", fx.NumProducers(), len(open))
		})
	}
}

func TestOldestSegmentSkipsDeletedSegments(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(1, 2, 1)
	must.OK(t, fx.IncrementLogStartOffset(1))
	size, timestampMs, err := fx.OldestSegment()
	must.OK(t, err)
	wantEqual(t, "size and timestamp", []int64{size, timestampMs}, []int64{2 * batchBytes, 2000})
}

func TestStableOffsetAtNeedsASnapshotThatCoversTheOffloadedRecords(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, withTier).fill(1)
	mustAppend(t, fx.Log, producerBatch(7, 0, true))
	fx.fill(0, 2, 1)
	mustAbort(t, fx.Log, 7)
	commitAll(fx.Log)
	must.OK(t, fx.Offload(t.Context(), 2))
	wantError(t, errorOf(fx.StableOffsetAt(1)), ErrOffloaded)
	wantEqual(t, "at the local start", must.Get(fx.StableOffsetAt(2))(t), 1)
	must.OK(t, fx.mem.Remove(fx.file(2, segment.SnapshotSuffix))) // Compaction does this too.
	wantError(t, errorOf(fx.StableOffsetAt(3)), ErrOffloaded)
	wantEqual(t, "at a later snapshot", must.Get(fx.StableOffsetAt(4))(t), 1)
}
