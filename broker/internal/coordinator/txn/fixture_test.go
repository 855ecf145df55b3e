package txn

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/capture"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// The broker self coordinates localID, and the broker other coordinates remoteID.
const (
	self, other       = replicatest.NodeID, kafka.NodeID(2)
	localID, remoteID = "b", "a"
)

var (
	local      = kafka.TopicPartition{Topic: "data", Partition: 0}
	remote     = kafka.TopicPartition{Topic: "data", Partition: 1}
	leaderless = kafka.TopicPartition{Topic: "data", Partition: 2}
	unknown    = kafka.TopicPartition{Topic: "unknown"}
)

// fixture is a running Service with real logs. The other broker is unreachable until the test calls serve.
type fixture struct {
	*Service
	t        *testing.T
	logged   capture.Buffer
	net      *simnet.Network
	settings atomic.Pointer[config.TransactionSettings]
	lastID   atomic.Int64
	// groupErr is the group coordinator's result for a marker.
	groupErr error
}

// withFixture runs a subtest in virtual time.
func withFixture(t *testing.T, name string, test func(*testing.T, *fixture)) {
	t.Run(name, func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			f := &fixture{t: t, net: simnet.New()}
			f.settings.Store(&config.TransactionSettings{
				TransactionStateLogNumPartitions: 2, TransactionMaxTimeout: time.Minute,
				TransactionPartitionVerificationEnable: true, TransactionTwoPhaseCommitEnable: true,
				TransactionalIDExpiration: time.Hour, TransactionRemoveExpiredCleanupInterval: time.Hour,
				TransactionAbortTimedOutCleanupInterval: 10 * time.Second,
				AddPartitionsToTxnRetryBackoff:          20 * time.Millisecond,
				AddPartitionsToTxnRetryBackoffMax:       100 * time.Millisecond,
			})
			f.Service = NewService(Options{
				NodeID: self, Replicas: replicatest.Start(t).Replicas, Groups: f, Config: f.settings.Load,
				Brokers: peer.Options{
					Dial:    f.net.Host("self").DialContext,
					Address: func(id kafka.NodeID) (string, bool) { return "other:9092", id == other },
				},
				NextProducerID: func(context.Context) (kafka.ProducerID, error) {
					return kafka.ProducerID(f.lastID.Add(1)), nil
				},
				Logger: slog.New(slog.NewTextHandler(&f.logged, nil)),
			})
			var running sync.WaitGroup
			running.Go(func() { f.Run(t.Context()) })
			t.Cleanup(running.Wait)
			f.apply(&metadata.RegisterBrokerRecord{BrokerID: other})
			f.create(kafka.TransactionStateTopic, self, other)
			f.create("data", self, other, kafka.NoNode)
			test(t, f)
		})
	})
}

func (f *fixture) EndTransaction(_ int32, _ coordinator.Marker, done func(error)) { done(f.groupErr) }

func (f *fixture) configure(change func(*config.TransactionSettings)) {
	settings := *f.settings.Load()
	change(&settings)
	f.settings.Store(&settings)
}

func (f *fixture) apply(records ...metadata.Record) *metadata.Delta {
	delta := metadata.NewDelta(f.opts.Replicas.Image())
	for _, r := range records {
		must.OK(f.t, delta.Replay(r))
	}
	image := delta.Apply(delta.Base().Offset()+1, 1)
	f.opts.Replicas.Apply(delta, image)
	f.Follow(delta, image)
	synctest.Wait()
	return delta
}

// create creates a topic with one partition for each leader. The other broker has those without a leader.
func (f *fixture) create(topic string, leaders ...kafka.NodeID) {
	records := []metadata.Record{&metadata.TopicRecord{Name: topic, TopicID: replicatest.TopicID(topic)}}
	for i, leader := range leaders {
		replicas := []kafka.NodeID{other}
		if leader == self {
			replicas[0] = self
		}
		records = append(records, &metadata.PartitionRecord{
			TopicID: replicatest.TopicID(topic), PartitionID: int32(i), Replicas: replicas, ISR: replicas,
			Leader: leader, Directories: make([]kafka.UUID, 1),
		})
	}
	f.apply(records...)
}

func election(tp kafka.TopicPartition, leader kafka.NodeID) *metadata.PartitionChangeRecord {
	change := metadata.NewPartitionChange(0, tp.Partition, replicatest.TopicID(tp.Topic))
	change.Leader = leader
	return change
}

// serve starts the other broker, which responds only to requests of the type R.
func serve[R kmsg.Request](f *fixture, handle func(R) kmsg.Response) *peertest.Server {
	server := &peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
		if req, ok := req.(R); ok {
			return handle(req)
		}
		return nil
	}}
	return server.Serve(f.t, must.Get(f.net.Host("other").Listen(f.t.Context(), "tcp", ":9092"))(f.t))
}

// begin starts a transaction of localID with a new producer epoch.
func (f *fixture) begin(partitions ...kafka.TopicPartition) txnstate.Request {
	req := txnstate.Request{TransactionalID: localID, Producer: coordinator.NoProducer, Version: txnstate.V2}
	var err error
	req.Producer, _, err = f.InitProducerID(f.t.Context(), req, InitOptions{TwoPhaseCommit: true})
	must.OK(f.t, err)
	must.OK(f.t, f.AddPartitions(f.t.Context(), req, partitions))
	return req
}

// produce opens a transaction in the partition local without asking the coordinator.
func (f *fixture) produce(p txnstate.Producer) {
	v := producerstate.Verification{ProducerID: p.ID, ProducerEpoch: p.Epoch}
	must.OK(f.t, f.append(p, 0, must.Get(f.opts.Replicas.StartVerification(local, v))(f.t)))
}

func (f *fixture) append(p txnstate.Producer, sequence int32, guard producerstate.Guard) error {
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(time.Now().UnixMilli(), nil, nil)
	batch := b.Build()
	batch.SetTransactional(p.ID, p.Epoch, sequence)
	var appends replica.Appends
	defer appends.Done()
	r := must.Get(f.opts.Replicas.Replica(local))(f.t)
	_, err := appends.Append(r, batch, replica.AcksAll, producerstate.Append{Origin: record.Client, Guard: guard})
	return err
}

// outcome describes the only transaction in the partition local.
func (f *fixture) outcome() string {
	synctest.Wait()
	log := must.Get(f.opts.Replicas.Replica(local))(f.t).Log()
	switch {
	case len(log.OpenTransactions()) > 0:
		return "open"
	case len(must.Get(log.CollectAborted(0, log.LogEndOffset()))(f.t)) > 0:
		return "aborted"
	}
	return "committed"
}

func wantEqual[T any](t *testing.T, subject string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", subject, got, want)
	}
}

func wantError(t *testing.T, subject string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got the error %v, want %v", subject, got, want)
	}
}
