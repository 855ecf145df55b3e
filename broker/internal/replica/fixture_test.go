package replica

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const self = kafka.NodeID(1)

var (
	events = kafka.TopicPartition{Topic: "events", Partition: 0}
	// dirA is the ID of the log directory /data, and dirB that of a fixture's second log directory.
	dirA = kafka.UUID{0xa, 0xa}
	dirB = kafka.UUID{0xa, 0xb}
)

// fixture is the replica manager of node 1 in a three-node cluster, with an in-memory disk and a fake controller.
type fixture struct {
	t          testing.TB
	disk       *memfs.FS
	fs         *faultfs.FS // fs wraps disk to inject faults.
	logs       *storage.Manager
	m          *Manager
	controller *fakeController
	image      *metadata.Image
	ids        map[string]kafka.UUID
	warnings   warnings
	// validated, if set, is a channel on which the next append blocks before it validates its batch. Closing the
	// channel lets the append continue. See startPausedAppend.
	validated atomic.Pointer[chan struct{}]

	mu      sync.Mutex
	configs map[string]config.Topic
}

func defaultConfig() config.Topic {
	return config.Topic{
		SegmentBytes:         1 << 20,
		SegmentMs:            math.MaxInt64 / 2,
		SegmentIndexBytes:    1 << 20,
		IndexIntervalBytes:   4096,
		FlushMessages:        math.MaxInt64,
		FlushMs:              math.MaxInt64,
		RetentionBytes:       -1,
		RetentionMs:          -1,
		FileDeleteDelayMs:    60_000,
		Cleanup:              config.Cleanup{Delete: true},
		MaxMessageBytes:      1 << 20,
		CompressionType:      "producer",
		TimestampBeforeMaxMs: math.MaxInt64,
		TimestampAfterMaxMs:  math.MaxInt64,
		MinInSyncReplicas:    1,
	}
}

// withFixture runs a test with a new fixture in virtual time.
func withFixture(t *testing.T, test func(t *testing.T, fx *fixture)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		test(t, newFixture(t))
	})
}

func newFixture(t testing.TB, moreDirs ...string) *fixture {
	t.Helper()
	disk := memfs.New()
	fx := &fixture{
		t: t, disk: disk, fs: faultfs.New(disk), controller: &fakeController{}, image: metadata.EmptyImage(),
		ids: map[string]kafka.UUID{}, configs: map[string]config.Topic{},
	}
	dirs := append([]string{"/data"}, moreDirs...)
	for i, dir := range dirs {
		must.OK(t, errors.Join(fx.fs.MkdirAll(dir, 0o755), fx.fs.SyncDir("/")))
		id := []kafka.UUID{dirA, dirB}[i]
		meta := checkpoint.MetaProperties{Version: 1, ClusterID: "c", NodeID: self, DirectoryID: id}
		must.OK(t, checkpoint.WriteMetaProperties(fx.fs, dir, meta, time.Now()))
	}
	logs, err := storage.Open(t.Context(), storage.Options{
		FS:        fx.fs,
		Dirs:      dirs,
		ConfigFor: fx.configFor,
		Now:       fx.now,
	})
	if err != nil {
		t.Fatal(err)
	}
	fx.logs = logs
	logger := slog.New(slog.NewTextHandler(&fx.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	fx.m = New(Options{
		NodeID: self, Logs: logs, Logger: logger, ReplicaLagTimeMax: 30 * time.Second,
		Controller: fx.controller, BrokerEpoch: func() kafka.BrokerEpoch { return fx.m.Image().Broker(self).Epoch },
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- fx.m.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		fx.fs.SetHook(nil)
		// Ignore the error, because the logs cannot be closed cleanly if the test has made the disk fail.
		_ = logs.Close(context.Background(), 1)
	})
	var brokers []metadata.Record
	for id := range kafka.NodeID(3) {
		brokers = append(brokers, registration(id+1, kafka.BrokerEpoch(101+id)))
	}
	fx.apply(brokers...)
	return fx
}

func registration(id kafka.NodeID, epoch kafka.BrokerEpoch) *metadata.RegisterBrokerRecord {
	return &metadata.RegisterBrokerRecord{
		BrokerID:      id,
		BrokerEpoch:   epoch,
		IncarnationID: kafka.UUID{byte(id), byte(epoch)},
	}
}

// now is the clock function that the fixture passes to its logs. If fx.validated holds a channel, the next call blocks
// until that channel is closed. A log reads the clock before it validates a batch, so tests can use this to pause an
// append.
func (fx *fixture) now() time.Time {
	if validated := fx.validated.Swap(nil); validated != nil {
		<-*validated
	}
	return time.Now()
}

// pausedAppend is an append that runs on its own goroutine and is paused during validation.
type pausedAppend struct {
	epoch     kafka.LeaderEpoch
	validated chan struct{}
	done      chan struct{}
	appended  Appended
	err       error
}

// startPausedAppend starts an append and waits until it is paused in validation. The append continues when finish is
// called.
func (fx *fixture) startPausedAppend(r *Replica, b record.Batch, acks Acks) *pausedAppend {
	fx.t.Helper()
	_, epoch, _ := r.Leadership()
	p := &pausedAppend{epoch: epoch, validated: make(chan struct{}), done: make(chan struct{})}
	fx.validated.Store(&p.validated)
	go func() {
		defer close(p.done)
		p.appended, p.err = produce(r, b, acks)
	}()
	synctest.Wait()
	if fx.validated.Load() != nil {
		fx.t.Fatal("the append did not reach validation")
	}
	return p
}

// finish lets the paused append continue, waits for it, and returns its result.
func (p *pausedAppend) finish() (Appended, error) {
	close(p.validated)
	<-p.done
	return p.appended, p.err
}

func (fx *fixture) configFor(topic string) *config.Topic {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	c, ok := fx.configs[topic]
	if !ok {
		c = defaultConfig()
	}
	return &c
}

// configure changes the configuration of a topic, which may already exist.
func (fx *fixture) configure(topic string, change func(c *config.Topic)) {
	c := *fx.configFor(topic)
	change(&c)
	fx.mu.Lock()
	fx.configs[topic] = c
	fx.mu.Unlock()
	fx.m.UpdateConfigs([]string{topic}, fx.configFor)
}

// apply applies the records to the manager as one metadata change.
func (fx *fixture) apply(records ...metadata.Record) {
	fx.t.Helper()
	delta := metadata.NewDelta(fx.image)
	for _, r := range records {
		if err := delta.Replay(r); err != nil {
			fx.t.Fatal(err)
		}
	}
	fx.image = delta.Apply(fx.image.Offset()+kafka.Offset(len(records)), 1)
	fx.m.Apply(delta, fx.image)
}

func (fx *fixture) topicRecord(name string) *metadata.TopicRecord {
	fx.ids[name] = kafka.NewUUID()
	return &metadata.TopicRecord{Name: name, TopicID: fx.ids[name]}
}

// partitionRecord returns the record of a partition in leader epoch 5. All replicas are in sync, and the first is the
// leader.
func (fx *fixture) partitionRecord(tp kafka.TopicPartition, replicas ...kafka.NodeID) *metadata.PartitionRecord {
	dirs := make([]kafka.UUID, len(replicas))
	for i := range dirs {
		dirs[i] = dirA
	}
	return &metadata.PartitionRecord{
		PartitionID:    tp.Partition,
		TopicID:        fx.ids[tp.Topic],
		Replicas:       replicas,
		ISR:            replicas,
		Leader:         replicas[0],
		LeaderEpoch:    5,
		PartitionEpoch: 10,
		Directories:    dirs,
	}
}

// create creates the partition events-0 with the given replicas.
func (fx *fixture) create(replicas ...kafka.NodeID) *Replica {
	fx.t.Helper()
	fx.apply(fx.topicRecord(events.Topic), fx.partitionRecord(events, replicas...))
	return fx.replica(events)
}

// createWith is like create, but lets change modify the partition's record first.
func (fx *fixture) createWith(change func(p *metadata.PartitionRecord), replicas ...kafka.NodeID) *Replica {
	fx.t.Helper()
	topic := fx.topicRecord(events.Topic)
	p := fx.partitionRecord(events, replicas...)
	change(p)
	fx.apply(topic, p)
	return fx.replica(events)
}

// change applies a partition change to events-0. The leader stays the same if change.Leader is zero.
func (fx *fixture) change(change metadata.PartitionChangeRecord) {
	fx.t.Helper()
	change.TopicID = fx.ids[events.Topic]
	change.LeaderRecoveryState = metadata.RecoveryUnchanged
	if change.Leader == 0 {
		change.Leader = metadata.LeaderUnchanged
	}
	fx.apply(&change)
}

func (fx *fixture) replica(tp kafka.TopicPartition) *Replica {
	fx.t.Helper()
	r, err := fx.m.Replica(tp)
	if err != nil {
		fx.t.Fatal(err)
	}
	return r
}

// batch returns a batch with the given number of records, each about 100 bytes long.
func batch(records int) record.Batch {
	b := record.NewBuilder(record.NewOptions(0))
	for i := range records {
		b.Append(1_700_000_000_000+int64(i), nil, make([]byte, 90))
	}
	return b.Build()
}

// produce appends a batch like a Produce request with one partition.
func produce(r *Replica, b record.Batch, acks Acks) (Appended, error) {
	var appends Appends
	defer appends.Done()
	return appends.Append(r, b, acks, producerstate.Append{})
}

func (fx *fixture) append(r *Replica, records int, acks Acks) Appended {
	fx.t.Helper()
	a, err := produce(r, batch(records), acks)
	if err != nil {
		fx.t.Fatal(err)
	}
	return a
}

// produced is the current state of a test's Produce request, which may still be waiting for its acknowledgement.
type produced struct {
	completed, expired bool
	acknowledged       bool
	err                error
}

// await starts to wait for the batch's acknowledgement, as a Produce request does. It returns a function that reports
// the result so far.
func (fx *fixture) await(a Appended, timeout time.Duration) func() produced {
	var mu sync.Mutex
	var p produced
	batches := []Appended{a}
	fx.m.Await(batches, timeout, func(expired bool) {
		mu.Lock()
		defer mu.Unlock()
		if p.completed {
			fx.t.Error("the produce completed twice")
		}
		p.completed, p.expired = true, expired
		p.acknowledged, p.err = batches[0].Acknowledged()
	})
	return func() produced {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return p
	}
}

// follow performs a follower's fetch that does not wait.
func (fx *fixture) follow(id kafka.NodeID, offset kafka.Offset) FetchResult {
	return fx.fetchAs(id, FetchPartition{
		TopicPartition:     events,
		Offset:             offset,
		CurrentLeaderEpoch: 5,
		LastFetchedEpoch:   -1,
	})
}

func (fx *fixture) fetchAs(id kafka.NodeID, wanted FetchPartition) FetchResult {
	if wanted.MaxBytes == 0 {
		wanted.MaxBytes = 1 << 20
	}
	results := fx.fetch(context.Background(), followerParams(id), []FetchPartition{wanted})
	results[0].Records.Release()
	return results[0]
}

func followerParams(id kafka.NodeID) FetchParams {
	return FetchParams{
		Replica:      id,
		ReplicaEpoch: kafka.BrokerEpoch(100 + id),
		Isolation:    ReadLogEnd,
		LeaderOnly:   true,
		MinBytes:     1,
		MaxBytes:     1 << 20,
	}
}

func consumerParams(wait time.Duration, minBytes int) FetchParams {
	return FetchParams{Replica: kafka.NoNode, ReplicaEpoch: -1, MaxWait: wait, MinBytes: minBytes, MaxBytes: 1 << 20}
}

// fetch performs a fetch and waits for its results. Canceling ctx forces the fetch to complete.
func (fx *fixture) fetch(ctx context.Context, params FetchParams, wanted []FetchPartition) []FetchResult {
	done := make(chan struct{})
	f := &Fetch{FetchParams: params, Partitions: wanted, Done: func() { close(done) }}
	if fx.m.Fetch(f) {
		return f.Results
	}
	fx.m.AwaitFetch(f)
	select {
	case <-done:
	case <-ctx.Done():
		fx.m.ForceComplete(f)
		<-done
	}
	return f.Results
}

func releaseAll(results []FetchResult) {
	for i := range results {
		results[i].Records.Release()
	}
}

// poll is a Fetch request that a test runs in the background.
type poll struct {
	done    chan struct{}
	results []FetchResult
	took    time.Duration
}

func (fx *fixture) poll(ctx context.Context, params FetchParams, wanted ...FetchPartition) *poll {
	for i := range wanted {
		if wanted[i].MaxBytes == 0 {
			wanted[i].MaxBytes = 1 << 20
		}
	}
	p := &poll{done: make(chan struct{})}
	started := time.Now()
	go func() {
		defer close(p.done)
		p.results = fx.fetch(ctx, params, wanted)
		p.took = time.Since(started)
		releaseAll(p.results)
	}()
	synctest.Wait()
	return p
}

func (p *poll) waiting() bool {
	synctest.Wait()
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

func consume(tp kafka.TopicPartition, offset kafka.Offset) FetchPartition {
	return FetchPartition{TopicPartition: tp, Offset: offset, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}
}

// fakeController records the requests that it receives and returns the configured errors. By default it accepts every
// request.
type fakeController struct {
	mu     sync.Mutex
	alters []*kmsg.AlterPartitionRequest
	assign []*kmsg.AssignReplicasToDirsRequest
	// failures holds the errors that the fake controller returns for its next requests.
	failures []error
	// partitionErr is the error code for every partition in an AlterPartition response.
	partitionErr int16
}

// fail makes the next request fail with err.
func (c *fakeController) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failures = append(c.failures, err)
}

func (c *fakeController) failure() error {
	if len(c.failures) == 0 {
		return nil
	}
	err := c.failures[0]
	c.failures = c.failures[1:]
	return err
}

func (c *fakeController) AlterPartition(
	_ context.Context, req *kmsg.AlterPartitionRequest,
) (*kmsg.AlterPartitionResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.alters = append(c.alters, req)
	if err := c.failure(); err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.AlterPartitionResponse)
	for _, t := range req.Topics {
		topic := kmsg.NewAlterPartitionResponseTopic()
		topic.TopidID = t.TopicID
		for _, p := range t.Partitions {
			result := kmsg.NewAlterPartitionResponseTopicPartition()
			result.Partition, result.ErrorCode = p.Partition, c.partitionErr
			result.LeaderID = int32(self)
			result.LeaderEpoch = p.LeaderEpoch
			result.PartitionEpoch = p.PartitionEpoch + 1
			for _, member := range p.NewEpochISR {
				result.ISR = append(result.ISR, member.BrokerID)
			}
			topic.Partitions = append(topic.Partitions, result)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp, nil
}

func (c *fakeController) AssignReplicasToDirs(
	_ context.Context, req *kmsg.AssignReplicasToDirsRequest,
) (*kmsg.AssignReplicasToDirsResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.assign = append(c.assign, req)
	if err := c.failure(); err != nil {
		return nil, err
	}
	return req.ResponseKind().(*kmsg.AssignReplicasToDirsResponse), nil
}

// alterRequests returns the AlterPartition requests that were received so far.
func (c *fakeController) alterRequests() []*kmsg.AlterPartitionRequest {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]*kmsg.AlterPartitionRequest(nil), c.alters...)
}

// assignedDirs returns the log directories of the AssignReplicasToDirs requests since the last call.
func (c *fakeController) assignedDirs() (dirs []kafka.UUID) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, req := range c.assign {
		for _, dir := range req.Directories {
			dirs = append(dirs, dir.ID)
		}
	}
	c.assign = nil
	return dirs
}

// warnings counts the warnings and errors that a Manager logs.
type warnings struct{ lines atomic.Int64 }

func (w *warnings) Write(line []byte) (int, error) {
	w.lines.Add(1)
	return len(line), nil
}

// take returns the number of lines since the last call.
func (w *warnings) take() int64 {
	synctest.Wait()
	return w.lines.Swap(0)
}

// nodes shortens the lists of replicas in tables.
type nodes = []kafka.NodeID

// firstMs is the timestamp of offset 0 in the results of storedBatch. Each offset adds a millisecond.
const firstMs = 1000

// storedBatch returns a batch with the offsets [base, end), as the leader of the given epoch has stored it.
func storedBatch(base, end kafka.Offset, epoch kafka.LeaderEpoch) record.Batch {
	options := record.NewOptions(base)
	options.LeaderEpoch = epoch
	b := record.NewBuilder(options)
	for offset := base; offset < end; offset++ {
		b.Append(firstMs+int64(offset), nil, make([]byte, 90))
	}
	return b.Build()
}

// replicate appends a storedBatch that ends at the given offset to a log, as a follower in leader epoch 5 does.
func (fx *fixture) replicate(l *storage.Log, end kafka.Offset, epoch kafka.LeaderEpoch) {
	fx.t.Helper()
	must.Get(l.AppendAsFollower(storedBatch(l.LogEndOffset(), end, epoch), 5))(fx.t)
}

// failDisk takes the directory of a log offline.
func (fx *fixture) failDisk(l *storage.Log) {
	fx.t.Helper()
	defer fx.fs.Inject(faultfs.Fault{Err: syscall.EIO}).Remove()
	_, err := l.AppendAsFollower(storedBatch(l.LogEndOffset(), l.LogEndOffset()+1, 9), 9)
	expectError(fx.t, "append to a failed disk", err, kerr.KafkaStorageError)
	synctest.Wait()
}

// runStorage starts the background work of the logs, which notices that a full disk has space again.
func (fx *fixture) runStorage() {
	var running sync.WaitGroup
	running.Go(func() { _ = fx.logs.Run(fx.t.Context()) }) // It ends only with the test.
	fx.t.Cleanup(running.Wait)
}

func (fx *fixture) expectOffsets(r *Replica, start, end kafka.Offset) {
	fx.t.Helper()
	if l := r.Log(); l.LogStartOffset() != start || l.LogEndOffset() != end {
		fx.t.Errorf("the log has the offsets [%d, %d), want [%d, %d)", l.LogStartOffset(), l.LogEndOffset(), start, end)
	}
}

// withCase runs a subtest with a new fixture in virtual time.
func withCase(t *testing.T, name string, test func(t *testing.T, fx *fixture), moreDirs ...string) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) { test(t, newFixture(t, moreDirs...)) })
	})
}

func expect[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func expectError(t testing.TB, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got the error %v, want %v", what, got, want)
	}
}
