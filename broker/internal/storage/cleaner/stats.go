package cleaner

import (
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka/extension/cleanertag"
)

// Stats holds the metrics of a Cleaner.
type Stats struct {
	ScanStats
	// LastRun is the time at which the Cleaner last looked for a log to clean.
	LastRun time.Time
	// Last describes the most recently completed cleaning.
	Last Cleaning
	// UncleanablePartitions and UncleanableBytes count the uncleanable partitions and their dirty bytes, by log
	// directory path.
	UncleanablePartitions, UncleanableBytes map[string]int64
}

// ScanStats holds the maximum values that the last scan of all logs found.
type ScanStats struct {
	// MaxDirtyRatio is the highest dirty ratio of any log, from 0 to 1.
	MaxDirtyRatio float64
	// MaxCompactionDelay is the longest time by which a log exceeded max.compaction.lag.ms.
	MaxCompactionDelay time.Duration
}

// Cleaning describes one compaction pass over a log.
type Cleaning struct {
	Took time.Duration
	// BufferUtilization is the fraction of a cleaner thread's memory that held keys. RecopyRatio is the fraction of
	// bytes that were retained. Both range from 0 to 1.
	BufferUtilization, RecopyRatio float64
}

// Stats returns the current metrics.
func (c *Cleaner) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.UncleanablePartitions = map[string]int64{}
	s.UncleanableBytes = map[string]int64{}
	for l, f := range c.uncleanable {
		s.UncleanablePartitions[l.LogDir()]++
		s.UncleanableBytes[l.LogDir()] += f.dirtyBytes
	}
	return s
}

// Status returns the compaction status of a log. It returns false if the log is not compacted or cannot be read.
func (c *Cleaner) Status(l *storage.Log) (cleanertag.Status, bool) {
	if !l.Config().Cleanup.Compact {
		return cleanertag.Status{}, false
	}
	tp := l.TopicPartition()
	backlog, err := l.Backlog()
	s := cleanertag.Status{
		FirstDirtyOffset:  int64(backlog.FirstDirtyOffset),
		CleanBytes:        backlog.CleanBytes,
		DirtyBytes:        backlog.DirtyBytes,
		WaitingBytes:      max(l.Size()-backlog.CleanBytes-backlog.DirtyBytes, 0),
		RetainsTombstones: !c.options.InSync(tp),
	}
	c.mu.Lock()
	cleaning, failed := c.cleaning[tp], c.uncleanable[l].err
	c.mu.Unlock()
	switch {
	case cleaning:
		s.State = "cleaning"
	case failed != nil:
		s.State = "uncleanable"
		s.Reason = failed.Error()
	case c.threads() == 0:
		s.State = "paused"
		s.Reason = "log.cleaner.enable is false, or log.cleaner.threads is 0"
	case c.options.Logs.IsMoving(tp):
		s.State = "paused"
		s.Reason = "the replica is being moved to another log directory"
	case backlog.Due:
		s.State = "due"
	case backlog.DirtyBytes > 0:
		s.State = "waiting"
		s.Reason = "for min.cleanable.dirty.ratio"
	case s.WaitingBytes > 0:
		s.State = "waiting"
		s.Reason = "for " + string(backlog.Obstacle)
	default:
		s.State = "clean"
	}
	return s, err == nil
}
