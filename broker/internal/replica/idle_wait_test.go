package replica

import (
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const testMaxWait, testIdleWait = 500 * time.Millisecond, 20 * time.Second

// sessionFollower is a follower of the partition events that fetches in a session, always from the same offset.
type sessionFollower struct {
	fx               *fixture
	id               kafka.NodeID
	offset           kafka.Offset
	cache            *fetchsession.Cache
	sessionID, epoch int32
	// topicID and leaderEpoch are the follower's metadata. err is the partition's error in the last response.
	topicID     kafka.UUID
	leaderEpoch kafka.LeaderEpoch
	err         error
	// reads counts the fetches that have read the partition on arrival.
	reads int
}

// newSessionFollower returns a follower that has created its session.
func (fx *fixture) newSessionFollower(id kafka.NodeID, offset kafka.Offset) *sessionFollower {
	s := &sessionFollower{fx: fx, id: id, offset: offset, cache: fetchsession.NewCache(1), leaderEpoch: 5}
	s.fetch(func() {})
	return s
}

// fetch sends the follower's next request, calls meanwhile, and returns how long the request took.
func (s *sessionFollower) fetch(meanwhile func()) time.Duration {
	request := fetchsession.Request{SessionID: s.sessionID, Epoch: s.epoch, FromReplica: true}
	if s.epoch == fetchsession.InitialEpoch {
		request.Partitions = []fetchsession.Partition{{Key: fetchsession.Key{Topic: events.Topic}}}
	}
	var session fetchsession.Fetch
	if err := s.cache.Begin(&session, request, time.Now()); err != nil {
		s.fx.t.Fatal(err)
	}
	began, done := time.Now(), make(chan struct{})
	f := &Fetch{FetchParams: followerParams(s.id), Done: func() { close(done) }}
	f.MaxWait, f.IdleWait = testMaxWait, testIdleWait
	list := func() {
		f.Partitions = nil
		for _, p := range session.Partitions() {
			f.Partitions = append(f.Partitions, FetchPartition{
				TopicPartition: events, TopicID: s.topicID, MaxBytes: 1 << 20, CurrentLeaderEpoch: s.leaderEpoch,
				LastFetchedEpoch: -1, Offset: s.offset, LastSent: p.LastSent,
			})
		}
	}
	list()
	s.reads += len(f.Partitions)
	if session.IsIncremental() {
		f.Session = &session
		f.RefreshPartitions = func() bool {
			defer list()
			return session.Refresh()
		}
	}
	if !s.fx.m.Fetch(f) {
		s.fx.m.AwaitFetch(f)
		meanwhile()
		<-done
	}
	var results []fetchsession.Result
	s.err = nil
	for _, r := range f.Results {
		s.err = r.Err
		results = append(results,
			fetchsession.Result{Failed: r.Err != nil, HighWatermark: r.HighWatermark, LogStartOffset: r.LogStartOffset})
	}
	f.Release()
	s.sessionID, _, _ = session.Finish(results, time.Now())
	s.epoch++
	return time.Since(began)
}

func TestIdleFetchEndsWithEveryChange(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*fixture, *sessionFollower)
		want   time.Duration
	}{
		"nothing": {func(*fixture, *sessionFollower) {}, testIdleWait},
		"record":  {func(fx *fixture, _ *sessionFollower) { fx.append(fx.replica(events), 1, AcksAll) }, 0},
		"the follower leaves the ISR": {func(fx *fixture, _ *sessionFollower) {
			fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1, 3}, Leader: metadata.LeaderUnchanged})
		}, 0},
		"the session is closed": {func(fx *fixture, s *sessionFollower) {
			closing := fetchsession.Request{SessionID: s.sessionID, Epoch: fetchsession.FinalEpoch}
			if err := s.cache.Begin(new(fetchsession.Fetch), closing, time.Now()); err != nil {
				fx.t.Fatal(err)
			}
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, fx *fixture) {
				fx.create(1, 2, 3)
				fx.follow(3, 0)
				s := fx.newSessionFollower(2, 0)
				if took := s.fetch(func() { test.change(fx, s) }); took != test.want {
					t.Errorf("the fetch took %v, want %v", took, test.want)
				}
			})
		})
	}
}

func TestFetchOfEarlyFollowerWaitsForTheLeadersMetadata(t *testing.T) {
	const lag = 3 * time.Second
	// A change prepares the leader, and returns the records that it has yet to apply, and the follower's leader epoch.
	type change func(fx *fixture, topic *metadata.TopicRecord) ([]metadata.Record, kafka.LeaderEpoch)
	creation := func(fx *fixture, topic *metadata.TopicRecord) ([]metadata.Record, kafka.LeaderEpoch) {
		return []metadata.Record{topic, fx.partitionRecord(events, self, 2)}, 5
	}
	for name, test := range map[string]struct {
		change change
		want   error
	}{
		"new topic": {change: creation},
		"new partition": {
			change: func(fx *fixture, topic *metadata.TopicRecord) ([]metadata.Record, kafka.LeaderEpoch) {
				fx.apply(topic)
				return []metadata.Record{fx.partitionRecord(events, self, 2)}, 5
			},
		},
		"new leader": {change: func(fx *fixture, topic *metadata.TopicRecord) ([]metadata.Record, kafka.LeaderEpoch) {
			fx.apply(topic, fx.partitionRecord(events, 3, self, 2))
			return []metadata.Record{&metadata.PartitionChangeRecord{
				TopicID: topic.TopicID, Leader: self, LeaderRecoveryState: metadata.RecoveryUnchanged,
			}}, 6
		}},
		"the log cannot be created": {
			change: func(fx *fixture, topic *metadata.TopicRecord) ([]metadata.Record, kafka.LeaderEpoch) {
				fx.fs.Inject(faultfs.Fault{Path: "events-0", Err: syscall.EIO})
				return creation(fx, topic)
			},
			want: kerr.KafkaStorageError,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, fx *fixture) {
				topic := fx.topicRecord(events.Topic)
				records, epoch := test.change(fx, topic)
				s := &sessionFollower{
					fx: fx, id: 2, cache: fetchsession.NewCache(1), topicID: topic.TopicID, leaderEpoch: epoch,
				}
				s.fetch(func() {})
				if s.err == nil {
					t.Fatal("a full request must return the partition's error")
				}
				took := s.fetch(func() {
					fx.apply(fx.topicRecord("other"), fx.partitionRecord(kafka.TopicPartition{Topic: "other"}, self))
					time.Sleep(lag)
					fx.apply(records...)
				})
				if took != lag || !errors.Is(s.err, test.want) {
					t.Errorf("the fetch returned %v after %v, want %v after %v", s.err, took, test.want, lag)
				}
			})
		})
	}
}

// startSlowApply begins to apply a metadata change that shrinks the ISR of events and creates another log. The creation
// blocks until finish is called.
func (fx *fixture) startSlowApply() (finish func()) {
	blocked := make(chan struct{})
	fx.fs.SetHook(func(op faultfs.Op) {
		if strings.Contains(op.Path, "slow-0") {
			<-blocked
		}
	})
	var applying sync.WaitGroup
	applying.Go(func() {
		fx.apply(fx.topicRecord("slow"), fx.partitionRecord(kafka.TopicPartition{Topic: "slow"}, self),
			&metadata.PartitionChangeRecord{
				TopicID: fx.ids[events.Topic], ISR: []kafka.NodeID{1, 2},
				Leader: metadata.LeaderUnchanged, LeaderRecoveryState: metadata.RecoveryUnchanged,
			})
	})
	synctest.Wait()
	return func() {
		close(blocked)
		applying.Wait()
	}
}

func TestSlowMetadataChangeDoesNotDelayFetches(t *testing.T) {
	t.Run("an append ends an idle fetch", func(t *testing.T) {
		withFixture(t, func(t *testing.T, fx *fixture) {
			r := fx.create(1, 2, 3)
			var finish func()
			took := fx.newSessionFollower(2, 0).fetch(func() {
				finish = fx.startSlowApply()
				fx.append(r, 1, AcksAll)
			})
			finish()
			if took != 0 {
				t.Errorf("the fetch took %v", took)
			}
		})
	})
	t.Run("the next fetch reads the changed partition", func(t *testing.T) {
		withFixture(t, func(t *testing.T, fx *fixture) {
			fx.create(1, 2, 3)
			s := fx.newSessionFollower(2, 0)
			s.fetch(func() {})
			defer fx.startSlowApply()()
			reads := s.reads
			s.fetch(func() {})
			if s.reads == reads {
				t.Error("the session has skipped the partition")
			}
		})
	})
}

func TestNewLogStartOffsetEndsIdleFetch(t *testing.T) {
	for name, advance := range map[string]func(*fixture, *Replica){
		"retention": func(fx *fixture, _ *Replica) {
			fx.configure(events.Topic, func(c *config.Topic) { c.RetentionBytes = 0 })
			go func() { must.OK(fx.t, fx.logs.Run(fx.t.Context())) }()
		},
		"tiered storage": func(fx *fixture, r *Replica) {
			must.OK(fx.t, r.ChangeLog(func(l *storage.Log) error { return l.IncrementLogStartOffset(1) }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, fx *fixture) {
				r := fx.create(1, 2)
				fx.append(r, 1, AcksAll)
				s := fx.newSessionFollower(2, 1)
				s.fetch(func() {})
				if took := s.fetch(func() { advance(fx, r) }); took != 0 {
					t.Errorf("the fetch took %v", took)
				}
			})
		})
	}
}

func TestThrottledFollowerIsNotIdleWhileChangeIsPending(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		static, _, err := config.Load(config.Sources{})
		must.OK(t, err)
		overrides := map[string]string{"leader.replication.throttled.replicas": "*"}
		all := config.ResolveTopic(static, nil, nil, overrides).LeaderThrottledReplicas
		fx.configure(events.Topic, func(c *config.Topic) { c.LeaderThrottledReplicas = all })
		r := fx.create(1, 2, 3)
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}})
		fx.append(r, 1, AcksAll)
		fx.controller.partitionErr = kerr.RequestTimedOut.Code // The outcome is unknown, so the change stays pending.
		fx.follow(2, 1)
		fx.m.SetQuotas(config.QuotaSettings{LeaderReplicationThrottledRate: 1})
		fx.m.throttles.leader.record(1 << 20)
		if took := fx.newSessionFollower(3, 0).fetch(func() {}); took != testMaxWait {
			t.Errorf("a fetch of the lagging follower took %v, want %v", took, testMaxWait)
		}
	})
}

// While the controller is slow, the followers that wait to join the ISR must not keep the leader busy. That load made
// the controller slower still when both shared a machine.
func TestFollowerOutsideISRIsIdleOnlyWhileChangeIsPending(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		fx.change(metadata.PartitionChangeRecord{ISR: []kafka.NodeID{1}, Leader: metadata.LeaderUnchanged})
		respond := func(partitionErr int16) {
			fx.controller.mu.Lock()
			defer fx.controller.mu.Unlock()
			fx.controller.partitionErr = partitionErr
		}
		respond(kerr.RequestTimedOut.Code) // The outcome is unknown, so the change stays pending.
		fx.follow(2, 0)
		s := fx.newSessionFollower(3, 0)
		s.fetch(func() {})
		reads := s.reads
		if took := s.fetch(func() {}); took != testIdleWait || s.reads != reads {
			t.Errorf("a fetch took %v and read %d partitions while a change was pending", took, s.reads-reads)
		}
		if took := s.fetch(func() { respond(0) }); took == testIdleWait {
			t.Error("the end of the pending change did not end the fetch")
		}
		s.fetch(func() {})
		synctest.Wait()
		r.mu.RLock()
		defer r.mu.RUnlock()
		if !r.core.InISR(3) {
			t.Error("the follower has not joined the ISR")
		}
	})
}

func TestPeriodicCheckSkipsIdleReplicas(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		isCheckedLater := func() bool {
			time.Sleep(fx.m.options.ReplicaLagTimeMax / 2)
			synctest.Wait()
			return r.scheduled.Load()&(1<<isrCheck) != 0
		}
		fx.follow(2, 0)
		fx.follow(3, 0)
		if isCheckedLater() {
			t.Error("an idle replica is still checked")
		}
		fx.append(r, 1, AcksAll)
		fx.follow(2, 1)
		if !isCheckedLater() {
			t.Error("a replica with a lagging follower is not checked")
		}
	})
}
