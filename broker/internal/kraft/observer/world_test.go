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

// world is a quorum that a test makes up, on a network in memory, and the files of a broker
// that observes it. The controller n listens on the host "controller-n".
type world struct {
	t    *testing.T
	net  *simnet.Network
	fs   *memfs.FS
	logs strings.Builder

	mu      sync.Mutex // Guards the fields below.
	changed chan struct{}
	// batches are the leader's log, which begins at the end of the snapshot, if there is one.
	batches       []record.Batch
	highWatermark kafka.Offset
	snapshot      snapshot.ID
	file          []byte
	image         *metadata.Image // Of the snapshot.
	said          claim           // By all controllers, unless stubborn has another opinion.
	stubborn      map[kafka.NodeID]claim
	// maxBytes cuts the records of an answer off, if it is not 0.
	maxBytes int
	asked    []question
	servers  map[kafka.NodeID]func()
}

type question struct {
	to kafka.NodeID
	at time.Time
	*kmsg.FetchRequest
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t, net: simnet.New(), fs: memfs.New(), changed: make(chan struct{}), said: claim{leader: 1, epoch: 1},
		highWatermark: -1, image: metadata.EmptyImage(), stubborn: map[kafka.NodeID]claim{}, servers: map[kafka.NodeID]func(){},
	}
	if err := w.fs.MkdirAll("/data", 0o755); err != nil {
		t.Fatal(err)
	}
	for id := range kafka.NodeID(3) {
		w.start(id + 1)
	}
	voters := record.Voters{}
	for id := range kafka.NodeID(3) {
		voters.Voters = append(voters.Voters, record.Voter{
			ID: id + 1, Endpoints: []record.VoterEndpoint{{Name: "CONTROLLER", Host: fmt.Sprintf("controller-%d", id+1), Port: 9093}}, MaxKRaftVersion: 1,
		})
	}
	change := record.LeaderChange{LeaderID: 1}
	w.appendBatch(record.NewControlBatch(0, 1, 1, record.ControlRecord{Type: record.ControlLeaderChange, Value: change.Value()},
		record.ControlRecord{Type: record.ControlKRaftVersion, Value: record.KRaftVersion{Level: 1}.Value()},
		record.ControlRecord{Type: record.ControlVoters, Value: voters.Value()}))
	w.append(&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, Level: int16(metadata.NewestMetadataVersion)})
	w.commit()
	return w
}

func (w *world) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	close(w.changed)
	w.changed = make(chan struct{})
}

// questions gives what was asked since the last call.
func (w *world) questions() (asked []question) {
	w.change(func() { asked, w.asked = w.asked, nil })
	return asked
}

func (w *world) endLocked() snapshot.ID {
	if len(w.batches) == 0 {
		return w.snapshot
	}
	last := w.batches[len(w.batches)-1]
	return snapshot.ID{Offset: last.NextOffset(), Epoch: last.LeaderEpoch()}
}

func (w *world) appendBatch(b record.Batch) { w.change(func() { w.batches = append(w.batches, b) }) }

// append writes one batch in the leader's epoch.
func (w *world) append(records ...metadata.Record) {
	w.change(func() {
		o := record.NewOptions(w.endLocked().Offset)
		o.LeaderEpoch = w.said.epoch
		b := record.NewBuilder(o)
		for _, r := range records {
			b.Append(1, nil, metadata.Encode(r))
		}
		w.batches = append(w.batches, b.Build())
	})
}

func (w *world) commit() { w.change(func() { w.highWatermark = w.endLocked().Offset }) }

// write appends a topic's configuration and commits it.
func (w *world) write(topic string) {
	w.append(config(topic))
	w.commit()
}

func config(topic string) *metadata.ConfigRecord {
	return &metadata.ConfigRecord{ResourceType: metadata.ResourceTopic, ResourceName: topic, Name: "retention.ms", Value: new("1")}
}

// elect makes another controller lead in the next epoch, whose log ends at end.
func (w *world) elect(leader kafka.NodeID, end kafka.Offset) {
	w.change(func() {
		w.said = claim{leader: leader, epoch: w.said.epoch + 1}
		w.batches = slices.DeleteFunc(w.batches, func(b record.Batch) bool { return b.NextOffset() > end })
		w.highWatermark = -1
	})
}

// compact replaces the log by a snapshot of all that is in it.
func (w *world) compact() {
	w.change(func() {
		image, end := w.image, w.endLocked()
		for _, b := range w.batches {
			if b.IsControl() {
				continue
			}
			delta := metadata.NewDelta(image)
			for r, err := range metadata.Records(b) {
				if err != nil {
					w.t.Error(err)
				} else if err := delta.Replay(r); err != nil {
					w.t.Error(err)
				}
			}
			image = delta.Apply(b.LastOffset(), b.LeaderEpoch())
		}
		fsys := memfs.New()
		h := snapshot.Header{ID: end, KRaftVersion: 1}
		if err := snapshot.Write(fsys, "/", h, image.Records(), time.Now()); err != nil {
			w.t.Error(err)
		}
		file, err := vfs.ReadFile(fsys, "/"+end.Name())
		if err != nil {
			w.t.Error(err)
		}
		w.snapshot, w.file, w.image, w.batches = end, file, image, nil
	})
}

// start lets a controller listen.
func (w *world) start(id kafka.NodeID) {
	l, err := w.net.Host(fmt.Sprintf("controller-%d", id)).Listen(context.Background(), "tcp", ":9093")
	if err != nil {
		w.t.Fatal(err)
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
				for w.serve(ctx, id, conn) == nil {
				}
			})
		}
	})
	w.servers[id] = func() {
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

// kill is kill -9 of a controller.
func (w *world) kill(id kafka.NodeID) {
	w.servers[id]()
	delete(w.servers, id)
}

func (w *world) serve(ctx context.Context, id kafka.NodeID, conn net.Conn) error {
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
		resp = w.fetch(ctx, id, req)
	case *kmsg.FetchSnapshotRequest:
		resp = w.fetchSnapshot(req)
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
		api.ApiKey, api.MaxVersion = int16(key), kmsg.RequestForKey(int16(key)).MaxVersion()
		resp.ApiKeys = append(resp.ApiKeys, api)
	}
	return resp
}

// fetch answers as Apache Kafka's controllers do.
func (w *world) fetch(ctx context.Context, id kafka.NodeID, req *kmsg.FetchRequest) kmsg.Response {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked = append(w.asked, question{id, time.Now(), req})
	asked := &req.Topics[0].Partitions[0]
	until := time.After(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	for {
		p, waits := w.answerLocked(id, asked)
		if !waits || req.MaxWaitMillis == 0 {
			resp := req.ResponseKind().(*kmsg.FetchResponse)
			topic := kmsg.NewFetchResponseTopic()
			topic.TopicID = req.Topics[0].TopicID
			topic.Partitions = append(topic.Partitions, p)
			resp.Topics = append(resp.Topics, topic)
			if leader := p.CurrentLeader.LeaderID; leader >= 0 {
				at := kmsg.NewFetchResponseBroker()
				at.NodeID, at.Host, at.Port = leader, fmt.Sprintf("controller-%d", leader), 9093
				resp.Brokers = append(resp.Brokers, at)
			}
			return resp
		}
		changed := w.changed
		w.mu.Unlock()
		select {
		case <-changed:
		case <-until:
			req.MaxWaitMillis = 0
		case <-ctx.Done():
			req.MaxWaitMillis = 0
		}
		w.mu.Lock()
	}
}

// answerLocked returns the answer of a controller, and whether it has no news.
func (w *world) answerLocked(id kafka.NodeID, asked *kmsg.FetchRequestTopicPartition) (p kmsg.FetchResponseTopicPartition, waits bool) {
	said, own := w.stubborn[id]
	if !own {
		said = w.said
	}
	p = kmsg.NewFetchResponseTopicPartition()
	p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch, p.HighWatermark = int32(said.leader), int32(said.epoch), -1
	switch epoch := kafka.LeaderEpoch(asked.CurrentLeaderEpoch); {
	case epoch < said.epoch:
		p.ErrorCode = kerr.FencedLeaderEpoch.Code
	case epoch > said.epoch:
		p.ErrorCode = kerr.UnknownLeaderEpoch.Code
	case id != said.leader:
		p.ErrorCode = kerr.NotLeaderForPartition.Code
	}
	if p.ErrorCode != 0 {
		return p, false
	}
	p.HighWatermark = int64(w.highWatermark)
	from := snapshot.ID{Offset: kafka.Offset(asked.FetchOffset), Epoch: kafka.LeaderEpoch(asked.LastFetchedEpoch)}
	if from.Offset < w.snapshot.Offset {
		p.SnapshotID.EndOffset, p.SnapshotID.Epoch = int64(w.snapshot.Offset), int32(w.snapshot.Epoch)
		return p, false
	}
	last := w.snapshot // Of the asker's epoch, or older.
	for _, b := range w.batches {
		if b.LeaderEpoch() <= from.Epoch {
			last = snapshot.ID{Offset: b.NextOffset(), Epoch: b.LeaderEpoch()}
		}
	}
	if last.Epoch != from.Epoch && from.Offset > 0 || last.Offset < from.Offset {
		p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = int32(last.Epoch), int64(last.Offset)
		return p, false
	}
	for _, b := range w.batches {
		if b.LastOffset() >= from.Offset {
			p.RecordBatches = append(p.RecordBatches, b...)
		}
	}
	if w.maxBytes > 0 && len(p.RecordBatches) > w.maxBytes {
		p.RecordBatches = p.RecordBatches[:max(w.maxBytes, record.Batch(p.RecordBatches).Size())]
	}
	return p, len(p.RecordBatches) == 0 && asked.HighWatermark >= int64(w.highWatermark)
}

func (w *world) fetchSnapshot(req *kmsg.FetchSnapshotRequest) kmsg.Response {
	w.mu.Lock()
	defer w.mu.Unlock()
	asked := req.Topics[0].Partitions[0]
	resp := req.ResponseKind().(*kmsg.FetchSnapshotResponse)
	p := kmsg.NewFetchSnapshotResponseTopicPartition()
	if asked.SnapshotID.EndOffset != int64(w.snapshot.Offset) {
		p.ErrorCode = kerr.SnapshotNotFound.Code
	} else {
		p.Size, p.Position = int64(len(w.file)), asked.Position
		p.Bytes = w.file[asked.Position:min(asked.Position+int64(req.MaxBytes), int64(len(w.file)))]
	}
	topic := kmsg.NewFetchSnapshotResponseTopic()
	topic.Topic = req.Topics[0].Topic
	topic.Partitions = append(topic.Partitions, p)
	resp.Topics = append(resp.Topics, topic)
	return resp
}

func (w *world) options() Options {
	return Options{
		FS: w.fs, Dir: "/data", NodeID: 9, DirectoryID: kafka.UUID{1: 1, 15: 200}, ClusterID: clusterID, Listener: "CONTROLLER",
		Bootstrap: []string{"controller-2:9093", "controller-3:9093"}, Dial: w.net.Host("broker").DialContext, FetchSnapshotBytes: 100,
		Logger: slog.New(slog.NewTextHandler(&w.logs, nil)),
	}
}

// observed is a running observer.
type observed struct {
	*Observer
	w    *world
	done chan error
	end  context.CancelFunc
}

func (w *world) observe(o Options) *observed {
	w.t.Helper()
	x, err := Open(o)
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &observed{x, w, make(chan error, 1), cancel}
	go func() { r.done <- x.Run(ctx) }()
	return r
}

func (r *observed) stop() {
	r.w.t.Helper()
	r.end()
	if err := <-r.done; err != nil {
		r.w.t.Error(err)
	}
	if err := r.Close(); err != nil {
		r.w.t.Error(err)
	}
}

// expect waits until the broker has applied all that is committed, and checks which topics
// have a configuration.
func (r *observed) expect(topics ...string) {
	r.w.t.Helper()
	r.w.mu.Lock()
	end := r.w.highWatermark
	r.w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := r.Metadata.WaitOffset(ctx, end-1); err != nil {
		r.w.t.Fatalf("offset %d of %d, %v, %v\n%s", r.Metadata.PublishedOffset(), end-1, r.Trouble(), err, r.w.logs.String())
	}
	var got []string
	for resource := range r.Metadata.Image().Configs() {
		got = append(got, resource.Name)
	}
	if !slices.Equal(got, topics) {
		r.w.t.Errorf("configurations of %v, not %v", got, topics)
	}
}

// run runs a test in a bubble whose controllers end with it.
func run(t *testing.T, test func(t *testing.T, w *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		test(t, w)
		for id := range w.servers {
			w.servers[id]()
		}
	})
}

// directory is where the log of the broker is.
var folder = filepath.Join("/data", metadatalog.Folder)
