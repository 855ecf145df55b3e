package segment

import (
	"errors"
	"os"

	"moldau.dev/moldau/internal/kafka"
)

// Cleaned is a segment that compaction writes to replace a group of segments. It has the base offset of the first of
// them. Its files have the suffix CleanedSuffix and later SwapSuffix. They stay open until Release, so the segment can
// be read while they are renamed. Its methods must be called from one goroutine.
type Cleaned struct {
	*Segment
	// pinned holds the files that have been created and are kept open until Release, with the .log file first.
	pinned []segmentFile
}

// NewCleaned returns an empty segment without files.
func NewCleaned(dir *Dir, base kafka.Offset, nowMs int64) *Cleaned {
	c := &Cleaned{Segment: New(dir, base, nowMs)}
	c.MarkNoTxnIndex()
	return c
}

// Create creates the .log, .index and .timeindex files. After an error, some of them may exist.
func (c *Cleaned) Create() error {
	c.noFile = false
	for _, f := range c.files() {
		if f.suffix == TxnIndexSuffix {
			continue
		}
		if err := c.create(f); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cleaned) create(f segmentFile) error {
	path := func() string { return c.path(f.suffix + CleanedSuffix) }
	if _, err := c.dir.handles.open(f.handle, c.dir.disk, path, os.O_CREATE|os.O_TRUNC); err != nil {
		return err
	}
	c.pinned = append(c.pinned, f)
	return nil
}

// Complete writes the indexes and syncs all files.
func (c *Cleaned) Complete() error {
	err := c.Seal()
	for _, f := range c.pinned {
		if err == nil {
			err = c.sync(f.handle, f.suffix)
		}
	}
	return err
}

// Prepare writes the transaction index of the compacted segment and gives all its files except the .log file the suffix
// .swap. After a crash at this point, recovery still discards the compacted segment.
func (c *Cleaned) Prepare(aborted []AbortedTxn) error {
	if len(aborted) > 0 {
		if err := c.create(segmentFile{&c.txnFile, TxnIndexSuffix}); err != nil {
			return err
		}
		c.txns.entries = aborted
		if _, err := c.WriteAborted(); err != nil {
			return err
		}
		if err := c.sync(&c.txnFile, TxnIndexSuffix); err != nil {
			return err
		}
	}
	// Sync the directory before renaming any file to .swap. Recovery recognizes an incomplete compaction by its
	// remaining .cleaned files, so a power failure must not lose those while keeping the .swap files.
	err := c.dir.disk.SyncDir(c.dir.Path())
	for _, f := range c.pinned[1:] {
		if err == nil {
			err = c.markSwap(f.suffix)
		}
	}
	return err
}

// Commit gives the compacted segment's .log file the suffix .swap. After a crash from this point on, recovery completes
// the swap and removes the old segments.
func (c *Cleaned) Commit() error { return c.markSwap(LogSuffix) }

func (c *Cleaned) markSwap(suffix string) error {
	return c.dir.disk.Rename(c.path(suffix+CleanedSuffix), c.path(suffix+SwapSuffix))
}

// Release allows the compacted segment's files to be closed. Call it when they have their final names or the compaction
// is abandoned.
func (c *Cleaned) Release() {
	for _, f := range c.pinned {
		c.dir.handles.unpin(f.handle)
	}
	c.pinned = nil
}

// ErrRetired indicates that Retire has been called, usually because compaction has replaced the segment. The reader
// must retry with the current segments.
var ErrRetired = errors.New("compaction has replaced the segment")

// Retire closes the files of a segment that compaction has replaced and prevents them from being opened again, because
// their names now belong to the new segment. Existing Slices remain readable.
func (s *Segment) Retire() {
	for _, f := range s.files() {
		f.mu.Lock()
		f.retired = true
		f.mu.Unlock()
	}
	s.Discard()
}
