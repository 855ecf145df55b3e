package schedule

import (
	"maps"
	"math"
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
	s.NextDue(math.MaxInt64)
	got := map[string]string{}
	for e := range s.From(nil) {
		for r := range e.Message.All() {
			got[string(r.Value)] = string(r.Key)
		}
	}
	if err != nil || !maps.Equal(got, m.waiting) || s.Waiting != int64(len(got)) {
		t.Fatalf("got %v, the count %d and the error %v, want %v", got, s.Waiting, err, m.waiting)
	}
}

// Clients write between the leader's decision and its append, and compaction overtakes a follower.
func TestEveryReplicaOfACompactedLogMatchesTheModel(t *testing.T) {
	db := must.Get(localstore.Memory("", nil))(t)
	proptest.Check(t, func(t *rapid.T) {
		empty := func() *Schedule { return must.Get(Open(must.Get(db.Open(""))(t)))(t) }
		m, leader, follower := &model{t: t, waiting: map[string]string{}}, empty(), empty()
		t.Repeat(map[string]func(*rapid.T){
			"produce": m.produce,
			"compact": func(*rapid.T) { m.compact(follower.Next) },
			"follow":  func(t *rapid.T) { m.check(t, follower) },
			"deliver": func(t *rapid.T) {
				b, _ := leader.Take(rapid.Int64Range(0, 5).Draw(t, "now"), 0, 7,
					rapid.IntRange(0, 200).Draw(t, "bytes"))
				for range rapid.IntRange(0, 2).Draw(t, "concurrent") {
					m.produce(t)
				}
				m.append(b)
				reader := empty()
				must.Get(reader.Apply(b))(t)
				for r := range reader.Outbox.Messages.All() {
					delete(m.waiting, string(r.Value))
				}
			},
			"": func(t *rapid.T) {
				m.check(t, leader)
				m.check(t, empty())
			},
		})
	})
}
