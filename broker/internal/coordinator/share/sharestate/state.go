package sharestate

import (
	"cmp"
	"fmt"
	"strconv"

	"moldau.dev/moldau/internal/kafka"
)

// Key identifies a share partition, which is one partition as consumed by one group.
type Key struct {
	Group     string
	TopicID   kafka.UUID
	Partition int32
}

// String returns the FindCoordinator key. Its hash selects the partition of __share_group_state.
func (k Key) String() string {
	return k.Group + ":" + k.TopicID.String() + ":" + strconv.Itoa(int(k.Partition))
}

// DeliveryState is the delivery state of a record, numbered as in the protocol and the log.
type DeliveryState int8

// Acquired is never persisted. Archiving records are waiting to be written to a dead-letter queue.
const (
	Available DeliveryState = iota
	Acquired
	Acknowledged
	Archiving
	Archived
)

// IsComplete reports whether s is Acknowledged or Archived, which are the final states.
func (s DeliveryState) IsComplete() bool { return s == Acknowledged || s == Archived }

func (s DeliveryState) String() string {
	if s < Available || s > Archived {
		return strconv.Itoa(int(s))
	}
	return [...]string{"available", "acquired", "acknowledged", "archiving", "archived"}[s]
}

// Batch is a range of offsets with the same delivery state and count. LastOffset is inclusive, as in the protocol.
type Batch struct {
	FirstOffset, LastOffset kafka.Offset
	DeliveryState           DeliveryState
	DeliveryCount           int16
	// Expired is set if the records are Archiving because they have expired.
	Expired bool
	// RetryAtMs is the Unix time in milliseconds at which the back-off of Available records ends, or 0.
	RetryAtMs int64
}

// Len returns the number of offsets in the batch.
func (b Batch) Len() int64 { return int64(b.LastOffset-b.FirstOffset) + 1 }

func (b Batch) String() string {
	return fmt.Sprintf("%d-%d:%v/%d", b.FirstOffset, b.LastOffset, b.DeliveryState, b.DeliveryCount)
}

// State is the state of a share partition, or an update to it. Its field names match the protocol.
type State struct {
	// StateEpoch is the group epoch in which the state was initialized.
	StateEpoch  int32
	LeaderEpoch kafka.LeaderEpoch
	// StartOffset is the offset below which all records are acknowledged or archived. If it is -1,
	// share.auto.offset.reset determines where the group starts.
	StartOffset kafka.Offset
	// DeliveryCompleteCount is the number of acknowledged or archived records at or after StartOffset, or -1 if it is
	// unknown.
	DeliveryCompleteCount int32
	// StateBatches holds the delivery states of offset ranges. It omits offsets for which no state was ever written. It
	// must not be modified in place.
	StateBatches []Batch
	Totals       Totals
}

// End returns one more than the last offset in the state batches, or StartOffset if that is higher.
func (s State) End() kafka.Offset {
	end := s.StartOffset
	for _, b := range s.StateBatches {
		end = max(end, b.LastOffset+1)
	}
	return end
}

// Below returns the state restricted to the offsets below end.
func (s State) Below(end kafka.Offset) State {
	batches := Combine(s.StartOffset, s.StateBatches)
	s.StartOffset = min(s.StartOffset, end)
	s.StateBatches = nil
	s.DeliveryCompleteCount = 0
	for _, b := range batches {
		b.LastOffset = min(b.LastOffset, end-1)
		if b.Len() <= 0 {
			break
		}
		s.StateBatches = append(s.StateBatches, b)
		if b.DeliveryState.IsComplete() {
			s.DeliveryCompleteCount += int32(b.Len())
		}
	}
	return s
}

// Combine merges batches, which may be in any order, and drops offsets below start. The result is sorted, has no
// overlaps, and has equal neighbors joined. Combine takes O(n log n) time.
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

// overlay merges two sorted lists of non-overlapping state batches. Where the lists overlap, the more advanced delivery
// state wins.
func overlay(start kafka.Offset, a, b []Batch) (all []Batch) {
	for done := max(start, 0) - 1; ; {
		for len(a) > 0 && a[0].LastOffset <= done {
			a = a[1:]
		}
		for len(b) > 0 && b[0].LastOffset <= done {
			b = b[1:]
		}
		mustSwap := len(a) == 0
		if len(a) > 0 && len(b) > 0 {
			byStart := cmp.Compare(max(b[0].FirstOffset, done+1), max(a[0].FirstOffset, done+1))
			mustSwap = cmp.Or(byStart, compareProgress(a[0], b[0])) < 0
		}
		if mustSwap {
			// Swap the lists so that a holds the batch that starts first or, on a tie, the one with the more advanced
			// delivery state.
			a, b = b, a
		}
		if len(a) == 0 {
			return all
		}
		if all == nil {
			all = make([]Batch, 0, len(a)+len(b))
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
		all = Append(all, next)
		done = next.LastOffset
	}
}

// Append appends a batch that follows all the others, merging it into the last batch if possible.
func Append(batches []Batch, b Batch) []Batch {
	if n := len(batches); n > 0 && batches[n-1].LastOffset+1 == b.FirstOffset && compareProgress(batches[n-1], b) == 0 {
		batches[n-1].LastOffset = b.LastOffset
		return batches
	}
	return append(batches, b)
}

// compareProgress orders batches by delivery count and then by delivery state. Among otherwise equal batches, the one
// whose back-off ends first is the more advanced.
func compareProgress(a, b Batch) int {
	switch {
	case a.DeliveryCount != b.DeliveryCount:
		return cmp.Compare(a.DeliveryCount, b.DeliveryCount)
	case a.DeliveryState != b.DeliveryState:
		return cmp.Compare(a.DeliveryState, b.DeliveryState)
	case a.Expired == b.Expired:
		return cmp.Compare(b.RetryAtMs, a.RetryAtMs)
	case a.Expired:
		return 1
	default:
		return -1
	}
}
