package delay

import (
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/delay/schedule"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/streams/localstore"
)

var errDisk = errors.New("injected disk failure")

// durableStore keeps its content when it is closed. err lasts until then.
type durableStore struct {
	localstore.Store
	err, commitErr, clearErr error
}

func (s *durableStore) Err() error { return s.err }
func (s *durableStore) Close()     { s.err = nil }

func (s *durableStore) Commit() error {
	s.err = s.commitErr
	return s.err
}

func (s *durableStore) Clear() error {
	if s.clearErr != nil {
		return s.clearErr
	}
	return s.Store.Clear()
}

type durableDB struct {
	localstore.DB
	store *durableStore
}

func (db durableDB) Open(string) (localstore.Store, error) { return db.store, nil }

// useDurableStore must be called before the index is opened.
func (f *fixture) useDurableStore() *durableStore {
	store := &durableStore{Store: must.Get(f.service.openStore(""))(f.t)}
	f.service.db = durableDB{f.service.db, store}
	return store
}

// pendingTier never finishes a read.
type pendingTier struct{ replica.Tier }

func (pendingTier) Read(*replica.Replica, replica.RemoteRead) (replica.RemoteRecords, error) {
	return replica.RemoteRecords{}, replica.ErrRemotePending
}

// offload removes all records from the disk, without changing the log start offset.
func (f *fixture) offload() {
	log := f.replica.Log()
	log.Hold(storage.Index, log.LogEndOffset())
	must.OK(f.t, log.Roll())
	must.OK(f.t, log.Offload(f.t.Context(), log.LogEndOffset()))
	wantEqual(f.t, "the local log start offset", log.LocalLogStartOffset(), log.LogEndOffset())
}

func TestStoredIndexIsDiscardedOnlyIfItMayBeWrong(t *testing.T) {
	for name, test := range map[string]struct {
		// events has o for an offload, w for a write, c for closing the index, and r for a restart of the process.
		// f is a failure of the store, and d is damage to its content.
		events string
		isKept bool
	}{
		"a restart":                        {"wr", true},
		"a failed store":                   {"f", false},
		"a damaged position":               {"dr", false},
		"an offload of applied records":    {"or", true},
		"an offload while it is open":      {"wo", true},
		"tombstones may have been removed": {"woc", false},
	} {
		withFixture(t, func(t *testing.T, f *fixture) {
			store := f.useDurableStore()
			f.write("a", "1", time.Hour)
			must.OK(t, f.catchUp(1))
			for _, event := range test.events {
				switch event {
				case 'o':
					f.offload()
				case 'w':
					f.write("b", "2", time.Hour)
				case 'c':
					f.closeLocked()
				case 'r':
					f.closeLocked()
					f.emptyAt = time.Time{}
				case 'f':
					store.err = errDisk
				case 'd':
					store.Set([]byte("p"), []byte{1})
				}
			}
			must.OK(t, f.openLocked(f.replica.Log()))
			wantEqual(t, "the index is kept after "+name, f.schedule.Next == 1, test.isKept)
		})
	}
}

func TestIndexRecoversFromFailures(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		store, log := f.useDurableStore(), f.replica.Log()
		f.write("a", "1", time.Hour)
		store.commitErr = errDisk
		wantMessage(t, f.catchUp(1), indexHint)
		store.commitErr = nil
		store.clearErr = errDisk
		wantError(t, "the rebuild", f.catchUp(1), errDisk)
		wantEqual(t, "the held offset", log.HeldFrom(storage.Index), 0)
		store.clearErr = nil
		must.OK(t, f.catchUp(1))
		wantEqual(t, "the held offset after the rebuild", log.HeldFrom(storage.Index), 1)

		f.write("b", "2", time.Hour)
		_, err := f.readLocked(log, storage.Generation{}, 2)
		wantMessage(t, err, "truncated")
		wantMessage(t, f.view(nil), "not loaded")
		must.OK(t, f.catchUp(2))
		wantEqual(t, "waiting records", f.schedule.Waiting, 2)
		f.logged.Want(f.t, "Rebuilding", 2)
	})
}

func TestOnlyTheLeaderReadsATierWithShortLivedTombstones(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.restartWith("delete.retention.ms", "1000")
		f.write("a", "1", 0)
		f.offload()
		wantMessage(t, f.step(), "tiered storage is disabled")
		f.broker.Replicas.SetTier(pendingTier{})
		wantMessage(t, f.step(), "being read from the object store")
		wantEqual(t, "the leader's held offset", f.replica.Log().HeldFrom(storage.Index), 0)
		f.broker.Elect("delayed", kafka.NoNode)
		must.OK(t, f.step())
		wantEqual(t, "the follower's held offset", f.replica.Log().HeldFrom(storage.Index), 1)
		f.logged.Want(f.t, "Rebuilding", 0)
	})
}

func TestIndexLimitsTheSizeOfACommit(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		must.OK(t, f.openLocked(f.replica.Log()))
		large, small := batchOf(delayed(nil, make([]byte, commitBytes))), batchOf(delayed(nil, []byte("1")))
		small.SetBaseOffset(1)
		wantEqual(t, "the next offset", must.Get(f.applyLocked(slices.Concat(large, small), nil))(t), 1)
		_, err := f.applyLocked(small[:len(small)-1], nil)
		wantError(t, "a partial first batch", err, io.ErrUnexpectedEOF)
	})
}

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
