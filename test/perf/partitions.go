package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/loadgen"
)

// These constants configure the benchmarks with 10,000 partitions.
const (
	manyTopics         = 1000
	partitionsPerTopic = 10  // partitionsPerTopic is the number of partitions of each topic.
	topicsPerRequest   = 100 // topicsPerRequest is the number of topics in each CreateTopics or ListOffsets request.
	manyProducers      = 8
	manyRetryDelay     = 20 * time.Millisecond
	// manyTimeout is the timeout of each step of the 10,000-partition benchmarks. Apache Kafka needs more than a minute
	// to restart with that many partitions.
	manyTimeout = 5 * time.Minute
)

// measurePartitions measures topic creation, shutdown and restart on a node with 10,000 partitions.
func (s *suite) measurePartitions(ctx context.Context) error {
	return s.onNewNodes(ctx, s.measurePartitionsOf)
}

// slowRounds iterates over the round numbers and broker kinds of a slow benchmark. Apache Kafka runs fewer rounds
// because each takes several minutes.
func (s *suite) slowRounds(group string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		rounds := map[string]int{moldau: s.options.rounds, kafka: s.options.kafkaSlowRounds}
		for round := range max(rounds[moldau], rounds[kafka]) {
			for _, kind := range roundOrder(round, s.kinds()) {
				if round >= rounds[kind] {
					continue
				}
				s.logf("%s, round %d of %d: %s", group, round+1, rounds[kind], kind)
				if !yield(round, kind) {
					return
				}
			}
		}
	}
}

// onNewNodes calls measure on a new node for each round and broker that slowRounds yields. It deletes the data
// directories only after the last round or a failure, because deleting many files slows down the next round (see
// dropCaches).
func (s *suite) onNewNodes(
	ctx context.Context, measure func(ctx context.Context, b *broker, round int) error,
) (err error) {
	var brokers []*broker
	defer func() { err = errors.Join(err, remove(brokers)) }()
	for round, kind := range s.slowRounds(groupPartitions) {
		b, err := s.installation.newBroker(ctx, kind, nil)
		if err == nil {
			brokers = append(brokers, b)
			err = errors.Join(measure(ctx, b, round), b.kill())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

// stopwatch returns a function that runs work and records its duration in seconds under the given metric name. The
// returned function reports whether work finished without timing out.
func (s *suite) stopwatch(
	ctx context.Context, kind string, round int,
) func(metric string, work func() error) (bool, error) {
	return func(metric string, work func() error) (bool, error) {
		begin := time.Now()
		err := work()
		expired := errors.Is(err, context.DeadlineExceeded)
		if err != nil && !expired {
			return false, fmt.Errorf("%s: %w", metric, err)
		}
		s.record(measurement{
			Metric:  metric,
			Broker:  kind,
			Round:   round,
			Value:   time.Since(begin).Seconds(),
			AtLeast: expired,
		})
		return !expired, ctx.Err()
	}
}

func (s *suite) measurePartitionsOf(ctx context.Context, b *broker, round int) error {
	s.dropCachesFor(groupPartitions)
	if err := prepareMachine(); err != nil {
		return err
	}
	if err := b.startAndAwait(ctx, anyCPU); err != nil {
		return err
	}
	timed := s.stopwatch(ctx, b.kind, round)
	restart := func() error {
		if err := b.start(anyCPU); err != nil {
			return err
		}
		return awaitEndOffsets(ctx, b)
	}
	done, err := timed("partitions-create", func() error { return fillMany(ctx, b) })
	if err != nil || !done {
		return err // Skip the restart measurements if creating the partitions failed or timed out.
	}
	used, err := loadgen.ReadProcess(b.pid())
	if err != nil {
		return err
	}
	s.record(measurement{Metric: "partitions-rss", Broker: b.kind, Round: round, Value: float64(used.RSS) / (1 << 20)})
	stopped, err := timed("partitions-stop", func() error { return s.stopWithin(ctx, b) })
	if err != nil {
		return err
	}
	if stopped { // If the stop timed out, the node was killed, so a clean restart cannot be measured.
		if _, err := timed("partitions-restart", restart); err != nil {
			return err
		}
		if err := b.kill(); err != nil {
			return err
		}
	}
	_, err = timed("partitions-killed", restart)
	return err
}

// fillMany creates the topics of the 10,000-partition benchmark and writes one record to each partition.
func fillMany(ctx context.Context, b *broker) error {
	ctx, cancel := context.WithTimeout(ctx, manyTimeout)
	defer cancel()
	conn, err := loadgen.Dial(ctx, b.addr)
	if err != nil {
		return err
	}
	var topics []kmsg.ProduceRequestTopic
	for first := 0; first < manyTopics; first += topicsPerRequest {
		created, err := createMany(conn, first, 1)
		if err != nil {
			return withContextError(ctx, err)
		}
		topics = append(topics, created...)
	}
	group, working := errgroup.WithContext(ctx)
	for i := range manyProducers {
		group.Go(func() error {
			conn, err := loadgen.Dial(working, b.addr)
			if err != nil {
				return err
			}
			for k := i; k < len(topics); k += manyProducers {
				if err := produceOnce(working, conn, topics[k]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return withContextError(ctx, group.Wait())
}

// withContextError joins a non-nil err with ctx.Err(), so that callers can recognize a connection that was closed by a
// timeout.
func withContextError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	return errors.Join(err, ctx.Err())
}

func manyName(i int) string { return fmt.Sprintf("many-%04d", i) }

// createMany creates topicsPerRequest topics, starting at index first. For each topic, it returns the produce data for
// one record per partition.
func createMany(conn *loadgen.Conn, first int, replicas int16) ([]kmsg.ProduceRequestTopic, error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	resp := kmsg.NewPtrCreateTopicsResponse()
	req.SetVersion(conn.Version(req))
	req.TimeoutMillis = int32(manyTimeout.Milliseconds())
	for i := range topicsPerRequest {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic = manyName(first + i)
		t.NumPartitions = partitionsPerTopic
		t.ReplicationFactor = replicas
		req.Topics = append(req.Topics, t)
	}
	if err := conn.Do(req, resp); err != nil {
		return nil, err
	}
	var topics []kmsg.ProduceRequestTopic
	for _, t := range resp.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return nil, fmt.Errorf("create %s: %w", t.Topic, err)
		}
		produce := kmsg.NewProduceRequestTopic()
		produce.Topic, produce.TopicID = t.Topic, t.TopicID
		for partition := range int32(partitionsPerTopic) {
			produce.Partitions = append(produce.Partitions, onePartition(partition))
		}
		topics = append(topics, produce)
	}
	return topics, nil
}

// produceOnce writes to every partition of a topic, and retries the partitions that fail with a retriable error.
func produceOnce(ctx context.Context, conn *loadgen.Conn, t kmsg.ProduceRequestTopic) error {
	req, resp := kmsg.NewPtrProduceRequest(), kmsg.NewPtrProduceResponse()
	req.SetVersion(conn.Version(req))
	req.Acks, req.TimeoutMillis = -1, 60_000
	for pending := t.Partitions; len(pending) > 0; {
		t.Partitions = pending
		req.Topics = append(req.Topics[:0], t)
		if err := conn.Do(req, resp); err != nil {
			return err
		}
		pending = nil
		for _, p := range resp.Topics[0].Partitions {
			err := kerr.ErrorForCode(p.ErrorCode)
			switch {
			case err == nil:
			case kerr.IsRetriable(err):
				pending = append(pending, onePartition(p.Partition))
			default:
				return fmt.Errorf("produce to %s-%d: %w", t.Topic, p.Partition, err)
			}
		}
		if len(pending) > 0 {
			if err := pause.For(ctx, manyRetryDelay); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitEndOffsets waits until ListOffsets returns the end offset 1 for every partition of the 10,000-partition
// benchmark, which writes one record to each.
func awaitEndOffsets(ctx context.Context, b *broker) error {
	ctx, cancel := context.WithTimeout(ctx, manyTimeout)
	defer cancel()
	var last error
	for first := 0; first < manyTopics; {
		select {
		case <-b.exited:
			return fmt.Errorf("%s exited\n%s", b.kind, b.logTail())
		default:
		}
		first, last = checkEndOffsetsFrom(ctx, b, first)
		if last == nil {
			continue
		}
		if err := pause.For(ctx, manyRetryDelay); err != nil {
			return fmt.Errorf("some partitions are still unavailable: %w", errors.Join(err, last))
		}
	}
	return nil
}

// checkEndOffsetsFrom checks the end offsets of all topics from index first, on one connection. It returns the index at
// which to resume.
func checkEndOffsetsFrom(ctx context.Context, b *broker, first int) (int, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := loadgen.Dial(ctx, b.addr)
	if err != nil {
		return first, err
	}
	for first < manyTopics {
		if err := checkEndOffsets(conn, first); err != nil {
			return first, err
		}
		first += topicsPerRequest
	}
	return first, nil
}

// checkEndOffsets returns an error unless every partition of topicsPerRequest topics, starting at index first, has the
// end offset 1.
func checkEndOffsets(conn *loadgen.Conn, first int) error {
	req, resp := kmsg.NewPtrListOffsetsRequest(), kmsg.NewPtrListOffsetsResponse()
	req.SetVersion(conn.Version(req))
	req.ReplicaID = -1
	for i := range topicsPerRequest {
		t := kmsg.NewListOffsetsRequestTopic()
		t.Topic = manyName(first + i)
		for partition := range int32(partitionsPerTopic) {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp = partition, -1
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	}
	if err := conn.Do(req, resp); err != nil {
		return err
	}
	checked := 0
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return fmt.Errorf("%s-%d: %w", t.Topic, p.Partition, err)
			}
			if p.Offset != 1 {
				return fmt.Errorf("%s-%d has end offset %d, want 1", t.Topic, p.Partition, p.Offset)
			}
			checked++
		}
	}
	if checked != topicsPerRequest*partitionsPerTopic {
		return fmt.Errorf("the response contains %d of %d partitions", checked, topicsPerRequest*partitionsPerTopic)
	}
	return nil
}
