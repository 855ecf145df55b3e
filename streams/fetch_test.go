package streams_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/quotatest"
	"moldau.dev/moldau/internal/streams/instance"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/task"
	"moldau.dev/moldau/moldautest"
)

// openReader returns a Reader, which fetches in the same way as an instance, and the ranges of a topic's partitions.
func openReader(t *testing.T, b *moldautest.Broker, topic string) (*instance.Reader, map[int32]instance.Range) {
	r := must.Get(instance.NewReader(t.Context(), &task.Topology{Plan: &plan.Plan{Application: "app"}},
		[]kgo.Opt{kgo.SeedBrokers(b.Addrs()...), kgo.Dialer(b.DialContext)}, instance.Upstream{}))(t)
	t.Cleanup(r.Close)
	ranges := map[int32]instance.Range{}
	for _, offsets := range must.Get(r.Ranges(topic))(t) {
		ranges[offsets.Partition] = offsets
	}
	return r, ranges
}

// The batches are so small that one response has them all.
func TestOneResponseIsNotDecompressedWithoutALimit(t *testing.T) {
	t.Parallel()
	const partitions, batches, batchSize = 2, 8, 8 << 20
	b := moldautest.Start(t, moldautest.WithTopic("bombs", partitions))
	producer := b.Client(kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(2*batchSize),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	zeros := make([]byte, batchSize)
	for i := range int32(batches) {
		bomb := &kgo.Record{Topic: "bombs", Partition: i % partitions, Value: zeros}
		if err := producer.ProduceSync(t.Context(), bomb).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	reader, ranges := openReader(t, b, "bombs")
	received, hasResponse := 0, false
	for _, offsets := range ranges {
		reader.Follow(offsets, nil, func(fetched task.Fetched) error {
			received += len(fetched.Records)
			hasResponse = true
			return nil
		})
	}
	for received < batches {
		before := received
		hasResponse = false
		if err := reader.Poll(); err != nil || hasResponse && received == before || received-before > batches/2 {
			t.Fatalf("one response delivered %d of %d batches, and the error %v", received-before, batches, err)
		}
	}
}

// quotaFixture drives a Reader in virtual time. Its topic has two partitions, and each response has one record.
type quotaFixture struct {
	t        *testing.T
	reader   *instance.Reader
	ranges   map[int32]instance.Range
	received [2]int
	polls    int
	// fullAt is the number of the poll during which a partition is full. That poll follows the one with its record.
	fullAt [2]int
}

func withQuota(t *testing.T, bytesPerSecond float64, records, recordSize int, test func(*quotaFixture)) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 2),
			moldautest.WithConfig("fetch.max.bytes=16384"))
		cl := b.Client(kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for i := range records {
			r := &kgo.Record{Topic: "t", Partition: int32(i % 2), Value: make([]byte, recordSize)}
			must.OK(t, cl.ProduceSync(t.Context(), r).FirstErr())
		}
		must.OK(t, quotatest.LimitFetches(t.Context(), cl, "", bytesPerSecond))
		reader, ranges := openReader(t, b, "t")
		test(&quotaFixture{t: t, reader: reader, ranges: ranges})
	})
}

func (q *quotaFixture) follow(partition int32) (stop func()) {
	isFull := func() bool { return q.fullAt[partition] == q.polls }
	return q.reader.Follow(q.ranges[partition], isFull, func(fetched task.Fetched) error {
		q.received[partition] += len(fetched.Records)
		if len(fetched.Records) > 0 {
			q.fullAt[partition] = q.polls + 1
		}
		return nil
	})
}

// run fetches for the given time. The last poll may exceed it by up to a second.
func (q *quotaFixture) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		q.polls++
		must.OK(q.t, q.reader.Poll())
	}
}

// A broker returns a batch that exceeds the quota at once, and then throttles the client, here for about 190 s.
func TestThrottleDelaysOnlyTheNextFetch(t *testing.T) {
	withQuota(t, 1000, 4, 200_000, func(q *quotaFixture) {
		revoke := q.follow(0)
		q.run(time.Second)
		if q.received != [2]int{1, 0} {
			q.t.Fatalf("the partitions have %v records after a second, want one of partition 0", q.received)
		}
		revoke()
		q.follow(1)
		q.run(192 * time.Second)
		if q.received != [2]int{1, 1} {
			q.t.Errorf("the partitions have %v records after the throttle, want one each", q.received)
		}
	})
}

// With these sizes, every second response has no records.
func TestPartitionsShareAQuota(t *testing.T) {
	withQuota(t, 10_000, 80, 74_000, func(q *quotaFixture) {
		q.follow(0)
		q.follow(1)
		q.run(5 * time.Minute)
		if a, b := q.received[0], q.received[1]; a < 10 || max(a-b, b-a) > 1 {
			q.t.Errorf("the partitions have %v records, want equal shares", q.received)
		}
	})
}
