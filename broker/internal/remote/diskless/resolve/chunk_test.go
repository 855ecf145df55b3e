package resolve

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/remote/cache"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestChunkNeedsOneRequestForAdjacentReferences(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		p.append("rrorr.r")
		p.append("......r")
		ch := readChunk(p.Log(), 0, 7, maxChunkBytes)
		var ranges string
		for _, r := range ch.ranges() {
			ranges += fmt.Sprintf("[%d,%d)@%d+%d ", r.first, r.end, r.Position/batchSize, r.Size/batchSize)
		}
		wantEqual(t, "ranges", ranges, "[0,2)@0+2 [3,5)@2+2 [5,6)@5+1 [6,7)@6+1 ")
		var got []byte
		must.OK(t, f.resolve(t.Context(), ch, func(batches []record.Batch) error {
			got = slices.Concat(batches...)
			return nil
		}))
		if !bytes.Equal(got, p.want(0, 7)) || f.requests() != 4 {
			t.Errorf("got %d bytes with %d requests", len(got), f.requests())
		}
	})
}

func TestChunkIsLimitedButNeverEmpty(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		const end = maxChunkRanges + 1
		for range end {
			p.append("r")
		}
		for _, c := range []struct {
			from           kafka.Offset
			maxBytes, want int
		}{
			{0, 1, 1},
			{0, 2*batchSize - 1, 1},
			{0, 2 * batchSize, 2},
			{0, maxChunkBytes, maxChunkRanges},
			{1, maxChunkBytes, maxChunkRanges},
			{end, maxChunkBytes, 0},
		} {
			if ch := readChunk(p.Log(), c.from, end, c.maxBytes); len(ch.batches) != c.want || ch.err != nil {
				t.Errorf("%+v: got %d batches: %v", c, len(ch.batches), ch.err)
			}
		}
	})
}

func TestBatchesAreReadUpToTheFirstDamagedOne(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		for damaged := range kafka.Offset(3) {
			file := must.Get(f.dir.NewSegment(0))(t)
			for offset := range kafka.Offset(3) {
				b := newBatch(0)
				b.SetBaseOffset(offset)
				if offset == damaged {
					b[batchSize/2]++
				}
				must.OK(t, file.Append(b, cache.Limits))
			}
			slice, _, err := file.Read(0, maxChunkBytes, 3, true)
			must.OK(t, err)
			if batches, err := readBatches(slice); len(batches) != int(damaged) || IsDamage(err) != (damaged == 0) {
				t.Errorf("batch %d is damaged: got %d batches: %v", damaged, len(batches), err)
			}
		}
	})
}

func TestBacklogWaitsForMemoryWithoutDelayingRecentRecords(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		p.append("ro")
		f.sequence = time.Now().UnixMicro()
		p.append("r")
		lookup := func(offset kafka.Offset) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			ch := readChunk(p.Log(), offset, offset+1, batchSize)
			ch.reader = "consumer"
			return f.resolve(ctx, ch, func([]record.Batch) error { return nil })
		}
		must.OK(t, f.backlogMemory.Acquire(t.Context(), maxResolvingBytes))
		must.OK(t, lookup(1))
		must.OK(t, lookup(2))
		f.backlogMemory.Release(batchSize + rangeOverhead - 1)
		wantError(t, lookup(0), context.DeadlineExceeded)
		f.backlogMemory.Release(1)
		must.OK(t, lookup(0))
		for _, share := range f.readerMemory {
			must.OK(t, share.Acquire(t.Context(), maxReaderBytes))
		}
		wantError(t, lookup(0), context.DeadlineExceeded)
	})
}

func TestDamageInMemoryIsRepairedFromTheStore(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		f.opts.Objects.Add(p.append("rr"), make([]byte, 2*batchSize))
		p.load(0)
		must.OK(t, p.read(1))
	})
}
