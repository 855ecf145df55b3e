package storage

import (
	"math"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/record"
)

// newMixedFixture returns a log whose first segment has an ordinary batch. The second one has a reference and an
// aborted transaction, twice.
func newMixedFixture(t *testing.T) *compactionFixture {
	fx := newCompactionFixture(t)
	fx.put(0, "a")
	for range 2 {
		b := record.NewBuilder(record.NewOptions(0))
		b.Append(1, []byte("k"), nil)
		reference := record.NewReference(b.Build(), record.ObjectID{}, 0)
		must.Get(fx.l.AppendValidated(reference, fx.epoch, producerstate.Append{}))(t)
		fx.put(2, "b")
		fx.endTxn(2, false)
	}
	fx.roll()
	commitAll(fx.l)
	return fx
}

// checkReferences checks that the log of newMixedFixture is intact, now and after a restart.
func (fx *compactionFixture) checkReferences(want int64) {
	fx.t.Helper()
	for _, fx := range []*compactionFixture{fx, fx.replica()} {
		got, aborted := must.Get(fx.l.References())(fx.t).Count, must.Get(fx.l.abortedTxns(0, math.MaxInt64))(fx.t)
		if damaged := fx.scrub(); got != want || len(aborted) != 2 || len(damaged) > 0 {
			fx.t.Errorf("got %d of %d references, the aborted transactions %v and the damage %v",
				got, want, aborted, damaged)
		}
	}
}

func TestRepairWithoutADeletedFirstReferenceKeepsTheOthers(t *testing.T) {
	t.Parallel()
	fx := newMixedFixture(t)
	fx.flipBatch(1)
	must.OK(t, fx.l.IncrementLogStartOffset(2))
	must.OK(t, fx.repairFrom())
	fx.checkReferences(1)
}

func TestReplacementBeginsASegmentAtTheFirstReference(t *testing.T) {
	t.Parallel()
	fx := newMixedFixture(t)
	must.OK(t, fx.m.ReplaceRecords(t.Context(), fx.l, fx.replica().source))
	fx.checkReferences(2)
}

// Otherwise the objects of the segment's other references would be deleted.
func TestDamagedFirstReferenceDoesNotHideTheOthers(t *testing.T) {
	t.Parallel()
	const lengthAt, magicAt, codecAt = 11, 16, 22
	for _, position := range []int64{lengthAt, magicAt, codecAt} {
		for bit := range 3 {
			fx := newMixedFixture(t).replica()
			path := fx.l.floorSegment(1).Path()
			fx.close()
			fx.flip(path, position, bit)
			if got, err := fx.startOn(fx.mem).l.References(); err == nil {
				t.Errorf("bit %d of byte %d: got %d references and no error", bit, position, got.Count)
			}
		}
	}
}
