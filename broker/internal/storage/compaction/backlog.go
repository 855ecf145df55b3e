package compaction

import (
	"math"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// Segment is what decisions need to know of a segment.
type Segment struct {
	// BaseOffset and End bound its offsets: End is where the next one begins.
	BaseOffset, End kafka.Offset
	// Size is in bytes.
	Size int64
	// FirstTimestampMs is that of the first batch, negative if it has none. Only
	// max.compaction.lag.ms needs it, and only min.compaction.lag.ms LargestTimestampMs.
	FirstTimestampMs, LargestTimestampMs int64
}

// Backlog is what there is to do in a log.
type Backlog struct {
	// FirstDirtyOffset is the offset below which no key is there twice.
	FirstDirtyOffset kafka.Offset
	// FirstUncleanableOffset is the base offset of the first segment that has to wait, for Obstacle.
	FirstUncleanableOffset kafka.Offset
	Obstacle               Obstacle
	// CleanBytes and DirtyBytes are the sizes of the segments below these offsets. One that is
	// dirty in part counts as dirty.
	CleanBytes, DirtyBytes int64
	// DelayMs is by how much max.compaction.lag.ms has passed for a dirty segment, else 0.
	DelayMs int64
	// Due says that min.cleanable.dirty.ratio or max.compaction.lag.ms asks for a Pass.
	Due bool
	// RollDue says that max.compaction.lag.ms has passed for the active segment.
	RollDue bool
}

// Obstacle is what a segment waits for before it can be cleaned, in words.
type Obstacle string

// The obstacles.
const (
	ActiveSegment Obstacle = "the active segment to roll"
	Unstable      Obstacle = "the last stable offset"
	TooYoung      Obstacle = "min.compaction.lag.ms"
)

// Assess returns the backlog of a log with these segments, the last of which is the active one.
func Assess(segments []Segment, firstDirtyOffset, lastStableOffset kafka.Offset, c *config.Topic, nowMs int64) Backlog {
	delayMs := func(s Segment) int64 {
		if s.Size == 0 || s.FirstTimestampMs < 0 {
			return 0
		}
		return max(nowMs-s.FirstTimestampMs, c.MaxCompactionLagMs) - c.MaxCompactionLagMs
	}
	active := len(segments) - 1
	b := Backlog{FirstDirtyOffset: firstDirtyOffset, FirstUncleanableOffset: segments[0].BaseOffset, RollDue: delayMs(segments[active]) > 0}
	b.Obstacle = ActiveSegment
	for _, s := range segments[:active] {
		switch {
		case s.End <= firstDirtyOffset:
			b.CleanBytes += s.Size
		case s.End > lastStableOffset:
			b.Obstacle = Unstable
		case c.MinCompactionLagMs > 0 && s.LargestTimestampMs > nowMs-c.MinCompactionLagMs:
			b.Obstacle = TooYoung
		default:
			b.DirtyBytes += s.Size
			b.DelayMs = max(b.DelayMs, delayMs(s))
		}
		if b.Obstacle != ActiveSegment {
			break
		}
		b.FirstUncleanableOffset = s.End
	}
	b.Due = b.DelayMs > 0 || b.DirtyRatio() > c.MinCleanableDirtyRatio
	return b
}

// DirtyRatio is the part of the cleanable bytes that is dirty, from 0 to 1.
func (b Backlog) DirtyRatio() float64 {
	return float64(b.DirtyBytes) / float64(max(b.CleanBytes+b.DirtyBytes, 1))
}

// Group returns how many of the leading segments become one, at least 1: as many as are sure to
// fit segment.bytes, segment.index.bytes and the 31 bits of an index's offsets.
func Group(segments []Segment, c *config.Topic) int {
	const timeEntrySize = 12
	indexable := int64(c.SegmentIndexBytes/timeEntrySize-1) * int64(max(c.IndexIntervalBytes, record.HeaderSize))
	room := min(int64(c.SegmentBytes), indexable)
	for i, s := range segments {
		if room -= s.Size; i > 0 && (room < 0 || s.End-1-segments[0].BaseOffset > math.MaxInt32) {
			return i
		}
	}
	return len(segments)
}
