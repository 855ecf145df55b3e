package observer

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const clusterID = "cluster"

// testCluster is a fake quorum on a simulated network, together with the file system of a broker that observes it.
// Controller n listens on the host "controller-n".
type testCluster struct {
	t    *testing.T
	net  *simnet.Network
	fs   *memfs.FS
	logs strings.Builder

	mu      sync.Mutex // Guards the fields below.
	changed chan struct{}
	// batches is the leader's log. It starts at the end of the snapshot, if there is one.
	batches       []record.Batch
	highWatermark kafka.Offset
	snapshot      snapshot.ID
	file          []byte
	image         *metadata.Image // The metadata contained in the fake leader's snapshot.
	// The leader and epoch that the fake controllers report in Fetch responses, unless hintOverrides has an entry for
	// the controller.
	hint          leaderHint
	hintOverrides map[kafka.NodeID]leaderHint
	// maxBytes, if not 0, truncates the records of each response to this size.
	maxBytes int
	// dropsChunk, if not nil, reports whether the response to a FetchSnapshot request for position is lost.
	dropsChunk func(position int64) bool
	requested  []receivedFetch
	servers    map[kafka.NodeID]func()
}

type receivedFetch struct {
	to kafka.NodeID
	at time.Time
	*kmsg.FetchRequest
}

func newTestCluster(t *testing.T) *testCluster {
	c := &testCluster{
		t:             t,
		net:           simnet.New(),
		fs:            memfs.New(),
		changed:       make(chan struct{}),
		hint:          leaderHint{leader: 1, epoch: 1},
		highWatermark: -1,
		image:         metadata.EmptyImage(),
		hintOverrides: map[kafka.NodeID]leaderHint{},
		servers:       map[kafka.NodeID]func(){},
	}
	if err := c.fs.MkdirAll("/data", 0o755); err != nil {
		t.Fatal(err)
	}
	for id := range kafka.NodeID(3) {
		c.start(id + 1)
	}
	voters := record.Voters{}
	for id := range kafka.NodeID(3) {
		voters.Voters = append(voters.Voters, record.Voter{
			ID: id + 1,
			Endpoints: []record.VoterEndpoint{{
				Name: "CONTROLLER",
				Host: fmt.Sprintf("controller-%d", id+1),
				Port: 9093,
			}},
			MaxKRaftVersion: 1,
		})
	}
	change := record.LeaderChange{LeaderID: 1}
	c.appendBatch(record.NewControlBatch(0, 1, 1,
		record.ControlRecord{Type: record.ControlLeaderChange, Value: change.Value()},
		record.ControlRecord{Type: record.ControlKRaftVersion, Value: record.KRaftVersion{Level: 1}.Value()},
		record.ControlRecord{Type: record.ControlVoters, Value: voters.Value()}))
	c.append(&metadata.FeatureLevelRecord{
		Name:  metadata.FeatureMetadataVersion,
		Level: int16(metadata.NewestMetadataVersion),
	})
	c.commit()
	return c
}

func (c *testCluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	close(c.changed)
	c.changed = make(chan struct{})
}

// takeRequests returns the Fetch requests received since the last call.
func (c *testCluster) takeRequests() (requested []receivedFetch) {
	c.change(func() { requested, c.requested = c.requested, nil })
	return requested
}

func (c *testCluster) endLocked() snapshot.ID {
	if len(c.batches) == 0 {
		return c.snapshot
	}
	last := c.batches[len(c.batches)-1]
	return snapshot.ID{Offset: last.NextOffset(), Epoch: last.LeaderEpoch()}
}

func (c *testCluster) appendBatch(b record.Batch) {
	c.change(func() { c.batches = append(c.batches, b) })
}

// append appends records to the leader's log as one batch with the current leader epoch.
func (c *testCluster) append(records ...metadata.Record) {
	c.change(func() {
		o := record.NewOptions(c.endLocked().Offset)
		o.LeaderEpoch = c.hint.epoch
		b := record.NewBuilder(o)
		for _, r := range records {
			b.Append(1, nil, metadata.Encode(r))
		}
		c.batches = append(c.batches, b.Build())
	})
}

func (c *testCluster) commit() { c.change(func() { c.highWatermark = c.endLocked().Offset }) }

// write appends a configuration record for a topic and commits it.
func (c *testCluster) write(topic string) {
	c.append(config(topic))
	c.commit()
}

func config(topic string) *metadata.ConfigRecord {
	return &metadata.ConfigRecord{
		ResourceType: metadata.ResourceTopic,
		ResourceName: topic,
		Name:         "retention.ms",
		Value:        new("1"),
	}
}

// elect starts a new epoch with the given leader, whose log is truncated to end.
func (c *testCluster) elect(leader kafka.NodeID, end kafka.Offset) {
	c.change(func() {
		c.hint = leaderHint{leader: leader, epoch: c.hint.epoch + 1}
		c.batches = slices.DeleteFunc(c.batches, func(b record.Batch) bool { return b.NextOffset() > end })
		c.highWatermark = -1
	})
}

// compact replaces the whole log with a snapshot.
func (c *testCluster) compact() {
	c.change(func() {
		image, end := c.image, c.endLocked()
		for _, b := range c.batches {
			if b.IsControl() {
				continue
			}
			delta := metadata.NewDelta(image)
			for r, err := range metadata.Records(b) {
				if err != nil {
					c.t.Error(err)
				} else if err := delta.Replay(r); err != nil {
					c.t.Error(err)
				}
			}
			image = delta.Apply(b.LastOffset(), b.LeaderEpoch())
		}
		fsys := memfs.New()
		h := snapshot.Header{ID: end, KRaftVersion: 1}
		if err := snapshot.Write(fsys, "/", h, image.Records(), time.Now()); err != nil {
			c.t.Error(err)
		}
		file, err := vfs.ReadFile(fsys, "/"+end.Name())
		if err != nil {
			c.t.Error(err)
		}
		c.snapshot = end
		c.file = file
		c.image = image
		c.batches = nil
	})
}

// start starts the listener of a controller.
func (c *testCluster) start(id kafka.NodeID) {
	l, err := c.net.Host(fmt.Sprintf("controller-%d", id)).Listen(context.Background(), "tcp", ":9093")
	if err != nil {
		c.t.Fatal(err)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var conns []net.Conn
	ctx, cancel := context.WithCancel(context.Background())
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			mu.Lock()
			conns = append(conns, conn)
			mu.Unlock()
			wg.Go(func() {
				for c.serve(ctx, id, conn) == nil {
				}
			})
		}
	})
	c.servers[id] = func() {
		cancel()
		_ = l.Close()
		mu.Lock()
		for _, conn := range conns {
			_ = conn.Close()
		}
		mu.Unlock()
		wg.Wait()
	}
}

// kill closes a controller's listener and connections, as kill -9 does.
func (c *testCluster) kill(id kafka.NodeID) {
	c.servers[id]()
	delete(c.servers, id)
}

func (c *testCluster) serve(ctx context.Context, id kafka.NodeID, conn net.Conn) error {
	size := make([]byte, 4)
	if _, err := io.ReadFull(conn, size); err != nil {
		return err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size))
	if _, err := io.ReadFull(conn, frame); err != nil {
		return err
	}
	h, body, err := protocol.ParseHeader(frame)
	if err != nil {
		return err
	}
	req, err := protocol.Decode(h, body)
	if err != nil {
		return err
	}
	var resp kmsg.Response
	switch req := req.(type) {
	case *kmsg.ApiVersionsRequest:
		resp = apiVersions(h.Version)
	case *kmsg.FetchRequest:
		resp = c.fetch(ctx, id, req)
	case *kmsg.FetchSnapshotRequest:
		if c.dropsChunk != nil && c.dropsChunk(req.Topics[0].Partitions[0].Position) {
			return nil
		}
		resp = c.fetchSnapshot(req)
	default:
		return fmt.Errorf("unexpected %T", req)
	}
	_, err = conn.Write(protocol.AppendResponse(nil, h.CorrelationID, resp))
	return err
}

func apiVersions(version int16) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.Version = version
	for _, key := range []kmsg.Key{kmsg.Fetch, kmsg.ApiVersions, kmsg.FetchSnapshot} {
		api := kmsg.NewApiVersionsResponseApiKey()
		api.ApiKey = int16(key)
		api.MaxVersion = kmsg.RequestForKey(int16(key)).MaxVersion()
		resp.ApiKeys = append(resp.ApiKeys, api)
	}
	return resp
}

// fetch handles a Fetch request as Apache Kafka's controllers do.
func (c *testCluster) fetch(ctx context.Context, id kafka.NodeID, req *kmsg.FetchRequest) kmsg.Response {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requested = append(c.requested, receivedFetch{id, time.Now(), req})
	requested := &req.Topics[0].Partitions[0]
	until := time.After(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	for {
		p, waits := c.responseLocked(id, requested)
		if !waits || req.MaxWaitMillis == 0 {
			resp := req.ResponseKind().(*kmsg.FetchResponse)
			topic := kmsg.NewFetchResponseTopic()
			topic.TopicID = req.Topics[0].TopicID
			topic.Partitions = append(topic.Partitions, p)
			resp.Topics = append(resp.Topics, topic)
			if leader := p.CurrentLeader.LeaderID; leader >= 0 {
				at := kmsg.NewFetchResponseBroker()
				at.NodeID = leader
				at.Host = fmt.Sprintf("controller-%d", leader)
				at.Port = 9093
				resp.Brokers = append(resp.Brokers, at)
			}
			return resp
		}
		changed := c.changed
		c.mu.Unlock()
		select {
		case <-changed:
		case <-until:
			req.MaxWaitMillis = 0
		case <-ctx.Done():
			req.MaxWaitMillis = 0
		}
		c.mu.Lock()
	}
}

// responseLocked builds the Fetch response of controller id for the metadata partition. waits reports whether the
// response has no new data and may therefore be delayed.
func (c *testCluster) responseLocked(
	id kafka.NodeID, requested *kmsg.FetchRequestTopicPartition,
) (p kmsg.FetchResponseTopicPartition, waits bool) {
	hint, own := c.hintOverrides[id]
	if !own {
		hint = c.hint
	}
	p = kmsg.NewFetchResponseTopicPartition()
	p.CurrentLeader.LeaderID = int32(hint.leader)
	p.CurrentLeader.LeaderEpoch = int32(hint.epoch)
	p.HighWatermark = -1
	switch epoch := kafka.LeaderEpoch(requested.CurrentLeaderEpoch); {
	case epoch < hint.epoch:
		p.ErrorCode = kerr.FencedLeaderEpoch.Code
	case epoch > hint.epoch:
		p.ErrorCode = kerr.UnknownLeaderEpoch.Code
	case id != hint.leader:
		p.ErrorCode = kerr.NotLeaderForPartition.Code
	}
	if p.ErrorCode != 0 {
		return p, false
	}
	p.HighWatermark = int64(c.highWatermark)
	from := snapshot.ID{
		Offset: kafka.Offset(requested.FetchOffset),
		Epoch:  kafka.LeaderEpoch(requested.LastFetchedEpoch),
	}
	if from.Offset < c.snapshot.Offset {
		p.SnapshotID.EndOffset = int64(c.snapshot.Offset)
		p.SnapshotID.Epoch = int32(c.snapshot.Epoch)
		return p, false
	}
	// Find the highest epoch that does not exceed the request's last fetched epoch, and its end offset.
	last := c.snapshot
	for _, b := range c.batches {
		if b.LeaderEpoch() <= from.Epoch {
			last = snapshot.ID{Offset: b.NextOffset(), Epoch: b.LeaderEpoch()}
		}
	}
	if last.Epoch != from.Epoch && from.Offset > 0 || last.Offset < from.Offset {
		p.DivergingEpoch.Epoch = int32(last.Epoch)
		p.DivergingEpoch.EndOffset = int64(last.Offset)
		return p, false
	}
	for _, b := range c.batches {
		if b.LastOffset() >= from.Offset {
			p.RecordBatches = append(p.RecordBatches, b...)
		}
	}
	if c.maxBytes > 0 && len(p.RecordBatches) > c.maxBytes {
		p.RecordBatches = p.RecordBatches[:max(c.maxBytes, record.Batch(p.RecordBatches).Size())]
	}
	return p, len(p.RecordBatches) == 0 && requested.HighWatermark >= int64(c.highWatermark)
}

func (c *testCluster) fetchSnapshot(req *kmsg.FetchSnapshotRequest) kmsg.Response {
	c.mu.Lock()
	defer c.mu.Unlock()
	requested := req.Topics[0].Partitions[0]
	resp := req.ResponseKind().(*kmsg.FetchSnapshotResponse)
	p := kmsg.NewFetchSnapshotResponseTopicPartition()
	if requested.SnapshotID.EndOffset != int64(c.snapshot.Offset) {
		p.ErrorCode = kerr.SnapshotNotFound.Code
	} else {
		p.Size, p.Position = int64(len(c.file)), requested.Position
		p.Bytes = c.file[requested.Position:min(requested.Position+int64(req.MaxBytes), int64(len(c.file)))]
	}
	topic := kmsg.NewFetchSnapshotResponseTopic()
	topic.Topic = req.Topics[0].Topic
	topic.Partitions = append(topic.Partitions, p)
	resp.Topics = append(resp.Topics, topic)
	return resp
}

func (c *testCluster) options() Options {
	return Options{
		FS:                 c.fs,
		Dir:                "/data",
		NodeID:             9,
		DirectoryID:        kafka.UUID{1: 1, 15: 200},
		ClusterID:          clusterID,
		Listener:           "CONTROLLER",
		Bootstrap:          []string{"controller-2:9093", "controller-3:9093"},
		Dial:               c.net.Host("broker").DialContext,
		FetchSnapshotBytes: 100,
		Logger:             slog.New(slog.NewTextHandler(&c.logs, nil)),
	}
}

// runningObserver is an Observer whose Run method has been started.
type runningObserver struct {
	*Observer
	c    *testCluster
	done chan error
	end  context.CancelFunc
}

func (c *testCluster) observe(o Options) *runningObserver {
	c.t.Helper()
	x, err := Open(o)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &runningObserver{x, c, make(chan error, 1), cancel}
	go func() { r.done <- x.Run(ctx) }()
	return r
}

func (r *runningObserver) stop() {
	r.c.t.Helper()
	r.end()
	if err := <-r.done; err != nil {
		r.c.t.Error(err)
	}
	if err := r.Close(); err != nil {
		r.c.t.Error(err)
	}
}

// expect waits until the broker has applied all committed records, and checks that exactly the given topics have
// configs.
func (r *runningObserver) expect(topics ...string) {
	r.c.t.Helper()
	r.c.mu.Lock()
	end := r.c.highWatermark
	r.c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := r.Metadata.WaitOffset(ctx, end-1); err != nil {
		r.c.t.Fatalf("offset %d of %d, %v, %v\n%s",
			r.Metadata.PublishedOffset(), end-1, r.LeaderError(), err, r.c.logs.String())
	}
	var got []string
	for resource := range r.Metadata.Image().Configs() {
		got = append(got, resource.Name)
	}
	if !slices.Equal(got, topics) {
		r.c.t.Errorf("got configurations for %v, want %v", got, topics)
	}
}

// run runs a test in virtual time, and stops the controllers afterwards.
func run(t *testing.T, test func(t *testing.T, c *testCluster)) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		test(t, c)
		for id := range c.servers {
			c.servers[id]()
		}
	})
}

// partitionDir is the directory of the broker's metadata log.
var partitionDir = filepath.Join("/data", metadatalog.DirName)
