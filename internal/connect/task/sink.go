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

	// turn is a lock that serializes the poll loop with the rebalance callbacks, and so all calls of the connector.
	// It is held during I/O, so a sync.Mutex would stop the virtual time of tests.
	turn       chan struct{}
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
	// epoch is the leader epoch of the last handled record, or -1. It is committed, so that the next consumer notices
	// if the partition has lost its last records (KIP-320).
	epoch int32
}

func runSink(ctx context.Context, l lifecycle) (err error) {
	s := &sink{lifecycle: l, turn: make(chan struct{}, 1), partitions: map[connect.TopicPartition]*sinkPartition{}}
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

		PartitionCount: s.partitionCount,
	}
	if err := s.call("open", func() error { return s.Sink.Open(ctx, task) }); err != nil {
		return err
	}
	close(s.opened)
	connected, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	defer disconnect()
	if s.consumer, err = s.newConsumer(append(s.groupOptions(ctx), kgo.WithContext(connected))...); err != nil {
		return err
	}
	defer s.leave(disconnect)
	polling, stopPolling := context.WithCancelCause(s.stopping)
	var background sync.WaitGroup
	defer background.Wait()
	defer stopPolling(nil)
	background.Go(func() { stopPolling(s.subscribe(polling, s.consumer)) })
	background.Go(func() { s.evictPredecessors(polling) })
	s.consume(ctx, polling)
	defer s.lock()()
	clear(s.partitions)
	return cmp.Or(s.failure, context.Cause(polling))
}

// leaveTimeout limits each of the two attempts to leave the group.
const leaveTimeout = 500 * time.Millisecond

// leave closes the consumer without waiting long for the coordinator. disconnect aborts the consumer's requests.
//
// The consumer does not leave during a rebalance, which can last minutes. Another client then removes its member, for
// which the next rebalance would otherwise wait.
func (s *sink) leave(disconnect func()) {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	s.consumer.AllowRebalance()
	hasLeft := s.consumer.LeaveGroupContext(ctx) == nil
	if !hasLeft {
		disconnect()
	}
	s.consumer.Close()
	s.consumer.AllowRebalance() // Close polls once more, which can block one of its own goroutines.
	member, _ := s.consumer.GroupMetadata()
	if hasLeft || member == "" {
		return
	}
	if cl, err := s.newClient("consumer"); err == nil {
		defer cl.Close()
		ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
		defer cancel()
		_ = s.evict(ctx, cl, member) // Otherwise the next task evicts it.
	}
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
		kgo.AdjustFetchOffsetsFn(s.commitStartOffsets),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
			s.countPartitions(added, 1)
			s.monitor.setProblem(nil)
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
	defer s.lock()()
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

func (s *sink) lock() (unlock func()) {
	s.turn <- struct{}{}
	return func() { <-s.turn }
}

// locked calls do with the lock held, and reports whether the task can continue.
func (s *sink) locked(do func()) bool {
	defer s.lock()()
	do()
	return s.failure == nil
}

// handle writes the records of one poll.
func (s *sink) handle(ctx context.Context, fetches kgo.Fetches) error {
	member, _ := s.consumer.GroupMetadata()
	if err := s.checkFetches(ctx, fetches); err != nil {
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
		if err := s.write(ctx, member, records); err != nil {
			return err
		}
		s.monitor.addWritten(len(records) - s.rejected)
	}
	fetches.EachPartition(func(fetched kgo.FetchTopicPartition) {
		if count := len(fetched.Records); count > 0 {
			p := s.partitions[connect.TopicPartition{Topic: fetched.Topic, Partition: fetched.Partition}]
			last := fetched.Records[count-1]
			p.end = fetched.HighWatermark
			if last.Offset >= p.next {
				p.next, p.epoch = last.Offset+1, last.LeaderEpoch
			}
		}
	})
	return nil
}

// write passes records to the connector until it accepts them. member is the ID with which the task has polled them.
//
// The task does not rebalance in this time, so the group removes it if an outage of the target lasts long. It must then
// stop retrying. Otherwise its records could overwrite the later ones that the next owner has written.
func (s *sink) write(ctx context.Context, member string, records []connect.SinkRecord) error {
	isRetry := false
	return s.retry(s.stopping, func() error {
		if isRetry {
			if err := s.checkMembership(s.stopping, member); err != nil {
				return err
			}
		}
		isRetry = true
		return s.call("write records", func() error { return s.Sink.Write(ctx, records) })
	})
}

// checkFetches returns the first error of a poll from which the client does not recover.
func (s *sink) checkFetches(ctx context.Context, fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		_, isGroupError := errors.AsType[*kgo.ErrGroupSession](e.Err)
		loss, isLoss := errors.AsType[*kgo.ErrDataLoss](e.Err)
		switch {
		case isLoss:
			return s.rewind(ctx, loss)
		case errors.Is(e.Err, context.Canceled), errors.Is(e.Err, context.DeadlineExceeded):
		case isGroupError && (errors.Is(e.Err, kerr.UnknownMemberID) || errors.Is(e.Err, kerr.IllegalGeneration)):
			s.logger.Warn("Joining the consumer group again", "group", s.group(), "error", e.Err)
		case isGroupError:
			// The consumer joins again by itself, so the task survives an outage of the coordinator.
			err := explainKafka(e.Err, "cannot consume in the group %s", s.group())
			if !connect.IsRetriable(err) {
				return err
			}
			s.monitor.setProblem(err)
		default:
			return explainKafka(e.Err, "cannot read %s-%d", e.Topic, e.Partition)
		}
	}
	return nil
}

// rewind handles a partition that has lost records, for example in an unclean election. It moves the committed offset
// back, so that the next task reads the records that have replaced them. The result is the error that ends this task,
// whose connector may still hold the lost records.
func (s *sink) rewind(ctx context.Context, loss *kgo.ErrDataLoss) error {
	partition, offset := connect.TopicPartition{Topic: loss.Topic, Partition: loss.Partition}, loss.ResetTo
	if p := s.partitions[partition]; p != nil {
		offset = min(offset, p.committed)
		delete(s.partitions, partition)
	}
	offsets := map[string]map[int32]kgo.EpochOffset{loss.Topic: {loss.Partition: {Epoch: -1, Offset: offset}}}
	err := fmt.Errorf("the cluster has lost the records of %s from offset %d on, which the target may have received. "+
		"Compare the target with the topic", partition, loss.ResetTo)
	return errors.Join(err, s.commitOffsets(ctx, offsets))
}

// admit authorizes the group and the topics of a poll, and assigns the new partitions in it to the connector.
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
			s.partitions[p] = &sinkPartition{next: first, committed: first, end: fetched.HighWatermark, epoch: -1}
			added = append(added, p)
			s.monitor.addTopic(p.Topic)
		}
	})
	if err == nil && len(authorized) > 0 {
		err = s.authorizeGroup(ctx)
	}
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
			return fmt.Errorf("the target has stored the offset %d for %s, but that partition ends at %d. If the "+
				"topic was created again, stop the connector and reset its offsets", offset, partition, p.end)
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

// partitionCount implements connect.SinkTask.PartitionCount.
func (s *sink) partitionCount(ctx context.Context, topic string) (int, error) {
	topics, err := kadm.NewClient(s.consumer).ListTopics(ctx, topic)
	if err == nil {
		err = topics.Error()
	}
	if err != nil {
		return 0, fmt.Errorf("cannot count the partitions of %s: %w", topic, err)
	}
	return len(topics[topic].Partitions), nil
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
	contents := func() (string, string) { return string(r.Key), string(r.Value) }
	if err := s.tolerate(subject, failure, contents); err != nil {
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

// commit flushes the connector, and commits the offsets of the durable records. The caller must hold the lock. A commit
// that Kafka rejects does not fail the task, because the next one repeats it.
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
			offsets[partition.Topic][partition.Partition] = kgo.EpochOffset{Epoch: p.epoch, Offset: offset}
		}
	}
	s.monitor.update(func(r *Report) { r.Lag = lag })
	if len(offsets) == 0 {
		return
	}
	err := s.commitOffsets(ctx, offsets)
	if errors.Is(err, kerr.RebalanceInProgress) {
		return
	}
	s.monitor.setProblem(err)
	if err == nil {
		for partition, p := range s.partitions {
			p.committed = max(p.committed, offsets[partition.Topic][partition.Partition].Offset)
		}
	}
}

// commitTimeout is the default of Kafka's offset.flush.timeout.ms.
const commitTimeout = 5 * time.Second

func (s *sink) commitOffsets(ctx context.Context, offsets map[string]map[int32]kgo.EpochOffset) (err error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	s.consumer.CommitOffsetsSync(ctx, offsets,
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
	return explainKafka(err, "cannot commit the offsets of the group %s", s.group())
}
