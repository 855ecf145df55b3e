package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// entry returns the offsets [from, to) of a log that has one digit per offset, which is the leader epoch. The last
// digit stands for the next record. Each offset is a reference to the object with that sequence number.
func entry(log string, from, to kafka.Offset) Entry {
	e := Entry{From: from, To: to, HighWatermark: kafka.Offset(len(log) - 1)}
	for offset := range kafka.Offset(len(log)) {
		epoch := kafka.LeaderEpoch(log[offset] - '0')
		if offset == 0 || e.LeaderEpoch() != epoch {
			e.Epochs = append(e.Epochs, leaderepoch.Entry{Epoch: epoch, StartOffset: offset})
		}
		if offset >= from && offset < to {
			target := record.NewBuilder(record.NewOptions(0))
			target.Append(1, nil, nil)
			b := record.NewReference(target.Build(), record.ObjectID{Sequence: int64(offset)}, 0)
			b.SetBaseOffset(offset)
			b.SetLeaderEpoch(epoch)
			e.Batches = append(e.Batches, b...)
		}
	}
	return e
}

func startingAt(start kafka.Offset, e Entry) Entry {
	e.LogStart, e.Epochs = start, leaderepoch.Between(e.Epochs, start, 100)
	return e
}

// replay returns the leader epochs of the batches of a tail as digits.
func replay(tail Tail, entries []Entry) (log string) {
	next := tail.Start
	for _, e := range slices.Repeat(entries, len(entries)) {
		var batches []byte
		batches, next = tail.Select(&e, next)
		for b := range Batches(batches) {
			log += string('0' + rune(b.LeaderEpoch()))
		}
	}
	return log
}

func TestTailFollowsTheNewestLeader(t *testing.T) {
	const lostObject = 8
	for name, test := range map[string]struct {
		entries []Entry
		want    string
		missing kafka.Offset
	}{
		"one leader":         {[]Entry{entry("1111", 0, 3), entry("111111", 3, 5)}, "111", 0},
		"overlap":            {[]Entry{entry("11111", 0, 4), entry("1111122", 3, 6)}, "1112", 0},
		"new leader is slow": {[]Entry{entry("111111", 0, 5), entry("111112", 0, 3)}, "111", 0},
		"gap":                {[]Entry{entry("1111", 0, 3), entry("1111111", 4, 6)}, "1", 3},
		"unclean election":   {[]Entry{entry("1111111", 0, 6), entry("11122", 3, 4)}, "12", 0},
		"discarded epoch":    {[]Entry{entry("111222", 0, 5), entry("1111133", 5, 6)}, "1", 3},
		"exact restore":      {[]Entry{startingAt(4, entry("1111111", 4, 6)), entry("119", 2, 2)}, "", 0},
		"point is discarded": {[]Entry{entry("12222", 0, 4)}, "", 2},
		"gap was deleted":    {[]Entry{entry("1111", 0, 3), startingAt(5, entry("1111222", 5, 6))}, "2", 0},
		"missing object":     {[]Entry{entry("11111111111", 0, 10)}, "111111", 2},
	} {
		for range 2 {
			var s Summary
			for _, e := range test.entries {
				s.Add(&e, func(b record.Batch) bool { return b.Location().Object.Sequence != lostObject })
			}
			tail := s.Tail(Base{End: 2, LeaderEpoch: 1})
			got := replay(tail, test.entries)
			if got != test.want || int(tail.End-tail.Start) != len(got) || tail.KnownEnd-tail.End != test.missing ||
				(tail.LostObject != nil) != (tail.End == lostObject) {
				t.Errorf("%s: got %q from %+v, want %q and %d missing", name, got, tail, test.want, test.missing)
			}
			slices.Reverse(test.entries)
		}
	}
}

func TestStaleLogsConflictWithThePoint(t *testing.T) {
	written := Base{End: 4, LeaderEpoch: 3, LastEpoch: 3} // The point has 1133.
	idle := Base{End: 2, LeaderEpoch: 3, LastEpoch: 1}    // The point has 11.
	for _, test := range []struct {
		base Base
		log  string
		want bool
	}{
		{written, "113344", false},
		{written, "1133344", false},
		{written, "11144", true},
		{written, "111144", true},
		{written, "1111144", true},
		{written, "11111244", true},
		{written, "11", true},
		{idle, "1133", false},
		{idle, "1144", false},
		{idle, "12244", true},
	} {
		e := entry(test.log, 0, kafka.Offset(len(test.log)-1))
		e.Epochs = test.base.Trim(e.Epochs)
		var s Summary
		s.Add(&e, func(record.Batch) bool { return true })
		if tail := s.Tail(test.base); tail.HasDiverged != test.want || (tail.End == tail.Start) != test.want {
			t.Errorf("%+v: got %+v", test, tail)
		}
	}
}

func exampleObject() *Object {
	e := startingAt(1, entry("11222", 2, 4))
	e.Topic, e.TopicID, e.Partition.Partition = "orders", kafka.UUID{1}, 7
	return &Object{Cluster{"id", "point", 1}, 2, 3, 4, []Entry{e}}
}

func TestDecodeAcceptsOnlyIntactObjects(t *testing.T) {
	data := exampleObject().Encode()
	if got, err := Decode(data); err != nil || !reflect.DeepEqual(got, exampleObject()) {
		t.Errorf("got %+v, %v", got, err)
	}
	for i := range data {
		flipped := bytes.Clone(data)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, data[:i]} {
			if _, err := Decode(damaged); !errors.Is(err, ErrDamaged) {
				t.Errorf("damage at byte %d: got %v", i, err)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	data := exampleObject().Encode()
	f.Add(data[:len(data)-4])
	f.Fuzz(func(t *testing.T, data []byte) {
		o, err := Decode(binary.BigEndian.AppendUint32(bytes.Clone(data), checksum(data)))
		if err != nil {
			return
		}
		for _, e := range o.Entries {
			var s Summary
			s.Add(&e, func(record.Batch) bool { return true })
			tail := s.Tail(Base{End: 2, LeaderEpoch: 1})
			if _, next := tail.Select(&e, tail.Start); next < tail.End {
				t.Errorf("the replay of %+v stops at %d", tail, next)
			}
		}
	})
}

func TestDecodeChecksTheEntries(t *testing.T) {
	for name, test := range map[string]struct {
		change  func(*Entry)
		isValid bool
	}{
		"empty at offset 0": {func(e *Entry) { *e = entry("1", 0, 0) }, true},
		"no epoch":          {func(e *Entry) { e.Epochs = nil }, false},
		"negative offset":   {func(e *Entry) { e.From = -1 }, false},
		"reversed range":    {func(e *Entry) { *e = entry("111", 2, 1) }, false},
		"batch below range": {func(e *Entry) { e.From++ }, false},
		"batch above range": {func(e *Entry) { e.To-- }, false},
		"damaged batch":     {func(e *Entry) { e.Batches[len(e.Batches)-1]++ }, false},
		"incomplete batch":  {func(e *Entry) { e.Batches = e.Batches[:len(e.Batches)-1] }, false},
	} {
		o := exampleObject()
		test.change(&o.Entries[0])
		if _, err := Decode(o.Encode()); (err == nil) != test.isValid {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func summarize(entries ...Entry) *Summary {
	var s Summary
	for _, e := range entries {
		s.Add(&e, func(b record.Batch) bool { return b.Location().Object.Sequence < 8 })
	}
	return &s
}

func TestTrimKeepsOneEpochBeforeThePoint(t *testing.T) {
	history := entry("1234", 0, 0).Epochs
	if got := (Base{LeaderEpoch: 3}).Trim(history); !slices.Equal(got, history[1:]) {
		t.Errorf("got %v", got)
	}
}

func TestHistoryThatBeginsAfterThePointDoesNotConflict(t *testing.T) {
	base := Base{End: 2, LeaderEpoch: 3, LastEpoch: 3}
	for _, history := range [][]leaderepoch.Entry{nil, {{Epoch: 3, StartOffset: 5}}, {{Epoch: 4, StartOffset: 5}}} {
		if base.ConflictsWith(history) {
			t.Errorf("%v conflicts", history)
		}
	}
}

func TestConflictCountsUnlessRecordsAfterThePointAreDeleted(t *testing.T) {
	for start, want := range map[kafka.Offset]bool{2: true, 3: false} {
		e := entry("12222", 3, 4)
		e.LogStart = start
		if tail := summarize(e).Tail(Base{End: 2, LeaderEpoch: 1}); tail.HasDiverged != want {
			t.Errorf("log start offset %d: got %+v", start, tail)
		}
	}
}

func TestLongestHistoryOfALeaderDecides(t *testing.T) {
	full, trimmed := entry("11122", 0, 3), entry("11122", 3, 4)
	trimmed.Epochs = trimmed.Epochs[1:]
	for _, s := range []*Summary{summarize(full, trimmed), summarize(trimmed, full)} {
		if tail := s.Tail(Base{End: 2, LeaderEpoch: 1}); tail.End != 4 {
			t.Errorf("got %+v", tail)
		}
	}
}

func TestSummaryGrowsOnlyWithGaps(t *testing.T) {
	const log = "111111111111"
	s := summarize(entry(log, 0, 0), entry(log, 1, 2), entry(log, 1, 3), entry(log, 3, 5), entry(log, 6, 11))
	if got := s.terms[1]; !slices.Equal(got.spans, []span{{1, 5}, {6, 8}}) || len(got.lost) != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestLostObjectOfDiscardedRecordsIsNotReported(t *testing.T) {
	s := summarize(entry("1111111111", 0, 9), entry("111111112", 8, 8))
	if tail := s.Tail(Base{End: 2, LeaderEpoch: 1}); tail.End != 8 || tail.LostObject != nil {
		t.Errorf("got %+v", tail)
	}
}

func TestTailHasOnlyTheTransactionsWithinIt(t *testing.T) {
	for offset, want := range []bool{false, true, true, false} {
		options := record.NewOptions(kafka.Offset(offset))
		options.Transactional = true
		b := record.NewBuilder(options)
		b.Append(1, nil, nil)
		e := entry("11111", 0, 3)
		if offset == 3 {
			// A former leader has written this batch, and the newest one has discarded it.
			e.To = 4
		}
		e.Batches = b.Build()
		if tail := summarize(e, entry("1112", 3, 3)).Tail(Base{End: 1, LeaderEpoch: 1}); tail.HasTransactions != want {
			t.Errorf("a transaction at offset %d: got %+v", offset, tail)
		}
	}
}

func TestJournalIsCompleteIfItReachesTheNewestHighWatermark(t *testing.T) {
	old, newest := entry("111111", 0, 5), entry("1112", 0, 3)
	s := summarize(old, newest)
	s.AddTime(&old, time.Unix(9, 0))
	s.AddTime(&newest, time.Unix(7, 0))
	s.AddTime(&newest, time.Unix(6, 0))
	if !s.CompleteAt(2).IsZero() || s.CompleteAt(3).Unix() != 7 {
		t.Errorf("got %v and %v", s.CompleteAt(2), s.CompleteAt(3))
	}
}

func TestSelectReturnsNothingAtTheEndOfTheTail(t *testing.T) {
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(1, nil, nil)
	b.Append(1, nil, nil)
	e := entry("111", 0, 2)
	e.Batches = b.Build()
	if batches, next := (&Tail{Start: 1, End: 1}).Select(&e, 1); len(batches) > 0 || next != 1 {
		t.Errorf("got %d bytes up to offset %d", len(batches), next)
	}
}
