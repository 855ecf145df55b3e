package replica

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
)

// slowLogCreation is the virtual time that the creation of the log slow-0 takes. A mutex is held meanwhile, and
// virtual time stops while a goroutine waits for a mutex. No other log may therefore be created after slow-0.
const slowLogCreation = 10 * time.Second

func TestNewPartitionIsReplicatedDuringSlowApply(t *testing.T) {
	// Logs are created one at a time in any order. Repeat until events-0 comes first.
	var ordered atomic.Bool
	for try := 0; try < 100 && !ordered.Load(); try++ {
		withFixture(t, func(t *testing.T, fx *fixture) {
			topic := fx.topicRecord(events.Topic)
			s := &sessionFollower{
				fx: fx, id: 2, cache: fetchsession.NewCache(1), topicID: topic.TopicID, leaderEpoch: 5,
			}
			s.fetch(func() {})
			var created, slowSeen atomic.Bool
			fx.fs.SetHook(func(op faultfs.Op) {
				if strings.Contains(op.Path, "events-0") {
					created.Store(true)
				} else if strings.Contains(op.Path, "slow-0") && !slowSeen.Swap(true) && created.Load() {
					ordered.Store(true)
					time.Sleep(slowLogCreation)
				}
			})
			var applying sync.WaitGroup
			defer applying.Wait()
			took := s.fetch(func() {
				applying.Go(func() {
					fx.apply(topic, fx.partitionRecord(events, self, 2),
						fx.topicRecord("slow"), fx.partitionRecord(kafka.TopicPartition{Topic: "slow"}, self))
				})
				synctest.Wait()
				fx.append(fx.replica(events), 1, AcksAll)
			})
			if s.err != nil || took > time.Second {
				t.Errorf("the follower got a response after %v, with the error %v", took, s.err)
			}
		})
	}
	if !ordered.Load() {
		t.Fatal("setup: events-0 was never created first")
	}
}

func TestNewLeaderRespondsDuringSlowApply(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.create(3, self, 2)
		id := fx.ids[events.Topic]
		s := &sessionFollower{fx: fx, id: 2, cache: fetchsession.NewCache(1), topicID: id, leaderEpoch: 6}
		s.fetch(func() {})
		var slowSeen atomic.Bool
		fx.fs.SetHook(func(op faultfs.Op) {
			if strings.Contains(op.Path, "slow-0") && !slowSeen.Swap(true) {
				time.Sleep(slowLogCreation)
			}
		})
		var applying sync.WaitGroup
		defer applying.Wait()
		took := s.fetch(func() {
			applying.Go(func() {
				fx.apply(fx.topicRecord("slow"), fx.partitionRecord(kafka.TopicPartition{Topic: "slow"}, self),
					&metadata.PartitionChangeRecord{
						TopicID: id, Leader: self, LeaderRecoveryState: metadata.RecoveryUnchanged,
					})
			})
		})
		if s.err != nil || took > time.Second {
			t.Errorf("the new leader responded after %v, with the error %v", took, s.err)
		}
	})
}

func TestApplyWakesAnEarlySessionOnce(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		const early = 1000
		cache, id := fetchsession.NewCache(1), kafka.NewUUID()
		request := fetchsession.Request{FromReplica: true}
		var results []fetchsession.Result
		for i := range int32(early) {
			key := fetchsession.Key{TopicID: id, Partition: i}
			request.Partitions = append(request.Partitions, fetchsession.Partition{Key: key})
			results = append(results, fetchsession.Result{Failed: true})
		}
		var full, session fetchsession.Fetch
		if err := cache.Begin(&full, request, time.Now()); err != nil {
			t.Fatal(err)
		}
		sessionID, _, _ := full.Finish(results, time.Now())
		request = fetchsession.Request{SessionID: sessionID, Epoch: 1, FromReplica: true}
		if err := cache.Begin(&session, request, time.Now()); err != nil {
			t.Fatal(err)
		}
		var refreshes atomic.Int64
		done := make(chan struct{})
		f := &Fetch{FetchParams: followerParams(2), Session: &session, Done: func() { close(done) }}
		f.MaxWait = testMaxWait
		f.RefreshPartitions = func() bool {
			refreshes.Add(1)
			ok := session.Refresh()
			f.Partitions = nil
			for _, p := range session.Partitions() {
				f.Partitions = append(f.Partitions,
					FetchPartition{TopicID: id, LastSent: p.LastSent, Err: kerr.UnknownTopicID})
			}
			return ok
		}
		f.RefreshPartitions()
		if fx.m.Fetch(f) {
			t.Fatal("setup: the fetch did not wait")
		}
		fx.m.AwaitFetch(f)
		refreshes.Store(0)
		fx.create(self)
		if n := refreshes.Load(); n == 0 || n > 10 {
			t.Errorf("an unrelated change rebuilt the fetch's partition list %d times", n)
		}
		<-done
	})
}
