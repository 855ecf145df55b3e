package storage

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"

	"moldau.dev/moldau/broker/internal/storage/compaction"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// ErrCleaningAborted indicates that a log was truncated, closed or reconfigured, or lost segments to retention, during
// a compaction pass. These operations do not wait for the log cleaner. Segments that were already compacted remain
// compacted.
var ErrCleaningAborted = errors.New("the log changed while it was being cleaned")

// FirstDirtyOffset returns the offset up to which the log is compacted.
func (l *Log) FirstDirtyOffset() kafka.Offset {
	return max(kafka.Offset(l.cleaned.Load()), l.LocalLogStartOffset())
}

// Backlog returns the compaction work that is pending for the log. If a compaction lag is configured, it reads the
// timestamps of each dirty segment once. It returns the same errors as Read.
func (l *Log) Backlog() (compaction.Backlog, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.backlogLocked()
}

func (l *Log) backlogLocked() (compaction.Backlog, error) {
	err := l.checkReadyLocked()
	list := l.segmentList()
	c := l.Config()
	firstDirty := l.FirstDirtyOffset()
	segments := describeSegments(list)
	for i := floorSegmentIndex(list, firstDirty); i < len(list); i++ {
		if err == nil && c.MaxCompactionLagMs < math.MaxInt64 {
			segments[i].FirstTimestampMs, err = list[i].FirstTimestamp()
		}
		if err == nil && c.MinCompactionLagMs > 0 && i+1 < len(list) {
			segments[i].LargestTimestampMs, err = retentionTimestamp(list[i])
		}
	}
	if err != nil {
		return compaction.Backlog{}, l.readError(err)
	}
	limit, obstacle := l.limit(Compaction | LocalCompaction)
	if stable := l.LastStableOffset(); stable <= limit {
		limit = stable
		obstacle = compaction.Unstable
	}
	backlog := compaction.ComputeBacklog(segments, firstDirty, limit, c, l.dir.env.nowMs())
	if backlog.Obstacle == compaction.Unstable {
		backlog.Obstacle = obstacle
	}
	return backlog, nil
}

func describeSegments(list []*segment.Segment) []compaction.Segment {
	segments := make([]compaction.Segment, len(list))
	for i, s := range list {
		segments[i] = compaction.Segment{
			BaseOffset:       s.BaseOffset(),
			End:              s.NextOffset(),
			Size:             s.Size(),
			FirstTimestampMs: record.NoTimestamp,
		}
		if i > 0 {
			segments[i-1].End = s.BaseOffset()
		}
	}
	return segments
}

// CleanOptions configures one call of Log.Clean.
type CleanOptions struct {
	// Memory and LoadFactor configure the offset map. See compaction.Options.
	Memory     []byte
	LoadFactor float64
	// BufferSize is the size of the write buffer in bytes.
	BufferSize int
	// Throttle, if not nil, is called about every BufferSize bytes with the number of bytes read and written. No lock
	// is held during the call, so it may block.
	Throttle func(size int)
	// Pace, if not nil, is called before each batch. Like Throttle, it may block.
	Pace func()
	// KeepDeletes retains tombstones and transaction markers even after their delete horizon. It also retains the
	// header of the first batch of each aborted transaction.
	KeepDeletes bool
}

// CleanStats describes the result of Log.Clean.
type CleanStats struct {
	// From and End are the log's first dirty offset before and after the compaction pass.
	From, End kafka.Offset
	// These fields count the bytes and records that the compaction pass read from the old segments, and those that it
	// kept.
	BytesRead, BytesKept, RecordsRead, RecordsKept int64
	// Keyless is the number of records that were dropped because they have no key.
	Keyless int64
	// BufferUsed is the number of bytes of the offset map that held keys.
	BufferUsed int
}

// cleaning is the state of one compaction pass over the segments of a log.
type cleaning struct {
	log     *Log
	ctx     context.Context
	options CleanOptions
	pass    *compaction.Pass
	// startTruncations is the log's truncation counter at the start of the compaction pass, and minLagMs is its
	// min.compaction.lag.ms at that time. The pass is aborted if the log is truncated or that setting is raised.
	startTruncations uint32
	minLagMs         int64
	// sources holds the segments that this compaction pass has yet to process.
	sources     []*segment.Segment
	buffer      []byte
	unthrottled int // unthrottled counts the bytes read and written since the last call of the I/O throttling callback.
	stats       CleanStats
}

// Clean compacts as much of the log as the offset map can cover, and blocks until it is done. Reads and appends
// continue concurrently. Clean needs disk space for one segment. It must not be called concurrently for one partition,
// or while the Manager is closing.
//
// The error is ctx.Err(), ErrCleaningAborted, a *segment.CorruptError, a transient I/O error (see vfs.IsTransient), or
// KAFKA_STORAGE_ERROR if the log directory has failed. After any error, each segment is either unchanged or completely
// replaced.
func (l *Log) Clean(ctx context.Context, o CleanOptions) (CleanStats, error) {
	if !l.rewriting.CompareAndSwap(false, true) {
		return CleanStats{}, ErrCleaningAborted
	}
	defer l.rewriting.Store(false)
	c := &cleaning{log: l, ctx: ctx, options: o}
	if err := c.beginPass(); err != nil || c.pass == nil {
		return c.stats, err
	}
	err := c.run()
	corrupt := (*segment.CorruptError)(nil)
	switch ended := c.checkAborted(c.sources...); {
	case err == nil:
	case ended != nil:
		// Report the abort instead of the I/O error, because the truncation or deletion that aborted the compaction may
		// have caused that error by removing files.
		err = ended
	case errors.As(err, &corrupt):
		l.reportSuspect(corrupt)
	case errors.Is(err, ErrCleaningAborted), isNotExist(err):
	case vfs.IsTransient(err):
		// Do not mark the disk as full. Removing the compaction's temporary files has freed the space again.
	default:
		err = l.ioError("clean", err)
	}
	return c.stats, err
}

// beginPass creates the compaction pass from a consistent snapshot of the log's state. It leaves c.pass nil if the log
// has no dirty bytes.
func (c *cleaning) beginPass() error {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	c.startTruncations = c.log.truncations.Load() &^ 1
	c.minLagMs = c.log.Config().MinCompactionLagMs
	if err := c.checkAborted(); err != nil {
		return err
	}
	backlog, err := c.log.backlogLocked()
	c.stats.From = backlog.FirstDirtyOffset
	c.stats.End = backlog.FirstDirtyOffset
	if err != nil || backlog.DirtyBytes == 0 {
		return err
	}
	deletesEnd := c.log.Limit(LocalTombstones)
	if c.options.KeepDeletes {
		deletesEnd = 0
	}
	o := compaction.Options{
		FirstDirtyOffset:       backlog.FirstDirtyOffset,
		FirstUncleanableOffset: backlog.FirstUncleanableOffset,
		Producers:              c.log.producers.LastRecords(c.log.HighWatermark()),
		NowMs:                  c.log.dir.env.nowMs(),
		DeleteRetentionMs:      c.log.Config().DeleteRetentionMs,
		DeletesEnd:             min(deletesEnd, c.log.Limit(Tombstones)),
		HasReceipts:            c.log.Mode().HasReceipts,
		IsInTier:               func(t AbortedTxn) bool { return t.LastOffset >= deletesEnd },
		Memory:                 c.options.Memory,
		LoadFactor:             c.options.LoadFactor,
	}
	_, _ = rand.Read(o.Secret[:]) // crypto/rand.Read never fails.
	list := c.log.segmentList()
	list = list[floorSegmentIndex(list, c.log.LogStartOffset()):]
	for _, s := range list {
		if o.Aborted, _, err = s.CollectAborted(o.Aborted, 0, math.MaxInt64); err != nil {
			return c.log.readError(err)
		}
	}
	c.log.cleaningStarted.Store(true)
	c.sources = list[:floorSegmentIndex(list, o.FirstUncleanableOffset)]
	c.pass = compaction.NewPass(o)
	return nil
}

// checkAborted returns an error if the compaction pass must stop, for example because the log was closed, truncated or
// reconfigured. If segments are given, it also returns an error if the first of them has been removed from the log.
func (c *cleaning) checkAborted(segments ...*segment.Segment) error {
	if err := c.log.Offline(); err != nil {
		return err
	}
	l := c.log
	config, list := l.Config(), l.segmentList()
	switch {
	case l.closed.Load(), l.deleted.Load(), l.truncations.Load() != c.startTruncations, l.AwaitsRepair(),
		!config.Cleanup.Compact, config.MinCompactionLagMs > c.minLagMs,
		c.pass != nil && c.pass.End() > l.Limit(Compaction),
		len(segments) > 0 && list[floorSegmentIndex(list, segments[0].BaseOffset())] != segments[0]:
		return ErrCleaningAborted
	}
	return c.ctx.Err()
}

func (c *cleaning) run() error {
	for _, s := range c.sources[floorSegmentIndex(c.sources, c.stats.From):] {
		if s.BaseOffset() >= c.pass.End() {
			break
		}
		err := c.forEachBatch(s, c.stats.From, func(b record.Batch) (bool, error) {
			more, err := c.pass.Index(b)
			return more, corruptBatch(s, b, err)
		})
		if err != nil {
			return err
		}
	}
	c.sources = c.sources[:floorSegmentIndex(c.sources, c.pass.End()-1)+1]
	end := c.sources[len(c.sources)-1].NextOffset()
	if err := c.log.prepareRecovery(c.ctx, end, func() error { return c.checkAborted() }); err != nil {
		return err
	}
	// Compact the oldest segments first, so that an interrupted pass never leaves a value whose tombstone was removed.
	for segments := describeSegments(c.sources); len(segments) > 0; {
		n := compaction.GroupSize(segments, c.log.Config())
		if err := c.cleanGroup(c.sources[:n]); err != nil {
			return err
		}
		segments = segments[n:]
	}
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	if err := c.checkAborted(); err != nil {
		return err
	}
	c.stats.End = c.pass.End()
	c.stats.Keyless = c.pass.NumKeyless()
	c.stats.BufferUsed = c.pass.BufferUsed()
	c.log.cleaned.Store(int64(c.stats.End))
	c.log.dir.cleanedChanged.Store(true)
	c.log.dir.wakeUp()
	return nil
}

// prepareRecovery ensures that crash recovery does not need the records that compaction is about to remove. It syncs
// the newer records and transaction markers that supersede them. It also deletes old producer snapshots. Such a
// snapshot may list a transaction as open, and after compaction the log would have no marker to end it.
func (l *Log) prepareRecovery(ctx context.Context, end kafka.Offset, check func() error) error {
	if err := l.Flush(ctx, l.HighWatermark()); err != nil {
		return err
	}
	if err := l.dir.ignoreTransient(l.dir.raiseRecoveryPoint(l, end)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := check(); err != nil {
		return err
	}
	// Delete the old producer snapshots without syncing the directory. It is synced later, before a compacted segment
	// replaces the originals.
	return l.producers.DeleteSnapshotsBefore(noDirSyncFS{l.dir.disk}, l.Dir(), end)
}

// forEachBatch is like Segment.Batches, but throttled. It verifies each batch, so that corrupt data is never rewritten
// with a valid checksum.
func (c *cleaning) forEachBatch(s *segment.Segment, from kafka.Offset, each func(record.Batch) (bool, error)) error {
	next := s.BaseOffset()
	return s.ForEachBatch(max(from, next), func(b record.Batch) (bool, error) {
		if c.options.Pace != nil {
			c.options.Pace()
		}
		err := b.Check()
		if err == nil && (b.BaseOffset() < next || b.NextOffset() > s.NextOffset()) {
			err = fmt.Errorf("its offsets are outside the expected range %d to %d", next, s.NextOffset()-1)
		}
		if err != nil {
			return false, corruptBatch(s, b, err)
		}
		next = b.NextOffset()
		c.unthrottled += len(b)
		if c.unthrottled >= c.options.BufferSize || next == s.NextOffset() {
			if c.options.Throttle != nil {
				c.options.Throttle(c.unthrottled)
			}
			c.unthrottled = 0
			if err := c.checkAborted(); err != nil {
				return false, err
			}
		}
		return each(b)
	})
}

func corruptBatch(s *segment.Segment, b record.Batch, err error) error {
	if err == nil {
		return nil
	}
	return &segment.CorruptError{File: s.Path(), Err: fmt.Errorf("the batch at offset %d: %w", b.BaseOffset(), err)}
}

// merge is the state of rewriting a group of consecutive segments as one cleaned segment.
type merge struct {
	*cleaning
	old []*segment.Segment
	// unread is the number of bytes of the old segments that remain to be read.
	unread int64
	// out is the new, compacted segment. It is created only once the output differs from the input, so that a single
	// unchanged segment is not rewritten.
	out     *replacement
	aborted []segment.AbortedTxn
}

// cleanGroup compacts the given consecutive segments and replaces them with one segment that holds the retained
// records.
//
// Differs from Kafka: a segment that compaction does not change is not rewritten.
func (c *cleaning) cleanGroup(old []*segment.Segment) error {
	m := &merge{cleaning: c, old: old}
	for _, s := range old {
		m.unread += s.Size()
	}
	err := m.replace()
	if err == nil {
		c.sources = c.sources[len(old):]
	} else if m.out != nil {
		c.log.discardCleaned(m.out)
	}
	return cmp.Or(err, c.log.finishSwapOrRetry())
}

func (m *merge) replace() error {
	for _, s := range m.old {
		after := m.unread - s.Size()
		err := m.forEachBatch(s, 0, func(b record.Batch) (bool, error) { return true, m.filterBatch(s, b) })
		if err != nil {
			return err
		}
		if m.unread != after {
			return &segment.CorruptError{
				File: s.Path(),
				Err: errors.New(
					"the segment has messages in a format older than Kafka 0.11, or offsets outside its range"),
			}
		}
	}
	if m.out == nil {
		return nil
	}
	if err := m.writeBuffer(); err != nil {
		return err
	}
	if err := m.out.segment.Complete(); err != nil {
		return err
	}
	m.out.aborted = m.aborted
	return m.log.swap([]*replacement{m.out}, m.old, func() error { return m.checkAborted(m.old[0]) })
}

// filterBatch compacts one batch and writes the retained records to the new segment. The last batch of the old segments
// is always kept, as an empty batch if necessary. Recovery needs its offset to determine which old segments the new one
// replaces, and to verify that no records are missing before the next segment.
func (m *merge) filterBatch(s *segment.Segment, b record.Batch) error {
	kept, err := m.pass.Filter(b)
	if err != nil {
		return corruptBatch(s, b, err)
	}
	m.unread -= int64(len(b))
	if kept == nil && m.unread == 0 {
		kept = m.pass.Placeholder(b)
	}
	m.stats.BytesRead += int64(len(b))
	m.stats.RecordsRead += int64(b.Count())
	if kept != nil {
		m.stats.BytesKept += int64(len(kept))
		m.stats.RecordsKept += int64(kept.Count())
		// Keep an aborted transaction in the transaction index for as long as its abort marker is retained, because a
		// concurrent fetch may just have read its records from the uncompacted segment.
		if t, ok := m.pass.AbortedTxn(kept); ok && t.LastOffset == kept.BaseOffset() {
			m.aborted = append(m.aborted, t)
		}
	}
	if m.out == nil {
		if len(m.old) == 1 && bytes.Equal(kept, b) {
			return nil
		}
		if err := m.beginOutput(b.BaseOffset()); err != nil {
			return err
		}
	}
	return m.write(kept)
}

// beginOutput creates the new, compacted segment. If a single segment is being rewritten, it also copies that segment's
// batches below offset end, which compaction has left unchanged.
func (m *merge) beginOutput(end kafka.Offset) (err error) {
	m.out, err = m.log.createReplacement(m.old[0].BaseOffset(), func() error { return m.checkAborted() })
	if err != nil || len(m.old) > 1 {
		return err
	}
	return m.forEachBatch(m.old[0], 0, func(b record.Batch) (bool, error) {
		if b.BaseOffset() >= end {
			return false, nil
		}
		return true, m.write(b)
	})
}

func (m *merge) write(b record.Batch) error {
	m.unthrottled += len(b)
	m.buffer = append(m.buffer, b...)
	if len(m.buffer) < m.options.BufferSize {
		return nil
	}
	return m.writeBuffer()
}

func (m *merge) writeBuffer() error {
	batches := m.buffer
	m.buffer = m.buffer[:0]
	return m.out.write(batches, m.log.Config().IndexIntervalBytes)
}
