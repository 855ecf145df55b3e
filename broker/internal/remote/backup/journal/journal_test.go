package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"testing"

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
