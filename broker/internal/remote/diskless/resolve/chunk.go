package resolve

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"sync"

	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// A chunk has at most maxChunkLogBytes in the log, and maxChunkBytes when it is resolved, unless it has only one
	// batch. It needs at most maxChunkRanges requests.
	maxChunkLogBytes, maxChunkBytes, maxChunkRanges = 64 << 10, 4 << 20, 64
	// maxResolvingBytes is the capacity of Cache.recentMemory and of Cache.backlogMemory. Each request counts
	// rangeOverhead bytes more, which limits their queue.
	maxResolvingBytes, rangeOverhead = 64 << 20, 64 << 10
	// maxReaderBytes is the capacity of each Cache.readerMemory.
	maxReaderBytes = maxResolvingBytes / 4
)

// chunk holds consecutive batches as they are in the log.
type chunk struct {
	// from is the offset at which the log was read.
	from       kafka.Offset
	generation storage.Generation
	batches    []record.Batch
	// err is set if not even the first batch could be read.
	err error
	// isShared is the value of objects.Query.IsShared.
	isShared bool
	// reader is the value of replica.RemoteRead.Reader, or empty for the broker's own work.
	reader string
}

// readChunk reads the batches in [from, upTo) that have at most maxBytes when resolved, but at least the first one.
func readChunk(log *storage.Log, from, upTo kafka.Offset, maxBytes int) chunk {
	ch := chunk{from: from}
	slice, err := log.Read(from, min(maxBytes, maxChunkLogBytes), upTo, true)
	if err != nil {
		return chunk{from: from, err: err}
	}
	ch.batches, ch.err = readBatches(slice)
	if _, isCorrupt := errors.AsType[*record.CorruptError](ch.err); isCorrupt {
		ch.err = log.ReportCorruption(&segment.CorruptError{
			File: segment.FileName(slice.SegmentBase, segment.LogSuffix), Position: slice.Position, Err: ch.err,
		})
	}
	for i, b := range ch.batches {
		maxBytes -= b.ResolvedSize()
		if i > 0 && maxBytes < 0 {
			ch.batches = ch.batches[:i]
			break
		}
	}
	if ranges := ch.ranges(); len(ranges) > maxChunkRanges {
		ch.batches = ch.batches[:ranges[maxChunkRanges].first]
	}
	return ch
}

// readBatches releases a slice, and returns its batches up to the first one that is incomplete or damaged. It returns
// an error only if there are none before it.
func readBatches(slice storage.Slice) (batches []record.Batch, _ error) {
	defer slice.Release()
	data, err := slice.ReadAll(nil)
	if err != nil {
		return nil, err
	}
	for b, err := range record.Batches(data) {
		if err == nil {
			err = b.Check()
		}
		if err != nil && len(batches) == 0 {
			return nil, err
		} else if err != nil {
			break
		}
		batches = append(batches, b)
	}
	return batches, nil
}

// size returns the size of the resolved batches in bytes.
func (ch chunk) size() (size int64) {
	for _, b := range ch.batches {
		size += int64(b.ResolvedSize())
	}
	return size
}

// byteRange is the part of an object that the references ch.batches[first:end] of a chunk stand for.
type byteRange struct {
	record.Location
	first, end int
}

func (ch chunk) ranges() (all []byteRange) {
	for i, b := range ch.batches {
		if !b.IsReference() {
			continue
		}
		at := b.Location()
		if len(all) > 0 {
			last := &all[len(all)-1]
			if last.end == i && last.Object == at.Object && last.Position+last.Size == at.Position {
				last.Size += at.Size
				last.end = i + 1
				continue
			}
		}
		all = append(all, byteRange{at, i, i + 1})
	}
	return all
}

func (c *Cache) isRecent(ranges []byteRange) bool {
	return len(ranges) == 0 || c.opts.Objects.IsRecent(ranges[0].Object)
}

// resolve replaces the references of a chunk in place, and calls use with the batches before the first failure. It
// returns that failure only if it concerns the first batch, so that a lost object does not hide the records before it.
func (c *Cache) resolve(ctx context.Context, ch chunk, use func([]record.Batch) error) error {
	if len(ch.batches) == 0 {
		return ch.err
	}
	ranges, memory := ch.ranges(), c.backlogMemory
	size := min(ch.size()+int64(len(ranges))*rangeOverhead, maxReaderBytes)
	if c.isRecent(ranges) {
		memory = c.recentMemory
	} else {
		share := c.readerMemory[crc32.ChecksumIEEE([]byte(ch.reader))%uint32(len(c.readerMemory))]
		if err := share.Acquire(ctx, size); err != nil {
			return err
		}
		defer share.Release(size)
	}
	if err := memory.Acquire(ctx, size); err != nil {
		return err
	}
	defer memory.Release(size)

	errs := make([]error, len(ranges))
	var downloads sync.WaitGroup
	for i, r := range ranges {
		downloads.Go(func() {
			errs[i] = c.resolveRange(ctx, objects.Query{Location: r.Location, IsShared: ch.isShared},
				ch.batches[r.first:r.end])
		})
	}
	downloads.Wait()
	resolved := 0
	for resolved < len(ch.batches) && !ch.batches[resolved].IsReference() {
		resolved++
	}
	if resolved == 0 {
		return objectError(ch.batches[0], errs[0])
	}
	return use(ch.batches[:resolved])
}

// objectError describes the failure to resolve a reference.
func objectError(reference record.Batch, err error) error {
	key := objects.Key(reference.Location().Object)
	if IsDamage(err) || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the object %s is missing or damaged: %w; run 'moldau backup create', which saves the "+
			"records if the leader has them cached; otherwise put the object back, or give up all records below "+
			"offset %d with 'moldau topics delete-records'", key, err, reference.NextOffset())
	}
	return fmt.Errorf("read the object %s: %w", key, err)
}

// IsDamage reports whether err means that an object exists, but does not have the batch that a reference stands for.
func IsDamage(err error) bool {
	_, isCorrupt := errors.AsType[*record.CorruptError](err)
	return isCorrupt || errors.Is(err, objects.ErrTruncated)
}

// resolveRange replaces references with the batches of a range, up to the first failure.
func (c *Cache) resolveRange(ctx context.Context, q objects.Query, references []record.Batch) error {
	data, err := c.opts.Objects.Read(ctx, q)
	if err != nil {
		return err
	}
	data = bytes.Clone(data)
	for i, reference := range references {
		at := reference.Location()
		target := data[at.Position-q.Position:][:at.Size]
		if reference.Resolve(target) != nil {
			// The damage may be only in a broker's memory.
			if target, err = c.opts.Objects.ReadFromStore(ctx, at); err != nil {
				return err
			}
			if err := reference.Resolve(target); err != nil {
				return err
			}
		}
		references[i] = target
	}
	return nil
}
