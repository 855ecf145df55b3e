package schedule

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/storage/compaction"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/streams/localstore"
)

// model is a log with the naive state that it should lead to. A record's value is its offset.
type model struct {
	t          must.TB
	log        []record.Batch
	end, dirty kafka.Offset
	// waiting maps the value of each waiting record to its key, which is empty for null.
	waiting map[string]string
	// dueMs holds the due time of each value.
	dueMs map[string]int64
	// outbox is the last one in the log. sent counts the messages of its producer, including those in it.
	outbox *Outbox
	sent   int32
}

// dueBy returns the values that are due at a time, in the order of their delivery.
func (m *model) dueBy(nowMs int64) []string {
	values := slices.SortedFunc(maps.Keys(m.waiting), func(a, b string) int {
		return cmp.Or(cmp.Compare(m.dueMs[a], m.dueMs[b]), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
	})
	return slices.DeleteFunc(values, func(value string) bool { return m.dueMs[value] > nowMs })
}

// deliver lets the leader fill an outbox, and compares that with the model. reader must be empty.
func (m *model) deliver(t *rapid.T, leader, reader *Schedule) {
	nowMs := rapid.Int64Range(0, 5).Draw(t, "now")
	producer := kafka.ProducerID(rapid.IntRange(7, 8).Draw(t, "producer"))
	maxBytes := rapid.IntRange(0, 200).Draw(t, "bytes")
	due := m.dueBy(nowMs)
	b, isFull := leader.Take(nowMs, 3, producer, maxBytes)
	for range rapid.IntRange(0, 2).Draw(t, "concurrent") {
		m.produce(t)
	}
	m.append(b)
	must.Get(reader.Apply(b))(t)
	o := reader.Outbox
	var taken []string
	for r := range o.Messages.All() {
		taken = append(taken, string(r.Value))
		delete(m.waiting, string(r.Value))
	}
	n := len(taken)
	if n > len(due) || n < min(len(due), 1) || !slices.Equal(taken, due[:n]) || isFull != (n < len(due)) {
		t.Fatalf("took %v of the due records %v, and isFull is %t", taken, due, isFull)
	}
	if m.outbox == nil || m.outbox.ProducerID != producer {
		m.sent = 0
	}
	want := OutboxHeader{Partition: 3, ProducerID: producer, Sequence: m.sent, Count: int32(n)}
	if n > 0 {
		want.DueMs = m.dueMs[taken[0]]
		d := o.Delivery(nowMs)
		if d.ProducerID() != producer || d.BaseSequence() != m.sent || d.Count() != o.Count {
			t.Fatalf("the outbox %+v has the batch %v", o.OutboxHeader, d)
		}
		if n > 1 && len(d) > maxBytes {
			t.Fatalf("the batch has %d bytes, want at most %d", len(d), maxBytes)
		}
	}
	if o.OutboxHeader != want {
		t.Fatalf("got the outbox %+v, want %+v", o.OutboxHeader, want)
	}
	m.outbox = o
	m.sent += o.Count
}

func (m *model) append(b record.Batch) {
	b.SetBaseOffset(m.end)
	b.SetMaxTimestamp(record.LogAppendTime, 1)
	m.log, m.end = append(m.log, b), b.NextOffset()
}

func (m *model) produce(t *rapid.T) {
	key, b := rapid.SampledFrom([][]byte{nil, {'a'}, {'b'}}).Draw(t, "key"), record.NewBuilder(record.NewOptions(0))
	maps.DeleteFunc(m.waiting, func(_, k string) bool { return key != nil && k == string(key) })
	if delay := rapid.IntRange(0, 4).Draw(t, "delay"); delay == 0 && key != nil {
		b.Append(1, key, nil)
	} else {
		value := strconv.Itoa(int(m.end))
		b.Append(1, key, []byte(value), record.Header{Key: "deliver-after", Value: []byte(strconv.Itoa(delay))})
		m.waiting[value] = string(key)
		m.dueMs[value] = 1 + int64(delay)
	}
	m.append(b.Build())
}

func (m *model) compact(deletesEnd kafka.Offset) {
	pass := compaction.NewPass(compaction.Options{
		FirstDirtyOffset: m.dirty, FirstUncleanableOffset: m.end, DeletesEnd: deletesEnd, HasReceipts: true,
		Memory: make([]byte, 1024), LoadFactor: 0.9, NowMs: 1,
	})
	for _, b := range m.log {
		must.Get(pass.Index(b))(m.t)
	}
	var kept []record.Batch
	for _, b := range m.log {
		if b := must.Get(pass.Filter(b))(m.t); b != nil {
			kept = append(kept, b.Clone())
		}
	}
	m.log, m.dirty = kept, pass.End()
}

// check applies the rest of the log, and compares the result with the model.
func (m *model) check(t *rapid.T, s *Schedule) {
	for _, b := range m.log {
		if b.BaseOffset() >= s.Next {
			must.Get(s.Apply(b))(t)
		}
	}
	err := s.Commit(m.end, 0)
	for _, untilMs := range []int64{rapid.Int64Range(0, 5).Draw(t, "until"), math.MaxInt64} {
		due := m.dueBy(untilMs)
		dueMs, ok := s.NextDue(untilMs)
		isRight := !ok || len(due) > 0 && dueMs == m.dueMs[due[0]]
		if ok != (len(due) > 0) || !isRight {
			t.Fatalf("NextDue(%d) = %d, %t, but the records %v are due", untilMs, dueMs, ok, due)
		}
	}
	if !reflect.DeepEqual(s.Outbox, m.outbox) {
		t.Fatalf("got the outbox %+v, want %+v", s.Outbox, m.outbox)
	}
	got := map[string]string{}
	for e := range s.From(nil) {
		for r := range e.Message.All() {
			got[string(r.Value)] = string(r.Key)
			if e.DueMs != m.dueMs[string(r.Value)] || len(r.Headers) > 0 {
				t.Fatalf("the record %s is due at %d, and has the headers %v", r.Value, e.DueMs, r.Headers)
			}
			if found, ok := s.Find(r.Key); r.Key != nil && (!ok || found.Offset != e.Offset) {
				t.Fatalf("Find(%s) = %+v, %t, want offset %d", r.Key, found, ok, e.Offset)
			}
		}
	}
	if err != nil || !maps.Equal(got, m.waiting) || s.Waiting != int64(len(got)) {
		t.Fatalf("got %v, the count %d and the error %v, want %v", got, s.Waiting, err, m.waiting)
	}
}

// Clients write between the leader's decision and its append, compaction overtakes a follower, and both restart.
func TestEveryReplicaOfACompactedLogMatchesTheModel(t *testing.T) {
	db := must.Get(localstore.Memory("", nil))(t)
	proptest.Check(t, func(t *rapid.T) {
		empty := func() *Schedule { return must.Get(Open(must.Get(db.Open(""))(t)))(t) }
		m := &model{t: t, waiting: map[string]string{}, dueMs: map[string]int64{}}
		leader, follower := empty(), empty()
		t.Repeat(map[string]func(*rapid.T){
			"produce": m.produce,
			"compact": func(*rapid.T) { m.compact(follower.Next) },
			"follow":  func(t *rapid.T) { m.check(t, follower) },
			"deliver": func(t *rapid.T) { m.deliver(t, leader, empty()) },
			"restart": func(t *rapid.T) {
				position := leader.Position
				leader = must.Get(Open(leader.store))(t)
				follower = must.Get(Open(follower.store))(t)
				if leader.Position != position {
					t.Fatalf("got %+v after a restart, want %+v", leader.Position, position)
				}
			},
			"": func(t *rapid.T) {
				m.check(t, leader)
				m.check(t, empty())
			},
		})
	})
}

func emptySchedule(t *testing.T) *Schedule {
	db := must.Get(localstore.Memory("", nil))(t)
	return must.Get(Open(must.Get(db.Open(""))(t)))(t)
}

// commit applies a batch at the end of the log, and returns the result of Apply.
func commit(t *testing.T, s *Schedule, b record.Batch) int {
	b.SetBaseOffset(s.Next)
	b.SetMaxTimestamp(record.LogAppendTime, 1)
	size := must.Get(s.Apply(b))(t)
	must.OK(t, s.Commit(b.NextOffset(), 0))
	return size
}

// dueRecords returns a batch of records that are due at once.
func dueRecords(key []byte, values ...[]byte) record.Batch {
	b := record.NewBuilder(record.NewOptions(0))
	for _, value := range values {
		b.Append(1, key, value, record.Header{Key: "deliver-after", Value: []byte("0")})
	}
	return b.Build()
}

func TestOutboxTakesTheLongestPrefixThatFits(t *testing.T) {
	const messageSize = 13 // A null key, the length of the value and the number of headers take one byte each.
	small := make([]byte, 10)
	for _, c := range []struct {
		values   [][]byte
		maxBytes int
		want     int32
	}{
		{[][]byte{small, small, small}, DeliverySize(2*messageSize, 2), 2},
		{[][]byte{small, small, small}, DeliverySize(2*messageSize, 2) - 1, 1},
		{[][]byte{small, make([]byte, 1000), small}, 500, 1},
		{slices.Repeat([][]byte{small}, maxOutboxCount+1), math.MaxInt, maxOutboxCount},
	} {
		s := emptySchedule(t)
		commit(t, s, dueRecords(nil, c.values...))
		b, isFull := s.Take(1, 0, 7, c.maxBytes)
		// The batch has one receipt for each record, and the outbox.
		if got := b.Count() - 1; got != c.want || !isFull {
			t.Errorf("%d bytes: took %d records, want %d, and isFull is %t", c.maxBytes, got, c.want, isFull)
		}
	}
}

func TestDeliverySizeIsACloseUpperBound(t *testing.T) {
	for count, valueSize := range map[int]int{1: 1 << 18, 1000: 1} {
		o := Outbox{}
		for range count {
			o.Messages = appendMessage(o.Messages, &record.Record{Value: make([]byte, valueSize)})
		}
		size := len(o.Delivery(0))
		// A codec may enlarge data that it cannot compress.
		if got := DeliverySize(len(o.Messages), count); got < size+size/100 || got > 2*size {
			t.Errorf("%d records: the bound is %d for a batch of %d bytes", count, got, size)
		}
	}
}

func TestOnlyClientsReplaceAndCancelRecords(t *testing.T) {
	s := emptySchedule(t)
	key, value := make([]byte, 1000), make([]byte, 10_000)
	if size := commit(t, s, dueRecords(key, value, value, value)); size < 3*(2*len(key)+len(value)) {
		t.Errorf("the keys and the messages of three records need only %d bytes", size)
	}
	cancel := record.NewBuilder(record.NewOptions(0))
	cancel.Append(1, key, nil)
	commit(t, s, cancel.Build())
	commit(t, s, dueRecords(nil, value, value))
	receipts, _ := s.Take(1, 0, 7, math.MaxInt)
	commit(t, s, receipts)
	if s.Replaced != 2 || s.Canceled != 1 || s.Waiting != 0 {
		t.Errorf("%d records were replaced, %d were canceled, and %d wait", s.Replaced, s.Canceled, s.Waiting)
	}
}

func TestOutboxOfANewerVersionIsRejected(t *testing.T) {
	newer := Outbox{OutboxHeader: OutboxHeader{Version: 1}}
	if _, err := emptySchedule(t).Apply(newer.Record()); err == nil {
		t.Error("the outbox is accepted")
	}
}

// countingStore counts the reads of a store.
type countingStore struct {
	localstore.Store
	gets, steps int
	lastStart   []byte
}

func (s *countingStore) Get(key []byte) []byte {
	s.gets++
	return s.Store.Get(key)
}

func (s *countingStore) Scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	s.lastStart = start
	return func(yield func(key, value []byte) bool) {
		for key, value := range s.Store.Scan(start, end) {
			s.steps++
			if !yield(key, value) {
				return
			}
		}
	}
}

func TestDeliveryReadsOnlyTheFirstWaitingRecords(t *testing.T) {
	s := emptySchedule(t)
	commit(t, s, dueRecords(nil, slices.Repeat([][]byte{{1}}, 100)...))
	receipts, _ := s.Take(1, 0, 7, DeliverySize(10*4, 10))
	store := &countingStore{Store: s.store}
	s.store = store
	commit(t, s, receipts)
	if s.Waiting != 90 || store.gets > 0 || store.steps < 10 || store.steps > 20 {
		t.Errorf("%d records wait after %d lookups and %d steps", s.Waiting, store.gets, store.steps)
	}

	// A search does not step again over the times at which nothing has been due.
	receipts, _ = s.Take(1, 0, 7, math.MaxInt)
	commit(t, s, receipts)
	s.NextDue(5)
	s.NextDue(6)
	if dueMs := newEntry(store.lastStart, nil).DueMs; dueMs != 5 {
		t.Errorf("the search begins at the time %d", dueMs)
	}
}
