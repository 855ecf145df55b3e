package storage

import (
	"math"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
)

// A cleaned segment replaces old segments using the same file names as Apache Kafka, so that either program can finish
// a swap that the other began. Each step is durable before the next one begins:
//
//	Step                                            Recovery after a crash during this step
//	1. Write the files with the suffix .cleaned.    Remove the new files.
//	2. Rename them to .swap.                        Remove them if any is still .cleaned.
//	3. Remove the old files that they cover.        Continue the swap.
//	4. Rename the .log file over the first old one. Continue the swap.
//	5. Rename the indexes to their final names.     Continue the swap.
//
// finishSwaps performs steps 3 to 5, both in normal operation and during recovery.

// swap replaces old segments with a completed cleaned segment. If it fails, the log is unchanged.
func (c *cleaning) swap(cleaned *segment.Cleaned, aborted []segment.AbortedTxn, old []*segment.Segment) error {
	c.fileOpsMu.Lock()
	defer c.fileOpsMu.Unlock()
	if err := c.checkAborted(old[0]); err != nil {
		return err
	}
	if err := cleaned.Prepare(aborted); err != nil {
		return err
	}
	if err := c.commitSwap(cleaned, old); err != nil {
		return err
	}
	for _, s := range old {
		s.Retire()
	}
	c.pendingSwap = cleaned
	return nil
}

// commitSwap irreversibly replaces the old segments with the compacted segment and updates the segment list. The
// compacted segment's files still have temporary names afterwards. A later truncation completes the renames before it
// modifies any file.
func (c *cleaning) commitSwap(cleaned *segment.Cleaned, old []*segment.Segment) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.checkAborted(old[0]); err != nil {
		return err
	}
	if err := cleaned.Commit(); err != nil {
		return err
	}
	list := c.segmentList()
	first := slices.Index(list, old[0])
	c.segments.Store(new(slices.Replace(slices.Clone(list), first, first+len(old), cleaned.Segment)))
	return nil
}

// discardCleaned discards a segment written by compaction that will not replace the originals. finishSwap removes its
// files.
func (l *Log) discardCleaned(cleaned *segment.Cleaned) {
	cleaned.Retire()
	cleaned.Release()
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	l.pendingSwap = cleaned
}

// finishSwap renames the files of a newly compacted segment to their final names, or removes them if the compaction was
// abandoned. After a transient error the log can still be read and appended to.
func (l *Log) finishSwap() error {
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	return l.finishSwapLocked()
}

// finishSwapLocked renames or removes the temporary files of the last compaction. The caller must hold l.fileOpsMu. It
// must succeed before the files of old segments are modified or another compacted segment is created.
func (l *Log) finishSwapLocked() error {
	if l.pendingSwap == nil {
		return nil
	}
	if l.checkUsable() != nil {
		// The log is closed or offline, so leave the .swap files in place. They replace the old segments when the log
		// is next opened.
		l.pendingSwap.Retire()
	} else if err := finishSwaps(l.dir, l.Dir()); err != nil {
		return err
	}
	l.pendingSwap.Release()
	l.pendingSwap = nil
	return nil
}

// swapSteps lists the files that must be removed or renamed to complete or roll back a compaction, in processing order.
type swapSteps struct {
	// These lists hold the files to remove: the incomplete output of a compaction, and the segments that compaction has
	// replaced.
	unfinished, cleaned, replaced []string
	// logs and indexes list the .log and index files written by compaction that must be renamed to drop their .swap
	// suffix.
	logs, indexes []string
}

// finishSwaps completes or rolls back a compaction. It removes .cleaned files, which are incomplete, and the .swap
// files that belong to them. The other .swap files replace the segments whose offsets they cover. It can safely be
// repeated after an error or a crash.
func finishSwaps(d *logDir, path string) error {
	steps, err := planSwaps(d, path)
	if err != nil {
		return err
	}
	rename := func(name string) error { return d.disk.Rename(name, strings.TrimSuffix(name, segment.SwapSuffix)) }
	for _, step := range []struct {
		names []string
		do    func(string) error
	}{
		{steps.unfinished, d.disk.Remove},
		{steps.cleaned, d.disk.Remove},
		{steps.replaced, d.disk.Remove},
		{steps.logs, rename},
		{steps.indexes, rename},
	} {
		if len(step.names) == 0 {
			continue
		}
		if err := d.disk.SyncDir(path); err != nil {
			return err
		}
		for _, name := range step.names {
			if err := step.do(filepath.Join(path, name)); err != nil && !isNotExist(err) {
				return err
			}
		}
	}
	return d.disk.SyncDir(path)
}

func planSwaps(d *logDir, path string) (steps swapSteps, err error) {
	entries, err := d.disk.ReadDir(path)
	if err != nil {
		return steps, err
	}
	type file struct {
		name, suffix string
		base         kafka.Offset
	}
	var swaps, others []file
	minCleaned := kafka.Offset(math.MaxInt64)
	for _, entry := range entries {
		base, suffix, ok := segment.ParseFileName(entry.Name())
		switch {
		case !ok || entry.IsDir():
		case strings.HasSuffix(suffix, segment.CleanedSuffix):
			minCleaned = min(minCleaned, base)
			steps.cleaned = append(steps.cleaned, entry.Name())
		case strings.HasSuffix(suffix, segment.SwapSuffix):
			swaps = append(swaps, file{entry.Name(), suffix, base})
		default:
			others = append(others, file{entry.Name(), suffix, base})
		}
	}
	first, end := kafka.Offset(math.MaxInt64), kafka.Offset(-1)
	for _, f := range swaps {
		switch {
		case f.base >= minCleaned:
			steps.unfinished = append(steps.unfinished, f.name)
		case f.suffix != segment.LogSuffix+segment.SwapSuffix:
			steps.indexes = append(steps.indexes, f.name)
		default:
			next, _, err := segment.FindEnd(d.disk, filepath.Join(path, f.name), f.base)
			if err != nil {
				return steps, err
			}
			first, end = min(first, f.base), max(end, next, f.base+1)
			steps.logs = append(steps.logs, f.name)
		}
	}
	for _, f := range others {
		if f.base >= first && f.base < end && !slices.Contains(steps.logs, f.name+segment.SwapSuffix) {
			steps.replaced = append(steps.replaced, f.name)
		}
	}
	return steps, nil
}
