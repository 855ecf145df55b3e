package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
)

// commitInterval is the time between two commits of a sink's offsets, and between two calls of BufferedSink.Flush.
const commitInterval = time.Second

// sink runs a sink task. It consumes in the connector's group, writes the records, and commits the offsets of those
// that are durable.
//
// The client does not rebalance between a poll and the end of the write. A partition that is revoked in an orderly way
// is committed first, so its next owner repeats no record unless the sink had only buffered it.
type sink struct {
	lifecycle
	consumer    *kgo.Client
	config      *connect.Config
	deadLetters *deadLetters

	// mu serializes the poll loop with the rebalance callbacks, and so all calls of the connector.
	mu         sync.Mutex
	partitions map[connect.TopicPartition]*sinkPartition
	// topicIDs holds the IDs of the topics in the current call of Assign.
	topicIDs map[string]kadm.TopicID
	// failure is the error that ends the task.
	failure error
	// polled holds the originals of the records in the current call of Write.
	polled []*kgo.Record

	// rejecting serializes the calls of reject, which a connector may make from several goroutines during Write.
	rejecting sync.Mutex
	// batch indexes polled, from the first rejection on. A value is nil once the connector has rejected its record.
	batch    map[connect.Position]*kgo.Record
	rejected int
}

// sinkPartition is a partition from which the task has received a record.
type sinkPartition struct {
	// next is the offset after the last record that the task has handled. The task skips the records before it.
	next int64
	// committed is the latest offset that the task has committed, and end the latest known end of the partition.
	committed, end int64
}

func runSink(ctx context.Context, l lifecycle) (err error) {
	s := &sink{lifecycle: l, partitions: map[connect.TopicPartition]*sinkPartition{}}
	if s.config, err = s.clientConfig("consumer", consumerSettings()); err != nil {
		return err
	}
	if err := s.authorizeSink(ctx); err != nil {
		return err
	}
	if s.deadLetters, err = s.newDeadLetters(); err != nil {
		return err
	}
	defer s.deadLetters.close()
	if err := s.deadLetters.prepare(s.stopping); err != nil {
		return err
	}
	defer s.closeConnector(s.Sink)
	task := &connect.SinkTask{
		Task:    s.connectorTask(),
		Reject:  func(r *connect.SinkRecord, reason error) error { return s.reject(ctx, r, reason) },
		TopicID: func(topic string) string { return s.topicIDs[topic].String() },
	}
	if err := s.call("open", func() error { return s.Sink.Open(ctx, task) }); err != nil {
		return err
	}
	close(s.opened)
	if s.consumer, err = s.newConsumer(s.groupOptions(ctx)...); err != nil {
		return err
	}
	defer s.leave()
	polling, stopPolling := context.WithCancelCause(s.stopping)
	var background sync.WaitGroup
	defer background.Wait()
	defer stopPolling(nil)
	// The consumer joins the group only when it has a topic, so these members belong to earlier instances of the task.
	predecessors := s.members(polling, s.consumer, s.isOwnClient)
	background.Go(func() { stopPolling(s.subscribe(polling, s.consumer)) })
	background.Go(func() { s.evictPredecessor(polling, predecessors) })
	s.consume(ctx, polling)
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.partitions)
	return cmp.Or(s.failure, context.Cause(polling))
}

// leave closes the consumer without waiting long for an unreachable coordinator.
func (s *sink) leave() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	s.consumer.AllowRebalance()
	_ = s.consumer.LeaveGroupContext(ctx) // Otherwise the next task evicts this member.
	s.consumer.Close()
}

// call calls a method of the connector, and fails the task if the call takes longer than max.poll.interval.ms.
func (s *sink) call(action string, do func() error) error {
	return s.monitor.await("the connector to "+action, s.config.Millis("max.poll.interval.ms"), do)
}

func (s *sink) groupOptions(ctx context.Context) []kgo.Opt {
	session := s.config.Millis("session.timeout.ms")
	return []kgo.Opt{
		kgo.ConsumerGroup(s.group()), kgo.Balancers(kgo.CooperativeStickyBalancer()), kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(), kgo.SessionTimeout(session), kgo.HeartbeatInterval(min(session/3, time.Second)),
		kgo.RebalanceTimeout(s.config.Millis("max.poll.interval.ms")),
		kgo.KeepControlRecords(), // The committed offset must pass the markers of transactions, or a lag would remain.
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
			s.countPartitions(added, 1)
		}),
		kgo.OnPartitionsRevoked(func(_ context.Context, _ *kgo.Client, revoked map[string][]int32) {
			s.revoke(ctx, revoked, true)
		}),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, lost map[string][]int32) {
			s.revoke(ctx, lost, false)
		}),
	}
}

func (s *sink) countPartitions(partitions map[string][]int32, sign int) {
	for _, numbers := range partitions {
		s.monitor.update(func(r *Report) { r.Partitions = max(r.Partitions+sign*len(numbers), 0) })
	}
}

func (s *sink) revoke(ctx context.Context, revoked map[string][]int32, mayCommit bool) {
	s.countPartitions(revoked, -1)
	s.mu.Lock()
	defer s.mu.Unlock()
	var used []connect.TopicPartition
	for topic, numbers := range revoked {
		for _, number := range numbers {
			if p := (connect.TopicPartition{Topic: topic, Partition: number}); s.partitions[p] != nil {
				used = append(used, p)
			}
		}
	}
	if used == nil {
		return
	}
	if mayCommit {
		s.commit(ctx)
	}
	for _, p := range used {
		delete(s.partitions, p)
	}
	if sink, ok := s.Sink.(connect.PartitionedSink); ok {
		sink.Revoke(used)
	}
}

// consume writes records until the context polling ends or the task fails.
func (s *sink) consume(ctx, polling context.Context) {
	limit := s.config.Int("max.poll.records")
	for isHealthy := true; isHealthy && polling.Err() == nil; {
		interval, cancel := context.WithTimeout(polling, commitInterval)
		for isHealthy && interval.Err() == nil {
			fetches := s.consumer.PollRecords(interval, limit)
			isHealthy = s.locked(func() {
				if s.failure == nil {
					s.failure = s.handle(ctx, fetches)
				}
			})
			s.consumer.AllowRebalance()
		}
		cancel()
		isHealthy = s.locked(func() { s.commit(ctx) })
	}
}

// locked calls do with mu held, and reports whether the task can continue.
func (s *sink) locked(do func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
	return s.failure == nil
}

// handle writes the records of one poll.
func (s *sink) handle(ctx context.Context, fetches kgo.Fetches) error {
	if err := s.checkFetches(fetches); err != nil {
		return err
	}
	if err := s.admit(ctx, fetches); err != nil {
		return err
	}
	s.polled, s.batch, s.rejected = fetches.Records(), nil, 0
	defer func() { s.polled, s.batch = nil, nil }()
	records, err := s.convert(ctx)
	if err != nil {
		return err
	}
	if len(records) > 0 {
		err := s.retry(s.stopping, func() error {
			return s.call("write records", func() error { return s.Sink.Write(ctx, records) })
		})
		if err != nil {
			return err
		}
		s.monitor.addWritten(len(records) - s.rejected)
	}
	fetches.EachPartition(func(fetched kgo.FetchTopicPartition) {
		if count := len(fetched.Records); count > 0 {
			p := s.partitions[connect.TopicPartition{Topic: fetched.Topic, Partition: fetched.Partition}]
			p.next, p.end = max(p.next, fetched.Records[count-1].Offset+1), fetched.HighWatermark
		}
	})
	return nil
}

// checkFetches returns the first error of a poll from which the client does not recover.
func (s *sink) checkFetches(fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		_, isGroupError := errors.AsType[*kgo.ErrGroupSession](e.Err)
		switch {
		case errors.Is(e.Err, context.Canceled), errors.Is(e.Err, context.DeadlineExceeded):
		case isGroupError && (errors.Is(e.Err, kerr.UnknownMemberID) || errors.Is(e.Err, kerr.IllegalGeneration)):
			s.logger.Warn("Joining the consumer group again", "group", s.group(), "error", e.Err)
		case isGroupError:
			return explainKafka(e.Err, "cannot consume in the group %s", s.group())
		default:
			// This includes a truncated or recreated partition, after which the offsets in s.partitions are wrong.
			return explainKafka(e.Err, "cannot read %s-%d", e.Topic, e.Partition)
		}
	}
	return nil
}

// admit authorizes the topics of a poll, and assigns the new partitions in it to the connector.
func (s *sink) admit(ctx context.Context, fetches kgo.Fetches) (err error) {
	var added []connect.TopicPartition
	authorized := map[string]bool{}
	fetches.EachPartition(func(fetched kgo.FetchTopicPartition) {
		if len(fetched.Records) == 0 || err != nil {
			return
		}
		if !authorized[fetched.Topic] {
			authorized[fetched.Topic], err = true, s.authorizeTopic(ctx, kmsg.ACLOperationRead, fetched.Topic)
		}
		if p := (connect.TopicPartition{Topic: fetched.Topic, Partition: fetched.Partition}); s.partitions[p] == nil {
			first := fetched.Records[0].Offset
			s.partitions[p] = &sinkPartition{next: first, committed: first, end: fetched.HighWatermark}
			added = append(added, p)
			s.monitor.addTopic(p.Topic)
		}
	})
	sink, ok := s.Sink.(connect.PartitionedSink)
	if err != nil || !ok || added == nil {
		return err
	}
	s.topicIDs = map[string]kadm.TopicID{}
	fetches.EachTopic(func(fetched kgo.FetchTopic) { s.topicIDs[fetched.Topic] = fetched.TopicID })
	var stored map[connect.TopicPartition]int64
	err = s.retry(s.stopping, func() error {
		return s.call("take over partitions", func() (err error) { stored, err = sink.Assign(ctx, added); return err })
	})
	if err != nil {
		return err
	}
	for _, partition := range added {
		p := s.partitions[partition]
		if offset := stored[partition]; offset > p.end && !s.hasOffset(ctx, partition, offset) {
			return fmt.Errorf("the target has stored the offset %d for %s, but that partition ends at %d. If the topic "+
				"was created again, stop the connector and reset its offsets", offset, partition, p.end)
		}
		p.next = max(p.next, stored[partition])
	}
	return nil
}

// hasOffset reports whether a partition now ends at or after an offset.
func (s *sink) hasOffset(ctx context.Context, partition connect.TopicPartition, offset int64) bool {
	ends, _ := kadm.NewClient(s.consumer).ListEndOffsets(ctx, partition.Topic)
	end, ok := ends.Lookup(partition.Topic, partition.Partition)
	return ok && end.Offset >= offset
}

// convert returns the polled records that are new and pass the converters and transforms.
func (s *sink) convert(ctx context.Context) ([]connect.SinkRecord, error) {
	records, read := make([]connect.SinkRecord, 0, len(s.polled)), 0
	defer s.monitor.update(func(r *Report) { r.Read += int64(read) }) // The closure sees the final count.
	for _, r := range s.polled {
		if r.Attrs.IsControl() || r.Offset < s.partitions[positionOf(r).TopicPartition].next {
			continue
		}
		read++
		record, keep := &records[:len(records)+1][len(records)], false
		failure := s.decode(ctx, r, record)
		if failure == nil {
			keep, failure = s.transform(ctx, &record.Record)
		}
		if keep {
			records = records[:len(records)+1]
		} else if failure != nil {
			if err := s.skip(r, failure); err != nil {
				return nil, err
			}
		}
	}
	return records, s.deadLetters.flush(ctx)
}

// skip applies errors.tolerance to a record that has failed. The caller must flush the dead letters.
func (s *sink) skip(r *kgo.Record, failure *recordError) error {
	subject := fmt.Sprintf("the record at offset %d of %s-%d", r.Offset, r.Topic, r.Partition)
	if err := s.tolerate(subject, failure, func() (string, string) { return string(r.Key), string(r.Value) }); err != nil {
		return err
	}
	s.deadLetters.add(r, failure)
	return nil
}

// reject implements SinkTask.Reject. The dead letter is durable when it returns, because the connector may then store
// an offset after the record.
func (s *sink) reject(ctx context.Context, r *connect.SinkRecord, reason error) error {
	s.rejecting.Lock()
	defer s.rejecting.Unlock()
	if s.batch == nil {
		s.batch = make(map[connect.Position]*kgo.Record, len(s.polled))
		for _, polled := range s.polled {
			s.batch[positionOf(polled)] = polled
		}
	}
	original, ok := s.batch[r.Origin]
	if !ok {
		return fmt.Errorf("the connector has rejected a record outside the current call of Write: %w", reason)
	}
	if original == nil {
		return nil // Write is being retried.
	}
	if err := s.skip(original, &recordError{stage: stagePut, class: s.Plugin.Class, err: reason}); err != nil {
		return err
	}
	if err := s.deadLetters.flush(ctx); err != nil {
		return err
	}
	s.batch[r.Origin] = nil
	s.rejected++
	return nil
}

// commit flushes the connector, and commits the offsets of the durable records. The caller must hold mu. A commit that
// Kafka rejects does not fail the task, because the next one repeats it.
func (s *sink) commit(ctx context.Context) {
	var pending map[connect.TopicPartition]int64
	if sink, ok := s.Sink.(connect.BufferedSink); ok {
		if s.failure == nil {
			s.failure = s.retry(s.stopping, func() error {
				return s.call("flush records", func() (err error) { pending, err = sink.Flush(ctx); return err })
			})
		}
		if s.failure != nil {
			return // It is unknown which records are durable.
		}
	}
	offsets, lag := map[string]map[int32]kgo.EpochOffset{}, int64(0)
	for partition, p := range s.partitions {
		lag += max(p.end-p.next, 0)
		offset, isPending := pending[partition]
		if !isPending || offset > p.next {
			offset = p.next
		}
		if offset > p.committed {
			if offsets[partition.Topic] == nil {
				offsets[partition.Topic] = map[int32]kgo.EpochOffset{}
			}
			offsets[partition.Topic][partition.Partition] = kgo.EpochOffset{Epoch: -1, Offset: offset}
		}
	}
	s.monitor.update(func(r *Report) { r.Lag = lag })
	if len(offsets) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	err := commitOffsets(ctx, s.consumer, offsets)
	if errors.Is(err, kerr.RebalanceInProgress) {
		return
	}
	if s.monitor.setProblem(explainKafka(err, "cannot commit the offsets of the group %s", s.group())); err == nil {
		for partition, p := range s.partitions {
			p.committed = max(p.committed, offsets[partition.Topic][partition.Partition].Offset)
		}
	}
}

// commitTimeout is the default of Kafka's offset.flush.timeout.ms.
const commitTimeout = 5 * time.Second

func commitOffsets(ctx context.Context, consumer *kgo.Client, offsets map[string]map[int32]kgo.EpochOffset) (err error) {
	consumer.CommitOffsetsSync(ctx, offsets,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, requestErr error) {
			if err = requestErr; err != nil {
				return
			}
			for _, topic := range resp.Topics {
				for _, partition := range topic.Partitions {
					err = cmp.Or(err, kerr.ErrorForCode(partition.ErrorCode))
				}
			}
		})
	return err
}
