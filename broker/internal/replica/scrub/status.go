package scrub

import (
	"path/filepath"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
)

// maxReported limits the number of damaged segments in a Status.
const maxReported = 1000

// Status returns the progress of the requested scrubs and the known damage. The damage includes the logs that could not
// be opened at the start.
func (s *Scrubber) Status() scrubtag.Status {
	s.mu.Lock()
	status := scrubtag.Status{Requested: s.progress, Repaired: slices.Clone(s.repaired)}
	status.Requested.Running = len(s.requested) > 0
	cases := s.copyCasesLocked()
	s.mu.Unlock()
	for key, c := range cases {
		status.Requested.Running = status.Requested.Running || c.state == scrubtag.Repairing
		if d, ok := s.damageIn(key); ok && len(status.Damaged) < maxReported {
			status.Damaged = append(status.Damaged, describe(key, &c, d))
		}
	}
	offline := s.options.Logs.DamagedLogs()
	for _, l := range offline[:min(len(offline), maxReported)] {
		status.Damaged = append(status.Damaged, describeOffline(l))
	}
	return status
}

func (s *Scrubber) copyCasesLocked() map[segmentKey]repairCase {
	cases := make(map[segmentKey]repairCase, len(s.cases))
	for key, c := range s.cases {
		cases[key] = *c
	}
	return cases
}

func describe(key segmentKey, c *repairCase, d storage.DamagedSegment) scrubtag.Damage {
	tp := key.log.TopicPartition()
	return scrubtag.Damage{
		Topic:     tp.Topic,
		Partition: tp.Partition,
		Offsets:   offsetsOf(d),
		File:      absolute(d.Path),
		Reason:    d.Err.Error(),
		FoundAt:   c.foundAt,
		State:     c.state,
		Hint:      c.hint,
	}
}

func describeOffline(l *storage.Log) scrubtag.Damage {
	tp := l.TopicPartition()
	return scrubtag.Damage{
		Topic:     tp.Topic,
		Partition: tp.Partition,
		Offsets:   []scrubtag.OffsetRange{},
		File:      absolute(l.Dir()),
		Reason:    l.Damage().Error(),
		State:     scrubtag.Unrepairable,
		Hint: "the replica is offline because its log could not be opened; stop the broker, and either move the " +
			"directory away so that it is copied from the leader, or run 'moldau log repair'",
	}
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

func offsetsOf(d storage.DamagedSegment) []scrubtag.OffsetRange {
	ranges := []scrubtag.OffsetRange{}
	for _, r := range d.Unreadable {
		ranges = append(ranges, scrubtag.OffsetRange{First: int64(r.Start), Last: int64(r.End - 1)})
	}
	return ranges
}

// Stats holds the metrics of a Scrubber.
type Stats struct {
	// BytesRead and Repairs count the work since the broker started.
	BytesRead, Repairs int64
	// Completed is the time at which the last periodic scrub finished, or zero.
	Completed time.Time
	// Damaged lists the damaged segments, in no particular order.
	Damaged []scrubtag.Damage
}

// Stats returns the current metrics.
func (s *Scrubber) Stats() Stats {
	s.mu.Lock()
	stats := Stats{BytesRead: s.bytesRead.Load(), Repairs: s.numRepaired, Completed: s.schedule.Completed}
	cases := s.copyCasesLocked()
	s.mu.Unlock()
	for key, c := range cases {
		if d, ok := s.damageIn(key); ok {
			stats.Damaged = append(stats.Damaged, describe(key, &c, d))
		}
	}
	return stats
}
