package replica

import (
	"errors"
	"io/fs"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestProduceWaitsForAllInSyncReplicas(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		r := w.create(1, 2, 3)
		answer := w.await(w.append(r, 3, AcksAll), time.Minute)
		w.follow(2, 0)
		w.follow(3, 0)
		w.follow(2, 3)
		if p := answer(); p.answered || r.Log().HighWatermark() != 0 {
			t.Fatalf("%+v at high watermark %d, while replica 3 has nothing", p, r.Log().HighWatermark())
		}
		w.follow(3, 3)
		if p := answer(); !p.acknowledged || p.err != nil || p.expired || r.Log().HighWatermark() != 3 {
			t.Fatalf("%+v at high watermark %d", p, r.Log().HighWatermark())
		}
		if p := w.await(w.append(r, 1, AcksLeader), time.Minute)(); !p.acknowledged {
			t.Fatalf("acks=1: %+v", p)
		}
	})
}

func TestProduceTimesOut(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		answer := w.await(w.append(w.create(1, 2, 3), 1, AcksAll), 5*time.Second)
		time.Sleep(4 * time.Second)
		if p := answer(); p.answered {
			t.Fatalf("%+v before the timeout", p)
		}
		time.Sleep(2 * time.Second)
		if p := answer(); !p.expired || p.acknowledged || p.err != nil {
			t.Fatalf("%+v after the timeout", p)
		}
	})
}

func TestProduceNeedsEnoughReplicas(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 2 })
		w.controller.refusal = kerr.IneligibleReplica.Code
		r := w.create(1, 2, 3)
		answer := w.await(w.append(r, 1, AcksAll), time.Minute)
		a := w.append(r, 1, AcksAll)
		w.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		w.follow(2, 2)
		w.follow(3, 2)
		if p := answer(); p.answered || r.Log().HighWatermark() != 0 {
			t.Fatalf("%+v: committed with too few in-sync replicas", p)
		}
		if _, err := produce(r, batch(1), AcksAll); !errors.Is(err, kerr.NotEnoughReplicas) {
			t.Fatalf("acks=all: %v", err)
		}
		if _, err := produce(r, batch(1), AcksLeader); err != nil {
			t.Fatalf("acks=1: %v", err)
		}
		w.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1, 2}})
		w.follow(2, 3)
		if p := answer(); !p.acknowledged || p.err != nil {
			t.Fatalf("%+v", p)
		}
		w.follow(3, 3)
		synctest.Wait()
		w.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		if ok, err := a.Acknowledged(); !ok || !errors.Is(err, kerr.NotEnoughReplicasAfterAppend) {
			t.Fatalf("%v, %v", ok, err)
		}
		// An administrator who asks for less lets everything go on.
		w.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 1 })
		if r.Log().HighWatermark() != 3 {
			t.Fatalf("high watermark %d", r.Log().HighWatermark())
		}
	})
}

// TestProduceIsAnsweredWhenTheLeaderGoes covers all that can end a leadership.
func TestProduceIsAnsweredWhenTheLeaderGoes(t *testing.T) {
	for name, gone := range map[string]func(w *world){
		"other leader": func(w *world) { w.change(metadata.PartitionChangeRecord{Leader: 2}) },
		"no leader":    func(w *world) { w.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode}) },
		"moved away": func(w *world) {
			w.change(metadata.PartitionChangeRecord{Leader: 2, Replicas: []kafka.NodeID{2, 3}, Directories: []kafka.UUID{dirA, dirA}})
		},
		"deleted": func(w *world) { w.apply(&metadata.RemoveTopicRecord{TopicID: w.ids[events.Topic]}) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				answer := w.await(w.append(w.create(1, 2, 3), 1, AcksAll), time.Minute)
				gone(w)
				if p := answer(); p.expired || !errors.Is(p.err, kerr.NotLeaderForPartition) {
					t.Fatalf("%+v", p)
				}
			})
		})
	}
}

// A batch of a partition that is deleted is gone, also where it was the only one.
func TestSoleReplicaThatIsDeletedAcknowledgesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := w.create(1)
		release := w.holdSyncs()
		defer release()
		answer := w.await(w.append(r, 1, AcksAll), time.Minute)
		w.apply(&metadata.RemoveTopicRecord{TopicID: w.ids[events.Topic]})
		if p := answer(); p.expired || !errors.Is(p.err, kerr.NotLeaderForPartition) {
			t.Fatalf("%+v", p)
		}
	})
}

// holdSyncs has every sync of a segment wait until release is called.
func (w *world) holdSyncs() (release func()) {
	held := make(chan struct{})
	w.fs.SetHook(func(op faultfs.Op) {
		if op.Kind == faultfs.Sync {
			<-held
		}
	})
	return sync.OnceFunc(func() { close(held) })
}

func TestNothingIsCommittedBeforeItIsOnDisk(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := w.create(1)
		release := w.holdSyncs()
		defer release()
		all, leader := w.await(w.append(r, 2, AcksAll), time.Minute), w.await(w.append(r, 1, AcksLeader), time.Minute)
		if all().answered || leader().answered || r.Log().HighWatermark() != 0 {
			t.Fatalf("%+v %+v at high watermark %d", all(), leader(), r.Log().HighWatermark())
		}
		release()
		if !all().acknowledged || !leader().acknowledged || r.Log().HighWatermark() != 3 {
			t.Fatalf("%+v %+v at high watermark %d", all(), leader(), r.Log().HighWatermark())
		}
	})
}

// TestSoleReplicaAnswersWhatItAppended has the leader of a partition with one
// replica stop leading, as at the stop of its node, while appended batches wait for
// the disk. Nobody else can have them: they are acknowledged, not sent again.
func TestSoleReplicaAnswersWhatItAppended(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := w.create(1)
		release := w.holdSyncs()
		defer release()
		all, leader := w.await(w.append(r, 2, AcksAll), time.Minute), w.await(w.append(r, 1, AcksLeader), time.Minute)
		w.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode})
		if _, err := produce(r, batch(1), AcksAll); !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Fatalf("append without leadership: %v", err)
		}
		if all().answered || leader().answered {
			t.Fatalf("%+v %+v before the sync", all(), leader())
		}
		release()
		for _, p := range []produced{all(), leader()} {
			if !p.acknowledged || p.err != nil {
				t.Fatalf("%+v", p)
			}
		}
	})
}

// TestSoleReplicaWhoseDiskFailsAcknowledgesNothing is the same with a sync that fails.
func TestSoleReplicaWhoseDiskFailsAcknowledgesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := w.create(1)
		w.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Err: fs.ErrInvalid})
		release := w.holdSyncs()
		defer release()
		all, leader := w.await(w.append(r, 2, AcksAll), time.Minute), w.await(w.append(r, 1, AcksLeader), time.Minute)
		w.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode})
		release()
		for _, p := range []produced{all(), leader()} {
			if p.expired || !errors.Is(p.err, kerr.KafkaStorageError) {
				t.Fatalf("%+v", p)
			}
		}
	})
}

// TestSyncedLeaderDoesNotWaitForFollowers also sees that followers get records
// that are not on the leader's disk yet.
func TestSyncedLeaderDoesNotWaitForFollowers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := w.create(1, 2)
		params := followerParams(2)
		params.MaxWait = time.Hour
		follower := w.poll(t.Context(), params, Wanted{TopicPartition: events, CurrentLeaderEpoch: 5, LastFetchedEpoch: -1})
		release := w.holdSyncs()
		defer release()
		leader, all := w.await(w.append(r, 1, AcksLeader), time.Minute), w.await(w.append(r, 1, AcksAll), time.Minute)
		if follower.waiting() || follower.took != 0 {
			t.Fatal("the follower is not told of a new record")
		}
		if leader().answered {
			t.Fatal("acknowledged before it is on disk")
		}
		release()
		if p := leader(); !p.acknowledged {
			t.Fatalf("acks=1 waits for more than the disk: %+v", p)
		}
		if all().answered {
			t.Fatal("acknowledged before the follower has it")
		}
		w.follow(2, 2)
		if p := all(); !p.acknowledged || p.err != nil {
			t.Fatalf("%+v", p)
		}
	})
}

func TestFailedSyncIsNeverAcknowledged(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := w.create(1)
		w.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Err: fs.ErrInvalid})
		release := w.holdSyncs() // Until both are appended.
		defer release()
		all, leader := w.await(w.append(r, 1, AcksAll), time.Minute), w.await(w.append(r, 1, AcksLeader), time.Minute)
		release()
		for _, p := range []produced{all(), leader()} {
			if p.expired || !errors.Is(p.err, kerr.KafkaStorageError) {
				t.Fatalf("%+v", p)
			}
		}
		if _, err := produce(r, batch(1), AcksAll); !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatal(err)
		}
		if r.advance(); r.Log().HighWatermark() != 0 {
			t.Fatalf("high watermark %d passed records that were never synced", r.Log().HighWatermark())
		}
	})
}

// TestTruncationConcernsOnlyItsWaiters: a leader that lost its records as a
// follower works when it leads again.
func TestTruncationConcernsOnlyItsWaiters(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := w.create(1, 2)
		release := w.holdSyncs()
		defer release()
		first := w.await(w.append(r, 2, AcksLeader), time.Minute)
		second := w.await(w.append(r, 2, AcksLeader), time.Minute)
		w.change(metadata.PartitionChangeRecord{Leader: 2})
		for _, p := range []produced{first(), second()} {
			if !errors.Is(p.err, kerr.NotLeaderForPartition) {
				t.Fatalf("%+v", p)
			}
		}
		truncated := make(chan error, 1)
		go func() { truncated <- r.Log().TruncateTo(0) }()
		synctest.Wait()
		release()
		if err := <-truncated; err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		w.change(metadata.PartitionChangeRecord{Leader: 1, ISR: []kafka.NodeID{1}})
		again := w.await(w.append(r, 1, AcksAll), time.Minute)
		if p := again(); !p.acknowledged || p.err != nil || r.Log().HighWatermark() != 1 {
			t.Fatalf("%+v at high watermark %d", p, r.Log().HighWatermark())
		}
	})
}

// TestABatchSentAgainIsAcknowledged also where another leader epoch has begun since, or the
// records are deleted.
func TestABatchSentAgainIsAcknowledged(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		r := w.create(1, 2)
		send := func() func() produced {
			o := record.NewOptions(0)
			o.ProducerID, o.ProducerEpoch, o.BaseSequence = 7, 0, 0
			b := record.NewBuilder(o)
			b.Append(1_700_000_000_000, nil, make([]byte, 90))
			a, err := produce(r, b.Build(), AcksAll)
			if err != nil || a.LastOffset != 0 {
				t.Fatalf("%+v, %v", a, err)
			}
			return w.await(a, time.Minute)
		}
		first := send()
		w.change(metadata.PartitionChangeRecord{Leader: 1})
		again := send()
		w.change(metadata.PartitionChangeRecord{Leader: 1})
		w.fetchAs(2, Wanted{TopicPartition: events, Offset: 1, CurrentLeaderEpoch: 7, LastFetchedEpoch: -1})
		deletion := []Deletion{{TopicPartition: events, Offset: 1}}
		w.m.DeleteRecords(t.Context(), 0, deletion)
		if r.Log().LogStartOffset() != 1 {
			t.Fatal(deletion[0].Err)
		}
		for name, answer := range map[string]func() produced{"first": first, "again": again, "deleted": send()} {
			if p := answer(); !p.acknowledged || p.err != nil {
				t.Errorf("%s: %+v", name, p)
			}
		}
	})
}

func TestOlderCoordinatorCannotAppend(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		r := w.create(1, 2)
		log := CoordinatorLog{w.m}
		if _, err := log.Append(events, 5, batch(1)); err != nil {
			t.Fatal(err)
		}
		w.change(metadata.PartitionChangeRecord{Leader: 2})
		w.change(metadata.PartitionChangeRecord{Leader: 1})
		if _, err := r.append(batch(1), 5, AcksAll, producerstate.Append{Origin: record.Coordinator}, nil); !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Fatalf("a coordinator of leader epoch 5 appended in epoch 7: %v", err)
		}
		if err := log.CheckAppend(events, 5); !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Fatal(err)
		}
		if end, err := log.Append(events, 7, batch(2)); err != nil || end != 3 {
			t.Fatalf("end %d, %v", end, err)
		}
	})
}
