//go:build e2e

package soak

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/history"
)

// topicSpec describes a topic that the soak test writes to. The test runs one producer for each compression codec.
type topicSpec struct {
	name       string
	partitions int32
	configs    map[string]*string
	codecs     []kgo.CompressionCodec
	// rate is in records per second per producer, and size is the average record size in bytes.
	rate, size int
}

const (
	keptTopic    = "kept"    // keptTopic is the topic whose records are never deleted.
	timedTopic   = "timed"   // timedTopic has time-based retention and rolls a new segment every few seconds.
	sizedTopic   = "sized"   // sizedTopic is the topic with size-based retention (retention.bytes).
	trimmedTopic = "trimmed" // trimmedTopic is the topic on which the test calls DeleteRecords.
	probeTopic   = "probe"   // probeTopic receives single records whose latency is measured.

	timedRetention = 45 * time.Second
	sizedRetention = 4 << 20
)

var topics = []topicSpec{
	{
		name:       keptTopic,
		partitions: 4,
		rate:       40,
		size:       150,
		codecs:     []kgo.CompressionCodec{kgo.NoCompression(), kgo.ZstdCompression()},
	},
	{
		name:       timedTopic,
		partitions: 4,
		rate:       160,
		size:       500,
		codecs:     []kgo.CompressionCodec{kgo.Lz4Compression(), kgo.NoCompression(), kgo.SnappyCompression()},
		configs: configs(
			"retention.ms", strconv.Itoa(int(timedRetention.Milliseconds())), "segment.ms", "10000"),
	},
	{
		name:       sizedTopic,
		partitions: 2,
		rate:       200,
		size:       1000,
		codecs:     []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression()},
		configs: configs(
			"retention.bytes", strconv.Itoa(sizedRetention), "segment.bytes", "1048576"),
	},
	{
		name:       trimmedTopic,
		partitions: 2,
		rate:       120,
		size:       300,
		codecs:     []kgo.CompressionCodec{kgo.SnappyCompression()},
		configs:    configs("segment.ms", "15000"),
	},
	{name: probeTopic, partitions: 1, configs: configs("retention.ms", "60000", "segment.ms", "20000")},
}

func configs(pairs ...string) map[string]*string {
	m := map[string]*string{}
	for i := 0; i < len(pairs); i += 2 {
		m[pairs[i]] = kadm.StringPtr(pairs[i+1])
	}
	return m
}

// topicsWithDeletion returns the topics whose records are deleted during the run.
func topicsWithDeletion() []string { return []string{timedTopic, sizedTopic, trimmedTopic} }

// runProducers writes to a topic with a series of short-lived idempotent producers.
func (s *soak) runProducers(ctx context.Context, topic topicSpec, index int, codec kgo.CompressionCodec) {
	for generation := 0; ctx.Err() == nil; generation++ {
		name := fmt.Sprintf("%s.%d.%d", topic.name, index, generation)
		producerCtx, cancel := context.WithTimeout(ctx, 20*time.Second+rand.N(100*time.Second))
		s.produce(producerCtx, name, topic, codec)
		cancel()
	}
}

// produce writes at the topic's rate until ctx is done, and then waits for the acknowledgements.
func (s *soak) produce(ctx context.Context, name string, topic topicSpec, codec kgo.CompressionCodec) {
	cl := s.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(codec),
		kgo.ProducerLinger(100*time.Millisecond),
		kgo.MaxBufferedRecords(500))
	defer cl.Close()
	const step = 200 * time.Millisecond
	tick := time.NewTicker(step)
	defer tick.Stop()
	for ctx.Err() == nil {
		for range max(1, topic.rate*int(step)/int(time.Second)) {
			s.send(cl, name, topic)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	flush, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := cl.Flush(flush); err != nil {
		s.reportViolation(fmt.Errorf("producer %s did not receive its acknowledgements: %w", name, err))
	}
}

// send produces one record. The producer retries without limit, so any error is a violation.
func (s *soak) send(cl *kgo.Client, producer string, topic topicSpec) {
	p := history.Partition{Topic: topic.name, Partition: rand.Int32N(topic.partitions)}
	a := s.ledger.Attempt(producer, p, topic.size/2+rand.IntN(topic.size))
	a.Record.Timestamp = time.Now()
	cl.Produce(context.Background(), a.Record, func(r *kgo.Record, err error) {
		if err != nil {
			s.ledger.Failed(a)
			s.stats.failed.Add(1)
			s.reportViolation(fmt.Errorf("produce to %v: %w", p, err))
			return
		}
		s.stats.produced.Add(1)
		s.deletions.recordWrite(p, r.Timestamp, r.Offset)
		if err := s.ledger.Acked(a, r.Offset); err != nil {
			s.reportViolation(err)
		}
	})
}

// probe produces single records, reads them back, and measures the produce and end-to-end latencies.
func (s *soak) probe(ctx context.Context) {
	cl := s.client(kgo.DefaultProduceTopic(probeTopic), kgo.ProducerLinger(0), kgo.AllowIdempotentProduceCancellation(),
		kgo.ConsumePartitions(
			map[string]map[int32]kgo.Offset{probeTopic: {0: kgo.NewOffset().AtEnd()}}))
	defer cl.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { s.latencies.endToEnd.add(time.Since(sentAt(r))) })
		}
	}()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for ctx.Err() == nil {
		began := time.Now()
		r := kgo.StringRecord(strconv.FormatInt(began.UnixNano(), 10))
		switch err := cl.ProduceSync(ctx, r).FirstErr(); {
		case err == nil:
			s.latencies.produce.add(time.Since(began))
		case ctx.Err() == nil && !errors.Is(err, context.Canceled):
			s.reportViolation(fmt.Errorf("produce a latency probe: %w", err))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	<-done
}

func sentAt(r *kgo.Record) time.Time {
	nanos, err := strconv.ParseInt(string(r.Value), 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.Unix(0, nanos)
}

// verify consumes every partition from its start and compares each record with what producers sent, until ctx is done.
func (s *soak) verify(ctx context.Context) {
	partitions := map[string]map[int32]kgo.Offset{}
	for _, topic := range topics {
		if topic.name == probeTopic {
			continue
		}
		partitions[topic.name] = map[int32]kgo.Offset{}
		for p := range topic.partitions {
			partitions[topic.name][p] = kgo.NewOffset().At(0)
		}
	}
	cl := s.client(kgo.ConsumePartitions(partitions), kgo.FetchMinBytes(64<<10), kgo.FetchMaxWait(400*time.Millisecond))
	defer cl.Close()
	reader := s.ledger.Reader()
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			p := history.Partition{Topic: r.Topic, Partition: r.Partition}
			if next := reader.Next(p); r.Offset > next {
				if err := reader.SkipTo(p, r.Offset, s.deletions.deletableBelow(p)); err != nil {
					s.reportViolation(err)
				}
			}
			if err := reader.Read(r); err != nil {
				s.reportViolation(err)
			}
			s.stats.read.Add(1)
			s.deletions.recordVerified(p, r.Offset+1)
		})
	}
}
