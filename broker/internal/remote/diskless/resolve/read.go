package resolve

import (
	"context"
	"io"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/remote/cache"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxFills limits the concurrent fills of one partition.
const maxFills = 8

// failure describes a fill that could not resolve the batch at an offset.
type failure struct {
	offset kafka.Offset
	at     time.Time
	err    error
}

func clientError(r *replica.Replica, err error) error {
	return cache.ClientError("diskless", r.TopicPartition(), IsDamage(err))
}

// Read implements replica.RemoteReader.
func (c *Cache) Read(r *replica.Replica, q replica.RemoteRead) (replica.RemoteRecords, error) {
	p := c.partitionOf(r)
	p.lock()
	defer p.mu.Unlock()
	slice, run := p.readLocked(q)
	if run == nil {
		if err := p.failureLocked(q.From); err != nil {
			return replica.RemoteRecords{}, clientError(r, err)
		}
		p.startFillLocked(q.From, q.Reader)
		return replica.RemoteRecords{}, replica.ErrRemotePending
	}
	next := run.segment.NextOffset()
	if _, isCached := p.findLocked(next); !isCached && next < q.UpTo &&
		run.segment.Size()-slice.Position <= maxChunkBytes {
		p.startFillLocked(next, q.Reader)
		if slice.Size < q.MaxBytes {
			slice.UpperBound = q.UpTo // The fill will extend the result, so a fetch may keep waiting for its minimum.
		}
	}
	return replica.RemoteRecords{Records: slice}, nil
}

// readLocked reads from the run that has q.From, and returns that run. It returns nil if there is no readable one.
func (p *partition) readLocked(q replica.RemoteRead) (storage.Slice, *run) {
	i, isCached := p.findLocked(q.From)
	if !isCached {
		return storage.Slice{}, nil
	}
	r := p.runs[i]
	slice, found, err := r.segment.Read(q.From, q.MaxBytes, q.UpTo, q.MinOne)
	if err != nil || !found {
		p.removeLocked(func(other *run) bool { return other == r })
		return storage.Slice{}, nil
	}
	r.usedAt = time.Now()
	return slice, r
}

func (p *partition) failureLocked(offset kafka.Offset) error {
	p.failures = slices.DeleteFunc(p.failures, func(f *failure) bool { return time.Since(f.at) >= cache.FailureTTL })
	for _, f := range p.failures {
		if f.offset == offset {
			return f.err
		}
	}
	return nil
}

// claimLocked reports whether a fill may start at an offset. If so, the caller must call fill.
func (p *partition) claimLocked(from kafka.Offset) bool {
	if len(p.filling) >= maxFills || slices.Contains(p.filling, from) || p.failureLocked(from) != nil {
		return false
	}
	p.filling = append(p.filling, from)
	return true
}

func (p *partition) startFillLocked(from kafka.Offset, reader string) {
	c := p.c
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.ctx.Err() == nil && p.claimLocked(from) {
		c.tasks.Go(func() {
			ch := p.readUncached(from)
			ch.reader = reader
			p.fill(ch)
		})
	}
}

// readUncached returns the committed batches from an offset up to the next run.
func (p *partition) readUncached(from kafka.Offset) chunk {
	p.lock()
	generation, upTo := p.generation, p.replica.Log().HighWatermark()
	if i, _ := p.findLocked(from); i < len(p.runs) {
		upTo = min(upTo, p.runs[i].segment.BaseOffset())
	}
	p.mu.Unlock()
	ch := readChunk(p.replica.Log(), from, upTo, int(min(maxChunkBytes, p.c.limit.Load()/16)))
	ch.generation = generation
	return ch
}

// fill caches a chunk whose offset has been claimed, and wakes the readers. It reports whether it has succeeded.
func (p *partition) fill(ch chunk) bool {
	err := p.c.resolve(p.c.ctx, ch, func(batches []record.Batch) error {
		if err := p.add(ch.generation, batches); err != nil {
			p.c.avoidDisk(err)
			return p.add(ch.generation, batches)
		}
		return nil
	})
	p.lock()
	p.filling = slices.DeleteFunc(p.filling, func(from kafka.Offset) bool { return from == ch.from })
	isRace := ch.generation != p.generation || ch.from < p.replica.Log().LocalLogStartOffset() || p.c.ctx.Err() != nil
	if err != nil && !isRace {
		f := &failure{offset: ch.from, at: time.Now(), err: err}
		p.failures = append(p.failures, f)
		atomicptr.Store(&p.c.lastFailure, f)
		p.c.opts.Logger.Warn("Cannot read diskless records", "partition", p.replica.TopicPartition().String(),
			"offset", int64(ch.from), "error", err)
	}
	p.mu.Unlock()
	p.replica.WakeReaders()
	return err == nil
}

// Batch implements replica.Resolver.
func (c *Cache) Batch(ctx context.Context, r *replica.Replica, offset kafka.Offset) (record.Batch, error) {
	batches, err := c.partitionOf(r).next(ctx, replica.RemoteRead{
		From: offset, UpTo: r.Log().LogEndOffset(), Reader: "timestamp lookups",
	})
	if err != nil {
		return nil, clientError(r, err)
	}
	return batches[0], nil
}

// next returns verified batches from q.From on. It returns at least one, and otherwise at most q.MaxBytes. It does not
// add them to the cache, so it also works on a full disk.
func (p *partition) next(ctx context.Context, q replica.RemoteRead) ([]record.Batch, error) {
	q.MinOne = true
	p.lock()
	slice, cached := p.readLocked(q)
	p.mu.Unlock()
	batches, _ := readBatches(slice) // The store has the batches too.
	if len(batches) > 0 {
		return batches, nil
	}
	p.remove(func(r *run) bool { return r == cached })
	ch := readChunk(p.replica.Log(), q.From, q.UpTo, q.MaxBytes)
	ch.reader = q.Reader
	err := p.c.resolve(ctx, ch, func(resolved []record.Batch) error {
		batches = resolved
		return nil
	})
	if len(batches) == 0 && (err == nil || q.From < p.replica.Log().LocalLogStartOffset()) {
		return nil, storage.ErrLogChanged
	}
	return batches, err
}

// Open returns the resolved batches with the offsets in [from, to), and their size in bytes.
func (c *Cache) Open(ctx context.Context, r *replica.Replica, from, to kafka.Offset) (io.Reader, int64, error) {
	var size int64
	for offset := from; offset < to; {
		ch := readChunk(r.Log(), offset, to, maxChunkBytes)
		if ch.err != nil && offset >= r.Log().LocalLogStartOffset() {
			return nil, 0, ch.err
		} else if len(ch.batches) == 0 {
			return nil, 0, storage.ErrLogChanged
		}
		size += ch.size()
		offset = ch.batches[len(ch.batches)-1].NextOffset()
	}
	return &reader{ctx: ctx, partition: c.partitionOf(r), from: from, to: to}, size, nil
}

// reader is the result of Open.
type reader struct {
	ctx       context.Context
	partition *partition
	from, to  kafka.Offset
	unread    []record.Batch
}

func (r *reader) Read(p []byte) (n int, err error) {
	if len(r.unread) == 0 {
		if r.from >= r.to {
			return 0, io.EOF
		}
		q := replica.RemoteRead{From: r.from, UpTo: r.to, MaxBytes: maxChunkBytes}
		if r.unread, err = r.partition.next(r.ctx, q); err != nil {
			return 0, err
		}
		r.from = r.unread[len(r.unread)-1].NextOffset()
	}
	n = copy(p, r.unread[0])
	r.unread[0] = r.unread[0][n:]
	if len(r.unread[0]) == 0 {
		r.unread = r.unread[1:]
	}
	return n, nil
}
