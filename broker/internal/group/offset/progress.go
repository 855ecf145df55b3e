package offset

import (
	"slices"
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// markEveryMs is how far apart the two older marks of a progress are at least.
const markEveryMs = 60_000

// progress holds three commits that moved an offset: two from a while ago, and the latest. It
// follows from the log, as far as that is not compacted, and decides nothing.
type progress [3]mark

type mark struct {
	atMs   int64
	offset kafka.Offset
}

// after returns the progress with one more commit. One that goes back begins anew.
func (p progress) after(c Committed) progress {
	m := mark{c.CommitTimestamp, c.Offset}
	switch {
	case p == progress{}, m.offset < p[2].offset:
		return progress{m, m, m}
	case m.offset == p[2].offset:
		return p
	case m.atMs-p[1].atMs >= markEveryMs:
		return progress{p[1], m, m}
	default:
		return progress{p[0], p[1], m}
	}
}

// Observe tells how the offsets of a group have moved: see observed.Group.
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
