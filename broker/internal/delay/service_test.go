package delay

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/delay/steadyclock"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/delaytag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/streams/localstore"
)

func witness(id kafka.NodeID) metadata.Record {
	features := []metadata.FeatureRange{{Name: extension.DelayFeature}}
	return &metadata.RegisterBrokerRecord{BrokerID: id, Features: features}
}

// run starts a Service that takes the leader's steps by itself. It knows the topics that publish has announced.
func (f *fixture) run() *Service {
	s := NewService(f.service.opts)
	var running sync.WaitGroup
	running.Go(func() { s.Run(f.t.Context()) })
	f.t.Cleanup(running.Wait)
	return s
}

// publish changes the metadata, and tells a Service about it.
func (f *fixture) publish(s *Service, records ...metadata.Record) {
	delta := metadata.NewDelta(f.broker.Replicas.Image())
	for _, r := range records {
		must.OK(f.t, delta.Replay(r))
	}
	f.broker.Apply(records...)
	s.Follow(delta, f.broker.Replicas.Image())
	synctest.Wait()
}

func topicSetting(topic, name, value string) metadata.Record {
	return &metadata.ConfigRecord{ResourceType: metadata.ResourceTopic, ResourceName: topic, Name: name, Value: &value}
}

func everyTopic(string) bool { return true }

// unwritableDB fails every flush.
type unwritableDB struct{ localstore.DB }

func (unwritableDB) Flush() error { return errDisk }

func TestServiceRunsADelayTopicUntilItIsDeleted(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.service.opts.OpenDB = func() (localstore.DB, error) {
			db, err := localstore.Memory("", nil)
			return unwritableDB{db}, err
		}
		s := f.run()
		f.publish(s, &metadata.TopicRecord{Name: "queue", TopicID: kafka.UUID{2}},
			topicSetting("queue", "moldau.queue.enable", "true"))
		wantEqual(t, "in use without a delay topic", s.IsInUse(), false)
		f.publish(s, topicSetting("delayed", "moldau.delay.target", "target"))
		wantEqual(t, "in use", s.IsInUse(), true)
		f.write("a", "1", 0)
		time.Sleep(time.Second)
		f.expect("1")
		f.publish(s, secondPartition("delayed"))
		status := s.Status(everyTopic)
		wantEqual(t, "partitions", len(status), 2)
		wantEqual(t, "the status", status[0],
			delaytag.PartitionStatus{Topic: "delayed", Target: "target", Limit: 5_000_000, Delivered: 1})
		wantEqual(t, "visible partitions", len(s.Status(func(topic string) bool { return topic == "target" })), 0)
		f.broker.Elect("delayed", kafka.NoNode)
		wantEqual(t, "partitions with a leader", len(s.Status(everyTopic)), 1)

		f.publish(s, &metadata.RemoveTopicRecord{TopicID: replicatest.TopicID("delayed")})
		wantEqual(t, "in use after the deletion", s.IsInUse(), false)
		wantEqual(t, "running partitions", len(s.allPartitions()), 0)
		time.Sleep(10 * time.Second)
		f.logged.Want(f.t, "Cannot write the index", 1)
	})
}

func TestProblemIsReportedWhileItLasts(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		s := f.run()
		f.publish(s, topicSetting("delayed", "moldau.delay.target", "target"))
		hasProblemAfter := func(d time.Duration) bool {
			time.Sleep(d)
			return s.Status(everyTopic)[0].Problem != ""
		}
		f.broker.Elect("target", kafka.NoNode)
		f.write("a", "1", 0)
		wantEqual(t, "a problem during a failover", hasProblemAfter(problemDelay-time.Second), false)
		wantEqual(t, "a problem later", hasProblemAfter(4*time.Second), true)
		f.logged.Want(f.t, "makes no progress", 1)
		f.broker.Elect("target", replicatest.NodeID)
		wantEqual(t, "a problem after the election", hasProblemAfter(time.Second), false)
		f.expect("1")
	})
}

func TestListReturnsPagesOfWaitingRecords(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		const n = maxPageRecords + 3
		must.OK(t, f.replica.AppendInEpoch(repeated(delayed(nil, []byte("1")), n-2), 0))
		f.write("large", string(make([]byte, maxPageBytes/2)), 2*time.Hour)
		f.write("larger", string(make([]byte, maxPageBytes/2)), 2*time.Hour)
		must.OK(t, f.catchUp(n))
		f.write("last", "1", 3*time.Hour)
		args := delaytag.ListArgs{Topic: "delayed"}
		_, err := f.service.List(t.Context(), args)
		wantError(t, "an index that lags", err, kerr.RequestTimedOut)
		time.AfterFunc(time.Second, func() { f.catchUp(n + 1) })
		var sizes []int
		for range 3 {
			page := must.Get(f.service.List(t.Context(), args))(t)
			sizes = append(sizes, len(page.Records))
			args.Cursor = page.Next
		}
		wantEqual(t, "the sizes of the pages", fmt.Sprint(sizes), fmt.Sprint([]int{maxPageRecords, 3, 1}))
		args.Limit = 2
		wantEqual(t, "records with a limit", len(must.Get(f.service.List(t.Context(), args))(t).Records), 2)
		args.Key = []byte("last")
		wantEqual(t, "the offset of a key", must.Get(f.service.List(t.Context(), args))(t).Records[0].Offset, n)

		f.broker.Elect("delayed", kafka.NoNode)
		for topic, want := range map[string]error{
			"delayed": kerr.NotLeaderForPartition, "target": kerr.InvalidTopicException,
			"unknown": kerr.UnknownTopicOrPartition,
		} {
			_, err := f.service.List(t.Context(), delaytag.ListArgs{Topic: topic})
			wantError(t, topic, err, want)
		}
	})
}

type anyCaller struct{}

func (anyCaller) AuthorizeOnCluster(kmsg.ACLOperation) error { return nil }

// compareWithWitnesses starts the comparison with n other brokers. The first ones respond, with a time that lags.
func (f *fixture) compareWithWitnesses(n, responding kafka.NodeID, lag time.Duration) {
	network := simnet.New()
	handlers := []rpc.Handler{
		rpc.Handle(ReadClock, func(context.Context, anyCaller, struct{}) (steadyclock.Reading, error) {
			return steadyclock.Reading{Steady: time.Now().Add(-lag), System: time.Now().Add(-lag)}, nil
		}),
	}
	server := &peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
		resp, _ := rpc.Dispatch(f.t.Context(), handlers, anyCaller{}, req)
		return resp
	}}
	server.Serve(f.t, must.Get(network.Host("other").Listen(f.t.Context(), "tcp", ":9092"))(f.t))
	f.service.opts.Brokers.Dial = network.Host("self").DialContext
	f.service.opts.Brokers.Address = func(id kafka.NodeID) (string, bool) { return "other:9092", id <= responding+1 }
	for id := range n + 1 {
		f.broker.Apply(witness(id + 1))
	}
	f.broker.Apply(&metadata.RegisterBrokerRecord{BrokerID: 99}) // A broker without the feature does not count.
	var running sync.WaitGroup
	running.Go(func() { f.service.compareClocks(f.t.Context()) })
	f.t.Cleanup(running.Wait)
	synctest.Wait()
}

func TestClockIsTrustedAfterAComparisonWithAMajorityOrATimeout(t *testing.T) {
	for _, test := range []struct {
		witnesses, responding kafka.NodeID
		isMajority            bool
	}{{1, 0, false}, {2, 1, true}, {3, 1, false}, {3, 2, true}} {
		withFixture(t, func(t *testing.T, f *fixture) {
			f.compareWithWitnesses(test.witnesses, test.responding, 0)
			wantEqual(t, fmt.Sprint("trusted with ", test), f.service.checkClock() == nil, test.isMajority)
			if !test.isMajority {
				time.Sleep(majorityTimeout + 2*clockInterval)
				must.OK(t, f.service.checkClock())
			}
		})
	}
}

func TestWrongClockIsLoggedOnce(t *testing.T) {
	const tolerance = steadyclock.Tolerance
	for _, test := range []struct {
		jump, lag, want time.Duration
		warnings        int
	}{{0, tolerance, tolerance, 0}, {0, time.Minute, time.Minute, 1}, {-time.Minute, 0, -time.Minute, 1}} {
		withFixture(t, func(t *testing.T, f *fixture) {
			var jump atomic.Int64
			system := func() time.Time { return time.Now().Add(time.Duration(jump.Load())) }
			f.service.opts.Clock = steadyclock.New(system)
			f.compareWithWitnesses(2, 2, test.lag)
			jump.Store(int64(test.jump))
			time.Sleep(time.Second)
			wantEqual(t, "the offset", f.service.ClockOffset(), test.want)
			f.logged.Want(f.t, "The system clock has jumped", test.warnings)
		})
	}
}
