// Package history identifies the records of a partition that have been copied out of its log.
//
// An offset does not identify a record. After a restore, an unclean election or a power failure, a log continues at an
// earlier offset, and new records reuse the offsets of the lost ones. All versions of the log therefore form a tree.
// Only one leader ever writes in a leader epoch, also across restores, so an epoch and an offset identify a record in
// that tree (KIP-101).
//
// A single such position is enough to detect one loss. It is not enough for two, because a second restore or election
// can return to a branch that the copy has left, and the copy may have any part of that branch. A History therefore
// keeps the end of each recent epoch.
//
// In Apache Kafka: LeaderEpochFileCache, which does the same for a replica, but forgets the branches that it leaves.
package history

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// NoEpoch is the epoch of a position that was stored without one.
const NoEpoch = -1

// maxSpans is the number of epochs that a History remembers.
const maxSpans = 16

// Position is an offset, together with the leader epoch of the record before it. A later epoch of the same log may
// stand in for that epoch.
type Position struct {
	Epoch  int32
	Offset int64
}

// History describes the records that a copy has. The zero value has none. A History is comparable, and its copies are
// independent.
type History struct {
	// The first n spans are in use, in the order of their epochs. The records before the first span count as copied.
	// An empty span only marks a position, and is replaced by the next record. A span with NoEpoch is always empty.
	spans [maxSpans]span
	n     int
}

// span is the half-open range of the offsets that were copied from one leader epoch.
type span struct {
	epoch      int32
	start, end int64
}

// At returns the history of a copy that has all records before a position.
func At(p Position) History {
	return History{spans: [maxSpans]span{{p.Epoch, p.Offset, p.Offset}}, n: 1}
}

// IsZero reports whether h is the zero value.
func (h *History) IsZero() bool { return h.n == 0 }

// Last returns the end of the highest epoch. For the zero value, it returns offset 0 with NoEpoch.
func (h *History) Last() Position {
	if h.n == 0 {
		return Position{Epoch: NoEpoch}
	}
	return Position{h.spans[h.n-1].epoch, h.spans[h.n-1].end}
}

// Has reports whether the copy has the record with a leader epoch and an offset.
func (h *History) Has(epoch int32, offset int64) bool {
	if s := h.find(epoch); s != nil {
		return offset < s.end
	}
	if h.n == 0 {
		return false
	}
	first := h.spans[0]
	return offset < first.start && (epoch < first.epoch || first.epoch == NoEpoch)
}

// Contains reports whether h is the same as earlier, or can have resulted from adding records to it.
func (h *History) Contains(earlier *History) bool {
	for _, s := range earlier.spans[:earlier.n] {
		if !h.HasForgotten(Position{s.epoch, s.end}) && !h.Has(s.epoch, s.end-1) {
			return false
		}
	}
	return true
}

func (h *History) find(epoch int32) *span {
	for i := h.n - 1; i >= 0; i-- {
		if h.spans[i].epoch == epoch {
			return &h.spans[i]
		}
	}
	return nil
}

// Add records that the offsets from start to end-1 of a leader epoch have been copied.
func (h *History) Add(epoch int32, start, end int64) {
	if epoch == NoEpoch { // Records from before Kafka 0.11 have no epoch.
		*h = At(Position{NoEpoch, end})
		return
	}
	if s := h.find(epoch); s != nil {
		s.end = max(s.end, end)
		return
	}
	spans := slices.DeleteFunc(slices.Clone(h.spans[:h.n]), func(s span) bool { return s.start == s.end })
	spans = append(spans, span{epoch, start, end})
	sorts.SortFunc(spans, func(a, b span) int { return int(a.epoch) - int(b.epoch) })
	*h = History{}
	h.n = copy(h.spans[:], spans[max(len(spans)-maxSpans, 0):])
}

// Until returns the part of h before an offset. h must follow a single branch, and must not end before the offset.
func (h *History) Until(offset int64) (part History) {
	for _, s := range h.spans[:h.n] {
		part.spans[part.n] = span{s.epoch, min(s.start, offset), min(s.end, offset)}
		part.n++
		if s.end >= offset {
			break
		}
	}
	return part
}

// Retreat handles a log that does not have the position from. end is the log's response for the epoch of that position:
// its highest epoch that is not above the requested one, and the end of that epoch (KIP-279).
//
// Retreat returns the next position to try, which the log must confirm too. Its offset is higher than that of from if
// the log has returned to a branch of which the copy has more. lost is the number of offsets that the log has lost.
func (h *History) Retreat(from, end Position) (to Position, lost int64) {
	to = Position{min(end.Epoch, from.Epoch), min(end.Offset, from.Offset)}
	fork := from.Offset
	for _, s := range slices.Backward(h.spans[:h.n]) {
		if s.epoch != NoEpoch && s.epoch <= to.Epoch {
			to = Position{s.epoch, min(s.end, end.Offset)}
			return to, from.Offset - min(fork, to.Offset)
		}
		if s.epoch <= from.Epoch {
			fork = min(fork, s.start)
		}
	}
	to.Offset = min(to.Offset, fork)
	return to, from.Offset - to.Offset
}

// HasForgotten reports whether a position that Retreat or Locate has returned is older than all remembered epochs. The
// log may then be on a branch of which the copy has more or fewer records than that position says.
func (h *History) HasForgotten(p Position) bool { return h.n == maxSpans && p.Epoch < h.spans[0].epoch }

// Locate returns the position in a log at which a copy must continue, and the number of offsets before from that the
// log has lost. endOf returns the log's response for an epoch, as for Retreat. If that response has no epoch, the log
// cannot check the position, and Locate accepts it.
func (h *History) Locate(from Position, endOf func(epoch int32) (Position, error)) (_ Position, lost int64, _ error) {
	for {
		end, err := endOf(from.Epoch)
		if err != nil || end.Epoch < 0 || end.Epoch >= from.Epoch && end.Offset >= from.Offset {
			return from, lost, err
		}
		to, n := h.Retreat(from, end)
		from, lost = to, lost+n
	}
}

// MarshalText returns the spans in the form EPOCH:START-END, separated by commas. It never fails.
func (h History) MarshalText() ([]byte, error) { return []byte(h.String()), nil }

// String returns the same text as MarshalText.
func (h History) String() string {
	parts := make([]string, h.n)
	for i, s := range h.spans[:h.n] {
		parts[i] = fmt.Sprintf("%d:%d-%d", s.epoch, s.start, s.end)
	}
	return strings.Join(parts, ",")
}

// UnmarshalText is the inverse of MarshalText.
func (h *History) UnmarshalText(text []byte) error {
	var parsed History
	for part := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == ',' }) {
		s, ok := parseSpan(part)
		if !ok || parsed.n == maxSpans || parsed.n > 0 && s.epoch <= parsed.Last().Epoch {
			return fmt.Errorf("%.100q is not a list of leader epochs with their offsets", text)
		}
		parsed.spans[parsed.n] = s
		parsed.n++
	}
	*h = parsed
	return nil
}

func parseSpan(text string) (_ span, ok bool) {
	epochText, offsets, _ := strings.Cut(text, ":")
	startText, endText, _ := strings.Cut(offsets, "-")
	epoch, epochErr := strconv.ParseInt(epochText, 10, 32)
	start, startErr := strconv.ParseInt(startText, 10, 64)
	end, endErr := strconv.ParseInt(endText, 10, 64)
	ok = epochErr == nil && startErr == nil && endErr == nil && epoch >= NoEpoch && start <= end
	return span{int32(epoch), start, end}, ok
}
