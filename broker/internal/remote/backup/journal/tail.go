package journal

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Base is the end of a partition in a restore point, and the epoch of its leader at that time. For a partition that has
// lost all its replicas, it is the end of the tier and the epoch of the last record there.
type Base struct {
	End kafka.Offset
	// LeaderEpoch is kafka.NoLeaderEpoch if there is no record with which the journal could conflict.
	LeaderEpoch kafka.LeaderEpoch
	// LastEpoch is the leader epoch of the record before End, or 0 if it is unknown.
	LastEpoch kafka.LeaderEpoch
}

// Trim returns the part of a history that an entry needs: the epochs since the point, and the one before them.
func (b Base) Trim(history []leaderepoch.Entry) []leaderepoch.Entry {
	for len(history) > 1 && history[1].Epoch < b.LeaderEpoch {
		history = history[1:]
	}
	return history
}

// ConflictsWith reports whether a log with the given history may lack records of the restore point. Either a later
// leader has written below the end of the point, or the log has records of an earlier leader that the point lacks.
func (b Base) ConflictsWith(history []leaderepoch.Entry) bool {
	if b.LeaderEpoch == kafka.NoLeaderEpoch {
		return false
	}
	if last := epochAt(history, b.End-1); last != kafka.NoLeaderEpoch && last < b.LastEpoch {
		return true
	}
	if len(history) > 0 && history[0].Epoch < b.LeaderEpoch && epochAt(history, b.End) < b.LeaderEpoch {
		return true
	}
	return slices.ContainsFunc(history, func(e leaderepoch.Entry) bool {
		return e.Epoch > b.LeaderEpoch && e.StartOffset < b.End
	})
}

// span is the offset range [from, to).
type span struct{ from, to kafka.Offset }

// term summarizes the entries of one leader epoch.
type term struct {
	history                 []leaderepoch.Entry
	logStart, highWatermark kafka.Offset
	// spans holds the ranges whose batches are available.
	spans []span
	// lost holds the missing object of the first of each run of unusable references, by its offset.
	lost map[kafka.Offset]record.ObjectID
	// transactions reaches from the first to the last transactional batch.
	transactions span
	// lastWritten is the time of the last entry.
	lastWritten time.Time
}

// Summary describes the entries of one partition. Its size depends on the number of elections and gaps, if the entries
// of each leader are added in order. The zero value is empty.
type Summary struct{ terms map[kafka.LeaderEpoch]*term }

// Add adds an entry, in any order. isStored reports whether the store has the records of a reference.
func (s *Summary) Add(e *Entry, isStored func(reference record.Batch) bool) {
	t := s.termOf(e)
	t.logStart = max(t.logStart, e.LogStart)
	t.highWatermark = max(t.highWatermark, e.HighWatermark)
	from, wasLost := max(e.From, e.Epochs[0].StartOffset), false
	for b := range Batches(e.Batches) {
		isLost := b.IsReference() && !isStored(b)
		if isLost {
			t.addSpan(from, b.BaseOffset())
			from = max(from, b.NextOffset())
		}
		if isLost && !wasLost {
			t.lost[b.BaseOffset()] = b.Location().Object
		}
		wasLost = isLost
		if b.IsTransactional() {
			t.transactions = span{min(t.transactions.from, b.BaseOffset()), max(t.transactions.to, b.NextOffset())}
		}
	}
	t.addSpan(from, e.To)
}

// AddTime records the time at which an entry was written. The entry must have been added.
func (s *Summary) AddTime(e *Entry, written time.Time) {
	if t := s.termOf(e); written.After(t.lastWritten) {
		t.lastWritten = written
	}
}

// LeaderEpoch returns the highest leader epoch of the entries. The Summary must not be empty.
func (s *Summary) LeaderEpoch() kafka.LeaderEpoch {
	return slices.Max(slices.Collect(maps.Keys(s.terms)))
}

// CompleteAt returns the time of the newest leader's last entry, or zero if that leader had committed records at or
// above end. The Summary must not be empty.
func (s *Summary) CompleteAt(end kafka.Offset) time.Time {
	if newest := s.terms[s.LeaderEpoch()]; newest.highWatermark <= end {
		return newest.lastWritten
	}
	return time.Time{}
}

// termOf returns the term of an entry, with the longest history that its entries have.
func (s *Summary) termOf(e *Entry) *term {
	if s.terms == nil {
		s.terms = map[kafka.LeaderEpoch]*term{}
	}
	t := s.terms[e.LeaderEpoch()]
	if t == nil {
		t = &term{lost: map[kafka.Offset]record.ObjectID{}, transactions: span{from: math.MaxInt64}}
		s.terms[e.LeaderEpoch()] = t
	}
	if t.history == nil || e.Epochs[0].StartOffset < t.history[0].StartOffset {
		t.history = e.Epochs
	}
	return t
}

func (t *term) addSpan(from, to kafka.Offset) {
	switch last := len(t.spans) - 1; {
	case from >= to:
	case last >= 0 && t.spans[last].from <= from && from <= t.spans[last].to:
		t.spans[last].to = max(t.spans[last].to, to)
	default:
		t.spans = append(t.spans, span{from, to})
	}
}

// Tail describes how the journal continues a partition of a restore point.
type Tail struct {
	// The journal has all batches with offsets in [Start, End). LogStart is the partition's log start offset in the
	// newest entry. Start is Base.End, where the restore point ends. If the partition has deleted its records beyond
	// that offset, Start is LogStart instead.
	Start, End, LogStart kafka.Offset
	// KnownEnd is the offset up to which the partition is known to have had records.
	KnownEnd kafka.Offset
	// LeaderEpoch is the highest leader epoch in the journal.
	LeaderEpoch kafka.LeaderEpoch
	// HasDiverged is true if the partition has discarded records of the point. The tail is then empty.
	HasDiverged bool
	// HasTransactions is true if the tail may have transactional batches.
	HasTransactions bool
	// LostObject, if not nil, is the missing object that had the records at End.
	LostObject *record.ObjectID

	history []leaderepoch.Entry
}

// Tail returns the longest continuation of a restore point that has no gap. The Summary must not be empty.
func (s *Summary) Tail(base Base) Tail {
	epoch := s.LeaderEpoch()
	newest := s.terms[epoch]
	tail := Tail{Start: base.End, End: base.End, LeaderEpoch: epoch, history: newest.history}
	tail.KnownEnd = max(newest.highWatermark, newest.history[len(newest.history)-1].StartOffset)
	if newest.logStart <= base.End && base.ConflictsWith(newest.history) {
		tail.HasDiverged = true
		return tail
	}
	tail.LogStart = newest.logStart
	tail.Start = max(base.End, newest.logStart)
	var usable []span
	for _, t := range s.terms {
		for _, available := range t.spans {
			from := max(available.from, tail.Start)
			usable = append(usable, span{from, min(available.to, tail.matchingEnd(t.history, from))})
		}
	}
	sorts.SortFunc(usable, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	tail.End = tail.Start
	for _, next := range usable {
		if next.from <= tail.End {
			tail.End = max(tail.End, next.to)
		}
	}
	for _, t := range s.terms {
		if max(t.transactions.from, tail.Start) < min(t.transactions.to, tail.End) {
			tail.HasTransactions = true
		}
		if object, ok := t.lost[tail.End]; ok && tail.matchingEnd(t.history, tail.End) > tail.End {
			tail.LostObject = &object
		}
	}
	return tail
}

// matchingEnd returns the first offset at or after from at which a log with the given history is not known to have the
// batches of the tail.
func (t *Tail) matchingEnd(history []leaderepoch.Entry, from kafka.Offset) kafka.Offset {
	end := kafka.Offset(math.MaxInt64)
	for _, change := range slices.Concat([]leaderepoch.Entry{{StartOffset: from}}, history, t.history) {
		at := change.StartOffset
		got, want := epochAt(history, at), epochAt(t.history, at)
		// The newest leader omits the epochs before the newest point, which a drill may not have seen.
		epochsDiffer := want != kafka.NoLeaderEpoch && got != want
		if at >= from && (got == kafka.NoLeaderEpoch || epochsDiffer) {
			end = min(end, at)
		}
	}
	return end
}

func epochAt(history []leaderepoch.Entry, offset kafka.Offset) kafka.LeaderEpoch {
	for _, e := range slices.Backward(history) {
		if e.StartOffset <= offset {
			return e.Epoch
		}
	}
	return kafka.NoLeaderEpoch
}

// Select returns the batches of an entry that continue the tail at an offset, and the offset that follows them. The
// first batch can begin below that offset only if it contains the log start offset.
func (t *Tail) Select(e *Entry, from kafka.Offset) (batches []byte, next kafka.Offset) {
	next = min(e.To, t.End, t.matchingEnd(e.Epochs, from))
	if e.From > from || next <= from {
		return nil, from
	}
	for b := range Batches(e.Batches) {
		if b.NextOffset() > from && b.BaseOffset() < next {
			batches = append(batches, b...)
		}
	}
	return batches, next
}
