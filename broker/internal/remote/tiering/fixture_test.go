package tiering

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/capture"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

const topicName = "events"

var errInjected = errors.New("injected failure")

// fixture is a Manager with real replicas, a store in memory, and a fake leader of the metadata topic. Unless a test
// calls run, no task starts by itself.
type fixture struct {
	*replicatest.Broker
	t        *testing.T
	logged   capture.Buffer
	m        *Manager
	store    *memstore.Store
	settings atomic.Pointer[config.Broker]
	// r and log belong to the only partition of topicName.
	r   *replica.Replica
	log *storage.Log

	mu      sync.Mutex     // mu guards the fields below.
	batches []record.Batch // batches is the content of the metadata topic.
	end     int64
	grown   chan struct{}
	// refused is the kind of request to the metadata topic that fails, or kmsg.ApiVersions if none does.
	refused kmsg.Key
	leader  fakeLeader
}

var defaultSettings = sync.OnceValue(func() *config.Broker {
	static, _, _ := config.Load(config.Sources{Defaults: config.Defaults()}) // replicatest.Start reports an error.
	return static.Broker
})

// withNewCluster runs a test in virtual time. The metadata topic does not exist yet, and the store is empty.
func withNewCluster(t *testing.T, test func(*fixture)) {
	bubble.Test(t, func(t *testing.T) {
		f := &fixture{
			Broker: replicatest.Start(t), t: t, store: memstore.New(), grown: make(chan struct{}),
			refused: kmsg.ApiVersions,
		}
		f.settings.Store(defaultSettings())
		network := simnet.New()
		listener := must.Get(network.Host("leader").Listen(t.Context(), "tcp", ":9092"))(t)
		(&peertest.Server{Handle: f.handle}).Serve(t, listener)
		f.m = must.Get(New(Options{
			NodeID: replicatest.NodeID, ClusterID: "self", Store: f.store, Layout: layout.NewFiles(f.store),
			Replicas: f.Replicas, FS: memfs.New(), Dir: "/", Config: f.settings.Load, Image: f.Replicas.Image,
			Brokers: peer.Options{
				Address: func(kafka.NodeID) (string, bool) { return "leader:9092", true },
				Dial:    network.Host("broker").DialContext,
			},
			CreateTopic: f.createMetadataTopic, ReportView: f.reportView, Journal: fakeJournal{},
			CurrentImage: func(context.Context) (*metadata.Image, error) { return f.Replicas.Image(), nil },
			CheckObjects: func(context.Context, ObjectCheck) (int, error) { return 0, nil },
			Logger:       slog.New(slog.NewTextHandler(&f.logged, nil)),
		}))(t)
		t.Cleanup(func() {
			f.m.cancel()
			f.m.tasks.Wait()
			f.m.brokers.Close()
			f.m.cache.Close()
		})
		test(f)
	})
}

// withTopic runs a test in a cluster that owns its store, and has an empty tiered topic without a retention.
func withTopic(t *testing.T, test func(*fixture)) {
	withNewCluster(t, func(f *fixture) {
		f.followMetadata()
		f.ok(f.m.ConfirmOwner(f.t.Context()))
		f.createTopic()
		test(f)
	})
}

func (f *fixture) createMetadataTopic(context.Context) error {
	f.Create(kafka.RemoteLogMetadataTopic, nil, 0)
	return nil
}

func (f *fixture) followMetadata() {
	if f.Replicas.Image().Topic(kafka.RemoteLogMetadataTopic) == nil {
		f.createMetadataTopic(f.t.Context())
	}
	f.m.tasks.Go(func() { f.m.meta.Run(f.m.ctx) })
}

// run starts all background work, and returns a function that stops it.
func (f *fixture) run() (stop func()) {
	f.createMetadataTopic(f.t.Context())
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	running.Go(func() { f.m.Run(ctx) })
	f.t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

func (f *fixture) createTopic() {
	f.r = f.Create(topicName, map[string]string{
		"remote.storage.enable": "true", "retention.ms": "-1", "remote.copy.lag.ms": "0", "file.delete.delay.ms": "0",
	}, 0)
	f.log = f.r.Log()
}

func (f *fixture) reportView(_ context.Context, view metadata.StoreView) error {
	claim, _ := f.Replicas.Image().StoreClaim().With(replicatest.NodeID, view)
	f.Apply(claim.Record())
	return nil
}

type fakeJournal struct {
	err     error
	running []kafka.ProducerID
}

func (j fakeJournal) FlushJournal(context.Context, *replica.Replica, kafka.Offset) error {
	return j.err
}

func (j fakeJournal) ReplayJournal(context.Context, *replica.Replica, kafka.LeaderEpoch) ([]kafka.ProducerID, error) {
	return j.running, j.err
}

func (f *fixture) locked(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

func (f *fixture) handle(_ protocol.Header, req kmsg.Request) kmsg.Response {
	if req, ok := req.(*kmsg.FetchRequest); ok {
		return f.fetch(req)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	var code int16
	if req.Key() == f.refused.Int16() {
		code = kerr.NotLeaderForPartition.Code
	}
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		results := []kmsg.ProduceResponseTopicPartition{{ErrorCode: code, BaseOffset: f.end}}
		if b := record.Batch(req.Topics[0].Partitions[0].Records); code == 0 {
			b.SetBaseOffset(kafka.Offset(f.end))
			f.batches = append(f.batches, b)
			f.end = int64(b.NextOffset())
			close(f.grown)
			f.grown = make(chan struct{})
		}
		return &kmsg.ProduceResponse{Version: req.Version, Topics: []kmsg.ProduceResponseTopic{{Partitions: results}}}
	case *kmsg.ListOffsetsRequest:
		result := kmsg.ListOffsetsResponseTopicPartition{ErrorCode: code, Offset: f.end}
		if req.Topics[0].Topic == topicName {
			result = f.leader.listOffset(req.Topics[0].Partitions[0].Timestamp)
		}
		topic := kmsg.ListOffsetsResponseTopic{Partitions: []kmsg.ListOffsetsResponseTopicPartition{result}}
		return &kmsg.ListOffsetsResponse{Version: req.Version, Topics: []kmsg.ListOffsetsResponseTopic{topic}}
	default:
		return f.leader.epochEnd(req.(*kmsg.OffsetForLeaderEpochRequest), code)
	}
}

// fetch waits until the metadata topic has records at the requested offset.
func (f *fixture) fetch(req *kmsg.FetchRequest) kmsg.Response {
	result := kmsg.NewFetchResponseTopicPartition()
	for result.RecordBatches == nil {
		f.mu.Lock()
		grown := f.grown
		for _, b := range f.batches {
			if int64(b.NextOffset()) > req.Topics[0].Partitions[0].FetchOffset {
				result.RecordBatches = append(result.RecordBatches, b...)
			}
		}
		f.mu.Unlock()
		if result.RecordBatches == nil {
			select {
			case <-grown:
			case <-f.t.Context().Done():
				return nil
			}
		}
	}
	topic := kmsg.FetchResponseTopic{Partitions: []kmsg.FetchResponseTopicPartition{result}}
	return &kmsg.FetchResponse{Version: req.Version, Topics: []kmsg.FetchResponseTopic{topic}}
}

// whileRefused calls fn while one kind of request fails. The context of fn ends before the second retry.
func (f *fixture) whileRefused(key kmsg.Key, fn func(context.Context) error) error {
	f.locked(func() { f.refused = key })
	defer f.locked(func() { f.refused = kmsg.ApiVersions })
	ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Millisecond)
	defer cancel()
	return fn(ctx)
}

// failStore makes the store fail the operations of one kind on the keys with a suffix, until repairStore is called.
func (f *fixture) failStore(kind memstore.Kind, suffix string) {
	f.m.cache.Clear()
	f.store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind == kind && strings.HasSuffix(op.Key, suffix) {
			return memstore.FailBefore
		}
		return memstore.None
	}})
}

func (f *fixture) repairStore() {
	f.m.cache.Clear() // The cache remembers failures.
	f.store.SetFaults(memstore.Faults{})
}

// before calls fn before the next operation of one kind on a key with a suffix.
func (f *fixture) before(kind memstore.Kind, suffix string, fn func()) {
	var isCalled atomic.Bool
	f.store.SetHook(func(_ context.Context, op memstore.Op, _ memstore.Phase) {
		if op.Kind == kind && strings.HasSuffix(op.Key, suffix) && !isCalled.Swap(true) {
			fn()
		}
	})
}

// without calls fn while an object is missing.
func (f *fixture) without(key string, fn func()) {
	data, _ := f.store.Get(key)
	f.store.Remove(key)
	fn()
	f.store.Put(key, data)
}

func (f *fixture) configure(change func(*config.Broker)) {
	settings := *f.settings.Load()
	change(&settings)
	f.settings.Store(&settings)
}

func (f *fixture) alter(change func(*config.Topic)) {
	settings := *f.log.Config()
	change(&settings)
	f.log.UpdateConfig(&settings)
}

// produce appends one committed batch for each word of a script:
//
//	a1      the key a with the value 1
//	a-      a tombstone
//	a1@30   a record with the timestamp 30
//	P:a1    a record of a new idempotent producer
//	T:a1    a record in a transaction of producer 1, which the word commit or abort ends
//	R:a1    a reference to a diskless record
//
// The word | rolls the log, and the word elect starts a leader epoch.
func (f *fixture) produce(script string) {
	for word := range strings.FieldsSeq(script) {
		switch word {
		case "|":
			f.ok(f.log.Roll())
		case "elect":
			f.Elect(topicName, replicatest.NodeID)
		default:
			_, epoch, _ := f.r.Leadership()
			b := batchOf(word, f.log.LogEndOffset())
			b.SetBaseOffset(f.log.LogEndOffset())
			b.SetLeaderEpoch(epoch)
			must.Get(f.log.AppendAsFollower(b, epoch))(f.t)
			f.log.SetHighWatermark(f.log.LogEndOffset())
		}
	}
}

func batchOf(word string, offset kafka.Offset) record.Batch {
	timestampMs := time.Now().UnixMilli()
	if word == "commit" || word == "abort" {
		return record.NewEndTxnBatch(record.EndTxnMarker{Commit: word == "commit"}, timestampMs, 1, 0)
	}
	word, at, hasTimestamp := strings.Cut(word, "@")
	if hasTimestamp {
		timestampMs, _ = strconv.ParseInt(at, 10, 64)
	}
	o := record.NewOptions(0)
	if word[0] == 'P' || word[0] == 'T' {
		o.ProducerID = 100 + kafka.ProducerID(offset)
		o.ProducerEpoch = 0
		o.BaseSequence = int32(offset)
	}
	if word[0] == 'T' {
		o.ProducerID = 1
		o.Transactional = true
	}
	text := []byte(word[len(word)-2:])
	value := text[1:]
	if value[0] == '-' {
		value = nil
	}
	b := record.NewBuilder(o)
	b.Append(timestampMs, text[:1], value)
	if word[0] == 'R' {
		return record.NewReference(b.Build(), record.ObjectID{}, 0)
	}
	return b.Build()
}

// batchSize is the size of each batch of produce that has a value.
var batchSize = int64(len(batchOf("a1", 0)))

func (f *fixture) term() *term { return f.m.partitionOf(f.r).currentTerm() }

func (f *fixture) segments() []*remotemeta.Segment { return f.m.segments(idOf(f.r)) }

// key returns the key of an object of the segment with the given index in f.segments.
func (f *fixture) key(index int, suffix string) string {
	return strings.TrimSuffix(f.m.opts.Layout.Keys(idOf(f.r), f.segments()[index])[0].Name, ".log") + suffix
}

// upload is like produce, and then uploads the closed segments.
func (f *fixture) upload(script string) {
	f.t.Helper()
	f.produce(script)
	f.ok(f.term().uploadDue(f.t.Context()))
}

// add adds a segment to the metadata, without any objects.
func (f *fixture) add(id remotemeta.Partition, s *remotemeta.Segment) {
	f.ok(f.m.meta.Append(f.t.Context(), remotemeta.Finished(id, s, s.Broker, 0)...))
}

func (f *fixture) transition(to remotemeta.State, s *remotemeta.Segment) {
	f.ok(f.m.transition(f.t.Context(), idOf(f.r), to, s))
}

// maintain runs the maintenance once, and waits for the tasks that it starts.
func (f *fixture) maintain() {
	f.t.Helper()
	f.ok(f.term().maintain(f.t.Context()))
	synctest.Wait()
}

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// ranges returns a text such as "0-2 2-4:deleting 4-5:started".
func ranges(segments []*remotemeta.Segment) string {
	suffixes := map[remotemeta.State]string{remotemeta.CopyStarted: ":started", remotemeta.DeleteStarted: ":deleting"}
	var words []string
	for _, s := range segments {
		words = append(words, fmt.Sprintf("%d-%d%s", s.Start, s.End, suffixes[s.State]))
	}
	return strings.Join(words, " ")
}

// wantTier checks the segments in the metadata, that the finished ones have objects, and that there are no orphans.
func (f *fixture) wantTier(want string) {
	f.t.Helper()
	f.want("the tier", ranges(f.segments()), want)
	for i, s := range f.segments() {
		if _, exists := f.store.Get(f.key(i, ".log")); !exists && s.State == remotemeta.CopyFinished {
			f.t.Fatalf("%s is missing", f.key(i, ".log"))
		}
	}
	for _, key := range f.store.Keys() {
		if id, ok := f.m.opts.Layout.SegmentID(key); ok && f.m.find(idOf(f.r), id) == nil {
			f.t.Fatalf("%s is an orphan", key)
		}
	}
}

// wantLog checks the log start offset, the local log start offset and the log end offset.
func (f *fixture) wantLog(want ...kafka.Offset) {
	f.t.Helper()
	f.want("the log", []kafka.Offset{f.log.LogStartOffset(), f.log.LocalLogStartOffset(), f.log.LogEndOffset()}, want)
}

// want compares two values by their default format.
func (f *fixture) want(what string, got, want any) {
	f.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func (f *fixture) ok(err error) {
	f.t.Helper()
	must.OK(f.t, err)
}

func (f *fixture) wantIs(err, want error) {
	f.t.Helper()
	if !errors.Is(err, want) {
		f.t.Errorf("got the error %v, want %v", err, want)
	}
}

// wantError checks that an error contains a text.
func (f *fixture) wantError(err error, want string) {
	f.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		f.t.Errorf("got the error %v, want %q", err, want)
	}
}
