package compaction

import (
	"math"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// Segment describes the properties of a log segment that compaction decisions depend on.
type Segment struct {
	// BaseOffset and End are the segment's offset range. End is the base offset of the next segment.
	BaseOffset, End kafka.Offset
	// Size is the size of the segment in bytes.
	Size int64
	// FirstTimestampMs is the timestamp of the first batch, or negative if it has none. It is needed only for
	// max.compaction.lag.ms. LargestTimestampMs is needed only for min.compaction.lag.ms.
	FirstTimestampMs, LargestTimestampMs int64
}

// Backlog describes the pending compaction work of a log.
type Backlog struct {
	// FirstDirtyOffset is the offset below which every key occurs at most once.
	FirstDirtyOffset kafka.Offset
	// FirstUncleanableOffset is the base offset of the first segment that cannot be compacted yet. The Obstacle field
	// says why it cannot.
	FirstUncleanableOffset kafka.Offset
	Obstacle               Obstacle
	// CleanBytes is the size of the segments below FirstDirtyOffset, and DirtyBytes is the size of those from there to
	// FirstUncleanableOffset. A partly dirty segment counts as dirty.
	CleanBytes, DirtyBytes int64
	// DelayMs is the longest time by which a dirty segment exceeds max.compaction.lag.ms, or 0 if none does.
	DelayMs int64
	// Due indicates that min.cleanable.dirty.ratio or max.compaction.lag.ms requires the log to be compacted now.
	Due bool
	// RollDue indicates that the active segment exceeds max.compaction.lag.ms.
	RollDue bool
}

// Obstacle describes why a segment cannot be compacted yet. Status messages print it after the words "waiting for".
type Obstacle string

// These are the reasons why a segment cannot be cleaned yet.
const (
	ActiveSegment Obstacle = "the active segment to roll"
	Unstable      Obstacle = "the last stable offset"
	NotUploaded   Obstacle = "the upload to the object store"
	NotInTable    Obstacle = "the Iceberg table"
	TooYoung      Obstacle = "min.compaction.lag.ms"
)

// ComputeBacklog returns the pending compaction work of a log with the given segments, the last of which is the active
// segment.
func ComputeBacklog(
	segments []Segment, firstDirtyOffset, lastStableOffset kafka.Offset, c *config.Topic, nowMs int64,
) Backlog {
	delayMs := func(s Segment) int64 {
		if s.Size == 0 || s.FirstTimestampMs < 0 {
			return 0
		}
		return max(nowMs-s.FirstTimestampMs, c.MaxCompactionLagMs) - c.MaxCompactionLagMs
	}
	active := len(segments) - 1
	b := Backlog{
		FirstDirtyOffset:       firstDirtyOffset,
		FirstUncleanableOffset: segments[0].BaseOffset,
		RollDue:                delayMs(segments[active]) > 0,
	}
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

// DirtyRatio returns the fraction of the cleanable bytes that is dirty, from 0 to 1.
func (b Backlog) DirtyRatio() float64 {
	return float64(b.DirtyBytes) / float64(max(b.CleanBytes+b.DirtyBytes, 1))
}

// GroupSize returns how many segments from the start of the list to merge into one cleaned segment. The result is at
// least 1. The merged segment is guaranteed to stay within segment.bytes, segment.index.bytes and the 31-bit relative
// offsets of an index.
func GroupSize(segments []Segment, c *config.Topic) int {
	const timeEntrySize = 12
	indexable := int64(c.SegmentIndexBytes/timeEntrySize-1) * int64(max(c.IndexIntervalBytes, record.HeaderSize))
	room := min(int64(c.SegmentBytes), indexable)
	for i, s := range segments {
		room -= s.Size
		if i > 0 && (room < 0 || s.End-1-segments[0].BaseOffset > math.MaxInt32) {
			return i
		}
	}
	return len(segments)
}
