package sharepartition

import (
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func newBackoffFixture() *fixture {
	return newFixture(Config{
		LockDuration: time.Second, DeliveryCountLimit: 5, MaxRecordLocks: 2000,
		Queue: config.GroupQueue{Backoff: time.Minute, BackoffMultiplier: 2, MaxBackoff: time.Hour, BackoffJitter: 1},
	})
}

// process acquires up to n new records, and acknowledges them. It reports whether there was room for any.
func (f *fixture) process(t testing.TB, n kafka.Offset, kind func(kafka.Offset) int8) bool {
	f.log = []LogBatch{{First: f.end, End: f.end + n}}
	got := f.Acquire(f.now, AcquireRequest{"a", 500, false, 500}, f.unread())
	for _, b := range got {
		ack := Acknowledgement{FirstOffset: b.FirstOffset, LastOffset: b.LastOffset}
		for at := b.FirstOffset; at <= b.LastOffset; at++ {
			ack.Types = append(ack.Types, kind(at))
		}
		_, err := f.Acknowledge(f.now, "a", []Acknowledgement{ack})
		must.OK(t, err)
	}
	return len(got) > 0
}

func releaseEven(at kafka.Offset) int8 { return []int8{Release, Accept}[at%2] }

func TestStateStaysBoundedWhileRecordsFlowPastRetries(t *testing.T) {
	f := newBackoffFixture()
	f.process(t, 1, releaseEven)
	for f.end < 2_000_000 {
		if !f.process(t, 5000, func(at kafka.Offset) int8 { return []int8{Accept, Reject}[at/100%2] }) {
			t.Fatalf("one retry blocks the partition: %+v", f.Summary())
		}
		f.do([]string{"save"})
	}
	if len(f.runs) != 2 || len(f.stored.StateBatches) != 2 {
		t.Fatalf("got %d runs and %d stored batches, want 2 each", len(f.runs), len(f.stored.StateBatches))
	}
	for f.process(t, 5000, releaseEven) {
		f.do([]string{"save"})
	}
	_, snapshot := sharestate.Codec{}.Encode(sharestate.Record{Value: &sharestate.Value{State: f.stored}})
	if s := f.Summary(); !s.AtRetryLimit || s.Retrying != MaxUnfinished || len(snapshot) > 600_000 {
		t.Errorf("got a snapshot of %d bytes for %+v", len(snapshot), s)
	}
}

func TestFailoversDoNotPostponeABackoffFromAWrongClock(t *testing.T) {
	f := newBackoffFixture()
	f.now = time.Unix(1e9, 0)
	f.process(t, 1, releaseEven)
	f.now = time.Unix(1, 0)
	for _, want := range []int{1, 1, 0} {
		f.do([]string{"save"})
		f.do([]string{"failover"})
		if got := f.Summary().Retrying; got != want {
			t.Fatalf("%d records are retrying at %v, want %d", got, f.now, want)
		}
		f.now = f.now.Add(40 * time.Minute)
	}
}

func BenchmarkAcceptBehind5000Retries(b *testing.B) {
	f := newBackoffFixture()
	f.process(b, 10_000, releaseEven)
	for b.Loop() {
		f.process(b, 500, func(kafka.Offset) int8 { return Accept })
		f.Unsaved()
		f.MarkSaved(f.Version())
	}
}
