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

// ErrCleaningAborted says that a log was truncated, shortened, closed or given other rules while
// it was cleaned. None of these waits for the cleaner. The segments that were done stay so.
var ErrCleaningAborted = errors.New("the log has changed while it was cleaned")

// FirstDirtyOffset is the offset up to which the log is compacted.
func (l *Log) FirstDirtyOffset() kafka.Offset {
	return max(kafka.Offset(l.cleaned.Load()), l.LogStartOffset())
}

// Backlog gives what compaction has to do. With a compaction lag it reads the timestamps of each
// dirty segment, once; errors are those of Read.
func (l *Log) Backlog() (compaction.Backlog, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.backlogLocked()
}

func (l *Log) backlogLocked() (compaction.Backlog, error) {
	err := l.readyLocked()
	list, c, firstDirty := l.list(), l.Config(), l.FirstDirtyOffset()
	segments := outline(list)
	for i := floor(list, firstDirty); i < len(list); i++ {
		if err == nil && c.MaxCompactionLagMs < math.MaxInt64 {
			segments[i].FirstTimestampMs, err = list[i].FirstTimestamp()
		}
		if err == nil && c.MinCompactionLagMs > 0 && i+1 < len(list) {
			segments[i].LargestTimestampMs, err = newestOf(list[i])
		}
	}
	if err != nil {
		return compaction.Backlog{}, l.readError(err)
	}
	return compaction.Assess(segments, firstDirty, l.LastStableOffset(), c, l.dir.env.nowMs()), nil
}

func outline(list []*segment.Segment) []compaction.Segment {
	segments := make([]compaction.Segment, len(list))
	for i, s := range list {
		segments[i] = compaction.Segment{BaseOffset: s.BaseOffset(), End: s.NextOffset(), Size: s.Size(), FirstTimestampMs: record.NoTimestamp}
		if i > 0 {
			segments[i-1].End = s.BaseOffset()
		}
	}
	return segments
}

// CleanOptions are the means of one cleaning.
type CleanOptions struct {
	// Memory and LoadFactor are those of compaction.Options.
	Memory     []byte
	LoadFactor float64
	// BufferSize is how many bytes are written at once.
	BufferSize int
	// Throttle is told of the bytes that were read and written, about every BufferSize, and may
	// block: no lock is held. It may be nil.
	Throttle func(size int)
	// KeepsDeletes keeps tombstones and markers beyond their delete horizon.
	KeepsDeletes bool
}

// CleanStats tells what a cleaning has done.
type CleanStats struct {
	// From and End are the first dirty offset before and after.
	From, End kafka.Offset
	// The sizes and records of the segments that were cleaned, before and after.
	BytesRead, BytesKept, RecordsRead, RecordsKept int64
	// Keyless is how many records were dropped since they have no key.
	Keyless int64
	// BufferUsed is how many bytes of the memory held keys.
	BufferUsed int
}

// cleaning is one compaction.Pass over the files of a log.
type cleaning struct {
	*Log
	ctx     context.Context
	options CleanOptions
	pass    *compaction.Pass
	// began is Log.truncations, and minLagMs min.compaction.lag.ms, when it began.
	began    uint32
	minLagMs int64
	// sources are the segments that are yet to be cleaned.
	sources []*segment.Segment
	buffer  []byte
	unpaid  int // Bytes that Throttle was not told of.
	stats   CleanStats
}

// Clean compacts the log as far as the memory allows, beside its readers and writers, and blocks
// until it has. There must be one call at a time for a partition, and none when the Manager is
// closed. It needs disk space for one segment.
//
// Whatever the error, each segment is the old or the new one: that of ctx, ErrCleaningAborted, a
// *segment.CorruptError, one that vfs.Heals, or KAFKA_STORAGE_ERROR if the directory has failed.
func (l *Log) Clean(ctx context.Context, o CleanOptions) (CleanStats, error) {
	c := &cleaning{Log: l, ctx: ctx, options: o}
	if err := c.beginPass(); err != nil || c.pass == nil {
		return c.stats, err
	}
	err := c.run()
	corrupt := (*segment.CorruptError)(nil)
	switch ended := c.check(c.sources...); {
	case err == nil:
	case ended != nil: // Files may have been pulled away.
		err = ended
	case errors.Is(err, ErrCleaningAborted), errors.As(err, &corrupt), notExist(err):
	case vfs.Heals(err): // No shortage of the directory: the space that was taken is back.
	default:
		err = l.ioError("clean", err)
	}
	return c.stats, err
}

// beginPass takes what the pass knows of the log at one moment. There is none if nothing is dirty.
func (c *cleaning) beginPass() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.began, c.minLagMs = c.truncations.Load()&^1, c.Config().MinCompactionLagMs
	if err := c.check(); err != nil {
		return err
	}
	backlog, err := c.backlogLocked()
	c.stats.From, c.stats.End = backlog.FirstDirtyOffset, backlog.FirstDirtyOffset
	if err != nil || backlog.DirtyBytes == 0 {
		return err
	}
	o := compaction.Options{
		FirstDirtyOffset: backlog.FirstDirtyOffset, FirstUncleanableOffset: backlog.FirstUncleanableOffset,
		Producers: c.producers.LastRecords(c.HighWatermark()), NowMs: c.dir.env.nowMs(), DeleteRetentionMs: c.Config().DeleteRetentionMs,
		KeepsDeletes: c.options.KeepsDeletes, Memory: c.options.Memory, LoadFactor: c.options.LoadFactor,
	}
	_, _ = rand.Read(o.Secret[:]) // It never fails.
	list := c.list()
	list = list[floor(list, c.LogStartOffset()):]
	for _, s := range list {
		if o.Aborted, _, err = s.Aborted(o.Aborted, 0, math.MaxInt64); err != nil {
			return c.readError(err)
		}
	}
	c.swaps.Store(true)
	c.sources, c.pass = list[:floor(list, o.FirstUncleanableOffset)], compaction.NewPass(o)
	return nil
}

// check returns an error if the cleaning must end, or the first of the segments has left the log.
func (c *cleaning) check(segments ...*segment.Segment) error {
	if err := c.Offline(); err != nil {
		return err
	}
	config, list := c.Config(), c.list()
	if c.closed.Load() || c.deleted.Load() || c.truncations.Load() != c.began || !config.Cleanup.Compact || config.MinCompactionLagMs > c.minLagMs ||
		len(segments) > 0 && list[floor(list, segments[0].BaseOffset())] != segments[0] {
		return ErrCleaningAborted
	}
	return c.ctx.Err()
}

func (c *cleaning) run() error {
	for _, s := range c.sources[floor(c.sources, c.stats.From):] {
		if s.BaseOffset() >= c.pass.End() {
			break
		}
		err := c.walk(s, c.stats.From, func(b record.Batch) (bool, error) {
			more, err := c.pass.Index(b)
			return more, corruptBatch(s, b, err)
		})
		if err != nil {
			return err
		}
	}
	c.sources = c.sources[:floor(c.sources, c.pass.End()-1)+1]
	if err := c.secure(); err != nil {
		return err
	}
	// From the oldest on: whenever it ends, no value has outlived its tombstone.
	for segments := outline(c.sources); len(segments) > 0; {
		n := compaction.Group(segments, c.Config())
		if err := c.cleanGroup(c.sources[:n]); err != nil {
			return err
		}
		segments = segments[n:]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.check(); err != nil {
		return err
	}
	c.stats.End, c.stats.Keyless, c.stats.BufferUsed = c.pass.End(), c.pass.Keyless(), c.pass.BufferUsed()
	c.cleaned.Store(int64(c.stats.End))
	c.dir.cleanedChanged.Store(true)
	c.dir.wakeUp()
	return nil
}

// secure makes sure that no start needs what is about to go. The records and markers for whose sake
// others are dropped become durable. Snapshots of the producers go that may know a transaction as
// open whose marker will not be found any more.
func (c *cleaning) secure() error {
	end := c.sources[len(c.sources)-1].NextOffset()
	if err := c.Flush(c.ctx, c.HighWatermark()); err != nil {
		return err
	}
	if err := c.dir.postpone(c.dir.raiseRecoveryPoint(c.Log, end)); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.check(); err != nil {
		return err
	}
	return c.producers.DeleteSnapshotsBefore(unsynced{c.dir.disk}, c.Dir(), end) // A swap syncs the directory first.
}

// walk is Segment.Batches at the pace of Throttle. What is damaged must not get a new checksum.
func (c *cleaning) walk(s *segment.Segment, from kafka.Offset, each func(record.Batch) (bool, error)) error {
	next := s.BaseOffset()
	return s.Batches(max(from, next), func(b record.Batch) (bool, error) {
		err := b.Check()
		if err == nil && (b.BaseOffset() < next || b.NextOffset() > s.NextOffset()) {
			err = fmt.Errorf("only offsets %d to %d are possible", next, s.NextOffset()-1)
		}
		if err != nil {
			return false, corruptBatch(s, b, err)
		}
		next = b.NextOffset()
		if c.unpaid += len(b); c.unpaid >= c.options.BufferSize || next == s.NextOffset() {
			if c.options.Throttle != nil {
				c.options.Throttle(c.unpaid)
			}
			c.unpaid = 0
			if err := c.check(); err != nil {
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

// merge makes one segment of some that follow each other.
type merge struct {
	*cleaning
	old []*segment.Segment
	// unread is how many of their bytes are yet to come.
	unread int64
	// out is nil as long as it would be a copy of the only old one.
	out     *segment.Cleaned
	aborted []segment.AbortedTxn
}

// cleanGroup replaces the first of the sources by one with what stays of them.
//
// Differs from Kafka: a segment in which compaction changes nothing is not written again.
func (c *cleaning) cleanGroup(old []*segment.Segment) error {
	m := &merge{cleaning: c, old: old}
	for _, s := range old {
		m.unread += s.Size()
	}
	err := m.replace()
	if err == nil {
		c.sources = c.sources[len(old):]
	} else if m.out != nil {
		c.abandon(m.out)
	}
	if unfinished := c.finishSwap(); unfinished != nil {
		c.dir.doom(0, c.finishSwap)
		return cmp.Or(err, unfinished)
	}
	return err
}

func (m *merge) replace() error {
	for _, s := range m.old {
		after := m.unread - s.Size()
		if err := m.walk(s, 0, func(b record.Batch) (bool, error) { return true, m.take(s, b) }); err != nil {
			return err
		}
		if m.unread != after {
			return &segment.CorruptError{File: s.Path(), Err: errors.New("it has messages in a format from before Kafka 0.11, or of offsets that are not its own")}
		}
	}
	if m.out == nil {
		return nil
	}
	if err := m.writeBuffer(); err != nil {
		return err
	}
	if err := m.out.Complete(); err != nil {
		return err
	}
	return m.swap(m.out, m.aborted, m.old)
}

// take writes what stays of the next batch. Of the last one that is at least a placeholder: by it a
// start knows which segments the new one replaces, and that nothing is missing before the next.
func (m *merge) take(s *segment.Segment, b record.Batch) error {
	kept, err := m.pass.Filter(b)
	if err != nil {
		return corruptBatch(s, b, err)
	}
	if m.unread -= int64(len(b)); kept == nil && m.unread == 0 {
		kept = m.pass.Placeholder(b)
	}
	m.stats.BytesRead += int64(len(b))
	m.stats.RecordsRead += int64(b.Count())
	if kept != nil {
		m.stats.BytesKept += int64(len(kept))
		m.stats.RecordsKept += int64(kept.Count())
		// The entry stays as long as the marker: a fetch may have read the old segment just now.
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

// beginOutput creates the new segment, with the batches below end as they are.
func (m *merge) beginOutput(end kafka.Offset) error {
	m.finishing.Lock()
	err := cmp.Or(m.finishSwapLocked(), m.check())
	if err == nil {
		m.out = segment.NewCleaned(m.path, m.old[0].BaseOffset(), m.dir.env.nowMs())
		err = m.out.Create()
	}
	m.finishing.Unlock()
	if err != nil || len(m.old) > 1 {
		return err
	}
	return m.walk(m.old[0], 0, func(b record.Batch) (bool, error) {
		if b.BaseOffset() >= end {
			return false, nil
		}
		return true, m.write(b)
	})
}

func (m *merge) write(b record.Batch) error {
	m.unpaid += len(b)
	if m.buffer = append(m.buffer, b...); len(m.buffer) < m.options.BufferSize {
		return nil
	}
	return m.writeBuffer()
}

func (m *merge) writeBuffer() error {
	batches := m.buffer
	if m.buffer = m.buffer[:0]; len(batches) == 0 {
		return nil
	}
	if m.out.Size()+int64(len(batches)) > math.MaxInt32 { // Delete horizons make records longer.
		return &segment.CorruptError{File: m.old[0].Path(), Err: errors.New("it would grow beyond 2 GiB")}
	}
	return m.out.Append(batches, segment.Limits{IndexInterval: m.Config().IndexIntervalBytes})
}
