package instance

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/fetch/fetchtest"
	"moldau.dev/moldau/internal/streams/task"
	"moldau.dev/moldau/moldautest"
)

// The batches are so small that one response has them all.
func TestOneResponseIsNotDecompressedWithoutALimit(t *testing.T) {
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
	f := newFetcher(&cluster{Client: b.Client()}, newScheduler(Budget{}))
	if err := f.loadTopics(t.Context(), "bombs"); err != nil {
		t.Fatal(err)
	}
	received := 0
	for _, tp := range partitionsOf(f.topics) {
		f.add(&cursor{topicPartition: tp, deliver: func(fetched task.Fetched) error {
			received += len(fetched.Records)
			return nil
		}})
	}
	for received < batches {
		before := received
		if err := f.send(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := f.handle(<-f.results); err != nil || received == before || received-before > batches/2 {
			t.Fatalf("one response delivered %d of %d batches, and the error %v", received-before, batches, err)
		}
	}
}

// A broker returns a batch that exceeds the quota at once, and throttles the client afterwards.
func TestRecordsDoNotWaitForTheEndOfAThrottle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 1))
		cl := b.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
		must.OK(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 200_000)}).FirstErr())
		must.OK(t, fetchtest.SetQuota(t.Context(), cl, "", 1000))
		f := newFetcher(&cluster{Client: cl}, newScheduler(Budget{}))
		must.OK(t, f.loadTopics(t.Context(), "t"))
		f.add(&cursor{topicPartition: partitionsOf(f.topics)[0]})
		must.OK(t, f.send(t.Context()))
		result := <-f.results
		if left := time.Until(result.throttledUntil); result.size == 0 || left < time.Minute {
			t.Errorf("got %d bytes %v before the end of the throttle, want the record at once", result.size, left)
		}
	})
}
