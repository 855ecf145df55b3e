package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/capture"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// These are the settings of the kinds of topics.
const (
	plain    = "remote.storage.enable=false"
	tiered   = "remote.storage.enable=true"
	diskless = "diskless.enable=true"
)

// firstEpoch is the leader epoch of new topics.
const firstEpoch = 3

var defaultSettings = sync.OnceValue(func() *config.Broker {
	static, _, err := config.Load(config.Sources{Defaults: config.Defaults(), Overrides: []string{
		"moldau.store.url=s3://bucket", "moldau.backup.interval.ms=3600000", "moldau.backup.retention.ms=86400000",
	}})
	if err != nil {
		panic(err)
	}
	return static.Broker
})

// fixture is the Service of broker 1, with real replicas and a real tier. None of the background tasks of the Service
// or the tier are running, and no segments are uploaded.
type fixture struct {
	*Service
	t        *testing.T
	ctx      context.Context
	broker   *replicatest.Broker
	store    *memstore.Store
	groups   fakeGroups
	settings atomic.Pointer[config.Broker]
	logs     capture.Buffer
}

// withFixture runs a test in virtual time, with a broker of the cluster "own", which owns the store.
func withFixture(t *testing.T, test func(*fixture)) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, memstore.New(), "own")
		f.takeOver()
		test(f)
	})
}

// newFixture returns a broker that has not looked at the owner of the store yet.
func newFixture(t *testing.T, store *memstore.Store, cluster string) *fixture {
	f := &fixture{t: t, ctx: t.Context(), broker: replicatest.Start(t), store: store}
	f.settings.Store(defaultSettings())
	replicas, logger := f.broker.Replicas, slog.New(slog.NewTextHandler(&f.logs, nil))
	brokers := serveEmptyRemoteMetadata(t)
	tier := must.Get(tiering.New(tiering.Options{
		NodeID: 1, ClusterID: cluster, Store: store, Layout: layout.NewFiles(store), Replicas: replicas,
		Brokers: brokers, FS: memfs.New(), Dir: "/", Config: f.settings.Load, Image: replicas.Image, Logger: logger,
		ReportView: func(context.Context, metadata.StoreView) error { return errors.ErrUnsupported },
	}))(t)
	transactions := txn.NewService(txn.Options{
		NodeID: 1, Replicas: replicas, Brokers: brokers, Logger: logger,
		Config: func() *config.TransactionSettings { return &defaultSettings().TransactionSettings },
	})
	t.Cleanup(func() { // The context has ended, so Run only closes them.
		tier.Run(f.ctx)
		transactions.Run(f.ctx)
		f.brokers.Close()
	})
	f.Service = New(Options{
		NodeID: 1, ClusterID: cluster, Tier: tier, Catalog: restorepoint.NewCatalog(store), Replicas: replicas,
		Groups: &f.groups, Transactions: transactions, Metadata: loader.New(), Brokers: brokers,
		Config: f.settings.Load, SupportsDiskless: true, Logger: logger,
		BrokerEpoch:  func() kafka.BrokerEpoch { return 1 },
		CurrentImage: func(context.Context) (*metadata.Image, error) { return replicas.Image(), nil },
		TopicConfig: func(name string) *config.Topic {
			return defaultSettings().ResolveTopic(replicas.Image().TopicConfig(name))
		},
		CreateTopic: func(_ context.Context, name string) error {
			if replicas.Image().Topic(name) == nil {
				f.addTopic(name, plain)
			}
			return nil
		},
	})
	f.background(func(ctx context.Context) { f.opts.Metadata.Run(ctx) })
	f.addTopic(kafka.RemoteLogMetadataTopic, plain)
	store.Put(objects.Key(record.ObjectID{}), batchOf('o', 0, 0))
	return f
}

// serveEmptyRemoteMetadata starts a fake leader of __remote_log_metadata, and returns the options that reach it.
func serveEmptyRemoteMetadata(t *testing.T) peer.Options {
	host := simnet.New().Host("broker")
	listener := must.Get(host.Listen(t.Context(), "tcp", ":9092"))(t)
	server := &peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
		resp, ok := req.ResponseKind().(*kmsg.ListOffsetsResponse)
		if !ok {
			return nil
		}
		resp.Topics = []kmsg.ListOffsetsResponseTopic{{Partitions: make([]kmsg.ListOffsetsResponseTopicPartition, 1)}}
		return resp
	}}
	server.Serve(t, listener)
	address := func(id kafka.NodeID) (string, bool) { return "broker:9092", id == 1 }
	return peer.Options{Dial: host.DialContext, Address: address}
}

// background runs a task until the end of the test.
func (f *fixture) background(task func(context.Context)) {
	var running sync.WaitGroup
	running.Go(func() { task(f.ctx) })
	f.t.Cleanup(running.Wait)
}

func (f *fixture) takeOver() {
	must.OK(f.t, f.opts.Tier.TakeOver(f.ctx, func(context.Context) error { return nil }))
}

// loseStore lets another cluster take over the store. The broker does not notice that before it reads the owner.
func (f *fixture) loseStore() { newFixture(f.t, f.store, "successor").takeOver() }

// configure replaces the settings with the changed defaults.
func (f *fixture) configure(change func(*config.Broker)) {
	settings := *defaultSettings()
	change(&settings)
	f.settings.Store(&settings)
}

func (f *fixture) apply(records ...metadata.Record) {
	f.broker.Apply(records...)
	for _, r := range f.opts.Replicas.Replicas() {
		r.Log().UpdateConfig(f.opts.TopicConfig(r.TopicPartition().Topic))
	}
	f.opts.Metadata.Load(f.opts.Replicas.Image())
}

func (f *fixture) addTopic(name string, settings ...string) *replica.Replica {
	f.apply(newTopic(name, settings...)...)
	return must.Get(f.opts.Replicas.Replica(kafka.TopicPartition{Topic: name}))(f.t)
}

// newTopic returns the records of a topic with one partition, which broker 1 leads.
func newTopic(name string, settings ...string) []metadata.Record {
	records := []metadata.Record{
		&metadata.TopicRecord{Name: name, TopicID: replicatest.TopicID(name)}, newPartition(name, 0, 1),
	}
	for _, s := range settings {
		records = append(records, setting(name, s))
	}
	return records
}

// newPartition returns the record of a partition whose first replica is the leader.
func newPartition(topic string, index int32, replicas ...kafka.NodeID) *metadata.PartitionRecord {
	return &metadata.PartitionRecord{
		TopicID: replicatest.TopicID(topic), PartitionID: index, Replicas: replicas, ISR: replicas,
		Leader: replicas[0], LeaderEpoch: firstEpoch, Directories: make([]kafka.UUID, len(replicas)),
	}
}

func setting(topic, assignment string) *metadata.ConfigRecord {
	name, value, _ := strings.Cut(assignment, "=")
	return &metadata.ConfigRecord{ResourceType: metadata.ResourceTopic, ResourceName: topic, Name: name, Value: &value}
}

func election(topic string, leader kafka.NodeID) *metadata.PartitionChangeRecord {
	change := metadata.NewPartitionChange(0, 0, replicatest.TopicID(topic))
	change.Leader = leader
	return change
}

// recovery returns the election of broker 1 as a leader that has lost its log.
func recovery(topic string) metadata.Record {
	change := election(topic, 1)
	change.LeaderRecoveryState = metadata.LeaderRecovering
	return change
}

func mirroring(topic string) []metadata.Record {
	return metadata.EmptyImage().MirroredTopicRecords(topic, &metadata.MirroredTopic{State: mirrortag.Mirroring}, nil)
}

// lowerBroker registers a broker that is responsible instead of broker 1.
var lowerBroker = &metadata.RegisterBrokerRecord{BrokerID: 0}

func newImage(t *testing.T, records ...[]metadata.Record) *metadata.Image {
	return must.Get(decodeMetadata(metadata.EncodeAll(slices.Concat(records...))))(t)
}

// batchOf returns a batch with one record. The kind is 'o' for an ordinary batch, 'L' for a large one, 't' for a
// transactional one, 'r' for a reference, and 'x' for a reference to a missing object.
func batchOf(kind rune, offset kafka.Offset, epoch kafka.LeaderEpoch) record.Batch {
	options := record.NewOptions(offset)
	options.LeaderEpoch = epoch
	options.Transactional = kind == 't'
	var value []byte
	if kind == 'L' {
		value = make([]byte, journalReadBytes/2)
	}
	builder := record.NewBuilder(options)
	builder.Append(time.Now().UnixMilli(), []byte("key"), value)
	switch kind {
	case 'r':
		return record.NewReference(builder.Build(), record.ObjectID{}, 0)
	case 'x':
		return record.NewReference(builder.Build(), record.ObjectID{Sequence: 1}, 0)
	}
	return builder.Build()
}

// produce commits one batch for each letter of kinds (see batchOf).
func (f *fixture) produce(r *replica.Replica, kinds string) {
	_, epoch, _ := r.Leadership()
	for _, kind := range kinds {
		must.Get(r.Log().AppendAsFollower(batchOf(kind, r.Log().LogEndOffset(), epoch), kafka.NoLeaderEpoch))(f.t)
	}
	r.Log().SetHighWatermark(r.Log().LogEndOffset())
}

func partitionOf(topic string) remotemeta.Partition {
	return remotemeta.Partition{Topic: topic, TopicID: replicatest.TopicID(topic)}
}

func partitionIDOf(topic string) partitionID { return partitionID{topicID: replicatest.TopicID(topic)} }

func cutOf(topic string, start, end kafka.Offset) tiering.CutPartition {
	return tiering.CutPartition{Partition: partitionOf(topic), LeaderEpoch: firstEpoch, LogStart: start, End: end}
}

func partOf(cuts ...tiering.CutPartition) part { return part{partitions: cuts} }

func savedGroup(name, topic string, offset kafka.Offset) group.Saved {
	return group.Saved{Group: name, Offsets: []group.SavedOffset{{TopicID: replicatest.TopicID(topic), Offset: offset}}}
}

// entryOf returns an entry of a leader that has written its whole log, with a batch for each letter of kinds.
func entryOf(topic string, epoch kafka.LeaderEpoch, from kafka.Offset, kinds string) journal.Entry {
	e := journal.Entry{Partition: partitionOf(topic), Epochs: []leaderepoch.Entry{{Epoch: epoch}}, From: from, To: from}
	if topic == kafka.SchemasTopic {
		e.TopicID = schemasID.topicID
	}
	for _, kind := range kinds {
		e.Batches = append(e.Batches, batchOf(kind, e.To, epoch)...)
		e.To++
	}
	e.HighWatermark = e.To
	return e
}

// afterDeletion returns the entry for a log whose earlier records have been deleted.
func afterDeletion(e journal.Entry) journal.Entry {
	e.LogStart = e.From
	return e
}

// putObject adds an object to the journal, and returns its key.
func (f *fixture) putObject(o journal.Object) string {
	time.Sleep(time.Millisecond) // Each object gets its own time.
	key := fmt.Sprint(journal.Prefix, time.Now().UnixMilli())
	f.store.Put(key, o.Encode())
	return key
}

// putEntries adds an object of a cluster for each entry.
func (f *fixture) putEntries(cluster string, entries ...journal.Entry) {
	for _, e := range entries {
		f.putObject(journal.Object{
			Cluster: journal.Cluster{ID: cluster}, Broker: 1, TimeMs: time.Now().UnixMilli(),
			Entries: []journal.Entry{entryOf("unrelated", 0, 0, ""), e},
		})
	}
}

func (f *fixture) keys(prefix string) []string {
	return slices.DeleteFunc(f.store.Keys(), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// takeJournal empties the journal, and returns the topics and the offset ranges of its entries.
func (f *fixture) takeJournal() string {
	var entries []string
	for _, key := range f.keys(journal.Prefix) {
		data, _ := f.store.Get(key)
		for _, e := range must.Get(journal.Decode(data))(f.t).Entries {
			entries = append(entries, fmt.Sprintf("%s %d-%d", e.Topic, e.From, e.To))
		}
		f.store.Remove(key)
	}
	slices.Sort(entries)
	return strings.Join(entries, ", ")
}

const pointPrefix = "_moldau/restore-points/"

// beginPoint adds an incomplete point to the store, and returns its ID.
func (f *fixture) beginPoint() string {
	time.Sleep(time.Millisecond) // Each point gets its own ID.
	id := restorepoint.NewID(time.Now())
	must.OK(f.t, restorepoint.NewCatalog(f.store).Begin(f.ctx, id))
	return id
}

// putPoint adds a complete point to the store. The broker's catalog does not know it yet.
func (f *fixture) putPoint(cluster string, p part, records ...[]metadata.Record) *restorepoint.Manifest {
	id, image, catalog := f.beginPoint(), newImage(f.t, records...), restorepoint.NewCatalog(f.store)
	m := &restorepoint.Manifest{
		RestorePoint: storetag.RestorePoint{
			ID: id, ClusterID: cluster, Time: time.Now(), Completed: time.Now(),
			Covered: coverageOf(image, defaultSettings()).names,
		},
		Metadata: must.Get(catalog.Write(f.ctx, id, "metadata", encodeMetadata(image)))(f.t),
		Parts:    []restorepoint.Object{must.Get(catalog.Write(f.ctx, id, "part", p.encode()))(f.t)},
	}
	must.OK(f.t, catalog.Complete(f.ctx, m))
	return m
}

func (f *fixture) damage(m *restorepoint.Manifest, object string) {
	f.store.Put(pointPrefix+m.ID+"/"+object, []byte("damaged"))
}

// enterLastStage makes the cluster a restored one that has imported the topics of a point, and replays the journal.
func (f *fixture) enterLastStage(m *restorepoint.Manifest) {
	state := metadata.Restore{Point: m.ID, Stage: metadata.RestoreHasTopics, IsLatest: true}
	state.JournalUntilMs = must.Get(f.journalEnd(f.ctx, state))(f.t)
	f.apply(state.Record())
}

// failStore makes all operations of the given kinds fail, and no others.
func (f *fixture) failStore(kinds ...memstore.Kind) {
	f.store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if slices.Contains(kinds, op.Kind) {
			return memstore.FailBefore
		}
		return memstore.None
	}})
}

// failEachOperation repeats a call, each time with a failure of the first store operation that has not failed before.
// The call must return each failure, and must finally succeed.
func (f *fixture) failEachOperation(call func() error) {
	f.t.Helper()
	defer f.failStore()
	var tried sync.Map
	for {
		var failed atomic.Pointer[memstore.Op]
		f.store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
			if _, wasTried := tried.Load(op); wasTried || !failed.CompareAndSwap(nil, &op) {
				return memstore.None
			}
			tried.Store(op, true)
			return memstore.FailBefore
		}})
		err := call()
		if failed.Load() == nil {
			must.OK(f.t, err)
			return
		}
		if !errors.Is(err, memstore.ErrInjected) {
			f.t.Fatalf("after a failure of %v: got %v", *failed.Load(), err)
		}
	}
}

// fakeGroups is a coordinator of all groups except "elsewhere".
type fakeGroups struct {
	commits, shares []group.Saved
	// onSave, if not nil, is called before the commits are returned.
	onSave func(context.Context) error
	// failures holds the results of the next calls of Restore.
	failures []error
	restored []group.Saved
}

func (*fakeGroups) PartitionOf(id string) kafka.TopicPartition {
	if id == "elsewhere" {
		return kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: 1}
	}
	return kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic}
}

func (g *fakeGroups) SaveCommits(ctx context.Context) (_ []group.Saved, err error) {
	if g.onSave != nil {
		err = g.onSave(ctx)
	}
	return g.commits, err
}

func (g *fakeGroups) SaveShareOffsets(context.Context) ([]group.Saved, error) { return g.shares, nil }

func (g *fakeGroups) Restore(_ context.Context, saved group.Saved) error {
	if failures := g.failures; len(failures) > 0 {
		g.failures = failures[1:]
		return failures[0]
	}
	g.restored = append(g.restored, saved)
	return nil
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// checkError checks that err contains the text, or that it is nil if the text is empty.
func checkError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("%s: got the error %v, want %q", what, err, text)
	}
}

// checkLines checks that each line contains the text with the same index.
func checkLines(t *testing.T, what string, lines []string, texts ...string) {
	t.Helper()
	if !slices.EqualFunc(lines, texts, strings.Contains) {
		t.Errorf("%s: got %q, want %q", what, lines, texts)
	}
}
