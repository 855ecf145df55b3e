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

// runOtherOperations runs every other kind of operation on a partition that has one record, while an append is in
// progress. If one of them waits for that append, the test hangs.
func runOtherOperations(t *testing.T, fx *fixture, r *Replica) {
	t.Helper()
	fx.follow(2, 1)
	fx.follow(3, 1)
	if r.Log().HighWatermark() != 1 {
		t.Fatalf("got high watermark %d, want 1", r.Log().HighWatermark())
	}
	got := fx.fetch(t.Context(), consumerParams(0, 1), []FetchPartition{consume(events, 0)})
	if got[0].Err != nil || got[0].Records.Size == 0 {
		t.Fatalf("consumer: %+v", got[0])
	}
	releaseAll(got)
	for _, timestamp := range []int64{LatestTimestamp, EarliestTimestamp, 0} {
		_, err := fx.m.ListOffset(events, OffsetQuery{
			Timestamp:          timestamp,
			CurrentLeaderEpoch: -1,
			Replica:            kafka.NoNode,
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := fx.m.EpochEnd(events, 5, 5); err != nil {
		t.Fatal(err)
	}
	fx.configure(events.Topic, func(c *config.Topic) { c.MinInSyncReplicas = 2 })
	fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1, 2}})
}

// A batch that is slow to validate must not block other operations on the partition, including other appends and
// metadata changes.
func TestSlowValidationDoesNotBlockOtherOperations(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		fx.append(r, 1, AcksLeader)
		large := fx.startPausedAppend(r, batch(10), AcksLeader)
		runOtherOperations(t, fx, r)
		if a := fx.append(r, 1, AcksLeader); a.FirstOffset != 1 {
			t.Fatalf("appended at offset %d, want 1", a.FirstOffset)
		}
		if _, err := fx.m.ActiveProducers(events); err != nil {
			t.Fatal(err)
		}
		if a, err := large.finish(); err != nil || a.FirstOffset != 2 {
			t.Fatalf("appended at offset %d, want 2: %v", a.FirstOffset, err)
		}
	})
}

// Follower and consumer fetches must not block while a batch is being written to a slow disk, even if a transaction is
// open.
func TestFetchesDoNotBlockDuringSlowDiskWrite(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		o := record.NewOptions(0)
		o.ProducerID = 7
		o.ProducerEpoch = 0
		o.BaseSequence = 0
		o.Transactional = true
		b := record.NewBuilder(o)
		b.Append(1_700_000_000_000, nil, make([]byte, 90))
		if _, err := produce(r, b.Build(), AcksLeader); err != nil {
			t.Fatal(err)
		}
		writing, written := make(chan struct{}), make(chan struct{})
		fx.fs.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Write && strings.HasSuffix(op.Path, ".log") {
				close(writing)
				<-written
			}
		})
		var append sync.WaitGroup
		append.Go(func() { fx.append(r, 1, AcksLeader) })
		<-writing
		runOtherOperations(t, fx, r)
		if r.Log().LastStableOffset() != 0 {
			t.Errorf("got last stable offset %d, want 0 because of the open transaction", r.Log().LastStableOffset())
		}
		fx.fs.SetHook(nil)
		close(written)
		append.Wait()
	})
}

// If the leader epoch changes while a batch is being validated, the batch must be rejected, even if this node is the
// leader again.
func TestAppendIsRejectedIfLeaderChangesDuringValidation(t *testing.T) {
	for name, changes := range map[string][]metadata.PartitionChangeRecord{
		"other leader":  {{Leader: 2}},
		"leads again":   {{Leader: 2}, {Leader: 1}},
		"elected again": {{Leader: 1}},
		"moved away":    {{Leader: 2, Replicas: []kafka.NodeID{2, 3}, Directories: []kafka.UUID{dirA, dirA}}},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, fx *fixture) {
				r := fx.create(1, 2, 3)
				late := fx.startPausedAppend(r, batch(1), AcksLeader)
				for _, change := range changes {
					fx.change(change)
				}
				if _, err := late.finish(); !errors.Is(err, kerr.NotLeaderForPartition) || r.Log().LogEndOffset() != 0 {
					t.Fatalf("%v, %v", err, r.Log())
				}
			})
		})
	}
}

// Waiting requests must fail immediately when the leader's disk fails, even if the failed write was for another
// partition.
func TestDiskFailureFailsAllWaitingRequests(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		other := kafka.TopicPartition{Topic: events.Topic, Partition: 1}
		r := fx.create(1, 2)
		fx.apply(fx.partitionRecord(other, 1))
		result := fx.await(fx.append(r, 1, AcksAll), time.Minute)
		consumer := fx.poll(t.Context(), consumerParams(time.Minute, 1), consume(events, 0))
		fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Write}, Err: errors.New("input/output error")})
		if _, err := produce(fx.replica(other), batch(1), AcksAll); !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatal(err)
		}
		if p := result(); p.expired || !errors.Is(p.err, kerr.KafkaStorageError) {
			t.Errorf("produce: %+v", p)
		}
		if consumer.waiting() || !errors.Is(consumer.results[0].Err, kerr.KafkaStorageError) {
			t.Error("the consumer waits")
		}
	})
}
