package remoteread

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"unsafe"

	"moldau.dev/moldau/broker/internal/remote/cache"
	"moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

var (
	// ErrPending indicates that a read must be repeated when a download has ended.
	ErrPending = errors.New("the records are being downloaded")
	// ErrGap indicates that the remote log metadata has no segment for an offset.
	ErrGap = errors.New("no remote segment is known")
)

// Log is the remote part of one replica's log.
type Log struct {
	Partition remotemeta.Partition
	View      *remotemeta.View
	// Start is the log start offset, and End the offset from which the replica has the records on disk.
	Start, End kafka.Offset
	// HighWatermark shows whether a reader falls behind the producers.
	HighWatermark kafka.Offset
	// LocalAborted returns the aborted transactions that begin below upTo and whose markers are at or after from,
	// which is not below End.
	LocalAborted func(from, upTo kafka.Offset) ([]segment.AbortedTxn, error)
	// Waiter may be nil.
	Waiter Waiter
	// Reader names the reader whose share of the downloads the reads use.
	Reader string
}

// Query holds the arguments of Read. They have the same meaning as those of segment.Segment.Read.
type Query struct {
	From, UpTo kafka.Offset
	MaxBytes   int
	MinOne     bool
	// WithAborted requests the aborted transactions. UpTo must then not exceed the last stable offset.
	WithAborted bool
}

// needsAborted reports whether a read from a chunk must search for aborted transactions.
//
// The search can download the indexes of many segments. A consumer needs no result if the chunk has no transactional
// batch. A read that has room only for a header does not come from such a consumer. A mirror sends it to learn which
// aborted transactions span the offset, including those that have no record in this chunk.
func (q *Query) needsAborted(ch *chunk) bool {
	isHeaderOnly := q.MaxBytes > 0 && q.MaxBytes <= record.HeaderSize
	return q.WithAborted && (ch.transactional || isHeaderOnly)
}

// Result is the result of Read.
type Result struct {
	Records segment.Slice
	Aborted []segment.AbortedTxn
	// Resume is not 0 if there are no records from Query.From up to that offset, which is at least Log.End.
	Resume kafka.Offset
}

// chunk is a downloaded part of a segment.
type chunk struct {
	records *segment.Segment
	// start is not above the offset of the first record.
	start         kafka.Offset
	transactional bool
	// damage is not nil if the records end early, because the next batch is damaged.
	damage error
	// run is the number of consecutive chunks up to this one that have been read. It is guarded by Cache.mu.
	run int
	// backlog tracks the lag of the reader during that run. It is guarded by Cache.mu.
	backlog admission.Backlog
}

// position identifies a chunk in a Log.
type position struct {
	piece remotemeta.Piece
	n     int
}

func (p position) key() key { return key{segment: p.piece.ID, part: p.n} }

func (c *Cache) numChunks(s *remotemeta.Segment) int {
	return max(int((int64(s.Size)+c.chunkSize-1)/c.chunkSize), 1)
}

// Read returns cached records without blocking. The caller must release them. The error is ErrPending, ErrGap, the
// failure of a recent download (see IsDamage), or an error of the cache's disk.
func (c *Cache) Read(l *Log, q Query) (result Result, err error) {
	for q.From < q.UpTo {
		if q.From >= l.End {
			return Result{Resume: q.From}, nil
		}
		piece, ok := l.View.At(q.From)
		if !ok {
			return Result{}, fmt.Errorf("%w for offset %d of %v", ErrGap, q.From, l.Partition)
		}
		if piece.To < q.UpTo && c.canSkip(piece) {
			q.From = piece.To
			continue
		}
		found := false
		err = c.eachChunk(l, piece, q.From, q.UpTo, func(at position, ch *chunk) (more bool, err error) {
			upTo := min(q.UpTo, piece.To, ch.records.NextOffset())
			if result.Records, found, err = ch.records.Read(q.From, q.MaxBytes, upTo, q.MinOne); err != nil || !found {
				return true, err
			}
			if q.needsAborted(ch) && result.Records.Size > 0 {
				result.Aborted, err = c.abortedIn(l, at, ch, &result.Records, q.From, upTo)
			}
			return false, err
		})
		if err != nil {
			result.Records.Release()
			return Result{}, err
		}
		if found {
			return result, nil
		}
		q.From = piece.To
	}
	return Result{}, nil
}

// eachChunk calls visit for the chunks of a piece, from the one that has the given offset, until it returns false. It
// may skip the chunks that a read of [from, upTo) does not need.
func (c *Cache) eachChunk(
	l *Log, piece remotemeta.Piece, from, upTo kafka.Offset, visit func(position, *chunk) (more bool, err error),
) error {
	at := position{piece: piece}
	if from > piece.Start && c.numChunks(piece.Segment) > 1 {
		table, err := c.table(l.Partition, piece.Segment, l.Waiter)
		if err != nil {
			return err
		}
		at.n = table.find(from)
	}
	for ; at.n < c.numChunks(piece.Segment); at.n++ {
		if c.canSkipChunk(at, from, upTo) {
			continue
		}
		ch, err := c.chunk(l, at)
		if err != nil {
			return err
		}
		more, err := visit(at, ch)
		switch {
		case errors.Is(err, segment.ErrRetired):
			at.n-- // The chunk has just been evicted, so look it up again.
		case err != nil || !more:
			return err
		case ch.damage != nil && c.expireDamaged(at):
			at.n-- // The object may have been repaired, so download the chunk again.
		case ch.damage != nil:
			return ch.damage
		}
	}
	return nil
}

func (c *Cache) table(p remotemeta.Partition, meta *remotemeta.Segment, w Waiter) (*chunkTable, error) {
	return cached(c, key{segment: meta.ID, part: tablePart}, w, func(ctx context.Context) (*chunkTable, int64, error) {
		s, err := c.Open(ctx, p, meta)
		if err != nil {
			return nil, 0, err
		}
		table, err := s.chunkTable(ctx)
		perChunk := 2*unsafe.Sizeof(segment.Boundary{}) + unsafe.Sizeof(chunkEnds{})
		return table, int64(len(table.ends)) * int64(perChunk), err
	})
}

func (c *Cache) awaitTable(ctx context.Context, p remotemeta.Partition, s *remotemeta.Segment) (*chunkTable, error) {
	return await(ctx, func() (*chunkTable, error) { return c.table(p, s, nil) })
}

// chunk returns a cached chunk, or starts its download. The first read of a chunk starts the read-ahead.
func (c *Cache) chunk(l *Log, at position) (*chunk, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.lookupLocked(at.key())
	settings := c.opts.Config()
	if e == nil && c.loading.admits(l.Reader, int64(settings.Readers+settings.MaxPendingReads)) &&
		c.unread.bytes.admits(l.Reader, settings.CacheBytes) {
		// A fetch waits for this chunk, so it does not pause for the downloads of other readers.
		e = c.startChunkLocked(l.Partition, at, l.Reader, true)
	}
	ch, err := resultLocked[*chunk](e, l.Waiter)
	if err != nil {
		return nil, err
	}
	e.moveTo(&c.disk, e.cost)
	if ch.run == 0 {
		if before := c.chunkBeforeLocked(l, at); before != nil {
			ch.run = before.run
			ch.backlog = before.backlog
		}
		ch.run++
		c.readAheadLocked(l, at, ch.run, ch.backlog.Update(int64(l.HighWatermark-ch.start)))
	}
	return ch, nil
}

// chunkBeforeLocked returns the preceding chunk, or nil if that is not cached.
func (c *Cache) chunkBeforeLocked(l *Log, at position) *chunk {
	at.n--
	if at.n < 0 {
		previous, ok := l.View.At(at.piece.From - 1)
		if !ok {
			return nil
		}
		at = position{previous, c.numChunks(previous.Segment) - 1}
	}
	if ch, err := resultLocked[*chunk](c.entries[at.key()], nil); err == nil {
		return ch
	}
	return nil
}

// maxReadAhead is the largest number of chunks that are downloaded ahead of a consumer.
const maxReadAhead = 16

// readAheadReader is the reader of all chunks that are downloaded ahead. They do not count for their consumers, whose
// other partitions would then have to wait.
const readAheadReader = "read-ahead"

// readAheadLocked starts the downloads of the chunks after one that ends a run of the given length.
func (c *Cache) readAheadLocked(l *Log, at position, run int, isUrgent bool) {
	if run < 2 {
		return
	}
	settings := c.opts.Config()
	window, slots := min(1<<min(run, 16), maxReadAhead), int64(settings.Readers)
	if slots > 1 && !isUrgent && c.opts.Admission.IsProtecting() {
		slots-- // These downloads may pause, and a fetch must not wait for that.
	}
	for _, piece := range l.View.Between(at.piece.From, l.End) {
		next := position{piece: piece}
		if piece == at.piece {
			next.n = at.n + 1
		}
		for ; next.n < c.numChunks(piece.Segment); next.n++ {
			if window == 0 || c.loading.total >= slots {
				return
			}
			window--
			size := c.expectedSizeLocked(next)
			if size == 0 || c.lookupLocked(next.key()) != nil {
				continue
			}
			if c.unread.bytes.total+size > settings.CacheBytes/2 {
				return
			}
			c.startChunkLocked(l.Partition, next, readAheadReader, isUrgent)
		}
	}
}

func (c *Cache) startChunkLocked(p remotemeta.Partition, at position, reader string, isUrgent bool) *entry {
	e := c.startLocked(at.key(), func(ctx context.Context) (value any, size int64, err error) {
		c.Trim()
		err = c.downloads.Do(ctx, func() error {
			ch, err := c.download(ctx, p, at, isUrgent)
			if err == nil {
				value = ch
				size = ch.records.Size()
			}
			return err
		})
		return value, size, err
	}, func(*entry) { c.loading.add(reader, -1) })
	if e != nil {
		e.reader = reader
		c.loading.add(reader, 1)
		e.moveTo(&c.unread, max(c.expectedSizeLocked(at), minCost))
	}
	return e
}

// expectedSizeLocked returns the size of a chunk in bytes. That is an estimate unless the segment's table is cached.
func (c *Cache) expectedSizeLocked(at position) int64 {
	if table := c.cachedTableLocked(at); table != nil {
		part := table.span(at.n)
		return part.end - part.position
	}
	return min(c.chunkSize, int64(at.piece.Size))
}

// cachedTableLocked returns the table of a chunk's segment, or nil if that is not cached.
func (c *Cache) cachedTableLocked(at position) *chunkTable {
	table, _ := resultLocked[*chunkTable](c.entries[key{segment: at.piece.ID, part: tablePart}], nil)
	return table
}

func (c *Cache) download(ctx context.Context, p remotemeta.Partition, at position, isUrgent bool) (*chunk, error) {
	table, err := c.awaitTable(ctx, p, at.piece.Segment)
	if err != nil {
		c.opts.OnDownload(p, 0, err)
		return nil, err
	}
	records, err := c.dir.NewSegment(at.piece.Start)
	if err != nil {
		return nil, cacheError(err)
	}
	ch := &chunk{records: records}
	purpose := Purpose{Kind: admission.Download, IsUrgent: isUrgent}
	var recordsEnd kafka.Offset
	err = table.segment.stream(ctx, purpose, table.span(at.n), func(batches []byte) error {
		if b, _, err := record.Read(batches); err == nil && ch.records.Size() == 0 {
			ch.start = b.BaseOffset()
		}
		ch.transactional = ch.transactional || mayBeTransactional(batches)
		recordsEnd = max(recordsEnd, endOfRecords(batches))
		return cacheError(ch.records.Append(batches, cache.Limits))
	})
	if err == nil {
		end := ch.records.NextOffset()
		c.rememberEnds(table, at, chunkEnds{records: min(recordsEnd, end), batches: end})
	}
	if IsDamage(err) && ch.records.Size() > 0 {
		ch.damage = err
		err = nil // Consumers can still read up to the damage.
	}
	if err != nil {
		discard([]*chunk{ch})
	}
	return ch, err
}

// mayBeTransactional reports whether any of the batches is part of a transaction, or is in an older format.
func mayBeTransactional(batches []byte) bool {
	for len(batches) > 0 {
		b, rest, err := record.Read(batches)
		if err != nil || b.IsTransactional() {
			return true
		}
		batches = rest
	}
	return false
}

// cacheError hides the cause of an error of the cache's disk from IsDamage. It returns nil if err is nil.
func cacheError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("write to the cache of remote records: %s", err.Error())
}

// abortedIn returns the aborted transactions for records from a chunk, which were read up to the offset upTo.
func (c *Cache) abortedIn(
	l *Log, at position, ch *chunk, records *segment.Slice, from, upTo kafka.Offset,
) ([]segment.AbortedTxn, error) {
	k, log := at.key(), *l
	k.abortedBelow = upTo
	all, err := cached(c, k, l.Waiter, func(ctx context.Context) ([]segment.AbortedTxn, int64, error) {
		all, err := c.Aborted(ctx, &log, max(ch.start, log.Start, at.piece.From), upTo)
		return all, txnsSize(all), err
	})
	if err != nil || len(all) == 0 {
		return nil, err
	}
	end := from
	if err := records.Extents(func(e segment.Extent) bool { end = e.End; return true }); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(all), func(t segment.AbortedTxn) bool {
		return t.LastOffset < from || t.FirstOffset >= end
	}), nil
}

func txnsSize(all []segment.AbortedTxn) int64 { return int64(len(all)) * int64(unsafe.Sizeof(all[0])) }

// Aborted returns the aborted transactions that overlap the offset range [from, upTo), in the order of their markers.
// upTo must not exceed the last stable offset. Aborted blocks.
//
// A transaction is listed in the segment that has its marker. The search therefore continues through later segments,
// until an entry shows that all transactions below upTo had ended. It prefers the tier to the disk, because a replica
// that has copied a compacted log may not know the transactions that began in offloaded records.
func (c *Cache) Aborted(ctx context.Context, l *Log, from, upTo kafka.Offset) (all []segment.AbortedTxn, _ error) {
	next := from
	for _, piece := range l.View.Between(from, l.View.End(from)) {
		txns, err := c.txnIndex(ctx, l.Partition, piece.Segment)
		if err != nil {
			return nil, err
		}
		for _, t := range txns {
			if t.LastOffset < next || t.LastOffset >= piece.To {
				continue
			}
			if t.FirstOffset < upTo {
				all = append(all, t)
			}
			if t.LastStableOffset >= upTo {
				return all, nil
			}
		}
		next = piece.To
	}
	if next < l.End {
		return nil, fmt.Errorf("%w for offset %d of %v", ErrGap, next, l.Partition)
	}
	local, err := l.LocalAborted(next, upTo)
	return append(all, local...), err
}

func (c *Cache) txnIndex(
	ctx context.Context, p remotemeta.Partition, s *remotemeta.Segment,
) ([]segment.AbortedTxn, error) {
	if s.NoTxnIndex {
		return nil, nil
	}
	load := func(ctx context.Context) ([]segment.AbortedTxn, int64, error) {
		table, err := c.awaitTable(ctx, p, s)
		if err != nil {
			return nil, 0, err
		}
		all, err := table.segment.Aborted(ctx)
		return all, txnsSize(all), err
	}
	return await(ctx, func() ([]segment.AbortedTxn, error) {
		return cached(c, key{segment: s.ID, part: txnsPart}, nil, load)
	})
}

// FindTimestamp returns the first record of a piece, at or after the offset from, whose timestamp is at least the given
// one. It blocks.
func (c *Cache) FindTimestamp(
	ctx context.Context, l *Log, piece remotemeta.Piece, timestamp int64, from kafka.Offset,
) (match segment.TimestampMatch, found bool, err error) {
	from = max(from, piece.From)
	if c.numChunks(piece.Segment) > 1 {
		table, err := c.awaitTable(ctx, l.Partition, piece.Segment)
		if err != nil {
			return match, false, err
		}
		load := func(ctx context.Context) ([]byte, int64, error) {
			index, err := table.segment.index(ctx, layout.TimeIndex, nil)
			return index, int64(len(index)), err
		}
		index, err := await(ctx, func() ([]byte, error) {
			return cached(c, key{segment: piece.ID, part: timesPart}, nil, load)
		})
		if err != nil {
			return match, false, err
		}
		from = max(from, segment.OffsetBeforeTimestamp(index, piece.Start, piece.End, timestamp))
	}
	found, err = await(ctx, func() (found bool, _ error) {
		err := c.eachChunk(l, piece, from, piece.To, func(_ position, ch *chunk) (more bool, err error) {
			if match, found, err = ch.records.FindTimestamp(timestamp, from); err == nil && !found {
				from = max(from, ch.records.NextOffset()) // Do not search this chunk again after the next download.
			}
			return !found, err
		})
		return found && match.Offset < piece.To, err
	})
	return match, found, err
}
