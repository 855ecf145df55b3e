package task

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/kafka/history"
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
	topicIDs map[string]string
	// fetched holds the commits of the partitions that the consumer is adding. Only its group's goroutine uses it.
	fetched map[connect.TopicPartition]commit
	// failure is the error that ends the task.
	failure error
	// polled holds the originals of the records in the current call of Write.
	polled []*kgo.Record
	// isRetry is true if an earlier call of Write has had the same records.
	isRetry bool

	// rejecting serializes the calls of reject and ignore, which a connector may make from several goroutines.
	rejecting sync.Mutex
	// batch indexes polled, from the first rejection on. A value is nil once the connector has left out its record.
	batch    map[connect.Position]*kgo.Record
	rejected int
}

// sinkPartition is a partition that the task owns.
type sinkPartition struct {
	// isAssigned is true once the task has chosen its start. That waits for the first record if the leader is offline.
	isAssigned bool
	log        logID
	// handled has the records that the task has handled, along a single branch of the log. The task skips the records
	// before its end. It is the zero value until the task knows at which offset it starts.
	handled history.History
	// isConfirmed is true if each call of Write stores a checkpoint. stored is then the offset at which it must end.
	isConfirmed bool
	stored      int64
	// reported is the loss that the task has found when it took over the partition.
	reported loss
	// startEpoch is the leader epoch of the position at which the task has started.
	startEpoch int32
	// committed is the group's latest commit, and end the latest known end of the partition.
	committed commit
	end       int64
}

func (p *sinkPartition) next() int64 { return p.handled.Last().Offset }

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
		TopicID: func(topic string) string { return s.topicIDs[topic] },
		Skip:    s.ignore,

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
		kgo.OnOffsetsFetched(s.noteCommits),
		kgo.AdjustFetchOffsetsFn(func(session context.Context, starts startOffsets) (startOffsets, error) {
			return s.chooseStarts(ctx, session, starts)
		}),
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
	if used != nil && mayCommit {
		s.commit(ctx)
	}
	s.release(used)
}

// release forgets partitions, and revokes those that the connector has been assigned. The caller must hold the lock.
func (s *sink) release(partitions []connect.TopicPartition) {
	var assigned []connect.TopicPartition
	for _, partition := range partitions {
		if p := s.partitions[partition]; p != nil && p.isAssigned {
			assigned = append(assigned, partition)
		}
		delete(s.partitions, partition)
	}
	if sink, ok := s.Sink.(connect.PartitionedSink); ok && assigned != nil {
		sink.Revoke(assigned)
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
			s.awaitAdmission(polling)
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
		if err := s.write(ctx, member, records); err != nil {
			return err
		}
		for i := range records {
			if p := s.partitions[records[i].Origin.TopicPartition]; p.isConfirmed {
				p.stored = records[i].Origin.Offset + 1
			}
		}
		s.monitor.addWritten(len(records) - s.rejected)
	}
	fetches.EachPartition(func(fetched kgo.FetchTopicPartition) {
		if len(fetched.Records) > 0 {
			s.advance(s.partitions[positionOf(fetched.Records[0]).TopicPartition], fetched.FetchPartition)
		}
	})
	return nil
}

// advance moves a partition past the records of a poll.
func (s *sink) advance(p *sinkPartition, fetched kgo.FetchPartition) {
	if !p.handled.IsZero() && p.next() < fetched.LogStartOffset {
		s.monitor.addSkips(SkipDeleted, fetched.Records[0].Offset-p.next())
	}
	p.end = fetched.HighWatermark
	for _, r := range fetched.Records {
		if r.Offset >= p.next() {
			p.handled.Add(r.LeaderEpoch, r.Offset, r.Offset+1)
		}
	}
}

// write passes records to the connector until it accepts them. member is the ID with which the task has polled them.
//
// The task does not rebalance in this time, so the group removes it if an outage of the target lasts long. It must then
// stop retrying. Otherwise its records could overwrite the later ones that the next owner has written.
func (s *sink) write(ctx context.Context, member string, records []connect.SinkRecord) error {
	s.isRetry = false
	return s.retry(s.stopping, func() error {
		if s.isRetry {
			if err := s.checkMembership(s.stopping, member); err != nil {
				return err
			}
		}
		err := s.call("write records", func() error { return s.Sink.Write(ctx, records) })
		s.isRetry = true
		return err
	})
}

// checkFetches returns the first error of a poll from which the client does not recover.
func (s *sink) checkFetches(fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		_, isGroupError := errors.AsType[*kgo.ErrGroupSession](e.Err)
		loss, isLoss := errors.AsType[*kgo.ErrDataLoss](e.Err)
		switch {
		case isLoss:
			return errLost(connect.TopicPartition{Topic: loss.Topic, Partition: loss.Partition}, loss.ResetTo)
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

// errLost ends a task whose partition has lost records, because its connector may still hold them. The next task finds
// out where to continue.
func errLost(partition connect.TopicPartition, offset int64) error {
	return fmt.Errorf("the cluster has lost the records of %s from offset %d on, which the target may have received. "+
		"Compare the target with the topic", partition, offset)
}

// admit authorizes the group and the topics of a poll, and checks that its records follow those that were handled.
func (s *sink) admit(ctx context.Context, fetches kgo.Fetches) error {
	authorized := map[string]bool{}
	for _, fetch := range fetches {
		for _, topic := range fetch.Topics {
			for _, fetched := range topic.Partitions {
				if len(fetched.Records) == 0 {
					continue
				}
				if !authorized[topic.Topic] {
					if err := s.authorizeRead(ctx, topic.Topic); err != nil {
						return err
					}
					authorized[topic.Topic] = true
					s.monitor.addTopic(topic.Topic)
				}
				if err := s.checkContinuity(ctx, topic.TopicID, fetched.Records[0]); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (s *sink) authorizeRead(ctx context.Context, topic string) error {
	if err := s.authorizeTopic(ctx, kmsg.ACLOperationRead, topic); err != nil {
		return err
	}
	return s.authorizeGroup(ctx)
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
		if r.Attrs.IsControl() || r.Offset < s.partitions[positionOf(r).TopicPartition].next() {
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
	original, ok := s.original(r)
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

// ignore implements SinkTask.Skip.
func (s *sink) ignore(r *connect.SinkRecord, reason connect.SkipReason) {
	s.rejecting.Lock()
	defer s.rejecting.Unlock()
	if original, _ := s.original(r); original != nil {
		s.batch[r.Origin] = nil
		s.rejected++
		s.monitor.update(func(r *Report) { r.Ignored++ })
		if reason == connect.SkipRepeated && !s.isRetry && s.mayReuseOffset(original) {
			reason = connect.SkipOutdated
		}
		s.monitor.addSkips(reason, 1)
	}
}

// mayReuseOffset reports whether the target may mistake a record for a lost one with the same offset.
//
// A power failure or a restore can take the commit back together with the log, so that no position shows the loss. The
// new records then have a later leader epoch than the commit. Records that a task repeats after a crash rarely do.
func (s *sink) mayReuseOffset(r *kgo.Record) bool {
	return r.LeaderEpoch > s.partitions[positionOf(r).TopicPartition].startEpoch && s.isKeyedByOffset()
}

// original returns the entry of batch for a record. The caller must hold the lock rejecting.
func (s *sink) original(r *connect.SinkRecord) (_ *kgo.Record, ok bool) {
	if s.batch == nil {
		s.batch = make(map[connect.Position]*kgo.Record, len(s.polled))
		for _, polled := range s.polled {
			s.batch[positionOf(polled)] = polled
		}
	}
	original, ok := s.batch[r.Origin]
	return original, ok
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
	commits, lag := map[connect.TopicPartition]commit{}, int64(0)
	for partition, p := range s.partitions {
		if p.handled.IsZero() {
			continue
		}
		lag += max(p.end-p.next(), 0)
		offset, isPending := pending[partition]
		if !isPending || offset > p.next() {
			offset = p.next()
		}
		c := commit{logID: p.log, History: p.handled.Until(offset), Stored: p.stored, Reported: p.reported}
		if c != p.committed {
			commits[partition] = c
		}
	}
	s.monitor.update(func(r *Report) { r.Lag = lag })
	if len(commits) == 0 {
		return
	}
	err := s.commitOffsets(ctx, commits)
	if errors.Is(err, kerr.RebalanceInProgress) {
		return
	}
	s.monitor.setProblem(err)
	if err == nil {
		for partition, c := range commits {
			s.partitions[partition].committed = c
		}
	}
}

// commitTimeout is the default of Kafka's offset.flush.timeout.ms.
const commitTimeout = 5 * time.Second

func (s *sink) commitOffsets(ctx context.Context, commits map[connect.TopicPartition]commit) (err error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	offsets := map[string]map[int32]kgo.EpochOffset{}
	for partition, c := range commits {
		if offsets[partition.Topic] == nil {
			offsets[partition.Topic] = map[int32]kgo.EpochOffset{}
		}
		offsets[partition.Topic][partition.Partition] = kgo.EpochOffset(c.History.Last())
	}
	ctx = kgo.PreCommitFnContext(ctx, func(req *kmsg.OffsetCommitRequest) error {
		for _, topic := range req.Topics {
			for i, p := range topic.Partitions {
				// A commit can always be encoded.
				text, _ := json.Marshal(commits[connect.TopicPartition{Topic: topic.Topic, Partition: p.Partition}])
				topic.Partitions[i].Metadata = new(string(text))
			}
		}
		return nil
	})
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
