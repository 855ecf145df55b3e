package storage

import (
	"math"
	"slices"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// Roll starts a new segment at the log end offset, unless the active segment is empty.
func (l *Log) Roll() error {
	if err := l.ensureWritable(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkReadyLocked(); err != nil {
		return err
	}
	return l.ioError("roll", l.rollLocked(l.LogEndOffset(), l.dir.env.nowMs()))
}

// postponesRollLocked reports whether a segment roll that is due must be postponed because StandaloneOptions.MayRoll
// returns false. A roll is never postponed if the append does not fit in the active segment. size is the append's size
// in bytes, and last is its last offset.
func (l *Log) postponesRollLocked(size int, last kafka.Offset) bool {
	mayRoll, active := l.dir.env.mayRoll, l.activeSegment()
	return mayRoll != nil && active.CanHoldOffset(last) && active.Size()+int64(size) <= math.MaxInt32 && !mayRoll()
}

// rollLocked seals the active segment and adds a new segment with the given base offset, which may be above the log end
// offset on a follower. The sealed segment is synced in the background.
func (l *Log) rollLocked(base kafka.Offset, nowMs int64) error {
	list := l.segmentList()
	active := list[len(list)-1]
	if active.Size() == 0 && active.BaseOffset() == base {
		return nil
	}
	if active.Size() == 0 {
		isEmpty := l.LogStartOffset() == l.LogEndOffset() && len(list) == 1
		err := l.replaceEmptyLocked(base, nowMs)
		if err == nil && isEmpty {
			// Offsets below the first segment would count as offloaded, so the empty log now starts at base.
			l.logEnd.Store(int64(base))
			l.highWatermark.Store(int64(base))
			err = l.incrementLogStartLocked(base)
		}
		return err
	}
	// The producer snapshot lets recovery skip the earlier segments. It does not need to be synced yet, because
	// recovery detects a torn snapshot and falls back to replaying more records.
	_, err := l.producers.TakeSnapshot(l.dir.env.fs, l.Dir(), l.LogEndOffset())
	if err != nil && !l.dir.recordIfTransient(err) {
		return err
	}
	// Seal the active segment before creating the next one. Sealing can fail on a full disk, and appends then continue
	// in the active segment. If the next segment already existed, the two would have overlapping offsets.
	if err := active.Seal(); err != nil {
		return err
	}
	return l.addSegmentLocked(base, nowMs)
}

// addSegmentLocked adds a new active segment after the current one, which must be sealed.
func (l *Log) addSegmentLocked(base kafka.Offset, nowMs int64) error {
	next, err := segment.Create(l.path, base, l.limitsLocked(), nowMs)
	if err != nil {
		return err
	}
	next.MarkNoTxnIndex()
	if err := next.MakeIndexFiles(); err != nil {
		return err
	}
	l.dirEntries.Changed(l.dir.disk)
	grown := append(slices.Clip(l.segmentList()), next)
	atomicptr.Store(&l.segments, &grown)
	l.requestBackgroundSync(l.LogEndOffset())
	return nil
}

// replaceEmptyLocked replaces an empty active segment with one at another base offset. The new file is created by the
// first append.
func (l *Log) replaceEmptyLocked(base kafka.Offset, nowMs int64) error {
	list := l.segmentList()
	last := len(list) - 1
	if err := list[last].Remove(); err != nil {
		return err
	}
	next := segment.New(l.path, base, nowMs)
	next.MarkNoTxnIndex()
	replaced := slices.Clone(list)
	replaced[last] = next
	atomicptr.Store(&l.segments, &replaced)
	l.dirEntries.Changed(l.dir.disk)
	return nil
}
