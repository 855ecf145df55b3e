package storage

import (
	"math"
	"slices"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
)

// Roll begins a new segment at the log end offset, unless the active one is
// still empty.
func (l *Log) Roll() error {
	if err := l.ready(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.readyLocked(); err != nil {
		return err
	}
	return l.ioError("roll", l.rollLocked(l.LogEndOffset(), l.dir.env.nowMs()))
}

// postponesRollLocked reports whether size bytes that end at offset last go into the active segment although
// a roll is due. See Alone.MayRoll.
func (l *Log) postponesRollLocked(size int, last kafka.Offset) bool {
	mayRoll, active := l.dir.env.mayRoll, l.active()
	return mayRoll != nil && active.Fits(last) && active.Size()+int64(size) <= math.MaxInt32 && !mayRoll()
}

// rollLocked seals the active segment and adds a new one whose first record is
// base, which may lie above the log end offset on a follower. The sealed segment
// is synced in the background.
func (l *Log) rollLocked(base kafka.Offset, nowMs int64) error {
	list := l.list()
	active := list[len(list)-1]
	if active.Size() == 0 && active.BaseOffset() == base {
		return nil
	}
	if active.Size() == 0 {
		return l.replaceEmptyLocked(base, nowMs)
	}
	// The snapshot is what a restart begins at instead of reading the segments
	// before. Until the segment is synced it needs no sync: a torn one is recognised, and
	// costs time only.
	if _, err := l.producers.TakeSnapshot(l.dir.env.fs, l.Dir(), l.LogEndOffset()); err != nil && !l.dir.heals(err) {
		return err
	}
	// On a full disk the active segment goes on. So it must not be followed by a file
	// already, which would cut off at its name what is appended meanwhile.
	if err := active.Seal(); err != nil {
		return err
	}
	return l.addSegmentLocked(base, nowMs)
}

// addSegmentLocked begins a segment after the active one, which is sealed.
func (l *Log) addSegmentLocked(base kafka.Offset, nowMs int64) error {
	next, err := segment.Create(l.path, base, l.limitsLocked(), nowMs)
	if err != nil {
		return err
	}
	next.NoTxnIndex()
	if err := next.MakeIndexFiles(); err != nil {
		return err
	}
	l.names.Changed(l.dir.disk)
	grown := append(slices.Clip(l.list()), next)
	l.segments.Store(&grown)
	l.syncLater(l.LogEndOffset())
	return nil
}

// replaceEmptyLocked puts an empty active segment at another base offset. Its file comes
// with the first append.
func (l *Log) replaceEmptyLocked(base kafka.Offset, nowMs int64) error {
	list := l.list()
	last := len(list) - 1
	if err := list[last].Remove(); err != nil {
		return err
	}
	next := segment.New(l.path, base, nowMs)
	next.NoTxnIndex()
	replaced := slices.Clone(list)
	replaced[last] = next
	l.segments.Store(&replaced)
	l.names.Changed(l.dir.disk)
	return nil
}
