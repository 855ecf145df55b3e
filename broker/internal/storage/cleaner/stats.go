package cleaner

import (
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka/extension/cleanertag"
)

// Stats is what metrics tell of a Cleaner.
type Stats struct {
	Survey
	// LastRun is when it last looked for a log to clean.
	LastRun time.Time
	// Last is the cleaning that has ended last.
	Last Cleaning
	// UncleanablePartitions and their dirty UncleanableBytes are by the path of the log directory.
	UncleanablePartitions, UncleanableBytes map[string]int64
}

// Survey is the worst that the last look at all logs has found.
type Survey struct {
	// MaxDirtyRatio is from 0 to 1.
	MaxDirtyRatio float64
	// MaxCompactionDelay is by how much max.compaction.lag.ms had passed.
	MaxCompactionDelay time.Duration
}

// Cleaning tells of one pass over a log.
type Cleaning struct {
	Took time.Duration
	// BufferUtilization is the part of a thread's memory that held keys, RecopyRatio that of the
	// bytes that stayed; from 0 to 1.
	BufferUtilization, RecopyRatio float64
}

// Stats returns the numbers of this moment.
func (c *Cleaner) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.UncleanablePartitions, s.UncleanableBytes = map[string]int64{}, map[string]int64{}
	for l, f := range c.uncleanable {
		s.UncleanablePartitions[l.LogDir()]++
		s.UncleanableBytes[l.LogDir()] += f.dirtyBytes
	}
	return s
}

// Status tells what there is to do in a log; false if it is not compacted, or cannot be read.
func (c *Cleaner) Status(l *storage.Log) (cleanertag.Status, bool) {
	if !l.Config().Cleanup.Compact {
		return cleanertag.Status{}, false
	}
	tp := l.TopicPartition()
	backlog, err := l.Backlog()
	s := cleanertag.Status{
		FirstDirtyOffset: int64(backlog.FirstDirtyOffset), CleanBytes: backlog.CleanBytes, DirtyBytes: backlog.DirtyBytes,
		WaitingBytes: max(l.Size()-backlog.CleanBytes-backlog.DirtyBytes, 0), KeepsDeletes: !c.o.InSync(tp),
	}
	c.mu.Lock()
	cleaning, failed := c.cleaning[tp], c.uncleanable[l].err
	c.mu.Unlock()
	switch {
	case cleaning:
		s.State = "cleaning"
	case failed != nil:
		s.State, s.Reason = "uncleanable", failed.Error()
	case c.threads() == 0:
		s.State, s.Reason = "paused", "log.cleaner.enable is false, or log.cleaner.threads 0"
	case c.o.Logs.IsMoving(tp):
		s.State, s.Reason = "paused", "the replica moves to another log directory"
	case backlog.Due:
		s.State = "due"
	case backlog.DirtyBytes > 0:
		s.State, s.Reason = "waiting", "for min.cleanable.dirty.ratio"
	case s.WaitingBytes > 0:
		s.State, s.Reason = "waiting", "for "+string(backlog.Obstacle)
	default:
		s.State = "clean"
	}
	return s, err == nil
}
