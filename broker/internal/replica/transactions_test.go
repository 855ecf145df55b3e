package replica

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/record"
)

// abort appends the given number of aborted transactions. Each has one record, its own producer ID and an abort marker.
func (fx *fixture) abort(r *Replica, transactions kafka.ProducerID) {
	fx.t.Helper()
	for id := range transactions {
		b := batch(1)
		b.SetTransactional(id, 0, 0)
		for _, b := range []record.Batch{b, record.NewEndTxnBatch(record.EndTxnMarker{}, b.MaxTimestamp(), id, 0)} {
			_, err := r.append(b, kafka.NoLeaderEpoch, AcksAll, producerstate.Append{Origin: record.Coordinator}, nil)
			if err != nil {
				fx.t.Fatal(err)
			}
		}
	}
}

func (fx *fixture) readCommitted(offset kafka.Offset, maxBytes int) FetchResult {
	params, wanted := consumerParams(0, 1), consume(events, offset)
	params.Isolation, wanted.MaxBytes = ReadCommitted, maxBytes
	results := fx.fetch(fx.t.Context(), params, []FetchPartition{wanted})
	releaseAll(results)
	return results[0]
}

func TestFetchListsOnlyAbortedTransactionsInItsRange(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		const transactions = 500
		r := fx.create(1)
		fx.abort(r, transactions)
		size := int(r.Log().Size() / transactions)
		for maxBytes, want := range map[int]int{1: 1, 3 * size: 3, 3*size + 1: 4, 1 << 20: transactions - 10} {
			f := fx.readCommitted(20, maxBytes)
			if f.Err != nil || len(f.Aborted) != want || f.Aborted[0].FirstOffset != 20 {
				t.Errorf("%d bytes come with %d aborted transactions, want %d: %v",
					maxBytes, len(f.Aborted), want, f.Err)
			}
		}
	})
}

func TestAbortedRecordsStayHiddenDuringSegmentDeletion(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1)
		fx.abort(r, 1)
		if err := r.Log().Roll(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		fx.fs.SetHook(func(op faultfs.Op) {
			if op.Kind != faultfs.Read {
				return
			}
			fx.fs.SetHook(nil)
			r.Log().IncrementLogStartOffset(2)
			r.Log().DeleteOldSegments(time.Now())
		})
		if f := fx.readCommitted(0, 1<<20); !errors.Is(f.Err, kerr.OffsetOutOfRange) {
			t.Errorf("%d bytes with the aborted transactions %v: %v", f.Records.Size, f.Aborted, f.Err)
		}
	})
}

// With KIP-890, the leader remembers that it has verified a producer's transaction with the coordinator. That state
// must survive a move to another log directory. Otherwise the producer's batch would fail with INVALID_TXN_STATE, which
// is fatal for a Java producer.
func TestTransactionVerificationStateSurvivesLogDirMove(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, "/other")
		r := fx.create(1)
		verify := func(id kafka.ProducerID) producerstate.Guard {
			guard, err := fx.m.StartVerification(events, producerstate.Verification{ProducerID: id})
			if err != nil {
				t.Error(err)
			}
			return guard
		}
		future, err := fx.logs.Move(events, "/other")
		if err != nil {
			t.Fatal(err)
		}
		meanwhile := make(chan producerstate.Guard, 1)
		fx.fs.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Rename && strings.HasSuffix(op.Path, "-future") {
				go func() { meanwhile <- verify(1) }()
				for range 1000 {
					// Yield to let the other goroutine run. synctest.Wait cannot be used, because it does not return
					// while a goroutine waits for a mutex.
					runtime.Gosched()
				}
			}
		})
		if err := (move{r, future}).replaceLog(t.Context()); err != nil {
			t.Fatal(err)
		}
		if guard := <-meanwhile; verify(2) == guard || verify(1) != guard {
			t.Error("the new log does not have the verification guard")
		}
	})
}

func TestFollowerListsActiveProducers(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.abort(fx.create(1, 2, 3), 1)
		fx.change(metadata.PartitionChangeRecord{Leader: 2})
		if producers, err := fx.m.ActiveProducers(events); err != nil || len(producers) != 1 {
			t.Fatalf("got %d producers and the error %v, want 1 producer", len(producers), err)
		}
	})
}

// createWithAborted creates a log with an aborted record at offset 0, its marker, a plain record at offset 2, and an
// open transaction at offset 3. The record at an offset has the timestamp firstMs plus that offset.
func (fx *fixture) createWithAborted() *Replica {
	r := fx.create(self)
	aborted, open := storedBatch(0, 1, 5), storedBatch(3, 4, 5)
	aborted.SetTransactional(7, 0, 0)
	open.SetTransactional(8, 0, 0)
	marker := record.NewEndTxnBatch(record.EndTxnMarker{}, firstMs+1, 7, 0)
	for _, b := range []record.Batch{aborted, marker, storedBatch(2, 3, 5), open} {
		must.OK(fx.t, r.AppendInEpoch(b, 5))
	}
	return r
}

func TestLagCountsOnlyRecordsThatAConsumerWouldReceive(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.RetentionMs = 2000 })
		r := fx.createWithAborted()
		age := func(offset int64) time.Duration { return time.Since(time.UnixMilli(firstMs + offset)) }
		for _, test := range []struct {
			from      kafka.Offset
			isolation Isolation
			unread    int64
			age       time.Duration
		}{
			{0, ReadUncommitted, 0, age(0)},
			{1, ReadUncommitted, 2, age(2)},
			{0, ReadCommitted, 2, age(2)},
			{3, ReadCommitted, 3, age(3)},
			{9, ReadUncommitted, 4, 0},
		} {
			p := r.Observe(test.from, test.isolation)
			expect(t, "first unread offset", p.Unread, test.unread)
			expect(t, "its age", p.UnreadAge, test.age)
			expect(t, "age of the open transaction", p.UnstableAge, age(3))
			expect(t, "retention", p.Retention.Time, 2*time.Second)
		}
		expect(t, "timestamps", fx.m.Timestamps(events, observed.Offsets{0, 1, 4}), observed.Waiting{
			Committed: observed.Timestamps{0: firstMs + 2, 1: firstMs + 2, 4: observed.NoRecord},
			Aborted:   observed.Timestamps{0: firstMs},
		})
		for limit, want := range map[int]bool{1: false, 2: true} {
			_, ok := firstVisibleOffset(r.Log(), 0, ReadCommitted, limit)
			expect(t, fmt.Sprint("known with the limit ", limit), ok, want)
		}
		stable := must.Get(r.ReadStable(0, 3, 1<<20))(t)
		stable.Records.Release()
		expect(t, "aborted transactions", len(stable.Aborted), 1)
	})
}
