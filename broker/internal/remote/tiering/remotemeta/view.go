package remotemeta

import (
	"slices"
	"sort"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
)

// Piece is the offset range [From, To) of a segment. Both offsets are batch boundaries.
type Piece struct {
	*Segment
	From, To kafka.Offset
}

// Bytes estimates the size of the piece. It is exact for a whole segment.
func (p Piece) Bytes() int64 {
	return int64(float64(p.Size) * (float64(p.To-p.From) / float64(p.End-p.Start)))
}

// View is the remote part of one replica's log. It is immutable.
type View struct {
	// Pieces is sorted by offset and has no overlaps. It may have gaps.
	Pieces []Piece
	// Superseded lists the finished segments that other segments have completely replaced.
	Superseded []*Segment
	// Unfinished and Deleting list the segments in the states CopyStarted and DeleteStarted.
	Unfinished, Deleting []*Segment
	// Forked lists the finished segments that are not in Pieces and end with records that are not in the log.
	Forked []*Segment
	// CleanedEnd and SeedEnd are the largest values of these fields of Extra in Pieces.
	CleanedEnd, SeedEnd kafka.Offset

	// runEnds holds the end of each run of adjacent pieces.
	runEnds []kafka.Offset
}

// NewView returns the View for a log with the given leader epoch history. segments must be sorted by start offset.
//
// A segment counts only up to the first offset at which its leader epoch differs from the log's. Before that offset,
// both have the same records (KIP-101).
func NewView(segments []*Segment, history []leaderepoch.Entry) *View {
	v := &View{Pieces: make([]Piece, 0, len(segments))}
	var overlapping []Piece
	for _, s := range segments {
		switch s.State {
		case CopyStarted:
			v.Unfinished = append(v.Unfinished, s)
		case DeleteStarted:
			v.Deleting = append(v.Deleting, s)
		default:
			p := Piece{Segment: s, From: s.Start, To: s.matchingEnd(history)}
			if covered := v.overlay(p); len(covered) > 0 || p.From == p.To {
				overlapping = append(append(overlapping, covered...), p)
			}
		}
	}
	v.classifyHidden(overlapping, history)
	for i, p := range v.Pieces {
		if i+1 == len(v.Pieces) || v.Pieces[i+1].From > p.To {
			v.runEnds = append(v.runEnds, p.To)
		}
		v.CleanedEnd = max(v.CleanedEnd, min(p.Extras().CleanedEnd, p.To))
		v.SeedEnd = max(v.SeedEnd, p.Extras().SeedEnd)
	}
	return v
}

// matchingEnd returns the first offset at which the segment's leader epoch differs from the history, or s.End. Offsets
// below the history match.
func (s *Segment) matchingEnd(history []leaderepoch.Entry) kafka.Offset {
	for offset := s.Start; offset < s.End; {
		next := s.End
		i := sort.Search(len(history), func(i int) bool { return history[i].StartOffset > offset })
		if i > 0 && history[i-1].Epoch != s.EpochAt(offset) {
			return offset
		}
		if i < len(history) {
			next = min(next, history[i].StartOffset)
		}
		for _, e := range s.Extras().LaterEpochs {
			if e.StartOffset > offset {
				next = min(next, e.StartOffset)
			}
		}
		offset = next
	}
	return s.End
}

// overlay adds a piece whose segment does not start below that of any existing piece. Where it overlaps existing
// pieces, the segment with precedence remains. overlay returns the existing pieces that it had to consider.
func (v *View) overlay(added Piece) (tail []Piece) {
	n := len(v.Pieces)
	for n > 0 && v.Pieces[n-1].To > added.From {
		n--
	}
	tail = slices.Clone(v.Pieces[n:])
	v.Pieces = v.Pieces[:n]
	for _, old := range tail {
		if comparePrecedence(old.Segment, added.Segment) > 0 {
			v.extend(added.Segment, added.From, min(added.To, old.From))
			v.extend(old.Segment, old.From, old.To)
			continue
		}
		v.extend(old.Segment, old.From, min(old.To, added.From))
		v.extend(added.Segment, added.From, min(added.To, old.To))
		v.extend(old.Segment, old.From, old.To)
	}
	v.extend(added.Segment, added.From, added.To)
	return tail
}

// extend appends the part of [from, to) that lies beyond the last piece.
func (v *View) extend(s *Segment, from, to kafka.Offset) {
	if n := len(v.Pieces); n > 0 {
		last := &v.Pieces[n-1]
		from = max(from, last.To)
		if last.Segment == s && last.To == from {
			last.To = max(last.To, to)
			return
		}
	}
	if from < to {
		v.Pieces = append(v.Pieces, Piece{Segment: s, From: from, To: to})
	}
}

// classifyHidden adds each of the candidates that has no piece to Superseded or Forked.
func (v *View) classifyHidden(candidates []Piece, history []leaderepoch.Entry) {
	seen := map[*Segment]bool{}
	for _, c := range candidates {
		s := c.Segment
		if seen[s] {
			continue
		}
		seen[s] = true
		switch {
		case slices.ContainsFunc(v.Between(s.Start, s.End), func(p Piece) bool { return p.Segment == s }):
		case s.matchingEnd(history) == s.End:
			v.Superseded = append(v.Superseded, s)
		default:
			v.Forked = append(v.Forked, s)
		}
	}
}

// Between returns the pieces that have offsets in [from, to).
func (v *View) Between(from, to kafka.Offset) []Piece {
	first := sort.Search(len(v.Pieces), func(i int) bool { return v.Pieces[i].To > from })
	end := sort.Search(len(v.Pieces), func(i int) bool { return v.Pieces[i].From >= to })
	if from >= to || first >= end {
		return nil
	}
	return v.Pieces[first:end:end]
}

// At returns the piece that contains an offset. It returns false if there is none.
func (v *View) At(offset kafka.Offset) (Piece, bool) {
	if found := v.Between(offset, offset+1); len(found) > 0 {
		return found[0], true
	}
	return Piece{}, false
}

// End returns the first offset at or after from that no piece contains.
func (v *View) End(from kafka.Offset) kafka.Offset {
	if _, ok := v.At(from); !ok {
		return from
	}
	i, _ := slices.BinarySearch(v.runEnds, from+1)
	return v.runEnds[i]
}
