package storage

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// ErrLogChanged indicates that a verification or a repair has stopped because the log was truncated or closed, or
// because retention or compaction has removed the segment. It can be repeated with the log's current segments.
var ErrLogChanged = errors.New("the log has changed in the meantime")

// ErrDamaged is wrapped by the error of a read that starts at records that are known to be damaged.
var ErrDamaged = segment.ErrDamaged

// DamagedSegment is a segment in which a verification has found damage.
type DamagedSegment struct {
	BaseOffset kafka.Offset
	Path       string
	*segment.Damage
	// Unreadable holds the ranges of Damage that have records at or above the log start offset. If it is empty, the
	// segment can be repaired without another replica.
	Unreadable []segment.DamagedRange
}

// DamagedSegments returns the known damage of the log in offset order, except in segments that await their deletion.
func (l *Log) DamagedSegments() (all []DamagedSegment) {
	list, start := l.segmentList(), l.LogStartOffset()
	for _, s := range list[floorSegmentIndex(list, start):] {
		d := s.Damage()
		if d == nil {
			continue
		}
		found := DamagedSegment{BaseOffset: s.BaseOffset(), Path: s.Path(), Damage: d}
		for _, r := range d.Ranges {
			r.Start = max(r.Start, start)
			if r.Start < r.End {
				found.Unreadable = append(found.Unreadable, r)
			}
		}
		all = append(all, found)
	}
	return all
}

// AwaitsRepair reports whether the log has damaged segments. Such a log is not compacted.
func (l *Log) AwaitsRepair() bool { return len(l.DamagedSegments()) > 0 }

// SetUnrepairable records whether the damage in a segment is expected to stay, which selects the error for its reads.
func (l *Log) SetUnrepairable(d DamagedSegment, unrepairable bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.floorSegment(d.BaseOffset); s.Damage() == d.Damage {
		changed := *d.Damage
		changed.Unrepairable = unrepairable
		s.SetDamage(&changed)
	}
}

// damagedReadError returns the error for a read that starts in a damaged range.
//
// Differs from Kafka: records that are known to be damaged are not served. A fetch returns the records before them. A
// fetch that starts at them fails with KAFKA_STORAGE_ERROR, which clients retry, while another replica may supply them.
// Otherwise it fails with CORRUPT_MESSAGE. Kafka sends the damaged bytes, and the consumer stops at a checksum error.
func (l *Log) damagedReadError(s *segment.Segment, from kafka.Offset) error {
	code := kerr.KafkaStorageError
	if d := s.Damage(); d != nil && d.Unrepairable {
		code = kerr.CorruptMessage
	}
	return fmt.Errorf("read offset %d of %v: %w: %w", from, l.tp, ErrDamaged, code)
}

// OnSuspectedDamage sets a function that is called when a read or a compaction meets corrupt data in the segment with
// the given base offset. The function must not block, because locks may be held.
func (m *Manager) OnSuspectedDamage(report func(l *Log, base kafka.Offset)) {
	atomicptr.Store(&m.env.onSuspect, &report)
}

func (l *Log) reportSuspect(corrupt *segment.CorruptError) {
	base, _, ok := segment.ParseFileName(filepath.Base(corrupt.File))
	if report := atomicptr.Load(&l.dir.env.onSuspect); ok && report != nil {
		(*report)(l, base)
	}
}

// ReadVerified is like Read, but verifies the batches before it returns them. It is for readers that copy old records
// and cannot detect all damage themselves, because the checksums do not cover base offsets and leader epochs.
func (l *Log) ReadVerified(from kafka.Offset, maxBytes int, upTo kafka.Offset, minOne bool) (Slice, error) {
	return l.readWithRetry(func() (Slice, error) {
		slice, err := l.read(from, maxBytes, upTo, minOne)
		if err != nil || slice.Size == 0 {
			return slice, err
		}
		// The slice is in a later segment if the read has skipped a gap at the end of the first one.
		first := l.floorSegment(from)
		err = first.VerifyRead(from, &slice, l.retainedEpochAt)
		if err == nil && slice.SegmentBase != first.BaseOffset() {
			err = l.floorSegment(slice.SegmentBase).VerifyRead(slice.SegmentBase, &slice, l.retainedEpochAt)
		}
		if err != nil {
			slice.Release()
			return Slice{}, err
		}
		return slice, nil
	})
}

// retainedEpochAt is like EpochForOffset, but knows no epoch below the log start offset.
func (l *Log) retainedEpochAt(offset kafka.Offset) (kafka.LeaderEpoch, bool) {
	epoch, ok := l.EpochForOffset(offset)
	return epoch, ok && offset >= l.LogStartOffset()
}

func (l *Log) floorSegment(offset kafka.Offset) *segment.Segment {
	list := l.segmentList()
	return list[floorSegmentIndex(list, offset)]
}

// inspection is a long read of some segments that holds no lock, and stops if the log changes them.
type inspection struct {
	log              *Log
	ctx              context.Context
	startTruncations uint32
	// first is the oldest of the segments.
	first *segment.Segment
	// throttle, if not nil, is called before each read with its size in bytes.
	throttle func(size int)
}

// inspectLocked starts an inspection at the segment that contains offset.
func (l *Log) inspectLocked(ctx context.Context, offset kafka.Offset) *inspection {
	return &inspection{log: l, ctx: ctx, startTruncations: l.truncations.Load() &^ 1, first: l.floorSegment(offset)}
}

// checkUnchanged returns an error if the inspection must stop.
func (i *inspection) checkUnchanged() error {
	if i.log.checkUsable() != nil || i.log.deleted.Load() || i.log.truncations.Load() != i.startTruncations ||
		i.log.floorSegment(i.first.BaseOffset()) != i.first {
		return ErrLogChanged
	}
	return i.ctx.Err()
}

// explain returns the reason why the inspection had to stop if there is one, because that may have caused err.
func (i *inspection) explain(err error) error {
	if stopped := i.checkUnchanged(); err != nil && stopped != nil {
		return stopped
	}
	return err
}

func (i *inspection) verifyOptions() segment.VerifyOptions {
	onRead := func(size int) error {
		if i.throttle != nil {
			i.throttle(size)
		}
		return i.checkUnchanged()
	}
	return segment.VerifyOptions{EpochAt: i.log.retainedEpochAt, LogStart: i.log.LogStartOffset(), OnRead: onRead}
}

// Scrub verifies the segment that contains offset, up to its current end, and returns the offset that follows the
// segment. It reads the disk instead of the page cache where that is possible, and calls throttle before each read.
// Reads and appends continue meanwhile. DamagedSegments returns the result.
//
// The error is ctx.Err(), ErrLogChanged or an I/O error. It never takes the log directory offline.
func (l *Log) Scrub(ctx context.Context, offset kafka.Offset, throttle func(size int)) (next kafka.Offset, err error) {
	// Open the file while no other operation renames files, so that the name belongs to this segment.
	l.fileOpsMu.Lock()
	i, written := l.beginVerification(ctx, offset)
	next = i.first.NextOffset()
	o := i.verifyOptions()
	if len(l.pendingSwap) == 0 && i.first.Size() > 0 {
		o.File, err = vfs.OpenUncached(l.dir.disk, i.first.Path())
	}
	l.fileOpsMu.Unlock()
	if err != nil {
		return next, i.explain(err)
	}
	if o.File != nil {
		defer o.File.Close()
	}
	i.throttle = throttle
	onDisk, err := i.first.Verify(ctx, written, o)
	switch {
	case err != nil, onDisk == nil && i.first.Damage() == nil:
		return next, i.explain(err)
	}
	// Readers see the page cache, which may hold the last intact copy. In that case a rewrite repairs the disk.
	i.throttle = nil
	damage, err := i.first.Verify(ctx, written, i.verifyOptions())
	if err != nil {
		return next, i.explain(err)
	}
	if damage == nil && onDisk != nil {
		damage = &segment.Damage{Err: fmt.Errorf("the disk differs from the page cache: %w", onDisk.Err)}
	}
	return next, i.publish(damage)
}

// Recheck is like Scrub, but verifies the data that readers see, at full speed. It is for a segment in which a reader
// has met corrupt data.
func (l *Log) Recheck(ctx context.Context, offset kafka.Offset) error {
	i, written := l.beginVerification(ctx, offset)
	damage, err := i.first.Verify(ctx, written, i.verifyOptions())
	if err != nil || damage == nil {
		return i.explain(err)
	}
	return i.publish(damage)
}

func (l *Log) beginVerification(ctx context.Context, offset kafka.Offset) (*inspection, segment.Written) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.inspectLocked(ctx, offset)
	return i, i.first.Written(l.activeSegment())
}

// publish stores the result of a verification in the segment, unless the log has changed.
func (i *inspection) publish(damage *segment.Damage) error {
	i.log.mu.Lock()
	defer i.log.mu.Unlock()
	if err := i.checkUnchanged(); err != nil {
		return err
	}
	if known := i.first.Damage(); known != nil && damage != nil && slices.Equal(known.Ranges, damage.Ranges) {
		damage.Unrepairable = known.Unrepairable
	}
	i.first.SetDamage(damage)
	return nil
}
