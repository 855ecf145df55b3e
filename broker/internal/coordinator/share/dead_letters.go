package share

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxDLQWriteSize limits the size of one write to a dead-letter queue, and maxDecompressedSize limits the decompressed
// size of a source batch. Both are in bytes.
const (
	maxDLQWriteSize     = 1 << 20
	maxDecompressedSize = 128 << 20
)

// dlqWriter writes records to their group's dead-letter queue (KIP-1191).
type dlqWriter struct {
	*partition
	// pending lists the source records that have not been added to a batch yet. written is the source offset below
	// which all records are committed in the dead-letter queue.
	pending       []sharepartition.DeadLetters
	written, next kafka.Offset
	queue         *metadata.Topic
	maxBatchSize  int
	// batch collects the records for the next write to the dead-letter queue. full is set when the next source record
	// does not fit in batch.
	batch record.Builder
	full  bool
}

// writeToDLQ blocks until every record has been written to the dead-letter queue at least once, the write has failed
// permanently, or the share partition has stopped.
//
// Differs from Kafka: records wait while the dead-letter queue has no leader or too few replicas. Kafka drops them
// after five attempts.
func (p *partition) writeToDLQ(dead []sharepartition.DeadLetters) {
	b := dlqWriter{partition: p}
	// POLICY_VIOLATION means that the queue is still a mirror.
	isTemporary := func(err error) bool { return kerr.IsRetriable(err) || errors.Is(err, kerr.PolicyViolation) }
	for {
		var err error
		retry(p.ctx, func() bool {
			err = b.tryWrite(dead)
			return !isTemporary(err)
		})
		if err == nil || p.ctx.Err() != nil {
			return
		}
		log := p.opts.Logger.With("group", p.key.Group, "partition", p.replica.TopicPartition().String(),
			"offset", int64(max(b.written, dead[0].FirstOffset)),
			"queue", p.opts.GroupConfig(p.key.Group).DeadLetterQueueTopicName, "error", err)
		if errors.Is(err, errAuthorDenied) {
			log.Warn("Records are waiting because the author of the dead-letter settings lacks a permission", "hint",
				"if the readers of the queue may see the records, grant the permission, or let a user who has it set "+
					config.DeadLetterAuthorKey+" on the group")
			b.awaitAuthorization()
			continue
		} else if isTemporary(err) {
			log.Warn("Records are waiting because their dead-letter queue is unavailable", "hint",
				"make sure that the dead-letter topic is writable, and has leaders and min.insync.replicas in-sync "+
					"replicas, or configure another topic for the group")
			continue
		}
		log.Warn("Records were archived without being written to their dead-letter queue",
			"hint", "fix the cause in the error field; brokers need the WRITE permission on the dead-letter topic")
		for _, d := range dead {
			dropped := max(0, int64(d.LastOffset+1-max(d.FirstOffset, b.written)))
			p.Stats.DeadLettersDropped.Add(dropped)
			p.Stats.countSkips(skipDeadLetter, dropped)
		}
		return
	}
}

// tryWrite makes one attempt to write the records to the dead-letter queue, resuming where the previous attempt failed.
func (b *dlqWriter) tryWrite(dead []sharepartition.DeadLetters) error {
	group := b.opts.GroupConfig(b.key.Group)
	if err := b.authorize(group, b.replica.TopicPartition().Topic); err != nil {
		return err
	}
	if err := b.findQueue(group.DeadLetterQueueTopicName); err != nil {
		return err
	}
	// Release the batch buffer on return, because the next attempt to write to the dead-letter queue may be much later.
	defer func() { b.batch = record.Builder{} }()
	b.pending = dead
	for b.seek(b.written); len(b.pending) > 0; {
		b.batch.Reset(record.NewOptions(0))
		for b.full = false; b.canAdd(); {
			if !group.DeadLetterQueueCopyRecordEnable {
				b.add(nil, nil)
			} else if err := b.copyBatch(); err != nil {
				return err
			}
		}
		if err := b.flush(); err != nil {
			return err
		}
	}
	return nil
}

var errAuthorDenied = errors.New("the author of the group's dead-letter settings is not authorized")

// authorize checks that the author of the group's settings could move the records without the broker. It runs for each
// write, because the group can subscribe to more topics, and the author can lose permissions. Settings from before the
// cluster had an authorizer, or from an earlier release, have no author.
func (s *Service) authorize(group *config.Group, source string) error {
	author := group.Queue.DeadLetterAuthor
	switch mirrored := author.MirroredTopics(); {
	case author.Principal == "", group.DeadLetterQueueTopicName == "", !s.opts.Config().HasAuthorizer,
		slices.Contains(mirrored, source):
		return nil
	case mirrored != nil:
		return fmt.Errorf("%w: a mirror has copied the settings for other topics than %s", errAuthorDenied, source)
	}
	check := func(op kmsg.ACLOperation, topic string) error {
		action := acl.Action{
			Principal: author.Principal, Host: author.Host, Operation: op,
			Resource: acl.Resource{Type: kmsg.ACLResourceTypeTopic, Name: topic},
		}
		if !s.opts.Decide(action).Allowed {
			return fmt.Errorf("%w: %s needs %v on the topic %s", errAuthorDenied, author.Principal, op, topic)
		}
		return nil
	}
	onSource := kmsg.ACLOperationDescribe // A letter without a copy still names its topic.
	if group.DeadLetterQueueCopyRecordEnable {
		onSource = kmsg.ACLOperationRead
	}
	return cmp.Or(check(onSource, source), check(kmsg.ACLOperationWrite, group.DeadLetterQueueTopicName))
}

// awaitAuthorization returns when the author has the permissions, or after retryTimeout.
func (b *dlqWriter) awaitAuthorization() {
	source := b.replica.TopicPartition().Topic
	retry(b.ctx, func() bool { return b.authorize(b.opts.GroupConfig(b.key.Group), source) == nil })
}

// DeadLetterProblem tells why the dead letters from a topic cannot be written with the group's current settings and the
// current ACLs. It returns "" if they can, or if the group has no dead-letter topic.
func (s *Service) DeadLetterProblem(group, source string) string {
	settings := s.opts.GroupConfig(group)
	name := settings.DeadLetterQueueTopicName
	if name == "" {
		return ""
	}
	if err := s.authorize(settings, source); err != nil {
		return fmt.Sprintf("failed records wait, because %v; if the readers of %s may see them, grant the "+
			"permission, or let a user who has it set %s", err, name, config.DeadLetterAuthorKey)
	}
	if err := s.checkQueue(name); err != nil {
		return fmt.Sprintf("dead letters for %s are dropped: %v", name, err)
	}
	return ""
}

// checkQueue returns an error unless a topic accepts dead letters, or may be created for them.
func (s *Service) checkQueue(name string) error {
	broker, exists := s.opts.Config(), s.opts.Replicas.Image().Topic(name) != nil
	switch {
	case name == "" || strings.HasPrefix(name, "__") || !strings.HasPrefix(name, broker.DeadLetterQueueTopicNamePrefix):
		return fmt.Errorf("errors.deadletterqueue.topic.name of the group must begin with %q",
			broker.DeadLetterQueueTopicNamePrefix)
	case !exists && !broker.DeadLetterQueueAutoCreateTopicsEnable:
		return errors.New(
			"the topic does not exist; create it, or set errors.deadletterqueue.auto.create.topics.enable")
	case exists && !s.opts.TopicConfig(name).DeadLetterQueueGroupEnable:
		return errors.New("the topic must have errors.deadletterqueue.group.enable=true")
	}
	return nil
}

// canAdd reports whether there is another record to write to the dead-letter queue, and the current batch has room for
// it.
func (b *dlqWriter) canAdd() bool { return len(b.pending) > 0 && !b.full }

func (b *dlqWriter) findQueue(name string) error {
	if b.checkQueue(name) == nil && b.opts.Replicas.Image().Topic(name) == nil {
		err := b.opts.CreateTopic(b.ctx, name, "errors.deadletterqueue.group.enable", "true", "message.timestamp.type",
			"CreateTime")
		if _, rejected := errors.AsType[*kerr.Error](err); rejected && !errors.Is(err, kerr.InvalidReplicationFactor) {
			return err
		} else if err != nil {
			// Creating the dead-letter topic failed because the controller or too many brokers are unavailable. That is
			// temporary, so return a retriable error.
			return kafka.Errorf(kerr.UnknownTopicOrPartition, "%v", err)
		}
	}
	b.queue = b.opts.Replicas.Image().Topic(name)
	if err := b.checkQueue(name); err != nil {
		return err
	}
	if b.queue == nil {
		return kerr.UnknownTopicOrPartition
	}
	topic := b.opts.TopicConfig(name)
	b.maxBatchSize = min(topic.MaxMessageBytes, topic.SegmentBytes)
	return nil
}

// seek advances to the first record at or after offset that must be written to the dead-letter queue.
func (b *dlqWriter) seek(offset kafka.Offset) {
	for len(b.pending) > 0 && b.pending[0].LastOffset < offset {
		b.pending = b.pending[1:]
	}
	b.next = offset
	if len(b.pending) > 0 {
		b.next = max(offset, b.pending[0].FirstOffset)
	}
}

// copyBatch reads the source batch that contains the next record, and adds its failed records, with keys and values, to
// the batch for the dead-letter queue. A record that is missing from the log or cannot be decompressed is added without
// key and value. If the log reports damage, which starts a repair from another replica, the record waits for it.
//
// If the records do not all fit, the source batch is decompressed again later. Caching it would keep one decompressed
// batch per share partition in memory while the dead-letter topic is unavailable.
func (b *dlqWriter) copyBatch() error {
	got, err := b.replica.ReadAsLeader(b.leaderEpoch, replica.ReadUncommitted, b.next, 0)
	isCorrupt := errors.Is(err, kerr.CorruptMessage)
	if err != nil && !errors.Is(err, kerr.OffsetOutOfRange) && !isCorrupt {
		return err
	}
	if got.Pending {
		return kerr.OffsetNotAvailable // Retry when the record has been read from the object store.
	}
	stored, err := got.Records.ReadAll(nil)
	got.Records.Release()
	if err != nil {
		return kafka.Errorf(kerr.KafkaStorageError, "%v", err)
	}
	batch, _, err := record.Read(stored)
	switch {
	case err != nil && b.next >= b.replica.Log().HighWatermark() && b.next < b.replica.Log().LogEndOffset():
		// Retry later, because the record is in the log but above this broker's high watermark. The previous leader
		// delivered the record when its own high watermark was higher.
		return kerr.OffsetNotAvailable
	case isCorrupt && b.isReplicated():
		return kafka.Errorf(kerr.CorruptMessage, "the record is damaged, and waits for a repair from another replica")
	case err != nil:
		b.add(nil, nil)
		return nil
	}
	for r, unreadable := range batch.RecordsThrottled(maxDecompressedSize) {
		if unreadable != nil || !b.canAdd() {
			break
		}
		b.addHeadersOnly(batch.Offset(&r))
		if b.canAdd() && b.next == batch.Offset(&r) {
			b.add(r.Key, r.Value, r.Headers...)
		}
	}
	b.addHeadersOnly(batch.NextOffset())
	return nil
}

// isReplicated reports whether the source partition has another replica.
func (b *dlqWriter) isReplicated() bool {
	source := b.opts.Replicas.Image().Partition(b.replica.TopicPartition())
	return source != nil && len(source.Replicas) > 1
}

// addHeadersOnly adds a dead-letter record with headers but no key or value for each remaining source offset below end,
// until the batch is full.
func (b *dlqWriter) addHeadersOnly(end kafka.Offset) {
	for b.canAdd() && b.next < end {
		b.add(nil, nil)
	}
}

// add appends the dead-letter record for the next source record to the batch, if there is room. It omits the key,
// the value and the original headers if they exceed the dead-letter topic's maximum batch size.
//
// Differs from Kafka: a dead letter of a share group keeps the record's headers if its topic has moldau.queue.enable.
func (b *dlqWriter) add(key, value []byte, original ...record.Header) {
	// framing is an upper bound on the bytes that the length and delta fields take in a record with six headers.
	// headerFraming is the same for each further header.
	const framing, headerFraming = 80, 10
	cause := "Offset delivery count exceeded the threshold."
	if b.pending[0].Rejected {
		cause = "Offset rejected by client."
	} else if b.pending[0].Expired {
		cause = "Record expired."
	}
	headers := []record.Header{
		{Key: "__dlq.errors.topic", Value: []byte(b.replica.TopicPartition().Topic)},
		{Key: "__dlq.errors.partition", Value: strconv.AppendInt(nil, int64(b.key.Partition), 10)},
		{Key: "__dlq.errors.offset", Value: strconv.AppendInt(nil, int64(b.next), 10)},
		{Key: "__dlq.errors.group", Value: []byte(b.key.Group)},
		{Key: "__dlq.errors.delivery.count", Value: strconv.AppendInt(nil, int64(b.pending[0].DeliveryCount), 10)},
		{Key: "__dlq.errors.message", Value: []byte(cause)},
	}
	size := framing
	for _, h := range headers {
		size += len(h.Key) + len(h.Value)
	}
	own, copied := len(headers), len(key)+len(value)
	for _, h := range original {
		if b.isQueueTopic() && !strings.HasPrefix(h.Key, "__dlq.errors.") {
			headers = append(headers, h)
			copied += headerFraming + len(h.Key) + len(h.Value)
		}
	}
	if record.HeaderSize+size+copied > b.maxBatchSize {
		key = nil
		value = nil
		headers = headers[:own]
		copied = 0
	}
	b.full = b.batch.Count() > 0 && b.batch.Len()+size+copied > min(b.maxBatchSize, maxDLQWriteSize)
	if b.full {
		return
	}
	b.batch.Append(time.Now().UnixMilli(), key, value, headers...)
	b.seek(b.next + 1)
}

func (b *dlqWriter) flush() error {
	n := b.batch.Count()
	b.Stats.DeadLetterProduces.Add(1)
	if err := b.produce(b.batch.Build().Clone()); err != nil {
		b.Stats.FailedDeadLetterProduces.Add(1)
		return err
	}
	b.Stats.DeadLetters.Add(int64(n))
	b.written = b.next
	return nil
}

// produce writes a batch to the dead-letter topic with acks=all.
func (b *dlqWriter) produce(batch record.Batch) error {
	tp := kafka.TopicPartition{Topic: b.queue.Name, Partition: b.key.Partition % int32(b.queue.NumPartitions())}
	leader := b.queue.Partition(tp.Partition).Leader
	timeout := b.opts.Config().ShareCoordinatorWriteTimeout
	switch leader {
	case kafka.NoNode:
		return kerr.LeaderNotAvailable
	case b.opts.NodeID:
		return b.appendLocal(tp, batch, timeout)
	}
	const byTopicID = 13
	resp, err := b.producer.Do(b.ctx, leader, &kmsg.ProduceRequest{
		Version:       byTopicID,
		Acks:          int16(replica.AcksAll),
		TimeoutMillis: int32(timeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{
			Topic:      tp.Topic,
			TopicID:    b.queue.ID,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: tp.Partition, Records: batch}},
		}},
	})
	if err != nil {
		return kafka.Errorf(kerr.NetworkException, "%v", err)
	}
	if topics := resp.(*kmsg.ProduceResponse).Topics; len(topics) == 1 && len(topics[0].Partitions) == 1 {
		return kerr.ErrorForCode(topics[0].Partitions[0].ErrorCode)
	}
	return kafka.Errorf(kerr.NetworkException, "the response from broker %d does not include the partition", leader)
}

func (b *dlqWriter) appendLocal(tp kafka.TopicPartition, batch record.Batch, timeout time.Duration) error {
	r, _, err := b.leaderReplica(b.queue.ID, tp)
	if err != nil {
		return err
	}
	return r.Produce(b.ctx, batch, timeout)
}
