package diskless

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/capture"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

const (
	self, other     = replicatest.NodeID, kafka.NodeID(2)
	uploadTimeout   = 800 * time.Millisecond
	cleanupInterval = time.Second
)

var errInjected = errors.New("injected failure")

// fixture is a Service with real logs that does not run in the background. Its cluster owns the store.
type fixture struct {
	*Service
	t           *testing.T
	logged      capture.Buffer
	bucket      *memstore.Store
	net         *simnet.Network
	session     Session
	isRestoring atomic.Bool

	eventsMu sync.Mutex // eventsMu guards the fields below.
	// calls holds the calls that have arrived from the network.
	calls []message
}

// withFixture runs a subtest in virtual time. The other broker is unreachable until the test calls startOther.
func withFixture(t *testing.T, name string, test func(*testing.T, *fixture)) {
	t.Run(name, func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			f := newFixture(t, memstore.New(), simnet.New())
			f.create(kafka.RemoteLogMetadataTopic, self)
			must.OK(t, f.opts.Tier.TakeOver(t.Context(), func(context.Context) error { return nil }))
			test(t, f)
		})
	})
}

func newFixture(t *testing.T, bucket *memstore.Store, net *simnet.Network) *fixture {
	f := &fixture{t: t, bucket: bucket, net: net}
	settings := &config.Broker{Store: config.StoreSettings{Deleters: 1, Diskless: config.DisklessSettings{
		UploadTimeout: uploadTimeout, CleanupInterval: cleanupInterval, BufferBytes: testBufferBytes,
	}}}
	replicas := replicatest.Start(t).Replicas
	o := Options{
		NodeID: self, Replicas: replicas, FS: memfs.New(), Dir: "/",
		Logger: slog.New(slog.NewTextHandler(&f.logged, nil)),
		Brokers: peer.Options{
			Dial:    net.Host("self").DialContext,
			Address: func(id kafka.NodeID) (string, bool) { return "other:9092", id == other },
		},
		Config:        func() *config.Broker { return settings },
		CurrentImage:  func(context.Context) (*metadata.Image, error) { return replicas.Image(), nil },
		WaitOffset:    func(context.Context, kafka.Offset) error { return nil },
		Restoring:     f.isRestoring.Load,
		JournalStatus: func(*storetag.DisklessStatus) {},
	}
	o.Tier = must.Get(tiering.New(tiering.Options{
		NodeID: self, Store: bucket, Replicas: replicas, FS: o.FS, Dir: o.Dir, Config: o.Config, Logger: o.Logger,
		Image:      replicas.Image,
		ReportView: func(context.Context, metadata.StoreView) error { return errors.ErrUnsupported },
	}))(t)
	f.Service = must.Get(New(o))(t)
	t.Cleanup(func() {
		f.stop()
		for _, client := range f.peers {
			client.Close()
		}
	})
	f.apply(registration(self), registration(other))
	return f
}

func registration(id kafka.NodeID) *metadata.RegisterBrokerRecord {
	features := []metadata.FeatureRange{{Name: extension.DisklessFeature}, {Name: extension.StoreViewFeature}}
	return &metadata.RegisterBrokerRecord{BrokerID: id, BrokerEpoch: 1, Features: features}
}

type anyCaller struct{}

func (anyCaller) AuthorizeOnCluster(kmsg.ACLOperation) error { return nil }

// serve makes handle the other broker's handler of Call.
func (f *fixture) serve(handle func(context.Context, []byte) ([]byte, error)) *peertest.Server {
	handlers := []rpc.Handler{rpc.Handle(Call, func(ctx context.Context, _ anyCaller, args rpc.Raw) (rpc.Raw, error) {
		return handle(ctx, args)
	})}
	server := &peertest.Server{Handle: func(h protocol.Header, req kmsg.Request) kmsg.Response {
		resp, err := rpc.Dispatch(f.t.Context(), handlers, anyCaller{}, req)
		if err != nil {
			return &kmsg.DescribeClusterResponse{Version: h.Version, ErrorCode: protocol.Code(err)}
		}
		return resp
	}}
	return server.Serve(f.t, must.Get(f.net.Host("other").Listen(f.t.Context(), "tcp", ":9092"))(f.t))
}

// startOther starts the other broker. It has its own metadata, in which it calls itself self.
func (f *fixture) startOther() *fixture {
	o := newFixture(f.t, f.bucket, f.net)
	f.serve(func(ctx context.Context, payload []byte) ([]byte, error) {
		var m message
		decoder := flex.Decoder(payload)
		m.code(&decoder)
		o.eventsMu.Lock()
		o.calls = append(o.calls, m)
		o.eventsMu.Unlock()
		return o.Handle(ctx, payload)
	})
	return o
}

func (f *fixture) apply(records ...metadata.Record) {
	delta := metadata.NewDelta(f.opts.Replicas.Image())
	for _, r := range records {
		must.OK(f.t, delta.Replay(r))
	}
	image := delta.Apply(delta.Base().Offset()+1, 1)
	f.opts.Replicas.Apply(delta, image)
	f.Follow(delta, image)
	synctest.Wait()
}

// create creates a diskless topic with one partition, which the first broker leads. It returns nil if this broker has
// no replica.
func (f *fixture) create(topic string, brokers ...kafka.NodeID) *replica.Replica {
	id := replicatest.TopicID(topic)
	f.apply(&metadata.TopicRecord{Name: topic, TopicID: id}, &metadata.PartitionRecord{
		TopicID: id, Replicas: brokers, ISR: brokers, Leader: brokers[0], Directories: make([]kafka.UUID, len(brokers)),
	})
	r, err := f.opts.Replicas.Replica(kafka.TopicPartition{Topic: topic})
	if err == nil {
		setDiskless(r, true)
	}
	return r
}

func setDiskless(r *replica.Replica, isDiskless bool) {
	c := *r.Log().Config()
	c.Tier.Diskless = isDiskless
	r.Log().UpdateConfig(&c)
}

func (f *fixture) elect(r *replica.Replica, leader kafka.NodeID) {
	change := metadata.NewPartitionChange(0, 0, r.TopicID())
	change.Leader = leader
	f.apply(change)
}

// failObjects injects a fault into one kind of operation on the objects of diskless topics.
func (f *fixture) failObjects(kind memstore.Kind, fault func() memstore.Fault) {
	f.bucket.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind == kind && strings.HasPrefix(op.Key, objects.Prefix) {
			return fault()
		}
		return memstore.None
	}})
}

func alwaysFail() memstore.Fault { return memstore.FailBefore }

func newBatch(value string) record.Batch {
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(time.Now().UnixMilli(), nil, []byte(value))
	return b.Build()
}

func writeTo(r *replica.Replica, value string) *Write {
	return &Write{Replica: r, Batch: newBatch(value), Acks: replica.AcksAll, ProofEpoch: kafka.NoLeaderEpoch}
}

// produce submits one request, waits for its results, and returns the error of the first write.
func (f *fixture) produce(writes ...*Write) error {
	for _, w := range writes {
		f.Admit(w)
	}
	done := make(chan struct{})
	f.Submit(&f.session, writes, true, func() { close(done) })
	<-done
	for _, w := range writes {
		f.Settle(&f.session, w)
	}
	return writes[0].Err
}

// appendTo stores one object, and appends a batch to a log for each letter of kinds. r is a reference to the next batch
// in the object, and o is an ordinary batch. A vertical bar rolls the log. It returns the key of the object.
func (f *fixture) appendTo(r *replica.Replica, kinds string) string {
	id, log := f.nextID(), r.Log()
	var object []byte
	for _, kind := range kinds {
		if kind == '|' {
			must.OK(f.t, log.Roll())
			continue
		}
		b := newBatch("1")
		b.SetBaseOffset(log.LogEndOffset())
		b.SetLeaderEpoch(0)
		if kind == 'r' {
			object = append(object, b...)
			b = record.NewReference(b, id, int32(len(object)-len(b)))
		}
		must.Get(log.AppendAsFollower(b, kafka.NoLeaderEpoch))(f.t)
	}
	log.SetHighWatermark(log.LogEndOffset())
	f.bucket.Put(objects.Key(id), object)
	return objects.Key(id)
}

// content returns the values in a log. It puts those that are in the store in parentheses.
func (f *fixture) content(r *replica.Replica) (values string) {
	for offset := range r.Log().LogEndOffset() {
		slice := must.Get(r.Log().Read(offset, 1<<10, offset+1, true))(f.t)
		b := record.Batch(must.Get(slice.ReadAll(nil))(f.t))
		slice.Release()
		format := "%s"
		if b.IsReference() {
			format = "(%s)"
			target := must.Get(f.objects.ReadFromStore(f.t.Context(), b.Location()))(f.t)
			must.OK(f.t, b.Resolve(target))
			b = target
		}
		for r, err := range b.Records(1 << 10) {
			must.OK(f.t, err)
			values += fmt.Sprintf(format, r.Value)
		}
	}
	return values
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
