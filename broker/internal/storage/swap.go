package storage

import (
	"math"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
)

// A cleaned segment takes the place of old ones by Apache Kafka's file names, so that each can
// finish what the other has begun. Every step is durable before the next:
//
//	step                                         a start after a part of it
//	the files are written as .cleaned            removes them
//	they are renamed to .swap                    removes them, as long as one is .cleaned
//	the files of the offsets it covers go        goes on
//	its .log file replaces the first old one     goes on
//	its indexes get their names                  goes on
//
// The last three are finishSwaps, whether the node has crashed or not.

// swap puts a complete segment in the place of old ones. After an error nothing has changed.
func (c *cleaning) swap(cleaned *segment.Cleaned, aborted []segment.AbortedTxn, old []*segment.Segment) error {
	c.finishing.Lock()
	defer c.finishing.Unlock()
	if err := c.check(old[0]); err != nil {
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
	c.inTransit = cleaned
	return nil
}

// commitSwap is the point of no return. A truncation that begins after it finds the new segment,
// and does not touch a file before the swap is finished.
func (c *cleaning) commitSwap(cleaned *segment.Cleaned, old []*segment.Segment) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.check(old[0]); err != nil {
		return err
	}
	if err := cleaned.Commit(); err != nil {
		return err
	}
	list := c.list()
	first := slices.Index(list, old[0])
	c.segments.Store(new(slices.Replace(slices.Clone(list), first, first+len(old), cleaned.Segment)))
	return nil
}

// abandon gives up a segment that will not be swapped in.
func (l *Log) abandon(cleaned *segment.Cleaned) {
	cleaned.Retire()
	cleaned.Release()
	l.finishing.Lock()
	defer l.finishing.Unlock()
	l.inTransit = cleaned
}

// finishSwap returns the files of a segment that was swapped in their names, or removes those of one
// that was abandoned. After an error that heals the log is read and appended to all the same.
func (l *Log) finishSwap() error {
	l.finishing.Lock()
	defer l.finishing.Unlock()
	return l.finishSwapLocked()
}

// finishSwapLocked must have succeeded, under finishing, before files of old segments are changed
// or another cleaned one is begun.
func (l *Log) finishSwapLocked() error {
	if l.inTransit == nil {
		return nil
	}
	if l.usable() != nil {
		l.inTransit.Retire() // The rest is for whoever opens the directory next.
	} else if err := finishSwaps(l.dir, l.Dir()); err != nil {
		return err
	}
	l.inTransit.Release()
	l.inTransit = nil
	return nil
}

// swapSteps are the names of a directory's files that compaction has yet to deal with, in the order
// of the steps.
type swapSteps struct {
	unfinished, cleaned, replaced []string // To be removed.
	logs, indexes                 []string // To lose SwapSuffix.
}

// finishSwaps completes or undoes a compaction: .cleaned files are unfinished and go; .swap files
// replace the segments whose offsets they cover, but for those that belong to the unfinished
// ones. After an error or a crash it can be called again.
func finishSwaps(d *logDir, path string) error {
	steps, err := planSwaps(d, path)
	if err != nil {
		return err
	}
	rename := func(name string) error { return d.disk.Rename(name, strings.TrimSuffix(name, segment.SwapSuffix)) }
	for _, step := range []struct {
		names []string
		do    func(string) error
	}{{steps.unfinished, d.disk.Remove}, {steps.cleaned, d.disk.Remove}, {steps.replaced, d.disk.Remove}, {steps.logs, rename}, {steps.indexes, rename}} {
		if len(step.names) == 0 {
			continue
		}
		if err := d.disk.SyncDir(path); err != nil {
			return err
		}
		for _, name := range step.names {
			if err := step.do(filepath.Join(path, name)); err != nil && !notExist(err) {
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
