package remotemeta

import (
	"cmp"
	"iter"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// Index holds the segments of all partitions, except those in the state DeleteFinished. The zero value is empty. An
// Index is not safe for concurrent use.
type Index struct {
	partitions map[Partition]*segmentList
	len        int
	// changes counts the records that have changed the Index.
	changes uint64
}

type segmentList struct {
	// segments is sorted by start offset.
	segments []*Segment
	version  uint64
}

// Len returns the number of segments.
func (x *Index) Len() int { return x.len }

// Apply replays a record and reports whether it changed the Index. It ignores duplicates and state changes that are
// out of order, which result from retries and from former leaders.
func (x *Index) Apply(r Record) bool {
	list := x.partitions[r.Partition]
	if list == nil {
		list = &segmentList{}
	}
	before := len(list.segments)
	var isChanged bool
	if r.Update {
		isChanged = list.update(&r)
	} else {
		isChanged = list.add(r.Segment)
	}
	if !isChanged {
		return false
	}
	x.changes++
	x.len += len(list.segments) - before
	list.version = x.changes
	switch {
	case len(list.segments) == 0:
		delete(x.partitions, r.Partition)
	case x.partitions == nil:
		x.partitions = map[Partition]*segmentList{r.Partition: list}
	case before == 0:
		x.partitions[r.Partition] = list
	}
	return true
}

func (l *segmentList) add(s Segment) bool {
	i, _ := slices.BinarySearchFunc(l.segments, s.Start, func(s *Segment, start kafka.Offset) int {
		return cmp.Compare(s.Start, start)
	})
	for ; i < len(l.segments) && l.segments[i].Start == s.Start; i++ {
		if l.segments[i].ID == s.ID {
			return false
		}
	}
	if s.State == DeleteFinished {
		return false
	}
	l.segments = slices.Insert(l.segments, i, &s)
	return true
}

func (l *segmentList) update(r *Record) bool {
	i := l.find(r.Segment.ID)
	switch {
	case i < 0, r.Segment.State <= l.segments[i].State, r.IfUnfinished && l.segments[i].State != CopyStarted:
		return false
	}
	if r.Segment.State == DeleteFinished {
		// Retention deletes the oldest segments, so move the elements before the gap and not those after it.
		copy(l.segments[1:], l.segments[:i])
		l.segments[0], l.segments = nil, l.segments[1:]
		return true
	}
	s := *l.segments[i]
	s.State = r.Segment.State
	s.UpdatedMs = r.Segment.UpdatedMs
	if custom := r.Segment.Extras().Custom; custom != nil {
		extra := s.Extras()
		extra.Custom = custom
		s.SetExtras(extra)
	}
	l.segments[i] = &s
	return true
}

// find returns the position of a segment, or -1. It searches from both ends, where nearly all updates occur.
func (l *segmentList) find(id kafka.UUID) int {
	for i, j := 0, len(l.segments)-1; i <= j; i, j = i+1, j-1 {
		if l.segments[j].ID == id {
			return j
		}
		if l.segments[i].ID == id {
			return i
		}
	}
	return -1
}

// Segments returns the segments of a partition, sorted by start offset. The result is valid until the next Apply.
func (x *Index) Segments(p Partition) []*Segment {
	if list := x.partitions[p]; list != nil {
		return list.segments
	}
	return nil
}

// Find returns a segment of a partition, or nil.
func (x *Index) Find(p Partition, id kafka.UUID) *Segment {
	if list := x.partitions[p]; list != nil {
		if i := list.find(id); i >= 0 {
			return list.segments[i]
		}
	}
	return nil
}

// Version returns a number that changes whenever the segments of the partition do. It is 0 if there are none.
func (x *Index) Version(p Partition) uint64 {
	if list := x.partitions[p]; list != nil {
		return list.version
	}
	return 0
}

// All returns the result of Segments for every partition that has any.
func (x *Index) All() iter.Seq2[Partition, []*Segment] {
	return func(yield func(Partition, []*Segment) bool) {
		for p, list := range x.partitions {
			if !yield(p, list.segments) {
				return
			}
		}
	}
}

// Clear removes all segments.
func (x *Index) Clear() {
	x.partitions = nil
	x.len = 0
}

// Finished returns the records that add a segment in the state CopyFinished, or finish its upload if it is known.
func Finished(p Partition, s *Segment, broker kafka.NodeID, nowMs int64) []Record {
	added := *s
	added.State = CopyStarted
	return []Record{{Partition: p, Segment: added}, Transition(p, &added, CopyFinished, broker, nowMs)}
}

// Transition returns the record that moves a segment to another state.
func Transition(p Partition, s *Segment, to State, broker kafka.NodeID, nowMs int64) Record {
	update := Segment{ID: s.ID, State: to, Broker: broker, UpdatedMs: nowMs}
	update.SetExtras(Extra{Custom: s.Extras().Custom}) // Kafka replaces the custom metadata with every update.
	return Record{
		Partition:    p,
		Segment:      update,
		Update:       true,
		IfUnfinished: s.State == CopyStarted && to == DeleteStarted,
	}
}
