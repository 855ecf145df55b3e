package sharestate

import (
	"cmp"
	"fmt"
	"strconv"

	"moldau.dev/moldau/internal/kafka"
)

// Key names a share partition: a partition as one group consumes it.
type Key struct {
	Group     string
	TopicID   kafka.UUID
	Partition int32
}

// String returns the key of FindCoordinator, whose hash chooses the partition of __share_group_state.
func (k Key) String() string {
	return k.Group + ":" + k.TopicID.String() + ":" + strconv.Itoa(int(k.Partition))
}

// DeliveryState is where a record is in its life, by the numbers of wire and log.
type DeliveryState int8

// Acquired is never written. Archiving records are on their way to a dead-letter queue.
const (
	Available DeliveryState = iota
	Acquired
	Acknowledged
	Archiving
	Archived
)

// Complete reports whether nothing more happens to such a record.
func (s DeliveryState) Complete() bool { return s == Acknowledged || s == Archived }

func (s DeliveryState) String() string {
	if s < Available || s > Archived {
		return strconv.Itoa(int(s))
	}
	return [...]string{"available", "acquired", "acknowledged", "archiving", "archived"}[s]
}

// Batch is a range of offsets with one fate. As on the wire, it includes LastOffset.
type Batch struct {
	FirstOffset, LastOffset kafka.Offset
	DeliveryState           DeliveryState
	DeliveryCount           int16
}

// Len is the number of offsets.
func (b Batch) Len() int64 { return int64(b.LastOffset-b.FirstOffset) + 1 }

func (b Batch) String() string {
	return fmt.Sprintf("%d-%d:%v/%d", b.FirstOffset, b.LastOffset, b.DeliveryState, b.DeliveryCount)
}

// State is that of a share partition, or a change of it. Its fields have the names of the wire.
type State struct {
	// StateEpoch is the group epoch in which it was initialized.
	StateEpoch  int32
	LeaderEpoch kafka.LeaderEpoch
	// StartOffset has only complete records below it; -1 leaves it to share.auto.offset.reset.
	StartOffset kafka.Offset
	// DeliveryCompleteCount counts the complete records from StartOffset on; -1 is unknown.
	DeliveryCompleteCount int32
	// StateBatches leave out records of which nothing was ever written. Nobody changes them in place.
	StateBatches []Batch
}

// End is the offset from which it says nothing.
func (s State) End() kafka.Offset {
	end := s.StartOffset
	for _, b := range s.StateBatches {
		end = max(end, b.LastOffset+1)
	}
	return end
}

// Below gives what it says of the offsets below end.
func (s State) Below(end kafka.Offset) State {
	batches := Combine(s.StartOffset, s.StateBatches)
	s.StartOffset, s.StateBatches, s.DeliveryCompleteCount = min(s.StartOffset, end), nil, 0
	for _, b := range batches {
		if b.LastOffset = min(b.LastOffset, end-1); b.Len() <= 0 {
			break
		}
		if s.StateBatches = append(s.StateBatches, b); b.DeliveryState.Complete() {
			s.DeliveryCompleteCount += int32(b.Len())
		}
	}
	return s
}

// Combine gives what batches in any order say of the offsets from start on: sorted, without
// overlaps, equal neighbours joined. It takes O(n log n).
func Combine(start kafka.Offset, batches []Batch) []Batch {
	switch n := len(batches); {
	case n > 1:
		return overlay(start, Combine(start, batches[:n/2]), Combine(start, batches[n/2:]))
	case n == 1 && batches[0].FirstOffset <= batches[0].LastOffset:
		return overlay(start, batches, nil)
	default:
		return nil
	}
}

// overlay combines two lists that are combined themselves.
func overlay(start kafka.Offset, a, b []Batch) (all []Batch) {
	for done := max(start, 0) - 1; ; {
		for len(a) > 0 && a[0].LastOffset <= done {
			a = a[1:]
		}
		for len(b) > 0 && b[0].LastOffset <= done {
			b = b[1:]
		}
		if len(a) == 0 || len(b) > 0 &&
			cmp.Or(cmp.Compare(max(b[0].FirstOffset, done+1), max(a[0].FirstOffset, done+1)), compareFates(a[0], b[0])) < 0 {
			a, b = b, a // Now a begins first, or else wins.
		}
		if len(a) == 0 {
			return all
		}
		next := a[0]
		next.FirstOffset = max(next.FirstOffset, done+1)
		switch {
		case len(b) == 0:
		case b[0].FirstOffset > next.FirstOffset:
			next.LastOffset = min(next.LastOffset, b[0].FirstOffset-1)
		default:
			next.LastOffset = min(next.LastOffset, b[0].LastOffset)
		}
		all, done = Append(all, next), next.LastOffset
	}
}

// Append adds a batch that lies after all others, as part of the last if it can be.
func Append(batches []Batch, b Batch) []Batch {
	if n := len(batches); n > 0 && batches[n-1].LastOffset+1 == b.FirstOffset && compareFates(batches[n-1], b) == 0 {
		batches[n-1].LastOffset = b.LastOffset
		return batches
	}
	return append(batches, b)
}

// compareFates is positive if a comes later in the life of a record.
func compareFates(a, b Batch) int {
	return cmp.Or(cmp.Compare(a.DeliveryCount, b.DeliveryCount), cmp.Compare(a.DeliveryState, b.DeliveryState))
}
