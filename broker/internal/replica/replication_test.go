package replica_test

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

// inCluster runs a test in a bubble with three brokers and a topic that each has a replica of.
func inCluster(t *testing.T, topic config.Topic, test func(t *testing.T, all *brokers)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		all := newBrokers(t, topic)
		all.startAll(3)
		all.create()
		all.await("a leader", func() bool { return all.leader() != nil })
		test(t, all)
	})
}

func (all *brokers) leader() *broker {
	for _, b := range all.live() {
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

// produce appends batches of three records with acks=all, one after the other.
func (all *brokers) produce(batches int) {
	all.t.Helper()
	for range batches {
		b := record.NewBuilder(record.NewOptions(0))
		for range 3 {
			b.Append(time.Now().UnixMilli(), nil, make([]byte, 100))
		}
		m := all.leader().manager()
		r, err := m.Replica(events)
		if err != nil {
			all.t.Fatal(err)
		}
		var appends replica.Appends
		a, err := appends.Append(r, b.Build(), replica.AcksAll, producerstate.Append{Origin: record.Client})
		appends.Done()
		if err != nil {
			all.t.Fatal(err)
		}
		expired := make(chan bool, 1)
		m.Await([]replica.Appended{a}, time.Minute, func(e bool) { expired <- e })
		if <-expired {
			all.fatalf("offset %d is not acknowledged", a.LastOffset)
		}
	}
}

func (all *brokers) deleteBelow(offset kafka.Offset) {
	all.t.Helper()
	deletions := []replica.Deletion{{TopicPartition: events, Offset: offset}}
	all.leader().manager().DeleteRecords(all.t.Context(), time.Minute, deletions)
	if deletions[0].Err != nil || deletions[0].LowWatermark != offset {
		all.fatalf("%+v", deletions[0])
	}
}

// Followers hear at once of a new high watermark, and of deleted records, although there is
// nothing for them to fetch.
func TestFollowersAreToldAtOnce(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
		all.produce(1) // All fetch by now.
		began := time.Now()
		all.produce(4)
		synctest.Wait()
		if !all.atRest() {
			all.fatalf("a follower does not know the high watermark")
		}
		all.deleteBelow(7)
		if took := time.Since(began); took > 10*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		for _, b := range all.live() {
			if r, _ := b.manager().Replica(events); r.Log().LogStartOffset() != 7 {
				t.Errorf("broker %d: %v", b.id, r.Log())
			}
		}
	})
}

// A follower that comes back after all that follows its records was deleted begins anew,
// here with a batch of which the first records are deleted.
func TestFollowerBeginsAnewWhereTheLeaderDoes(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
		all.produce(3)
		gone := all.live()[2]
		disk := all.crash(memfs.CrashOptions{KeepPercent: 100}, gone)[gone.id]
		all.await("the ISR to shrink", func() bool { return len(all.controller.partition().ISR) == 2 })
		all.produce(10)
		all.deleteBelow(22)
		all.start(gone.id, disk)
		all.await("the follower", all.inSync)
		all.produce(1)
		all.await("the replicas to be at rest", all.atRest)
		all.equalRecords()
		if r, _ := all.live()[2].manager().Replica(events); r.Log().LogStartOffset() != 22 || r.Log().LogEndOffset() != 42 {
			t.Errorf("%v", r.Log())
		}
	})
}

// A leader that comes back cuts off what it alone has.
func TestOldLeaderTruncatesWhatWasNeverCommitted(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
		all.produce(3)
		old := all.leader()
		for _, b := range all.live() {
			if b != old {
				all.net.Cut(old.host, b.host)
			}
		}
		all.mu.Lock()
		old.isolated = true
		all.mu.Unlock()
		r, err := old.manager().Replica(events)
		if err != nil {
			t.Fatal(err)
		}
		var appends replica.Appends
		for range 5 {
			b := record.NewBuilder(record.NewOptions(0))
			b.Append(time.Now().UnixMilli(), nil, []byte("never committed"))
			if _, err := appends.Append(r, b.Build(), replica.AcksLeader, producerstate.Append{Origin: record.Client}); err != nil {
				t.Fatal(err)
			}
		}
		appends.Done()
		all.await("the others to have another leader", func() bool {
			return !slices.ContainsFunc(all.live(), func(b *broker) bool {
				r, err := b.manager().Replica(events)
				if err != nil {
					return true
				}
				leader, _, _ := r.Leadership()
				return b != old && leader == old.id
			})
		})
		all.mu.Lock()
		old.isolated = false
		all.mu.Unlock()
		for _, b := range all.live() {
			if b != old {
				all.net.Heal(old.host, b.host)
			}
		}
		all.await("the old leader to follow", func() bool { return all.leader() != nil && all.leader() != old && all.inSync() })
		all.produce(2)
		all.await("the replicas to be at rest", all.atRest)
		all.equalRecords()
		if end := r.Log().LogEndOffset(); end != 15 {
			t.Errorf("the log ends at %d", end)
		}
	})
}
