package storage

import (
	"cmp"
	"errors"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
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
//
// A repair may write several segments. The first one is renamed to .swap last, which commits all of them at once,
// because recovery also removes the .swap files that follow a .cleaned file.

// replacement is a segment that compaction or a repair writes, and the entries for its transaction index.
type replacement struct {
	segment *segment.Cleaned
	aborted []segment.AbortedTxn
}

// createReplacement creates the files of an empty replacement, unless check fails. If the result is not nil, it must be
// swapped in or discarded, even after an error.
func (l *Log) createReplacement(base kafka.Offset, check func() error) (*replacement, error) {
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	if err := cmp.Or(l.finishSwapLocked(), check()); err != nil {
		return nil, err
	}
	r := &replacement{segment: segment.NewCleaned(l.path, base, l.dir.env.nowMs())}
	return r, r.segment.Create()
}

// write appends verified batches.
func (r *replacement) write(batches []byte, indexInterval int) error {
	if len(batches) == 0 {
		return nil
	}
	if r.segment.Size()+int64(len(batches)) > math.MaxInt32 {
		// Compaction can make a segment grow, because setting a delete horizon re-encodes the record timestamps.
		return &segment.CorruptError{File: r.segment.Path(), Err: errors.New("the cleaned segment would exceed 2 GiB")}
	}
	return r.segment.Append(batches, segment.Limits{IndexInterval: indexInterval})
}

// swap replaces old segments with completed new ones, unless check fails. If it fails, the log is unchanged.
func (l *Log) swap(cleaned []*replacement, old []*segment.Segment, check func() error) error {
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	if err := check(); err != nil {
		return err
	}
	for _, c := range cleaned {
		if err := c.segment.Prepare(c.aborted); err != nil {
			return err
		}
	}
	for _, c := range cleaned[1:] {
		if err := cmp.Or(c.segment.Commit(), l.dir.disk.SyncDir(l.Dir())); err != nil {
			return err
		}
	}
	if err := l.commitSwap(cleaned, old, check); err != nil {
		return err
	}
	for _, s := range old {
		s.Retire()
	}
	l.pendingSwap = cleaned
	return nil
}

// commitSwap irreversibly replaces the old segments with the new ones and updates the segment list. The files of the
// new segments still have temporary names afterwards. A later truncation completes the renames before it modifies any
// file.
func (l *Log) commitSwap(cleaned []*replacement, old []*segment.Segment, check func() error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := check(); err != nil {
		return err
	}
	if err := cleaned[0].segment.Commit(); err != nil {
		return err
	}
	var added []*segment.Segment
	for _, c := range cleaned {
		added = append(added, c.segment.Segment)
	}
	list := l.segmentList()
	first := slices.Index(list, old[0])
	atomicptr.Store(&l.segments, new(slices.Replace(slices.Clone(list), first, first+len(old), added...)))
	return nil
}

// discardCleaned discards new segments that will not replace the originals. finishSwap removes their files.
func (l *Log) discardCleaned(cleaned ...*replacement) {
	for _, c := range cleaned {
		c.segment.Retire()
		c.segment.Release()
	}
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	l.pendingSwap = append(l.pendingSwap, cleaned...)
}

// finishSwapOrRetry calls finishSwap, and repeats it in the background if it fails.
func (l *Log) finishSwapOrRetry() error {
	err := l.finishSwap()
	if err != nil {
		l.dir.scheduleDeletion(0, l.finishSwap)
	}
	return err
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
	if len(l.pendingSwap) == 0 {
		return nil
	}
	if l.checkUsable() != nil {
		// The log is closed or offline, so leave the .swap files in place. They replace the old segments when the log
		// is next opened.
		for _, c := range l.pendingSwap {
			c.segment.Retire()
		}
	} else if err := finishSwaps(l.dir, l.Dir()); err != nil {
		return err
	}
	for _, c := range l.pendingSwap {
		c.segment.Release()
	}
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
	type step struct {
		names []string
		do    func(string) error
	}
	all := []step{{steps.unfinished, d.disk.Remove}, {steps.cleaned, d.disk.Remove}, {steps.replaced, d.disk.Remove}}
	// Make the renames of the .log files durable in ascending order. A renamed file between two .swap files would be
	// taken for an old segment.
	for _, name := range steps.logs {
		all = append(all, step{[]string{name}, rename})
	}
	for _, step := range append(all, step{steps.indexes, rename}) {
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
			first = min(first, f.base)
			end = max(end, next, f.base+1)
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
