package replica

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// others are all that may be done to a partition with one record while somebody else's
// batch is on its way. None may wait for it: a test in which one does never ends.
func others(t *testing.T, w *world, r *Replica) {
	t.Helper()
	w.follow(2, 1)
	w.follow(3, 1)
	if r.Log().HighWatermark() != 1 {
		t.Fatalf("high watermark %d, and every replica has the record", r.Log().HighWatermark())
	}
	got := w.fetch(t.Context(), consumerParams(0, 1), []Wanted{consume(events, 0)})
	if got[0].Err != nil || got[0].Records.Size == 0 {
		t.Fatalf("consumer: %+v", got[0])
	}
	releaseAll(got)
	for _, timestamp := range []int64{LatestTimestamp, EarliestTimestamp, 0} {
		if _, err := w.m.ListOffset(events, OffsetQuery{Timestamp: timestamp, CurrentLeaderEpoch: -1, Replica: kafka.NoNode}); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := w.m.EpochEnd(events, 5, 5); err != nil {
		t.Fatal(err)
	}
	w.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 2 })
	w.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1, 2}})
}

// A batch that takes long to decompress keeps nobody waiting, whatever else is asked of
// the partition: other batches overtake it, and the leader may change.
func TestNobodyWaitsForAValidation(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		r := w.create(1, 2, 3)
		w.append(r, 1, AcksLeader)
		large := w.begin(r, batch(10), AcksLeader)
		others(t, w, r)
		if a := w.append(r, 1, AcksLeader); a.FirstOffset != 1 {
			t.Fatalf("appended at offset %d, want 1", a.FirstOffset)
		}
		if _, err := w.m.ActiveProducers(events); err != nil {
			t.Fatal(err)
		}
		if a, err := large.finish(); err != nil || a.FirstOffset != 2 {
			t.Fatalf("appended at offset %d, want 2: %v", a.FirstOffset, err)
		}
	})
}

// While a batch is written to a disk that takes its time, followers go on, and so does who
// reads. A transaction is open, which must not make a difference.
func TestFollowersAndReadersDoNotWaitForTheDisk(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		r := w.create(1, 2, 3)
		o := record.NewOptions(0)
		o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = 7, 0, 0, true
		b := record.NewBuilder(o)
		b.Append(1_700_000_000_000, nil, make([]byte, 90))
		if _, err := produce(r, b.Build(), AcksLeader); err != nil {
			t.Fatal(err)
		}
		writing, written := make(chan struct{}), make(chan struct{})
		w.fs.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Write && strings.HasSuffix(op.Path, ".log") {
				close(writing)
				<-written
			}
		})
		var append sync.WaitGroup
		append.Go(func() { w.append(r, 1, AcksLeader) })
		<-writing
		others(t, w, r)
		if r.Log().LastStableOffset() != 0 {
			t.Errorf("last stable offset %d, and a transaction is open from 0", r.Log().LastStableOffset())
		}
		w.fs.SetHook(nil)
		close(written)
		append.Wait()
	})
}

// The leader changes while a batch is validated: it is not appended in the name of the old
// one, not even when this node leads again by then.
func TestABatchComesTooLateForItsLeader(t *testing.T) {
	for name, changes := range map[string][]metadata.PartitionChangeRecord{
		"other leader":  {{Leader: 2}},
		"leads again":   {{Leader: 2}, {Leader: 1}},
		"elected again": {{Leader: 1}},
		"moved away":    {{Leader: 2, Replicas: []kafka.NodeID{2, 3}, Directories: []kafka.UUID{dirA, dirA}}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				r := w.create(1, 2, 3)
				late := w.begin(r, batch(1), AcksLeader)
				for _, change := range changes {
					w.change(change)
				}
				if _, err := late.finish(); !errors.Is(err, kerr.NotLeaderForPartition) || r.Log().LogEndOffset() != 0 {
					t.Fatalf("%v, %v", err, r.Log())
				}
			})
		})
	}
}

// Who waits for followers hears at once that the disk of the leader has failed, also if it
// failed for another partition.
func TestAFailedDiskAnswersAllWhoWait(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		other := kafka.TopicPartition{Topic: events.Topic, Partition: 1}
		r := w.create(1, 2)
		w.apply(w.partitionRecord(other, 1))
		answer := w.await(w.append(r, 1, AcksAll), time.Minute)
		consumer := w.poll(t.Context(), consumerParams(time.Minute, 1), consume(events, 0))
		w.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Write}, Err: errors.New("input/output error")})
		if _, err := produce(w.replica(other), batch(1), AcksAll); !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatal(err)
		}
		if p := answer(); p.expired || !errors.Is(p.err, kerr.KafkaStorageError) {
			t.Errorf("produce: %+v", p)
		}
		if consumer.waiting() || !errors.Is(consumer.results[0].Err, kerr.KafkaStorageError) {
			t.Error("the consumer waits")
		}
	})
}
