package node_test

import (
	"cmp"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/moldautest"
)

// The test checks that a share partition does not keep a decompressed batch in memory while its write to the
// dead-letter queue is blocked. Many blocked partitions could otherwise exhaust the memory.
func TestBlockedDLQWriteDoesNotRetainDecompressedBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size = 24 << 20
		// Let the background goroutines of closed clients finish sleeping.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		c := moldautest.StartCluster(t, 2, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 1))
		w := &shareFixture{Broker: c.Leader("t", 0), t: t, members: map[string]*shareMember{}}
		other := c.Brokers()[0]
		if other == w.Broker {
			other = c.Brokers()[1]
		}
		w.request(&kmsg.CreateTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: "dlq.g", NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(other.ID())}}},
		}}})
		step := func(line, want string) {
			t.Helper()
			words := strings.Fields(line)
			if got := w.do(words[0], words[1:]); got != want {
				t.Fatalf("%s: got %q, want %q", line, got, want)
			}
			synctest.Wait() // Let both brokers apply the metadata.
		}
		step("topic dlq.g errors.deadletterqueue.group.enable=true max.message.bytes=500", "")
		step("group errors.deadletterqueue.topic.name=dlq.g errors.deadletterqueue.copy.record.enable=true", "")
		w.topicID = w.request(&kmsg.MetadataRequest{
			Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}},
		}).(*kmsg.MetadataResponse).Topics[0].TopicID
		o := record.NewOptions(0)
		o.Codec = compress.LZ4
		b := record.NewBuilder(o)
		for _, value := range [][]byte{{0}, {1}, {2}, make([]byte, size)} {
			b.Append(time.Now().UnixMilli(), nil, value)
		}
		w.request(&kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 1000, Topics: []kmsg.ProduceRequestTopic{{
			TopicID: w.topicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Build()}},
		}}})
		altered, err := kadm.NewClient(c.Client()).AlterShareGroupOffsets(t.Context(), "g",
			kadm.Offsets{"t": {0: {Topic: "t"}}})
		must.OK(t, cmp.Or(err, altered.Error()))
		step("fetch a", "0-3/1 [0-3]")

		slow := other.Inject(moldautest.Fault{Delay: time.Second}, "Produce")
		before := liveHeap()
		step("fetch a wait=0 0-2:reject", "nothing")
		if grown := liveHeap() - before; slow.Hits() != 1 || grown > size/2 {
			t.Errorf("got %d waiting requests and %d bytes of heap growth, want 1 request and no retained batch",
				slow.Hits(), grown)
		}
		var values [][]byte
		for _, r := range c.Records("dlq.g", 3) {
			values = append(values, r.Value)
		}
		if got := fmt.Sprint(values); got != "[[0] [1] [2]]" {
			t.Errorf("got dead letters %s, want [[0] [1] [2]]", got)
		}
	})
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // Run the garbage collector twice, because a sync.Pool keeps its contents for one GC cycle.
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
