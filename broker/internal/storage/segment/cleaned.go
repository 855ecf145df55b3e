package segment

import (
	"errors"
	"os"

	"moldau.dev/moldau/internal/kafka"
)

// Cleaned is a segment that compaction writes to take the place of others, the first of which has
// its names. Its files have CleanedSuffix and then SwapSuffix; they stay open until Release, so
// that it can be read while they get their final names. It belongs to one goroutine.
type Cleaned struct {
	*Segment
	// pinned are the files that there are, the .log file first.
	pinned []segmentFile
}

// NewCleaned returns an empty segment without files.
func NewCleaned(dir *Dir, base kafka.Offset, nowMs int64) *Cleaned {
	c := &Cleaned{Segment: New(dir, base, nowMs)}
	c.NoTxnIndex()
	return c
}

// Create makes the files that every segment has. After an error some may be there.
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

// Complete writes the indexes and makes all that was appended durable.
func (c *Cleaned) Complete() error {
	err := c.Seal()
	for _, f := range c.pinned {
		if err == nil {
			err = c.sync(f.handle, f.suffix)
		}
	}
	return err
}

// Prepare writes the transaction index of a complete segment, and gives all files but the .log
// file SwapSuffix. A start would still remove them.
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
	// Or a power failure could leave some files with the new suffix, and no trace of the others.
	err := c.dir.disk.SyncDir(c.dir.Path())
	for _, f := range c.pinned[1:] {
		if err == nil {
			err = c.markSwap(f.suffix)
		}
	}
	return err
}

// Commit returns the .log file SwapSuffix, too: a start that finds all of them so has the segment
// replace those whose offsets it covers.
func (c *Cleaned) Commit() error { return c.markSwap(LogSuffix) }

func (c *Cleaned) markSwap(suffix string) error {
	return c.dir.disk.Rename(c.path(suffix+CleanedSuffix), c.path(suffix+SwapSuffix))
}

// Release lets go of the files, once they have their final names or the segment is given up.
func (c *Cleaned) Release() {
	for _, f := range c.pinned {
		c.dir.handles.unpin(f.handle)
	}
	c.pinned = nil
}

// errReplaced has a reader look again which segments the log has.
var errReplaced = errors.New("compaction has replaced the segment")

// Retire is Discard for a segment whose names are another one's: it opens no file any more. Who
// holds a Slice reads on.
func (s *Segment) Retire() {
	for _, f := range s.files() {
		f.mu.Lock()
		f.retired = true
		f.mu.Unlock()
	}
	s.Discard()
}
