package offset

import (
	"slices"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// sampleIntervalMs is the minimum time in milliseconds between two samples in the history of a partition's committed
// offsets.
const sampleIntervalMs = 60_000

// progress holds three commits that advanced a group's offset in one partition: the latest and two earlier ones. It is
// rebuilt from the uncompacted part of the log and is used only for diagnostics.
type progress [3]sample

type sample struct {
	atMs   int64
	offset kafka.Offset
}

// after returns a copy of p with the offset commit c added. If c moves the committed offset backwards, the earlier
// commits are discarded.
func (p progress) after(c Committed) progress {
	m := sample{c.CommitTimestamp, c.Offset}
	switch {
	case p == progress{}, m.offset < p[2].offset:
		return progress{m, m, m}
	case m.offset == p[2].offset:
		return p
	case m.atMs-p[1].atMs >= sampleIntervalMs:
		return progress{p[1], m, m}
	default:
		return progress{p[0], p[1], m}
	}
}

// Observe returns samples of how a group's offsets have advanced, for observed.Group.
func (s *Store) Observe(now time.Time, group string) map[string]map[int32][]observed.Mark {
	commits := make(map[string]map[int32][]observed.Mark)
	for topic, partitions := range s.committed[group] {
		commits[topic] = make(map[int32][]observed.Mark, len(partitions))
		for partition, c := range partitions {
			marks := make([]observed.Mark, len(c.progress))
			for i, m := range c.progress {
				marks[i] = observed.Mark{Ago: max(0, now.Sub(time.UnixMilli(m.atMs))), Offset: int64(m.offset)}
			}
			commits[topic][partition] = slices.Compact(marks)
		}
	}
	return commits
}
