package replica_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/configs"
	"moldau.dev/moldau/broker/internal/api/groups"
	"moldau.dev/moldau/broker/internal/api/records"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/topics"
	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

const clusterID = "a-cluster"

var events = kafka.TopicPartition{Topic: "events", Partition: 0}

// metadataLog is the controller, whose records are committed at once. Brokers follow them
// at their own pace.
type metadataLog struct {
	mu      sync.Mutex
	core    *controller.Core
	batches []committed
	grown   chan struct{} // Closed, and replaced, with each batch.
}

type committed struct {
	records []metadata.Record
	end     kafka.Offset
}

func newMetadataLog(t testing.TB) *metadataLog {
	static, _, err := config.Load(config.Sources{Overrides: []string{"min.insync.replicas=2"}, Defaults: config.Defaults()})
	if err != nil {
		t.Fatal(err)
	}
	l := &metadataLog{core: controller.New(controller.Options{ClusterID: clusterID, NodeID: 100, Config: static}), grown: make(chan struct{})}
	if _, err := l.do(func(c *controller.Core, now time.Time) controller.Result {
		return c.Activate(now, metadata.BootstrapRecords(metadata.NewestMetadataVersion))
	}); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *metadataLog) do(op func(*controller.Core, time.Time) controller.Result) (any, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := kafka.Offset(0)
	if n := len(l.batches); n > 0 {
		next = l.batches[n-1].end
	}
	l.core.SetNextOffset(next)
	result := op(l.core, time.Now())
	if len(result.Records) > 0 {
		for _, r := range result.Records {
			if err := l.core.Replay(r); err != nil {
				panic(err)
			}
		}
		l.batches = append(l.batches, committed{records: result.Records, end: next + kafka.Offset(len(result.Records))})
		close(l.grown)
		l.grown = make(chan struct{})
	}
	return result.Response, result.Err
}

// run lets sessions expire.
func (l *metadataLog) run(ctx context.Context) {
	for ctx.Err() == nil {
		_, _ = l.do(func(c *controller.Core, now time.Time) controller.Result {
			result, _ := c.Tick(now)
			return result
		})
		pause.For(ctx, 500*time.Millisecond)
	}
}

func (l *metadataLog) partition() *metadata.Partition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.Image().Partition(events)
}

func (l *metadataLog) since(n int) ([]committed, chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.batches[n:], l.grown
}

// brokers is a cluster: real parts from the disk to the wire, of which disk and network
// are in memory.
type brokers struct {
	t          testing.TB
	net        *simnet.Network
	controller *metadataLog
	topic      config.Topic
	// lag returns how long the next change of the metadata takes to a broker.
	lag  func() time.Duration
	life sync.WaitGroup
	// replicated is how many replicas the topic has at first, on brokers 1 and on.
	replicated int32

	mu           sync.Mutex // Guards the fields below, and those of a broker that say so.
	running      map[kafka.NodeID]*broker
	incarnations int
}

// broker is one life of a broker.
type broker struct {
	done   chan struct{}
	all    *brokers
	id     kafka.NodeID
	host   *simnet.Host
	disk   *memfs.FS
	stop   context.CancelFunc
	ctx    context.Context
	logs   *storage.Manager
	server *network.Server
	image  *metadata.Image
	epoch  kafka.BrokerEpoch
	// cleanEpoch is the broker epoch whose clean shutdown the broker claims; -1 for none.
	cleanEpoch kafka.BrokerEpoch

	// The lock of all brokers guards these.
	dead     bool             // It does not exist any more, although its goroutines may not know.
	isolated bool             // It does not reach the controller.
	replicas *replica.Manager // Nil until it has started.
	applied  kafka.Offset
}

func newBrokers(t testing.TB, topic config.Topic) *brokers {
	all := &brokers{
		replicated: 3, t: t, net: simnet.New(), controller: newMetadataLog(t), topic: topic, running: map[kafka.NodeID]*broker{},
		lag: func() time.Duration { return time.Millisecond },
	}
	ctx, cancel := context.WithCancel(context.Background())
	all.life.Go(func() { all.controller.run(ctx) })
	t.Cleanup(func() {
		cancel()
		for _, b := range all.live() {
			b.end()
		}
		all.life.Wait()
	})
	return all
}

func (all *brokers) live() []*broker {
	all.mu.Lock()
	defer all.mu.Unlock()
	var live []*broker
	for id := range kafka.NodeID(10) {
		if b := all.running[id]; b != nil {
			live = append(live, b)
		}
	}
	return live
}

func newDisk(t testing.TB, id kafka.NodeID) *memfs.FS { return nthDisk(t, id, 1) }

func nthDisk(t testing.TB, id kafka.NodeID, n byte) *memfs.FS {
	disk := memfs.New()
	meta := checkpoint.MetaProperties{Version: 1, ClusterID: clusterID, NodeID: id, DirectoryID: kafka.UUID{byte(id), n}}
	if err := errors.Join(disk.MkdirAll("/data", 0o755), disk.SyncDir("/"), checkpoint.WriteMetaProperties(disk, "/data", meta, time.Now())); err != nil {
		t.Fatal(err)
	}
	return disk
}

// start begins a life of a broker on that disk. It takes part when the controller lets it.
func (all *brokers) start(id kafka.NodeID, disk *memfs.FS) { all.startAfter(-1, id, disk) }

// startAfter is start after a clean shutdown in the given broker epoch.
func (all *brokers) startAfter(cleanEpoch kafka.BrokerEpoch, id kafka.NodeID, disk *memfs.FS) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.incarnations++
	b := &broker{all: all, id: id, disk: disk, host: all.net.Host(fmt.Sprintf("broker-%d-%d", id, all.incarnations)), image: metadata.EmptyImage(), applied: -1, done: make(chan struct{})}
	b.ctx, b.stop = context.WithCancel(context.Background())
	all.running[id], b.cleanEpoch = b, cleanEpoch
	all.life.Go(b.run)
}

// end lets a broker stop, without a word to the controller.
func (b *broker) end() {
	b.all.mu.Lock()
	defer b.all.mu.Unlock()
	b.dead = true
	if b.all.running[b.id] == b {
		delete(b.all.running, b.id)
	}
	b.stop()
}

// crash ends brokers all at once, and gives the disks as they are then.
func (all *brokers) crash(options memfs.CrashOptions, crashed ...*broker) map[kafka.NodeID]*memfs.FS {
	all.mu.Lock()
	for _, b := range crashed {
		b.dead = true
		for _, other := range all.running {
			if other != b {
				all.net.Cut(b.host, other.host)
			}
		}
	}
	all.mu.Unlock()
	disks := map[kafka.NodeID]*memfs.FS{}
	for _, b := range crashed {
		disks[b.id] = b.disk.CrashClone(options)
		b.end()
	}
	return disks
}

// isDead reports whether what a broker does has no effect any more.
func (b *broker) isDead() bool {
	b.all.mu.Lock()
	defer b.all.mu.Unlock()
	return b.dead
}

func (b *broker) manager() *replica.Manager {
	b.all.mu.Lock()
	defer b.all.mu.Unlock()
	return b.replicas
}

// ask has the controller do something, if it can be reached.
func ask[Resp any](b *broker, op func(*controller.Core, time.Time) controller.Result) (resp Resp, err error) {
	b.all.mu.Lock()
	out := b.dead || b.isolated
	b.all.mu.Unlock()
	if out {
		pause.For(b.ctx, 100*time.Millisecond)
		return resp, kerr.NotController
	}
	answer, err := b.all.controller.do(op)
	if err != nil {
		return resp, err
	}
	return answer.(Resp), nil
}

// AlterPartition and AssignReplicasToDirs make a broker a replica.Controller.
func (b *broker) AlterPartition(_ context.Context, req *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error) {
	return ask[*kmsg.AlterPartitionResponse](b, func(c *controller.Core, now time.Time) controller.Result { return c.AlterPartition(now, req) })
}

func (b *broker) AssignReplicasToDirs(_ context.Context, req *kmsg.AssignReplicasToDirsRequest) (*kmsg.AssignReplicasToDirsResponse, error) {
	return ask[*kmsg.AssignReplicasToDirsResponse](b, func(c *controller.Core, now time.Time) controller.Result { return c.AssignReplicasToDirs(now, req) })
}

func (b *broker) run() {
	defer close(b.done)
	if !b.register() {
		return
	}
	logs, err := storage.Open(b.ctx, storage.Options{FS: b.disk, Dirs: []string{"/data"}, ConfigFor: func(string) *config.Topic { return &b.all.topic }})
	if err != nil {
		if b.ctx.Err() == nil {
			b.all.t.Errorf("broker %d: %v", b.id, err)
		}
		return
	}
	b.logs = logs
	logger := slog.New(slog.DiscardHandler)
	m := replica.New(replica.Options{
		NodeID: b.id, Logs: logs, Logger: logger, ReplicaLagTimeMax: 10 * time.Second, Controller: b,
		BrokerEpoch: func() kafka.BrokerEpoch { return b.epoch },
		Fetch: replica.FetchOptions{
			Leaders:  peer.Options{ClusterID: clusterID, Address: b.addressOf, Dial: b.host.DialContext, RequestTimeout: 5 * time.Second},
			Fetchers: 1, MaxWait: 500 * time.Millisecond, MinBytes: 1, MaxBytes: 10 << 20, PartitionMaxBytes: 500, Backoff: time.Second,
		},
	})
	listener, err := b.host.Listen(b.ctx, "tcp", ":9092")
	if err != nil {
		b.all.t.Error(err)
		return
	}
	b.serve(m, logger)
	b.all.mu.Lock()
	b.replicas = m
	b.all.mu.Unlock()

	running, stop := context.WithCancel(context.Background())
	var parts sync.WaitGroup
	parts.Go(func() { _ = logs.Run(running) })
	parts.Go(func() { _ = m.Run(running) })
	parts.Go(func() { _ = b.server.Serve(listener, "PLAINTEXT") })
	parts.Go(b.heartbeat)
	b.followMetadata()

	shutdown, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = b.server.Shutdown(shutdown)
	stop()
	parts.Wait()
	_ = logs.Close(context.Background(), b.epoch)
}

func (b *broker) serve(m *replica.Manager, logger *slog.Logger) {
	table := api.Table(api.Handlers{
		Data:   &records.Handlers{Replicas: m, Sessions: fetchsession.NewCache(100), FetchMaxBytes: 10 << 20, Logger: logger},
		Groups: &groups.Handlers{}, Topics: &topics.Handlers{}, Configs: &configs.Handlers{}, Cluster: &cluster.Handlers{},
		Image: m.Image, ClusterID: clusterID, NodeID: b.id, KRaftVersion: func() int16 { return 1 },
	})
	b.server = network.New(network.Options{
		Handler: api.NewServer(api.Broker, table, api.ServerOptions{Node: request.Node{ID: b.id}}), Limits: network.DefaultLimits(), Logger: logger,
	})
}

func (b *broker) addressOf(id kafka.NodeID) (string, bool) {
	if other := b.manager().Image().Broker(id); other != nil {
		if e, ok := other.Endpoint("PLAINTEXT"); ok {
			return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))), true
		}
	}
	return "", false
}

// register tries until the session of the broker's last life has expired.
func (b *broker) register() bool {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID, req.PreviousBrokerEpoch = 4, int32(b.id), clusterID, -1
	req.PreviousBrokerEpoch = int64(b.cleanEpoch)
	meta, err := checkpoint.ReadMetaProperties(b.disk, "/data")
	if err != nil {
		b.all.t.Error(err)
		return false
	}
	req.IncarnationID, req.LogDirs = kafka.NewUUID(), [][16]byte{meta.DirectoryID}
	l := kmsg.NewBrokerRegistrationRequestListener()
	l.Name, l.Host, l.Port = "PLAINTEXT", b.host.Name(), 9092
	req.Listeners = append(req.Listeners, l)
	for _, f := range metadata.SupportedFeatures() {
		rf := kmsg.NewBrokerRegistrationRequestFeature()
		rf.Name, rf.MinSupportedVersion, rf.MaxSupportedVersion = f.Name, f.Min, f.Max
		req.Features = append(req.Features, rf)
	}
	for b.ctx.Err() == nil {
		resp, err := ask[*kmsg.BrokerRegistrationResponse](b, func(c *controller.Core, now time.Time) controller.Result { return c.RegisterBroker(now, req) })
		if err == nil {
			b.epoch = kafka.BrokerEpoch(resp.BrokerEpoch)
			return true
		}
		if !errors.Is(err, kerr.DuplicateBrokerRegistration) && !errors.Is(err, kerr.NotController) {
			b.all.t.Errorf("broker %d: %v", b.id, err)
			return false
		}
		pause.For(b.ctx, time.Second)
	}
	return false
}

func (b *broker) heartbeat() {
	for b.ctx.Err() == nil {
		req := kmsg.NewPtrBrokerHeartbeatRequest()
		req.BrokerID, req.BrokerEpoch = int32(b.id), int64(b.epoch)
		b.all.mu.Lock()
		req.CurrentMetadataOffset = int64(b.applied)
		b.all.mu.Unlock()
		logreport.Attach(req, b.manager().LogReports())
		_, _ = ask[*kmsg.BrokerHeartbeatResponse](b, func(c *controller.Core, now time.Time) controller.Result { return c.BrokerHeartbeat(now, req) })
		pause.For(b.ctx, time.Second)
	}
}

// followMetadata has the replicas follow, some changes at a time, the first time all.
func (b *broker) followMetadata() {
	for n := 0; b.ctx.Err() == nil; {
		next, grown := b.all.controller.since(n)
		b.all.mu.Lock()
		isolated := b.isolated
		b.all.mu.Unlock()
		if isolated {
			pause.For(b.ctx, 100*time.Millisecond)
			continue
		}
		if len(next) == 0 {
			select {
			case <-grown:
				pause.For(b.ctx, b.all.lag())
			case <-b.ctx.Done():
			}
			continue
		}
		delta := metadata.NewDelta(b.image)
		for _, batch := range next {
			for _, r := range batch.records {
				if err := delta.Replay(r); err != nil {
					panic(err)
				}
			}
		}
		applied := next[len(next)-1].end - 1
		b.image = delta.Apply(applied, 1)
		if n == 0 {
			left := map[metadata.Replica]struct{}{}
			for r := range delta.Left(b.id) {
				left[r] = struct{}{}
			}
			b.replicas.RemoveStrays(b.image, left)
		}
		n += len(next)
		b.replicas.Apply(delta, b.image)
		b.all.mu.Lock()
		b.applied = applied
		b.all.mu.Unlock()
	}
}

// create makes the topic, with a replica on each of the first brokers.
func (all *brokers) create() {
	all.t.Helper()
	if err := all.tryCreate(); err != nil {
		all.t.Fatal(err)
	}
}

// tryCreate fails while none of the brokers is active.
func (all *brokers) tryCreate() error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = req.MaxVersion()
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = events.Topic, -1, -1
	a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
	for id := range all.replicated {
		a.Replicas = append(a.Replicas, id+1)
	}
	t.ReplicaAssignment = append(t.ReplicaAssignment, a)
	req.Topics = append(req.Topics, t)
	resp, err := all.controller.do(func(c *controller.Core, now time.Time) controller.Result { return c.CreateTopics(now, req) })
	if err == nil {
		err = kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	}
	return err
}

func (all *brokers) deleteTopic() {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version = req.MaxVersion()
	t := kmsg.NewDeleteTopicsRequestTopic()
	t.Topic = kmsg.StringPtr(events.Topic)
	req.Topics = append(req.Topics, t)
	if _, err := all.controller.do(func(c *controller.Core, now time.Time) controller.Result { return c.DeleteTopics(now, req) }); err != nil {
		all.t.Fatal(err)
	}
}

// reassign has these be the replicas, the first of them the leader if it can. Without any it
// cancels a reassignment.
func (all *brokers) reassign(replicas []int32) {
	reassign := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	reassign.Version = reassign.MaxVersion()
	rt := kmsg.NewAlterPartitionAssignmentsRequestTopic()
	rt.Topic = events.Topic
	rp := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
	rp.Replicas = replicas
	rt.Partitions = append(rt.Partitions, rp)
	reassign.Topics = append(reassign.Topics, rt)
	_, _ = all.controller.do(func(c *controller.Core, now time.Time) controller.Result {
		return c.AlterPartitionReassignments(now, reassign)
	})
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Version = elect.MaxVersion()
	_, _ = all.controller.do(func(c *controller.Core, now time.Time) controller.Result { return c.ElectLeaders(now, elect) })
}

// startAll starts brokers with empty disks and waits for them.
func (all *brokers) startAll(number int) {
	all.t.Helper()
	for id := range kafka.NodeID(number) {
		all.start(id+1, newDisk(all.t, id+1))
	}
	all.await("all brokers", func() bool {
		all.controller.mu.Lock()
		defer all.controller.mu.Unlock()
		active := 0
		for b := range all.controller.core.Image().Brokers() {
			if b.Active() {
				active++
			}
		}
		return active == number
	})
}

func (all *brokers) fatalf(format string, args ...any) {
	all.t.Helper()
	for _, b := range all.live() {
		if m := b.manager(); m != nil {
			if r, err := m.Replica(events); err == nil {
				all.t.Logf("broker %d: %v", b.id, r.Log())
			}
		}
	}
	all.t.Fatalf("%s\n%+v", fmt.Sprintf(format, args...), all.controller.partition())
}

func (all *brokers) await(what string, reached func() bool) {
	all.t.Helper()
	for range 3000 {
		if reached() {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	all.fatalf("waited in vain for %s", what)
}

func (all *brokers) inSync() bool {
	p := all.controller.partition()
	return p != nil && len(p.ISR) == len(p.Replicas) && !p.Reassigning()
}

// atRest reports whether all replicas end at the same offset, and know that all is committed, and
// whether nobody else has a log.
func (all *brokers) atRest() bool {
	var ends []kafka.Offset
	for _, b := range all.live() {
		m := b.manager()
		if m == nil {
			return false
		}
		if !all.controller.partition().HasReplica(b.id) {
			if len(b.logs.Logs()) > 0 {
				return false
			}
			continue
		}
		r, err := m.Replica(events)
		if err != nil {
			return false
		}
		ends = append(ends, r.Log().LogEndOffset(), r.Log().HighWatermark())
	}
	return len(slices.Compact(ends)) == 1 && all.inSync()
}

// equalRecords returns the records of all replicas, which must be the same. They may begin at
// different offsets: a leader can be gone before the others have heard what it has deleted.
func (all *brokers) equalRecords() []byte {
	all.t.Helper()
	var replicas []*replica.Replica
	start := kafka.Offset(0)
	for _, b := range all.live() {
		if !all.controller.partition().HasReplica(b.id) {
			continue
		}
		r, err := b.manager().Replica(events)
		if err != nil {
			all.fatalf("broker %d: %v", b.id, err)
		}
		start = max(start, r.Log().LogStartOffset())
		replicas = append(replicas, r)
	}
	first := all.readAll(replicas[0], start)
	for _, r := range replicas[1:] {
		if !bytes.Equal(first, all.readAll(r, start)) {
			all.fatalf("the replicas differ")
		}
	}
	return first
}

func (all *brokers) readAll(r *replica.Replica, start kafka.Offset) []byte {
	all.t.Helper()
	var read []byte
	for next, end := start, r.Log().LogEndOffset(); next < end; {
		slice, err := r.Log().Read(next, 1<<20, end, true)
		if err != nil {
			all.fatalf("%v: %v", r.Log(), err)
		}
		records, err := slice.ReadAll(nil)
		slice.Release()
		if err != nil || len(records) == 0 {
			all.fatalf("%v: %d bytes at offset %d, %v", r.Log(), len(records), next, err)
		}
		for len(records) > 0 {
			b := record.Batch(records)
			read, records, next = append(read, records[:b.Size()]...), records[b.Size():], b.NextOffset()
		}
	}
	return read
}

func topicConfig() config.Topic {
	return config.Topic{
		SegmentBytes: 4000, SegmentMs: math.MaxInt64 / 2, SegmentIndexBytes: 1 << 20, IndexIntervalBytes: 500,
		FlushMessages: math.MaxInt64, FlushMs: math.MaxInt64, RetentionBytes: -1, RetentionMs: -1, FileDeleteDelayMs: 60_000,
		Cleanup: config.Cleanup{Delete: true}, MaxMessageBytes: 1 << 20, CompressionType: "producer",
		TimestampBeforeMaxMs: math.MaxInt64, TimestampAfterMaxMs: math.MaxInt64, MinInSyncReplicas: 2,
	}
}
