package integration

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// inCluster runs a test in virtual time with three brokers and a topic that has a replica on each.
func inCluster(t *testing.T, topic config.Topic, test func(t *testing.T, tc *testCluster)) {
	t.Helper()
	inClusterWith(t, topic, false, test)
}

func inClusterWith(t *testing.T, topic config.Topic, isRackAware bool, test func(t *testing.T, tc *testCluster)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, topic)
		tc.isRackAware = isRackAware
		tc.startAll(3)
		tc.create()
		tc.await("a leader", func() bool { return tc.leader() != nil })
		test(t, tc)
	})
}

func (tc *testCluster) leader() *broker {
	for _, b := range tc.live() {
		if m := b.manager(); m != nil {
			if r, err := m.Replica(events); err == nil {
				if _, _, leads := r.Leadership(); leads {
					return b
				}
			}
		}
	}
	return nil
}

// produce sequentially appends batches of three records with acks=all.
func (tc *testCluster) produce(batches int) {
	tc.t.Helper()
	for range batches {
		b := record.NewBuilder(record.NewOptions(0))
		for range 3 {
			b.Append(time.Now().UnixMilli(), nil, make([]byte, 100))
		}
		m := tc.leader().manager()
		r, err := m.Replica(events)
		if err != nil {
			tc.t.Fatal(err)
		}
		var appends replica.Appends
		a, err := appends.Append(r, b.Build(), replica.AcksAll, producerstate.Append{Origin: record.Client})
		appends.Done()
		if err != nil {
			tc.t.Fatal(err)
		}
		expired := make(chan bool, 1)
		m.Await([]replica.Appended{a}, time.Minute, func(e bool) { expired <- e })
		if <-expired {
			tc.fatalf("offset %d is not acknowledged", a.LastOffset)
		}
	}
}

func (tc *testCluster) deleteBelow(offset kafka.Offset) {
	tc.t.Helper()
	deletions := []replica.Deletion{{TopicPartition: events, Offset: offset}}
	tc.leader().manager().DeleteRecords(tc.t.Context(), time.Minute, deletions)
	if deletions[0].Err != nil || deletions[0].LowWatermark != offset {
		tc.fatalf("%+v", deletions[0])
	}
}

// Followers learn of a new log start offset immediately, even if there are no records to fetch. They learn of a new
// high watermark immediately if they may serve consumers, and otherwise when their fetch expires.
func TestFollowersLearnHighWatermarkAndLogStartWithoutRecords(t *testing.T) {
	for _, isRackAware := range []bool{true, false} {
		inClusterWith(t, topicConfig(), isRackAware, func(t *testing.T, tc *testCluster) {
			tc.produce(5)
			synctest.Wait()
			if tc.converged() != isRackAware {
				tc.fatalf("with isRackAware %t, the followers know the high watermark: %t", isRackAware, !isRackAware)
			}
			time.Sleep(510 * time.Millisecond) // The clock is virtual, and the followers wait for 500 ms.
			if !tc.converged() {
				tc.fatalf("a follower does not know the high watermark")
			}
			began := time.Now()
			tc.deleteBelow(7)
			if took := time.Since(began); took > 10*time.Millisecond {
				t.Errorf("it took %v", took)
			}
			for _, b := range tc.live() {
				if r, _ := b.manager().Replica(events); r.Log().LogStartOffset() != 7 {
					t.Errorf("broker %d: %v", b.id, r.Log())
				}
			}
		})
	}
}

// The next leader could not advance the high watermark, because its ISR would be too small.
func TestFollowersLearnHighWatermarkImmediatelyIfTheISRIsMinimal(t *testing.T) {
	topic := topicConfig()
	topic.MinInSyncReplicas = 3
	inCluster(t, topic, func(t *testing.T, tc *testCluster) {
		tc.produce(5)
		synctest.Wait()
		if !tc.converged() {
			tc.fatalf("a follower does not know the high watermark")
		}
	})
}

// If the leader has deleted the records that a returning follower needs next, the follower must empty its log and
// continue at the leader's log start offset. In this test, that offset lies in the middle of a batch.
func TestFollowerResetsItsLogToLeaderLogStartOffset(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
		tc.produce(3)
		crashed := tc.live()[2]
		disk := tc.crash(memfs.CrashOptions{KeepPercent: 100}, crashed)[crashed.id]
		tc.await("the ISR to shrink", func() bool { return len(tc.controller.partition().ISR) == 2 })
		tc.produce(10)
		tc.deleteBelow(22)
		tc.start(crashed.id, disk)
		tc.await("the follower", tc.inSync)
		tc.produce(1)
		tc.await("the replicas to converge", tc.converged)
		tc.equalRecords()
		r, _ := tc.live()[2].manager().Replica(events)
		if r.Log().LogStartOffset() != 22 || r.Log().LogEndOffset() != 42 {
			t.Errorf("%v", r.Log())
		}
	})
}

// A former leader that rejoins must truncate the records that were never replicated.
func TestOldLeaderTruncatesUncommittedRecords(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
		tc.produce(3)
		old := tc.leader()
		for _, b := range tc.live() {
			if b != old {
				tc.net.Cut(old.host, b.host)
			}
		}
		tc.mu.Lock()
		old.isolated = true
		tc.mu.Unlock()
		r, err := old.manager().Replica(events)
		if err != nil {
			t.Fatal(err)
		}
		var appends replica.Appends
		for range 5 {
			b := record.NewBuilder(record.NewOptions(0))
			b.Append(time.Now().UnixMilli(), nil, []byte("never committed"))
			_, err := appends.Append(r, b.Build(), replica.AcksLeader, producerstate.Append{Origin: record.Client})
			if err != nil {
				t.Fatal(err)
			}
		}
		appends.Done()
		tc.await("the others to have another leader", func() bool {
			return !slices.ContainsFunc(tc.live(), func(b *broker) bool {
				r, err := b.manager().Replica(events)
				if err != nil {
					return true
				}
				leader, _, _ := r.Leadership()
				return b != old && leader == old.id
			})
		})
		tc.mu.Lock()
		old.isolated = false
		tc.mu.Unlock()
		for _, b := range tc.live() {
			if b != old {
				tc.net.Reconnect(old.host, b.host)
			}
		}
		tc.await("the old leader to follow", func() bool {
			return tc.leader() != nil && tc.leader() != old && tc.inSync()
		})
		tc.produce(2)
		tc.await("the replicas to converge", tc.converged)
		tc.equalRecords()
		if end := r.Log().LogEndOffset(); end != 15 {
			t.Errorf("the log ends at %d", end)
		}
	})
}
