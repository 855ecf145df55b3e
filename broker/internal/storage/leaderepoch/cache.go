package leaderepoch

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// File is the name of the leader epoch checkpoint in a partition directory.
const File = "leader-epoch-checkpoint"

// UndefinedOffset is the offset that is returned for an unknown epoch.
const UndefinedOffset kafka.Offset = -1

// notDirty is the value of Cache.dirtyFrom when the file is up to date.
const notDirty kafka.Offset = math.MaxInt64

// Entry is a leader epoch and its start offset.
type Entry struct {
	Epoch kafka.LeaderEpoch
	// StartOffset is the offset of the epoch's first record, which may not have been written yet.
	StartOffset kafka.Offset
}

// Cache is the leader epoch history of one partition. It is owned by the partition's log and is safe for concurrent
// use. The Cache of an idle partition uses a few words of memory and one entry.
type Cache struct {
	fsys vfs.FS

	// flushing serializes Flush. It is acquired before mu.
	flushing sync.Mutex

	// mu guards the fields below and is never held over I/O.
	mu   sync.Mutex
	path string
	// entries is sorted by epoch and by start offset.
	entries []Entry
	// dirtyFrom is the lowest offset affected by a change that is not yet in the file.
	dirtyFrom kafka.Offset
	// floating is the argument of SetFloating.
	floating kafka.LeaderEpoch
}

// New returns an empty Cache for a new partition. It does not access the disk. Flush writes the file at path.
func New(fsys vfs.FS, path string) *Cache {
	return &Cache{fsys: fsys, path: path, dirtyFrom: notDirty}
}

// Open reads the checkpoint at path. A missing or empty file yields an empty Cache, and a malformed file yields a
// *checkpoint.CorruptError. The caller must truncate the Cache to the log's offset range with TruncateFromStart and
// TruncateFromEnd.
func Open(fsys vfs.FS, path string) (*Cache, error) {
	entries, err := checkpoint.ReadEntries(fsys, path, parseEntry)
	if err != nil {
		return nil, err
	}
	c := New(fsys, path)
	for _, entry := range entries {
		if entry.Epoch < 0 || entry.StartOffset < 0 {
			return nil, &checkpoint.CorruptError{File: path, Reason: "a negative epoch or offset"}
		}
		c.assign(entry)
	}
	c.entries = slices.Clip(c.entries)
	c.dirtyFrom = notDirty
	return c, nil
}

// Assign records that epoch begins at startOffset and reports whether the history changed. It removes conflicting
// entries, which have a higher epoch or the same or a later start offset, because their records are no longer in the
// log. It ignores a negative epoch, which marks a batch from an unknown leader. Assign performs no I/O.
//
// Differs from Kafka: if a leader epoch continues at the offset where a later epoch without records began, it keeps its
// original start offset. Kafka restarts the epoch there, so its earlier records are attributed to the previous epoch or
// to none.
func (c *Cache) Assign(epoch kafka.LeaderEpoch, startOffset kafka.Offset) bool {
	if epoch < 0 || startOffset < 0 {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.assign(Entry{Epoch: epoch, StartOffset: startOffset})
}

func (c *Cache) assign(entry Entry) bool {
	n := len(c.entries)
	if n > 0 {
		if latest := c.entries[n-1]; entry.Epoch == latest.Epoch && entry.StartOffset >= latest.StartOffset {
			return false
		}
	}
	for n > 0 && (c.entries[n-1].Epoch > entry.Epoch || c.entries[n-1].StartOffset >= entry.StartOffset) {
		n--
	}
	c.markDirty(entry.StartOffset)
	if n < len(c.entries) {
		c.markDirty(c.entries[n].StartOffset)
	}
	c.entries = c.entries[:n]
	if n == 0 || c.entries[n-1].Epoch < entry.Epoch {
		c.entries = append(c.entries, entry)
	}
	return true
}

// SetFloating marks the current leader epoch as floating, or removes the mark if epoch is 0. The leader of a floating
// epoch appends only batches of lower epochs, as a mirror does (ADR 24). The epoch never has records, so it always
// begins at the log end offset. The mark is not stored on disk.
func (c *Cache) SetFloating(epoch kafka.LeaderEpoch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.floating = epoch
}

// Floating returns the argument of SetFloating.
func (c *Cache) Floating() kafka.LeaderEpoch {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.floating
}

// Observe is like Assign for a batch that was appended or recovered at an offset. It ignores an epoch below the latest
// one, unless that is floating.
func (c *Cache) Observe(epoch kafka.LeaderEpoch, offset kafka.Offset) {
	if epoch < 0 || offset < 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := len(c.entries); n > 0 {
		latest := c.entries[n-1].Epoch
		replacesFloating := epoch < latest && latest == c.floating
		if epoch <= latest && !replacesFloating {
			return
		}
	}
	c.assign(Entry{Epoch: epoch, StartOffset: offset})
}

func (c *Cache) markDirty(from kafka.Offset) { c.dirtyFrom = min(c.dirtyFrom, from) }

// Latest returns the highest epoch. It returns false if the history is empty.
func (c *Cache) Latest() (kafka.LeaderEpoch, bool) {
	entry, ok := c.LatestEntry()
	return entry.Epoch, ok
}

// LatestEntry returns the entry of the highest epoch. It returns false if the history is empty.
func (c *Cache) LatestEntry() (Entry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.entries) == 0 {
		return Entry{Epoch: kafka.NoLeaderEpoch, StartOffset: UndefinedOffset}, false
	}
	return c.entries[len(c.entries)-1], true
}

// Entries returns a copy of the history, oldest first.
func (c *Cache) Entries() []Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.entries)
}

// EndOffsetFor returns the largest known epoch that is not above the requested one, and its exclusive end offset
// (KIP-279). There are three special cases:
//
//   - The latest epoch ends at logEndOffset.
//   - For an epoch below all known ones, it returns the requested epoch and the start offset of the first known epoch.
//     The older records are deleted, so a follower starts there.
//   - For an epoch above all known ones, or for kafka.NoLeaderEpoch, it returns kafka.NoLeaderEpoch and
//     UndefinedOffset. A floating epoch is known, even if it has no entry.
func (c *Cache) EndOffsetFor(requested kafka.LeaderEpoch, logEndOffset kafka.Offset) (kafka.LeaderEpoch, kafka.Offset) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if requested == kafka.NoLeaderEpoch {
		return kafka.NoLeaderEpoch, UndefinedOffset
	}
	next, found := slices.BinarySearchFunc(c.entries, requested, func(e Entry, epoch kafka.LeaderEpoch) int {
		return cmp.Compare(e.Epoch, epoch)
	})
	if found {
		next++
	}
	switch {
	case found && next == len(c.entries):
		return requested, logEndOffset
	case next == len(c.entries):
		return c.endOffsetAboveEntries(requested, logEndOffset)
	case next == 0:
		return requested, c.entries[0].StartOffset
	default:
		return c.entries[next-1].Epoch, c.entries[next].StartOffset
	}
}

// endOffsetAboveEntries implements EndOffsetFor for an epoch that is above those of all entries.
func (c *Cache) endOffsetAboveEntries(
	requested kafka.LeaderEpoch, logEndOffset kafka.Offset,
) (kafka.LeaderEpoch, kafka.Offset) {
	if c.floating == 0 || requested < 0 || requested > c.floating {
		return kafka.NoLeaderEpoch, UndefinedOffset
	}
	if n := c.countStartingAtOrBefore(logEndOffset - 1); n > 0 && requested < c.floating {
		return c.entries[n-1].Epoch, logEndOffset
	}
	return requested, logEndOffset
}

// EpochForOffset returns the leader epoch that covers offset. It returns false if offset is below the first entry.
func (c *Cache) EpochForOffset(offset kafka.Offset) (kafka.LeaderEpoch, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.countStartingAtOrBefore(offset)
	if n == 0 {
		return kafka.NoLeaderEpoch, false
	}
	return c.entries[n-1].Epoch, true
}

// countStartingAtOrBefore counts the entries that start at or before offset.
func (c *Cache) countStartingAtOrBefore(offset kafka.Offset) int {
	n, _ := slices.BinarySearchFunc(c.entries, offset, func(e Entry, offset kafka.Offset) int {
		if e.StartOffset <= offset {
			return -1
		}
		return 1
	})
	return n
}

// TruncateFromEnd removes the epochs that start at or after endOffset, the new log end offset. A negative offset has no
// effect. It performs no I/O.
func (c *Cache) TruncateFromEnd(endOffset kafka.Offset) {
	if endOffset < 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.countStartingAtOrBefore(endOffset - 1)
	if n == len(c.entries) {
		return
	}
	c.markDirty(c.entries[n].StartOffset)
	c.entries = c.entries[:n]
}

// TruncateFromStart removes the epochs that end at or before startOffset, the new log start offset, and moves the start
// of the first remaining epoch up to it. It performs no I/O.
func (c *Cache) TruncateFromStart(startOffset kafka.Offset) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.countStartingAtOrBefore(startOffset)
	isUnchanged := n == 1 && c.entries[0].StartOffset == startOffset
	if n == 0 || isUnchanged {
		return
	}
	c.markDirty(c.entries[0].StartOffset)
	c.entries = slices.Clone(c.entries[n-1:])
	c.entries[0].StartOffset = startOffset
}

// Clear removes all entries. It is used when a log is fully truncated, and performs no I/O.
func (c *Cache) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.entries) > 0 {
		c.markDirty(0)
	}
	c.entries = nil
}

// SetPath updates the path of the file after the partition directory has been renamed.
func (c *Cache) SetPath(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.path = path
}

// Flush makes the history durable. It does nothing if the file is up to date.
func (c *Cache) Flush() error { return c.FlushUpTo(notDirty) }

// FlushUpTo makes the leader epoch history durable for the records below logEndOffset. It writes nothing if the only
// changes are epochs that have no records yet, because those are discarded at the next startup anyway. A leader change
// on an idle partition therefore causes no write at shutdown.
func (c *Cache) FlushUpTo(logEndOffset kafka.Offset) error {
	c.flushing.Lock()
	defer c.flushing.Unlock()
	f := c.beginFlush(logEndOffset)
	if f.data == nil {
		return nil
	}
	return f.end(vfs.WriteFileAtomic(c.fsys, f.path, f.data))
}

// FlushTogether is like calling FlushUpTo on many caches, each with its log end offset, but uses a single sync of the
// disk. The new files are renamed into place, and the renames become durable with the next sync. It holds the flush
// locks of all caches, so concurrent calls can deadlock and the caller must serialize them.
func FlushTogether(disk *vfs.Disk, all map[*Cache]kafka.Offset) error {
	var flushes []flush
	var err error
	for c, logEndOffset := range all {
		c.flushing.Lock()
		// Hold the flush lock of every cache until all checkpoint files are written. The defer inside the loop is
		// intentional.
		defer c.flushing.Unlock()
		if f := c.beginFlush(logEndOffset); f.data != nil {
			flushes = append(flushes, f)
			err = errors.Join(err, vfs.WriteTemp(disk, f.path, f.data))
		}
	}
	if err == nil && len(flushes) > 0 {
		err = disk.Sync()
	}
	for _, f := range flushes {
		if err == nil {
			err = vfs.RenameTemp(disk, f.path)
		}
		_ = f.end(err)
	}
	return err
}

// flush is a pending write of a Cache's leader-epoch-checkpoint file. data is the new content, or nil if the file is up
// to date.
type flush struct {
	cache     *Cache
	dirtyFrom kafka.Offset
	path      string
	data      []byte
}

// NeedsFlush reports whether FlushUpTo would write the file.
func (c *Cache) NeedsFlush(logEndOffset kafka.Offset) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dirtyFrom < logEndOffset && c.dirtyFrom != notDirty
}

func (c *Cache) beginFlush(logEndOffset kafka.Offset) flush {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := flush{cache: c, dirtyFrom: c.dirtyFrom, path: c.path}
	if c.dirtyFrom < logEndOffset && c.dirtyFrom != notDirty {
		f.data = Encode(c.entries)
		c.dirtyFrom = notDirty
	}
	return f
}

// end records the result of writing the checkpoint file and returns err. After a failure, it marks the Cache as needing
// another write.
func (f *flush) end(err error) error {
	if err != nil {
		f.cache.mu.Lock()
		f.cache.markDirty(f.dirtyFrom)
		f.cache.mu.Unlock()
	}
	return err
}

// Encode returns a history in the format of the checkpoint file.
func Encode(entries []Entry) []byte {
	return checkpoint.AppendEntries(nil, entries, func(dst []byte, e Entry) []byte {
		dst = strconv.AppendInt(dst, int64(e.Epoch), 10)
		dst = append(dst, ' ')
		return strconv.AppendInt(dst, int64(e.StartOffset), 10)
	})
}

// Parse parses the content of a checkpoint file with the given name. The error is a *checkpoint.CorruptError.
func Parse(name string, data []byte) ([]Entry, error) {
	return checkpoint.ParseEntries(name, data, parseEntry)
}

func parseEntry(fields []string) (Entry, bool) {
	if len(fields) != 2 {
		return Entry{}, false
	}
	epoch, err := strconv.ParseInt(fields[0], 10, 32)
	if err != nil {
		return Entry{}, false
	}
	startOffset, err := strconv.ParseInt(fields[1], 10, 64)
	if err != nil {
		return Entry{}, false
	}
	return Entry{Epoch: kafka.LeaderEpoch(epoch), StartOffset: kafka.Offset(startOffset)}, true
}

// Between returns the part of a non-empty history that covers the offsets in [start, end), without the epochs that have
// no records. The first entry of the result begins at start, even if the history begins later.
func Between(history []Entry, start, end kafka.Offset) []Entry {
	part := []Entry{{Epoch: history[0].Epoch, StartOffset: start}}
	for _, e := range history[1:] {
		if last := &part[len(part)-1]; e.StartOffset <= last.StartOffset {
			last.Epoch = e.Epoch
		} else if e.StartOffset < end {
			part = append(part, e)
		}
	}
	return part
}
