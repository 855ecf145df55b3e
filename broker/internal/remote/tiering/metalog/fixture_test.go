package metalog

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/capture"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// leader is the only node that can be reached.
const leader kafka.NodeID = 1

const (
	partitions = 2
	// fetchLatency is the time that the leader needs for a fetch.
	fetchLatency = 200 * time.Millisecond
)

// cluster is the leader of the metadata topic, together with the Logs that follow it.
type cluster struct {
	t       *testing.T
	logged  capture.Buffer
	network *simnet.Network
	running []*Log

	mu      sync.Mutex // mu guards the fields below.
	image   *metadata.Image
	batches [partitions][]record.Batch
	// errors holds the error code for each kind of request.
	errors map[kmsg.Key]int16
}

// withCluster runs a test in virtual time. The metadata topic does not exist yet.
func withCluster(t *testing.T, test func(*testing.T, *cluster)) {
	bubble.Test(t, func(t *testing.T) {
		c := &cluster{t: t, network: simnet.New(), image: metadata.EmptyImage(), errors: map[kmsg.Key]int16{}}
		listener := must.Get(c.network.Host("leader").Listen(t.Context(), "tcp", ":9092"))(t)
		(&peertest.Server{Handle: c.handle}).Serve(t, listener)
		test(t, c)
	})
}

func (c *cluster) locked(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

// fail sets the error code for a kind of request. 0 means success.
func (c *cluster) fail(key kmsg.Key, code int16) { c.locked(func() { c.errors[key] = code }) }

func (c *cluster) end(partition int32) int64 {
	if batches := c.batches[partition]; len(batches) > 0 {
		return int64(batches[len(batches)-1].NextOffset())
	}
	return 0
}

func (c *cluster) handle(_ protocol.Header, req kmsg.Request) kmsg.Response {
	if req.Key() == kmsg.Fetch.Int16() {
		time.Sleep(fetchLatency)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	code := c.errors[kmsg.Key(req.Key())]
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		p := req.Topics[0].Partitions[0]
		result := kmsg.ProduceResponseTopicPartition{ErrorCode: code, BaseOffset: c.end(p.Partition)}
		if code == 0 {
			b := record.Batch(p.Records)
			b.SetBaseOffset(kafka.Offset(result.BaseOffset))
			c.batches[p.Partition] = append(c.batches[p.Partition], b)
		}
		topic := kmsg.ProduceResponseTopic{Partitions: []kmsg.ProduceResponseTopicPartition{result}}
		return &kmsg.ProduceResponse{Version: req.Version, Topics: []kmsg.ProduceResponseTopic{topic}}
	case *kmsg.ListOffsetsRequest:
		var topic kmsg.ListOffsetsResponseTopic
		for _, p := range req.Topics[0].Partitions {
			result := kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: code}
			if p.Timestamp == latestTimestamp {
				result.Offset = c.end(p.Partition)
			}
			topic.Partitions = append(topic.Partitions, result)
		}
		return &kmsg.ListOffsetsResponse{Version: req.Version, Topics: []kmsg.ListOffsetsResponseTopic{topic}}
	default:
		return c.fetch(req.(*kmsg.FetchRequest), code)
	}
}

func (c *cluster) fetch(req *kmsg.FetchRequest, code int16) kmsg.Response {
	var topic kmsg.FetchResponseTopic
	for _, p := range req.Topics[0].Partitions {
		result := kmsg.NewFetchResponseTopicPartition()
		result.Partition = p.Partition
		result.ErrorCode = code
		if p.FetchOffset > c.end(p.Partition) {
			result.ErrorCode = kerr.OffsetOutOfRange.Code
		}
		for _, b := range c.batches[p.Partition] {
			if int64(b.NextOffset()) > p.FetchOffset {
				result.RecordBatches = append(result.RecordBatches, b...)
			}
		}
		topic.Partitions = append(topic.Partitions, result)
	}
	return &kmsg.FetchResponse{Version: req.Version, Topics: []kmsg.FetchResponseTopic{topic}}
}

// apply changes the cluster metadata, and returns the change.
func (c *cluster) apply(records ...metadata.Record) *metadata.Delta {
	delta := metadata.NewDelta(c.image)
	for _, r := range records {
		must.OK(c.t, delta.Replay(r))
	}
	c.locked(func() { c.image = delta.Apply(c.image.Offset()+kafka.Offset(len(records)), 1) })
	for _, l := range c.running {
		l.Follow(delta)
	}
	return delta
}

// createTopic creates the metadata topic with one partition for each of the leaders, and replaces an existing one.
func (c *cluster) createTopic(leaders ...kafka.NodeID) {
	if old := c.image.Topic(kafka.RemoteLogMetadataTopic); old != nil {
		c.apply(&metadata.RemoveTopicRecord{TopicID: old.ID})
	}
	c.locked(func() { clear(c.batches[:]) })
	id := kafka.NewUUID()
	replicas := []kafka.NodeID{1, 2}
	records := []metadata.Record{&metadata.TopicRecord{Name: kafka.RemoteLogMetadataTopic, TopicID: id}}
	for i, node := range leaders {
		records = append(records, &metadata.PartitionRecord{
			TopicID: id, PartitionID: int32(i), Replicas: replicas, ISR: replicas, Leader: node,
			Directories: make([]kafka.UUID, len(replicas)),
		})
	}
	c.apply(records...)
}

// open returns a Log that does not fetch.
func (c *cluster) open(fsys vfs.FS) *Log {
	l := Open(Options{
		Image: func() (image *metadata.Image) {
			c.locked(func() { image = c.image })
			return image
		},
		Brokers: peer.Options{
			Address: func(node kafka.NodeID) (string, bool) { return "leader:9092", node == leader },
			Dial:    c.network.Host("broker").DialContext,
		},
		FS: fsys, SnapshotPath: "/snapshot", OnChange: func(remotemeta.Partition) {},
		Logger: slog.New(slog.NewTextHandler(&c.logged, nil)),
	})
	c.t.Cleanup(l.requests.Close)
	return l
}

// run returns a Log that fetches until stop is called or the test ends.
func (c *cluster) run(fsys vfs.FS) (l *Log, stop func()) {
	l = c.open(fsys)
	c.running = append(c.running, l)
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { l.Run(ctx) })
	c.t.Cleanup(wg.Wait)
	return l, func() {
		cancel()
		wg.Wait()
	}
}

// start is like run for a broker with an empty disk.
func (c *cluster) start() *Log {
	l, _ := c.run(memfs.New())
	return l
}

// briefly returns a context that is long enough for a few fetches.
func (c *cluster) briefly() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*fetchLatency)
	c.t.Cleanup(cancel)
	return ctx
}

// storedIn returns a partition whose records are in the given partition of the metadata topic.
func storedIn(partition int32) remotemeta.Partition {
	p := events
	for p.MetadataPartition(partitions) != partition {
		p.Partition++
	}
	return p
}

// added returns the record that adds a segment for one offset.
func added(p remotemeta.Partition, start kafka.Offset, state remotemeta.State) remotemeta.Record {
	id := kafka.UUID{1, byte(start), byte(start >> 8)}
	s := remotemeta.Segment{ID: id, Start: start, End: start + 1, State: state}
	return remotemeta.Record{Partition: p, Segment: s}
}

// wantSegments checks the start offsets of the segments of a partition.
func wantSegments(t *testing.T, l *Log, p remotemeta.Partition, want string) {
	t.Helper()
	var starts []kafka.Offset
	l.Read(func(x *remotemeta.Index) {
		for _, s := range x.Segments(p) {
			starts = append(starts, s.Start)
		}
	})
	if got := fmt.Sprint(starts); got != want {
		t.Fatalf("the segments begin at %s, want %s", got, want)
	}
}
