package replica

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// abort appends so many transactions of one record, each of another producer, with their markers.
func (w *world) abort(r *Replica, transactions kafka.ProducerID) {
	w.t.Helper()
	for id := range transactions {
		b := batch(1)
		b.SetTransactional(id, 0, 0)
		for _, b := range []record.Batch{b, record.NewEndTxnBatch(record.EndTxnMarker{}, b.MaxTimestamp(), id, 0)} {
			if _, err := r.append(b, kafka.NoLeaderEpoch, AcksAll, producerstate.Append{Origin: record.Coordinator}, nil); err != nil {
				w.t.Fatal(err)
			}
		}
	}
}

func (w *world) readCommitted(offset kafka.Offset, maxBytes int) Fetched {
	params, wanted := consumerParams(0, 1), consume(events, offset)
	params.Isolation, wanted.MaxBytes = ReadCommitted, maxBytes
	results := w.fetch(w.t.Context(), params, []Wanted{wanted})
	releaseAll(results)
	return results[0]
}

func TestAFetchIsNotToldOfAllAbortsOfItsSegment(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const transactions = 500
		r := w.create(1)
		w.abort(r, transactions)
		size := int(r.Log().Size() / transactions)
		for maxBytes, want := range map[int]int{1: 1, 3 * size: 3, 3*size + 1: 4, 1 << 20: transactions - 10} {
			if f := w.readCommitted(20, maxBytes); f.Err != nil || len(f.Aborted) != want || f.Aborted[0].FirstOffset != 20 {
				t.Errorf("%d bytes come with %d aborted transactions, want %d: %v", maxBytes, len(f.Aborted), want, f.Err)
			}
		}
	})
}

func TestAbortedRecordsDoNotShowWhileRetentionTakesThem(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		r := w.create(1)
		w.abort(r, 1)
		if err := r.Log().Roll(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		w.fs.SetHook(func(op faultfs.Op) {
			if op.Kind != faultfs.Read {
				return
			}
			w.fs.SetHook(nil)
			r.Log().IncrementLogStartOffset(2)
			r.Log().DeleteOldSegments(time.Now())
		})
		if f := w.readCommitted(0, 1<<20); !errors.Is(f.Err, kerr.OffsetOutOfRange) {
			t.Errorf("%d bytes with the aborted transactions %v: %v", f.Records.Size, f.Aborted, f.Err)
		}
	})
}

// Without its guard the batch would get INVALID_TXN_STATE, which is the end of a Java producer.
func TestAVerificationOutlivesTheMoveOfItsLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, "/other")
		r := w.create(1)
		verify := func(id kafka.ProducerID) producerstate.Guard {
			guard, err := w.m.StartVerification(events, producerstate.Verification{ProducerID: id})
			if err != nil {
				t.Error(err)
			}
			return guard
		}
		future, err := w.logs.Move(events, "/other")
		if err != nil {
			t.Fatal(err)
		}
		meanwhile := make(chan producerstate.Guard, 1)
		w.fs.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Rename && strings.HasSuffix(op.Path, "-future") {
				go func() { meanwhile <- verify(1) }()
				for range 1000 { // synctest.Wait does not return while somebody waits for a lock.
					runtime.Gosched()
				}
			}
		})
		if err := (move{r, future}).replaceLog(t.Context()); err != nil {
			t.Fatal(err)
		}
		if guard := <-meanwhile; verify(2) == guard || verify(1) != guard {
			t.Error("the log does not know the guard")
		}
	})
}
