package remoteread

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// openFirst returns the first segment. Damage is not a failure of the test.
func (f *fixture) openFirst() *Segment {
	f.opts.OnDamage = func(remotemeta.Partition, *remotemeta.Segment, error) {}
	return must.Get(f.Open(f.t.Context(), f.log.Partition, f.log.View.Pieces[0].Segment))(f.t)
}

func TestBatchesVisitsARangeUntilTheCallerStops(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newFixture(t, 1, 5).openFirst()
		for _, c := range []struct {
			from, to, stopAt kafka.Offset
			err              error
			want             string
		}{
			{0, 9, 9, nil, "01234"},
			{1, 3, 9, nil, "12"},
			{1, 9, 2, nil, "12"},
			{1, 9, 2, fs.ErrClosed, "12"},
		} {
			var got string
			err := s.Batches(t.Context(), Purpose{}, c.from, c.to, func(b record.Batch) (bool, error) {
				got += fmt.Sprint(int(b.BaseOffset()))
				if b.BaseOffset() == c.stopAt {
					return false, c.err
				}
				return true, nil
			})
			if got != c.want || !errors.Is(err, c.err) {
				t.Errorf("%+v: got %s and the error %v", c, got, err)
			}
		}
	})
}

func TestTxnIndexByMoldauMustMatchItsChecksum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		txn := segment.AbortedTxn{ProducerID: 7, LastOffset: 1, LastStableOffset: 2}
		s := newFixture(t, 1, 2, txn).openFirst()
		s.UploaderEpoch = 0
		s.TxnIndexCRC = Checksum(txn.AppendTo(nil))
		must.Get(s.Aborted(t.Context()))(t)
		s.TxnIndexCRC++
		if _, err := s.Aborted(t.Context()); !IsDamage(err) {
			t.Errorf("got %v, want damage", err)
		}
	})
}

func TestFirstBatchMustMatchTheMetadataAndTheOffsetIndex(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newFixture(t, 1, 3).openFirst()
		s.FirstEpoch = kafka.NoLeaderEpoch
		for _, c := range []struct {
			// The span begins with the batch at offset, for which the index has first.
			offset, first, start         kafka.Offset
			isDense, byMoldau, isDamaged bool
		}{
			{offset: 0, first: 9, isDense: true, byMoldau: true},
			{offset: 0, start: -1},
			{offset: 0, start: -1, isDense: true, isDamaged: true},
			{offset: 1, first: 1, isDense: true, byMoldau: true},
			{offset: 1, first: 2}, // Kafka indexes the last offset of several batches.
			{offset: 1, first: 2, byMoldau: true, isDamaged: true},
			{offset: 1, first: 0, isDamaged: true},
		} {
			s.Start = c.start
			s.Dense = c.isDense
			s.UploaderEpoch = kafka.NoLeaderEpoch
			if c.byMoldau {
				s.UploaderEpoch = 0
			}
			part := span{position: int64(c.offset) * batchBytes, end: int64(s.Size), first: c.first}
			err := s.stream(t.Context(), Purpose{}, part, func([]byte) error { return nil })
			if IsDamage(err) != c.isDamaged {
				t.Errorf("%+v: got %v", c, err)
			}
		}
	})
}
