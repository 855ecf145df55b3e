package tiering

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/remote/tiering/remoteread"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
	"moldau.dev/moldau/broker/internal/storage/compaction"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// cleanable returns the pieces that compaction considers. They are consecutive and begin at the log start offset.
func (s *logState) cleanable() []remotemeta.Piece {
	if _, incomplete := s.seedProgress(); incomplete {
		return nil
	}
	return s.view.Between(s.start, min(s.view.End(s.start), s.highWatermark))
}

func describePieces(pieces []remotemeta.Piece) []compaction.Segment {
	all := make([]compaction.Segment, len(pieces))
	for i, p := range pieces {
		all[i] = compaction.Segment{
			BaseOffset: p.From, End: p.To, Size: int64(p.Size),
			FirstTimestampMs: p.MaxTimestampMs, LargestTimestampMs: p.MaxTimestampMs,
		}
	}
	return all
}

// compactionBacklog applies the topic's rules for compaction to its tier.
func (t *term) compactionBacklog(s *logState) compaction.Backlog {
	if !s.config.Cleanup.Compact || !s.config.Tier.Enabled || !t.m.opts.Config().LogCleanerEnable {
		return compaction.Backlog{}
	}
	// The last element stands for the active segment, which ComputeBacklog skips.
	segments := append(describePieces(s.cleanable()), compaction.Segment{})
	firstDirty := max(s.view.CleanedEnd, s.start)
	return compaction.ComputeBacklog(segments, firstDirty, min(s.stable, s.compactionLimit), s.config, s.nowMs)
}

// cleanedEnds returns the offsets up to which the tier and the disk have been compacted for at least
// delete.retention.ms. Each of them may remove tombstones only below the offset of the other. A consumer that has read
// a deleted value from one then has delete.retention.ms to reach the tombstone in the other.
func (p *partition) cleanedEnds(s *logState) (tier, disk kafka.Offset) {
	firstDirty, delayMs := p.replica.Log().FirstDirtyOffset(), s.config.DeleteRetentionMs
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tierCleaned.follow(s.view.CleanedEnd, s.nowMs, delayMs), p.diskCleaned.follow(firstDirty, s.nowMs, delayMs)
}

// delayedOffset follows an offset with a delay. The zero value is at offset 0.
type delayedOffset struct {
	// value becomes next when the delay has passed since sinceMs.
	value, next kafka.Offset
	sinceMs     int64
}

// follow records the current offset, and returns an offset that it has not been below for at least delayMs.
func (d *delayedOffset) follow(current kafka.Offset, nowMs, delayMs int64) kafka.Offset {
	d.value = min(d.value, current)
	d.next = min(d.next, current)
	if d.value == d.next {
		d.next = current
		d.sinceMs = nowMs
	}
	if nowMs-d.sinceMs >= delayMs {
		d.value = d.next
	}
	return d.value
}

// tierCleaning is one compaction pass over the tier of a partition. It is the counterpart of storage.Log.Clean.
type tierCleaning struct {
	term  *term
	state *logState
	pass  *compaction.Pass
	// file receives the retained batches of one new segment at a time.
	file                 vfs.File
	bytesRead, bytesKept int64
	// isUrgent is true if compaction is falling behind, so that the pass must not pause for producers.
	isUrgent bool
}

// compact performs one compaction pass over the tier. It needs disk space for one segment.
func (t *term) compact(ctx context.Context) error {
	return t.m.compactors.Do(ctx, func() error {
		if err := t.cleanUp(ctx, &t.failedRewrite); err != nil {
			return err
		}
		s, err := t.state()
		if err != nil {
			return err
		}
		backlog := t.compactionBacklog(s)
		if !backlog.Due {
			return nil
		}
		settings := t.m.opts.Config()
		share := settings.LogCleanerDedupeBufferSize / int64(max(settings.LogCleanerThreads, 1))
		dirty := int64(backlog.FirstUncleanableOffset - backlog.FirstDirtyOffset)
		memory, free, err := cleaner.Allocate(compaction.MemoryFor(dirty, share, settings.LogCleanerIOBufferLoadFactor))
		if err != nil {
			return fmt.Errorf("allocate the offset map (log.cleaner.dedupe.buffer.size): %w", err)
		}
		defer free()
		c := &tierCleaning{term: t, state: s, isUrgent: t.dirty.Update(backlog.DirtyBytes)}
		if err := c.beginPass(ctx, backlog, memory); err != nil {
			return err
		}
		if err := c.rewriteAll(ctx, backlog.FirstDirtyOffset); err != nil {
			return err
		}
		s, err = t.state()
		if err == nil && !t.compactionBacklog(s).Due {
			t.dirty.Update(0)
		}
		return err
	})
}

// beginPass creates c.pass, and adds the keys of the dirty pieces to its offset map.
func (c *tierCleaning) beginPass(ctx context.Context, backlog compaction.Backlog, memory []byte) (err error) {
	log, s := c.term.replica.Log(), c.state
	_, diskCleanedEnd := c.term.cleanedEnds(s)
	o := compaction.Options{
		FirstDirtyOffset:       backlog.FirstDirtyOffset,
		FirstUncleanableOffset: backlog.FirstUncleanableOffset,
		Producers:              log.LastRecords(),
		NowMs:                  s.nowMs,
		DeleteRetentionMs:      s.config.DeleteRetentionMs,
		DeletesEnd:             min(diskCleanedEnd, log.Limit(storage.Tombstones)),
		HasReceipts:            s.config.Mode().HasReceipts,
		Memory:                 memory,
		LoadFactor:             c.term.m.opts.Config().LogCleanerIOBufferLoadFactor,
	}
	_, _ = rand.Read(o.Secret[:]) // crypto/rand.Read never fails.
	remote := c.term.remoteLog()
	remote.View = s.view
	if o.Aborted, err = c.term.m.cache.Aborted(ctx, remote, s.start, o.FirstUncleanableOffset); err != nil {
		return err
	}
	c.pass = compaction.NewPass(o)
	for _, piece := range s.view.Between(o.FirstDirtyOffset, o.FirstUncleanableOffset) {
		if piece.From >= c.pass.End() {
			break
		}
		if err := c.eachBatch(ctx, piece, max(piece.From, o.FirstDirtyOffset), c.pass.Index); err != nil {
			return err
		}
	}
	return nil
}

func (c *tierCleaning) eachBatch(
	ctx context.Context, piece remotemeta.Piece, from kafka.Offset, each func(record.Batch) (bool, error),
) error {
	remote, err := c.term.m.cache.Open(ctx, c.term.id, piece.Segment)
	if err != nil {
		return err
	}
	return remote.Batches(ctx, remoteread.Purpose{Kind: admission.Compaction, IsUrgent: c.isUrgent},
		from, piece.To, each)
}

// rewriteAll rewrites the pieces from the oldest to the newest, so that an interrupted pass never leaves a value whose
// tombstone was removed.
func (c *tierCleaning) rewriteAll(ctx context.Context, firstDirty kafka.Offset) error {
	path, err := c.term.m.cache.TempPath()
	if err == nil {
		c.file, err = c.term.m.opts.FS.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	}
	if err != nil {
		return err
	}
	// After a failure, the next start removes the file.
	defer func() { _, _ = c.file.Close(), c.term.m.opts.FS.Remove(path) }()
	began := time.Now()
	for pieces := c.state.view.Between(c.state.start, c.pass.End()); len(pieces) > 0; {
		n := compaction.GroupSize(describePieces(pieces), c.state.config)
		if err := c.rewrite(ctx, pieces[:n], n == len(pieces)); err != nil {
			return err
		}
		pieces = pieces[n:]
	}
	c.term.m.opts.Logger.Info("Compacted the remote segments of a partition", "partition", c.term.id.String(),
		"dirtySection", fmt.Sprintf("[%d, %d)", firstDirty, c.pass.End()), "took", time.Since(began),
		"startBytes", c.bytesRead, "endBytes", c.bytesKept)
	return nil
}

// rewrite replaces consecutive pieces with one segment that holds their retained batches. It leaves a single piece
// alone if nothing changes, except for the last one, which records how far the tier has been compacted.
func (c *tierCleaning) rewrite(ctx context.Context, old []remotemeta.Piece, isLast bool) error {
	last := old[len(old)-1]
	s := &remotemeta.Segment{Start: old[0].From, End: last.To, MaxTimestampMs: record.NoTimestamp}
	s.SetExtras(remotemeta.Extra{CleanedEnd: min(s.End, c.pass.End()), SeedEnd: c.state.view.SeedEnd})
	w := bufio.NewWriterSize(io.NewOffsetWriter(c.file, 0), 1<<20)
	var aborted []storage.AbortedTxn
	var epochs []leaderepoch.Entry
	var size int64
	// The hidden parts of a segment may hold values that compaction has erased.
	changed := len(old) > 1 || isLast || last.From > last.Start || last.To < last.End
	for _, piece := range old {
		epochs = append(epochs, leaderepoch.Between(piece.Epochs(), piece.From, piece.To)...)
		// Drop the batches below the log start offset, because the pass does not know which of them are aborted.
		err := c.eachBatch(ctx, piece, max(piece.From, c.state.start), func(b record.Batch) (bool, error) {
			kept, err := c.pass.Filter(b)
			if err != nil {
				return false, err
			}
			if kept == nil && b.NextOffset() == s.End {
				kept = c.pass.Placeholder(b) // It lets a consumer advance to the end of the segment.
			}
			c.bytesRead += int64(len(b))
			size += int64(len(kept))
			changed = changed || !bytes.Equal(kept, b)
			if kept == nil {
				return true, nil
			}
			if txn, ok := c.pass.AbortedTxn(kept); ok && txn.LastOffset == kept.BaseOffset() {
				aborted = append(aborted, txn)
			}
			s.Start = min(s.Start, kept.BaseOffset())
			s.MaxTimestampMs = max(s.MaxTimestampMs, kept.MaxTimestamp())
			_, err = w.Write(kept)
			return true, err
		})
		if err != nil {
			return err
		}
	}
	c.bytesKept += size
	c.term.m.AwaitRelease(ctx, c.term.replica)
	if err := cmp.Or(ctx.Err(), w.Flush(), c.checkSettings()); err != nil || !changed {
		return err
	}
	if size > math.MaxInt32 {
		return errors.New("a compacted segment would exceed 2 GiB: lower segment.bytes")
	}
	s.Size = int32(size)
	producers, err := c.term.producersAt(ctx, c.state.view, last.Segment, last.To)
	if err != nil {
		return err
	}
	epochs = slices.CompactFunc(epochs, func(a, b leaderepoch.Entry) bool { return a.Epoch == b.Epoch })
	return c.term.write(ctx, s, &c.term.failedRewrite, content{
		name: c.file.Name(), batches: io.NewSectionReader(c.file, 0, size), epochs: epochs, aborted: aborted,
		producers: producers, isUrgent: c.isUrgent,
	})
}

// checkSettings returns errSuperseded if the topic's configuration no longer allows this compaction.
func (c *tierCleaning) checkSettings() error {
	now := c.term.replica.Log().Config()
	if !now.Tier.Enabled || !now.Cleanup.Compact || now.MinCompactionLagMs > c.state.config.MinCompactionLagMs ||
		c.pass.End() > c.term.replica.Log().Limit(storage.Compaction) {
		return errSuperseded
	}
	return nil
}
