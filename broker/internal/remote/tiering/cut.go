package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
)

// Cut holds the offset range that a restore point has in each tiered partition that this broker leads.
//
// BeginCut fixes the start before the backup saves the group offsets, and FixEnds fixes the end afterwards. A partition
// is held from BeginCut until Upload has listed its segments. While it is held:
//
//   - No record at or after the end is uploaded, so the segments end exactly there.
//   - Retention and DeleteRecords do not advance the log start offset, unless the disk is full. Upload fails if the
//     offset has advanced.
//   - The compaction of the tier waits. It could otherwise replace a value with that of a transaction that commits
//     after the cut, and which a restore aborts. The disk is compacted only where the tier has the records.
type Cut struct {
	m *Manager
	// held and queue are guarded by Manager.mu.
	held map[*replica.Replica]*heldPartition
	// queue orders the uploads, with the next one last. An awaited partition has a second entry.
	queue []*heldPartition
}

// heldPartition is a partition of a Cut whose segments have not been listed yet.
type heldPartition struct {
	term  *term
	start kafka.Offset
	// end is noCut before FixEnds. end, isAwaited and isStarted change only under Manager.mu.
	end                  kafka.Offset
	isAwaited, isStarted bool
	// released is closed when the partition leaves Cut.held.
	released chan struct{}
}

// CutPartition describes one partition of a restore point.
type CutPartition struct {
	remotemeta.Partition
	LeaderEpoch kafka.LeaderEpoch
	// LogStart and End are the offset range of the records, with End exclusive.
	LogStart, End kafka.Offset
	Segments      []*remotemeta.Segment
}

// BeginCut holds the partitions at their log start offsets, without blocking. It skips those with
// remote.log.copy.disable. The caller must call Close.
func (m *Manager) BeginCut() (*Cut, error) {
	c := &Cut{m: m, held: map[*replica.Replica]*heldPartition{}}
	for _, r := range m.opts.Replicas.Replicas() {
		if tier := r.Log().Config().Tier; tier.Enabled && !tier.CopyDisabled {
			if t := m.partitionOf(r).currentTerm(); t.isLeader {
				h := &heldPartition{term: t, end: noCut, released: make(chan struct{})}
				c.held[r] = h
				c.queue = append(c.queue, h)
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cut != nil {
		return nil, errors.New("another backup is in progress")
	}
	for r, h := range c.held {
		r.Hold(storage.Backup, 0)
		h.start = r.Log().LogStartOffset()
	}
	m.cut = c
	return c, nil
}

// FixEnds cuts the partitions at their high watermarks, without blocking. It returns OFFSET_NOT_AVAILABLE if a new
// leader does not know its high watermark yet, and fails if a leader has changed since BeginCut.
func (c *Cut) FixEnds() error {
	// Read the offsets under the lock, so that an upload either sees the cut or was planned before it.
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	for r, h := range c.held {
		if end, err := r.CommittedEnd(h.term.epoch); err == nil {
			h.end = end
		} else if err := c.failure(h.term, err); err != nil {
			return err
		} else {
			c.releaseLocked(h)
		}
	}
	return nil
}

func (c *Cut) releaseLocked(h *heldPartition) {
	h.term.replica.Hold(storage.Backup, storage.NoLimit)
	delete(c.held, h.term.replica)
	close(h.released)
}

// failure returns err with the partition's name, or nil if the topic was deleted. A deletion must not fail a backup.
func (c *Cut) failure(t *term, err error) error {
	if c.m.opts.Replicas.Image().TopicByID(t.id.TopicID) == nil {
		return nil
	}
	return fmt.Errorf("partition %v: %w", t.id, err)
}

// cutOf returns the offset at which a backup has cut the partition, or noCut.
func (m *Manager) cutOf(t *term) kafka.Offset {
	m.mu.Lock()
	defer m.mu.Unlock()
	if h := m.heldLocked(t.replica); h != nil && h.term == t {
		return h.end
	}
	return noCut
}

func (m *Manager) heldLocked(r *replica.Replica) *heldPartition {
	if m.cut == nil {
		return nil
	}
	return m.cut.held[r]
}

// AwaitRelease implements replica.Tier. The replicas are uploaded next, so that the wait does not depend on the number
// of other partitions.
func (m *Manager) AwaitRelease(ctx context.Context, replicas ...*replica.Replica) {
	var awaited []*heldPartition
	m.mu.Lock()
	for _, r := range replicas {
		if h := m.heldLocked(r); h != nil {
			awaited = append(awaited, h)
			if !h.isAwaited {
				h.isAwaited = true
				m.cut.queue = append(m.cut.queue, h)
			}
		}
	}
	m.mu.Unlock()
	for _, h := range awaited {
		select {
		case <-h.released:
		case <-ctx.Done():
		}
	}
}

// Close releases all partitions. It can be repeated, but must not be called during Upload.
func (c *Cut) Close() {
	c.m.mu.Lock()
	if c.m.cut == c {
		c.m.cut = nil
	}
	for _, h := range c.held {
		c.releaseLocked(h)
	}
	c.m.mu.Unlock()
	c.m.restartMaintenance()
}

// Upload extends the tier of each partition exactly to its cut, and returns the segments. It calls progress after each
// partition, from one goroutine at a time. It fails if the leader or the log start offset of a partition changes, and
// omits deleted topics.
func (c *Cut) Upload(ctx context.Context, progress func(done, total int)) (all []CutPartition, _ error) {
	c.m.mu.Lock()
	total := len(c.held)
	c.m.mu.Unlock()
	var mu sync.Mutex
	// incomplete does not stop the other uploads, so that the next attempt has little to upload.
	var incomplete error
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(c.m.settings().Copiers)
	for range total {
		group.Go(func() error {
			h := c.next()
			p, err := c.upload(ctx, h.term, h.end)
			c.m.mu.Lock()
			c.releaseLocked(h)
			c.m.mu.Unlock()
			if err != nil {
				return c.failure(h.term, err)
			}
			mu.Lock()
			defer mu.Unlock()
			if p.LogStart > h.start && incomplete == nil {
				incomplete = c.failure(h.term, fmt.Errorf("the offsets %d to %d were deleted before the backup had "+
					"uploaded them", h.start, p.LogStart-1))
			}
			all = append(all, p)
			progress(len(all), total)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return all, incomplete
}

// next starts the upload of a held partition. There must be one that has not been started.
func (c *Cut) next() *heldPartition {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	for {
		h := c.queue[len(c.queue)-1]
		c.queue = c.queue[:len(c.queue)-1]
		if c.held[h.term.replica] == h && !h.isStarted {
			h.isStarted = true
			return h
		}
	}
}

// cutRetries is the number of failed uploads per partition that a backup tolerates.
const cutRetries = 3

func (c *Cut) upload(ctx context.Context, t *term, end kafka.Offset) (CutPartition, error) {
	if err := t.sync(ctx); err != nil {
		return CutPartition{}, err
	}
	var s *logState
	for failures := 0; s == nil; {
		var err error
		if s, err = t.uploadNext(ctx, c); err != nil {
			failures++
		}
		switch {
		case failures > cutRetries, err != nil && (ctx.Err() != nil || t.checkLeader() != nil):
			return CutPartition{}, err
		}
	}
	if err := t.checkLeader(); err != nil {
		return CutPartition{}, err
	}
	return s.listCut(t.id, t.epoch, end)
}

// listCut returns the remote segments below end, for the leader of the given epoch.
func (s *logState) listCut(id remotemeta.Partition, epoch kafka.LeaderEpoch, end kafka.Offset) (CutPartition, error) {
	start := s.firstAvailable()
	if start < end && s.view.End(start) < end {
		return CutPartition{}, fmt.Errorf("the object store has the records only up to offset %d of %d",
			s.view.End(start), end)
	}
	p := CutPartition{Partition: id, LeaderEpoch: epoch, LogStart: min(start, end), End: end}
	for _, piece := range s.view.Between(start, end) {
		if piece.UploaderEpoch > epoch {
			// A new leader does not know the cut, so it may have uploaded or compacted beyond it.
			return CutPartition{}, errSuperseded
		}
		p.Segments = append(p.Segments, piece.Segment)
	}
	p.Segments = uniqueSegments(p.Segments)
	return p, nil
}

// uniqueSegments removes repetitions, which occur if another segment covers the middle of a segment.
func uniqueSegments(all []*remotemeta.Segment) []*remotemeta.Segment {
	seen := map[*remotemeta.Segment]bool{}
	return slices.DeleteFunc(all, func(s *remotemeta.Segment) bool {
		repeated := seen[s]
		seen[s] = true
		return repeated
	})
}

// parallelImports is the number of partitions that Import writes at a time.
const parallelImports = 16

// Import adds the segments of a restore point to __remote_log_metadata. It can be repeated.
func (m *Manager) Import(ctx context.Context, partitions []CutPartition) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelImports)
	for _, p := range partitions {
		group.Go(func() error { return m.meta.Append(ctx, m.importRecords(p)...) })
	}
	return group.Wait()
}

func (m *Manager) importRecords(p CutPartition) (records []remotemeta.Record) {
	nowMs := time.Now().UnixMilli()
	for _, s := range p.Segments {
		records = append(records, remotemeta.Finished(p.Partition, s, m.opts.NodeID, nowMs)...)
	}
	if p.LogStart > 0 {
		// Kafka has no record for the log start offset. An upload that never finishes carries it to the new leader,
		// which later cleans that upload up.
		carrier := remotemeta.Segment{ID: p.TopicID, End: p.LogStart, Broker: m.opts.NodeID, CreatedMs: nowMs}
		carrier.SetExtras(remotemeta.Extra{LogStart: p.LogStart})
		records = append(records, remotemeta.Record{Partition: p.Partition, Segment: carrier})
	}
	return records
}
