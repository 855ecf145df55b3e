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
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		result := fx.await(fx.append(r, 3, AcksAll), time.Minute)
		fx.follow(2, 0)
		fx.follow(3, 0)
		fx.follow(2, 3)
		if p := result(); p.completed || r.Log().HighWatermark() != 0 {
			t.Fatalf("got %+v at high watermark %d, want no response before replica 3 has the records",
				p, r.Log().HighWatermark())
		}
		fx.follow(3, 3)
		if p := result(); !p.acknowledged || p.err != nil || p.expired || r.Log().HighWatermark() != 3 {
			t.Fatalf("%+v at high watermark %d", p, r.Log().HighWatermark())
		}
		if p := fx.await(fx.append(r, 1, AcksLeader), time.Minute)(); !p.acknowledged {
			t.Fatalf("acks=1: %+v", p)
		}
	})
}

func TestProduceWithAcksAllTimesOutIfFollowersDoNotFetch(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		result := fx.await(fx.append(fx.create(1, 2, 3), 1, AcksAll), 5*time.Second)
		time.Sleep(4 * time.Second)
		if p := result(); p.completed {
			t.Fatalf("%+v before the timeout", p)
		}
		time.Sleep(2 * time.Second)
		if p := result(); !p.expired || p.acknowledged || p.err != nil {
			t.Fatalf("%+v after the timeout", p)
		}
	})
}

func TestProduceWithAcksAllRequiresMinInSyncReplicas(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 2 })
		fx.controller.partitionErr = kerr.IneligibleReplica.Code
		r := fx.create(1, 2, 3)
		result := fx.await(fx.append(r, 1, AcksAll), time.Minute)
		a := fx.append(r, 1, AcksAll)
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		fx.follow(2, 2)
		fx.follow(3, 2)
		if p := result(); p.completed || r.Log().HighWatermark() != 0 {
			t.Fatalf("%+v: committed with too few in-sync replicas", p)
		}
		if _, err := produce(r, batch(1), AcksAll); !errors.Is(err, kerr.NotEnoughReplicas) {
			t.Fatalf("acks=all: %v", err)
		}
		if _, err := produce(r, batch(1), AcksLeader); err != nil {
			t.Fatalf("acks=1: %v", err)
		}
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1, 2}})
		fx.follow(2, 3)
		if p := result(); !p.acknowledged || p.err != nil {
			t.Fatalf("%+v", p)
		}
		fx.follow(3, 3)
		synctest.Wait()
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		if ok, err := a.Acknowledged(); !ok || !errors.Is(err, kerr.NotEnoughReplicasAfterAppend) {
			t.Fatalf("%v, %v", ok, err)
		}
		// Lowering min.insync.replicas lets the high watermark advance again.
		fx.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 1 })
		if r.Log().HighWatermark() != 3 {
			t.Fatalf("high watermark %d", r.Log().HighWatermark())
		}
	})
}

// A waiting produce must fail with NOT_LEADER_OR_FOLLOWER, regardless of how the leadership ends.
func TestProduceFailsWhenLeadershipIsLost(t *testing.T) {
	for name, loseLeadership := range map[string]func(fx *fixture){
		"other leader": func(fx *fixture) { fx.change(metadata.PartitionChangeRecord{Leader: 2}) },
		"no leader":    func(fx *fixture) { fx.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode}) },
		"moved away": func(fx *fixture) {
			fx.change(metadata.PartitionChangeRecord{
				Leader:      2,
				Replicas:    []kafka.NodeID{2, 3},
				Directories: []kafka.UUID{dirA, dirA},
			})
		},
		"deleted": func(fx *fixture) { fx.apply(&metadata.RemoveTopicRecord{TopicID: fx.ids[events.Topic]}) },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, fx *fixture) {
				result := fx.await(fx.append(fx.create(1, 2, 3), 1, AcksAll), time.Minute)
				loseLeadership(fx)
				if p := result(); p.expired || !errors.Is(p.err, kerr.NotLeaderForPartition) {
					t.Fatalf("%+v", p)
				}
			})
		})
	}
}

// A batch of a deleted partition must not be acknowledged, even if this node was the only replica.
func TestProduceFailsWhenOnlyReplicaIsDeleted(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := fx.create(1)
		release := fx.holdSyncs()
		defer release()
		result := fx.await(fx.append(r, 1, AcksAll), time.Minute)
		fx.apply(&metadata.RemoveTopicRecord{TopicID: fx.ids[events.Topic]})
		if p := result(); p.expired || !errors.Is(p.err, kerr.NotLeaderForPartition) {
			t.Fatalf("%+v", p)
		}
	})
}

// holdSyncs blocks every file sync until release is called.
func (fx *fixture) holdSyncs() (release func()) {
	held := make(chan struct{})
	fx.fs.SetHook(func(op faultfs.Op) {
		if op.Kind == faultfs.Sync {
			<-held
		}
	})
	return sync.OnceFunc(func() { close(held) })
}

func TestFlushMessagesDelaysCommitUntilSync(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := fx.create(1)
		release := fx.holdSyncs()
		defer release()
		all := fx.await(fx.append(r, 2, AcksAll), time.Minute)
		leader := fx.await(fx.append(r, 1, AcksLeader), time.Minute)
		if all().completed || leader().completed || r.Log().HighWatermark() != 0 {
			t.Fatalf("%+v %+v at high watermark %d", all(), leader(), r.Log().HighWatermark())
		}
		release()
		if !all().acknowledged || !leader().acknowledged || r.Log().HighWatermark() != 3 {
			t.Fatalf("%+v %+v at high watermark %d", all(), leader(), r.Log().HighWatermark())
		}
	})
}

// The only replica of a partition loses the leadership, as during a shutdown, while appended batches wait for a sync.
// No other leader can overwrite these batches. They must therefore be acknowledged, so that the producer does not
// resend them.
func TestSingleReplicaAcknowledgesPendingBatchesAfterLosingLeadership(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := fx.create(1)
		release := fx.holdSyncs()
		defer release()
		all := fx.await(fx.append(r, 2, AcksAll), time.Minute)
		leader := fx.await(fx.append(r, 1, AcksLeader), time.Minute)
		fx.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode})
		if _, err := produce(r, batch(1), AcksAll); !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Fatalf("append without leadership: %v", err)
		}
		if all().completed || leader().completed {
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

// If the only replica loses the leadership and its sync then fails, the waiting batches must fail with a storage error.
func TestOnlyReplicaDoesNotAcknowledgeAfterFailedSync(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := fx.create(1)
		fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Err: fs.ErrInvalid})
		release := fx.holdSyncs()
		defer release()
		all := fx.await(fx.append(r, 2, AcksAll), time.Minute)
		leader := fx.await(fx.append(r, 1, AcksLeader), time.Minute)
		fx.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode})
		release()
		for _, p := range []produced{all(), leader()} {
			if p.expired || !errors.Is(p.err, kerr.KafkaStorageError) {
				t.Fatalf("%+v", p)
			}
		}
	})
}

// With acks=1, the leader acknowledges after its own sync without waiting for followers. Followers receive the records
// before that sync.
func TestAcksLeaderWaitsForSyncButNotForFollowers(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := fx.create(1, 2)
		params := followerParams(2)
		params.MaxWait = time.Hour
		follower := fx.poll(t.Context(), params, FetchPartition{
			TopicPartition:     events,
			CurrentLeaderEpoch: 5,
			LastFetchedEpoch:   -1,
		})
		release := fx.holdSyncs()
		defer release()
		leader := fx.await(fx.append(r, 1, AcksLeader), time.Minute)
		all := fx.await(fx.append(r, 1, AcksAll), time.Minute)
		if follower.waiting() || follower.took != 0 {
			t.Fatal("the follower's fetch was not woken by a new record")
		}
		if leader().completed {
			t.Fatal("acknowledged before it is on disk")
		}
		release()
		if p := leader(); !p.acknowledged {
			t.Fatalf("acks=1 waits for more than the disk: %+v", p)
		}
		if all().completed {
			t.Fatal("acknowledged before the follower has it")
		}
		fx.follow(2, 2)
		if p := all(); !p.acknowledged || p.err != nil {
			t.Fatalf("%+v", p)
		}
	})
}

func TestBatchIsNotAcknowledgedIfItsSyncFails(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := fx.create(1)
		fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Err: fs.ErrInvalid})
		release := fx.holdSyncs() // Delay the sync until both batches are appended.
		defer release()
		all := fx.await(fx.append(r, 1, AcksAll), time.Minute)
		leader := fx.await(fx.append(r, 1, AcksLeader), time.Minute)
		release()
		for _, p := range []produced{all(), leader()} {
			if p.expired || !errors.Is(p.err, kerr.KafkaStorageError) {
				t.Fatalf("%+v", p)
			}
		}
		if _, err := produce(r, batch(1), AcksAll); !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatal(err)
		}
		r.advanceHighWatermark()
		if r.Log().HighWatermark() != 0 {
			t.Fatalf("high watermark %d passed records that were never synced", r.Log().HighWatermark())
		}
	})
}

// A leader becomes a follower, truncates its log, and is then elected again. It must still acknowledge new batches.
func TestProduceSucceedsAfterTruncationAndReelection(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := fx.create(1, 2)
		release := fx.holdSyncs()
		defer release()
		first := fx.await(fx.append(r, 2, AcksLeader), time.Minute)
		second := fx.await(fx.append(r, 2, AcksLeader), time.Minute)
		fx.change(metadata.PartitionChangeRecord{Leader: 2})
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
		fx.change(metadata.PartitionChangeRecord{Leader: 1, ISR: []kafka.NodeID{1}})
		again := fx.await(fx.append(r, 1, AcksAll), time.Minute)
		if p := again(); !p.acknowledged || p.err != nil || r.Log().HighWatermark() != 1 {
			t.Fatalf("%+v at high watermark %d", p, r.Log().HighWatermark())
		}
	})
}

// An idempotent producer's retry of a batch is acknowledged even if a new leader epoch has started or the original
// records have been deleted.
func TestDuplicateBatchIsAcknowledged(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		send := func() func() produced {
			o := record.NewOptions(0)
			o.ProducerID = 7
			o.ProducerEpoch = 0
			o.BaseSequence = 0
			b := record.NewBuilder(o)
			b.Append(1_700_000_000_000, nil, make([]byte, 90))
			a, err := produce(r, b.Build(), AcksAll)
			if err != nil || a.LastOffset != 0 {
				t.Fatalf("%+v, %v", a, err)
			}
			return fx.await(a, time.Minute)
		}
		first := send()
		fx.change(metadata.PartitionChangeRecord{Leader: 1})
		again := send()
		fx.change(metadata.PartitionChangeRecord{Leader: 1})
		fx.fetchAs(2, FetchPartition{TopicPartition: events, Offset: 1, CurrentLeaderEpoch: 7, LastFetchedEpoch: -1})
		deletion := []Deletion{{TopicPartition: events, Offset: 1}}
		fx.m.DeleteRecords(t.Context(), 0, deletion)
		if r.Log().LogStartOffset() != 1 {
			t.Fatal(deletion[0].Err)
		}
		for name, result := range map[string]func() produced{"first": first, "again": again, "deleted": send()} {
			if p := result(); !p.acknowledged || p.err != nil {
				t.Errorf("%s: %+v", name, p)
			}
		}
	})
}

func TestCoordinatorWithStaleEpochCannotAppend(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		log := CoordinatorLog{fx.m}
		if _, err := log.Append(events, 5, batch(1)); err != nil {
			t.Fatal(err)
		}
		fx.change(metadata.PartitionChangeRecord{Leader: 2})
		fx.change(metadata.PartitionChangeRecord{Leader: 1})
		_, err := r.append(batch(1), 5, AcksAll, producerstate.Append{Origin: record.Coordinator}, nil)
		if !errors.Is(err, kerr.NotLeaderForPartition) {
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
