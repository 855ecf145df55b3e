package delay

import (
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/delay/schedule"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestIndexIsKeptOnlyIfItHoldsAPrefixOfTheLog(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		for i := range 5 { // The offsets 0 to 2 have epoch 0, and the offsets 3 and 4 have epoch 1.
			if i == 3 {
				f.broker.Elect("delayed", replicatest.NodeID)
			}
			f.write("a", "1", time.Hour)
		}
		log := f.replica.Log()
		must.OK(t, log.IncrementLogStartOffset(2))
		for at, want := range map[schedule.Position]bool{
			{}: true, {Next: 1}: false, {Next: 3}: true, {Next: 3, Epoch: 1}: false, {Next: 4}: false,
			{Next: 5, Epoch: 1}: true, {Next: 6, Epoch: 1}: false,
		} {
			must.OK(t, f.catchUp(log.LogEndOffset()))
			f.schedule.Position = at
			must.OK(t, f.openLocked(log))
			if isKept := f.schedule.Position == at; isKept != want {
				t.Errorf("an index at %+v is kept: %t", at, isKept)
			}
			f.closeLocked()
		}
	})
}

func TestIndexReadsTheTierOnlyWhileItsTombstonesAreSafe(t *testing.T) {
	const never = -1
	for name, test := range map[string]struct {
		retentionMs string
		emptyFor    time.Duration
		emptyIn     kafka.LeaderEpoch
		want        bool
	}{
		"an index from an earlier process": {"7200000", never, 1, false},
		"the same leader epoch":            {"1000", 24 * time.Hour, 1, true},
		"less than half of the retention":  {"3600000", 29 * time.Minute, 0, true},
		"half of the retention":            {"3600000", 30 * time.Minute, 0, false},
		"a short retention":                {"3599999", 0, 0, false},
	} {
		withFixture(t, func(t *testing.T, f *fixture) {
			r := f.broker.Create("other", map[string]string{"delete.retention.ms": test.retentionMs}, 1)
			x := &index{replica: r, emptyIn: test.emptyIn}
			if test.emptyFor != never {
				x.emptyAt = time.Now().Add(-test.emptyFor)
			}
			if got := x.mayReadTier(r.Log()); got != test.want {
				t.Errorf("%s: got %t", name, got)
			}
		})
	}
}

func TestIndexAppliesOnlyCommittedAndCompleteBatches(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		var data []byte
		for offset := range kafka.Offset(4) {
			b := record.NewBuilder(record.NewOptions(offset))
			b.Append(1, nil, []byte{1}, record.Header{Key: "deliver-after", Value: []byte("1")})
			batch := b.Build()
			if offset > 0 {
				batch.SetTransactional(kafka.ProducerID(offset), 0, 0)
			}
			data = append(data, batch...)
		}
		must.OK(t, f.openLocked(f.replica.Log()))
		aborted := []producerstate.AbortedTxn{{ProducerID: 1, FirstOffset: 1, LastOffset: 9}}
		next := must.Get(f.applyLocked(data[:len(data)-1], aborted))(t)
		must.OK(t, f.schedule.Commit(next, 0))
		var waiting []kafka.Offset
		for e := range f.schedule.From(nil) {
			waiting = append(waiting, e.Offset)
		}
		if next != 3 || len(waiting) != 2 || waiting[0] != 0 || waiting[1] != 2 {
			t.Errorf("the offsets %v wait, and the next one is %d", waiting, next)
		}
	})
}
