package share

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/share/sharepartition"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Bounds, in bytes, of what is written at once for a dead-letter queue, and of a batch that is
// decompressed for it.
const (
	deadLetterChunk = 1 << 20
	maxUnpacked     = 128 << 20
)

// burial writes dead letters to the queue of their group (KIP-1191).
type burial struct {
	*partition
	// dead is what has no letter yet; written is the offset below which all letters are committed.
	dead          []sharepartition.DeadLetters
	written, next kafka.Offset
	queue         *metadata.Topic
	maxBatchSize  int
	// letters are the next to be written; full says that the one for next does not fit.
	letters record.Builder
	full    bool
}

// bury blocks until each record is in the queue at least once, or never will be, or the partition ends.
//
// Differs from Kafka: while a dead-letter queue lacks a leader or replicas, its records wait. There they are
// dropped after five attempts.
func (p *partition) bury(dead []sharepartition.DeadLetters) {
	b := burial{partition: p}
	for {
		var err error
		retry(p.life, func() bool {
			err = b.attempt(dead)
			return !kerr.IsRetriable(err)
		})
		if err == nil || p.life.Err() != nil {
			return
		}
		log := p.opts.Logger.With("group", p.key.Group, "partition", p.replica.TopicPartition().String(),
			"offset", int64(max(b.written, dead[0].FirstOffset)), "queue", p.opts.GroupConfig(p.key.Group).DeadLetterQueueTopicName, "error", err)
		if kerr.IsRetriable(err) {
			log.Warn("Records wait for their dead-letter queue", "hint", "give the queue its leaders and min.insync.replicas, or the group another queue")
			continue
		}
		log.Warn("Records are archived without reaching their dead-letter queue", "hint", "mend what the error says; brokers need the right WRITE on the queue")
		for _, d := range dead {
			p.Stats.DeadLettersDropped.Add(max(0, int64(d.LastOffset+1-max(d.FirstOffset, b.written))))
		}
		return
	}
}

// attempt goes on where the last one has failed.
func (b *burial) attempt(dead []sharepartition.DeadLetters) error {
	group := b.opts.GroupConfig(b.key.Group)
	if err := b.findQueue(group.DeadLetterQueueTopicName); err != nil {
		return err
	}
	defer func() { b.letters = record.Builder{} }() // The next attempt may be long in coming.
	b.dead = dead
	for b.seek(b.written); len(b.dead) > 0; {
		b.letters.Reset(record.NewOptions(0))
		for b.full = false; b.collects(); {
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

// collects reports whether there is a next record, and there may be room for its letter.
func (b *burial) collects() bool { return len(b.dead) > 0 && !b.full }

func (b *burial) findQueue(name string) error {
	broker := b.opts.Config()
	switch {
	case name == "" || strings.HasPrefix(name, "__") || !strings.HasPrefix(name, broker.DeadLetterQueueTopicNamePrefix):
		return fmt.Errorf("errors.deadletterqueue.topic.name of the group must begin with %q", broker.DeadLetterQueueTopicNamePrefix)
	case b.opts.Replicas.Image().Topic(name) != nil:
	case !broker.DeadLetterQueueAutoCreateTopicsEnable:
		return errors.New("there is no such topic: create it, or set errors.deadletterqueue.auto.create.topics.enable")
	default:
		err := b.opts.CreateTopic(b.life, name, "errors.deadletterqueue.group.enable", "true", "message.timestamp.type", "CreateTime")
		if _, refused := errors.AsType[*kerr.Error](err); refused && !errors.Is(err, kerr.InvalidReplicationFactor) {
			return err
		} else if err != nil {
			return kafka.Errorf(kerr.UnknownTopicOrPartition, "%v", err) // The controller or brokers are away.
		}
	}
	if b.queue = b.opts.Replicas.Image().Topic(name); b.queue == nil {
		return kerr.UnknownTopicOrPartition
	}
	topic := b.opts.TopicConfig(name)
	if b.maxBatchSize = min(topic.MaxMessageBytes, topic.SegmentBytes); !topic.DeadLetterQueueGroupEnable {
		return errors.New("the topic must have errors.deadletterqueue.group.enable=true")
	}
	return nil
}

// seek makes next the first dead record from that offset on.
func (b *burial) seek(offset kafka.Offset) {
	for len(b.dead) > 0 && b.dead[0].LastOffset < offset {
		b.dead = b.dead[1:]
	}
	if b.next = offset; len(b.dead) > 0 {
		b.next = max(offset, b.dead[0].FirstOffset)
	}
}

// copyBatch adds letters with key and value for the batch that has the next record. What the log has
// lost, or what cannot be unpacked, gets a letter without. A batch whose letters do not fit is unpacked
// again for the rest: kept while the queue is waited for, it would be one for each share partition.
func (b *burial) copyBatch() error {
	got, err := b.replica.ReadAsLeader(b.leaderEpoch, replica.ReadUncommitted, b.next, 0)
	if err != nil && !errors.Is(err, kerr.OffsetOutOfRange) && !errors.Is(err, kerr.CorruptMessage) {
		return err
	}
	stored, err := got.Records.ReadAll(nil)
	if got.Records.Release(); err != nil {
		return kafka.Errorf(kerr.KafkaStorageError, "%v", err)
	}
	batch, _, err := record.Read(stored)
	switch {
	case err != nil && b.next >= b.replica.Log().HighWatermark() && b.next < b.replica.Log().LogEndOffset():
		return kerr.OffsetNotAvailable // The leader before has known more.
	case err != nil:
		b.add(nil, nil)
		return nil
	}
	for r, unreadable := range batch.RecordsInTurn(maxUnpacked) {
		if unreadable != nil || !b.collects() {
			break
		}
		if b.addBare(batch.Offset(&r)); b.collects() && b.next == batch.Offset(&r) {
			b.add(r.Key, r.Value)
		}
	}
	b.addBare(batch.NextOffset())
	return nil
}

// addBare adds letters with nothing but headers for the records below end.
func (b *burial) addBare(end kafka.Offset) {
	for b.collects() && b.next < end {
		b.add(nil, nil)
	}
}

// add adds the letter for the next record, if there is room; without key and value if the queue does not take so much.
func (b *burial) add(key, value []byte) {
	const framing = 80 // Bounds the lengths and deltas of a record with six headers.
	cause := "Offset delivery count exceeded the threshold."
	if b.dead[0].Rejected {
		cause = "Offset rejected by client."
	}
	headers, size := []record.Header{
		{Key: "__dlq.errors.topic", Value: []byte(b.replica.TopicPartition().Topic)},
		{Key: "__dlq.errors.partition", Value: strconv.AppendInt(nil, int64(b.key.Partition), 10)},
		{Key: "__dlq.errors.offset", Value: strconv.AppendInt(nil, int64(b.next), 10)},
		{Key: "__dlq.errors.group", Value: []byte(b.key.Group)},
		{Key: "__dlq.errors.delivery.count", Value: strconv.AppendInt(nil, int64(b.dead[0].DeliveryCount), 10)},
		{Key: "__dlq.errors.message", Value: []byte(cause)},
	}, framing
	for _, h := range headers {
		size += len(h.Key) + len(h.Value)
	}
	if record.HeaderSize+size+len(key)+len(value) > b.maxBatchSize {
		key, value = nil, nil
	}
	if b.full = b.letters.Count() > 0 && b.letters.Len()+size+len(key)+len(value) > min(b.maxBatchSize, deadLetterChunk); b.full {
		return
	}
	b.letters.Append(time.Now().UnixMilli(), key, value, headers...)
	b.seek(b.next + 1)
}

func (b *burial) flush() error {
	n := b.letters.Count()
	b.Stats.DeadLetterProduces.Add(1)
	if err := b.produce(b.letters.Build().Clone()); err != nil {
		b.Stats.FailedDeadLetterProduces.Add(1)
		return err
	}
	b.Stats.DeadLetters.Add(int64(n))
	b.written = b.next
	return nil
}

// produce writes a batch to the queue with acks=all.
func (b *burial) produce(batch record.Batch) error {
	tp := kafka.TopicPartition{Topic: b.queue.Name, Partition: b.key.Partition % int32(b.queue.NumPartitions())}
	leader, timeout := b.queue.Partition(tp.Partition).Leader, b.opts.Config().ShareCoordinatorWriteTimeout
	switch leader {
	case kafka.NoNode:
		return kerr.LeaderNotAvailable
	case b.opts.NodeID:
		return b.appendHere(tp, batch, timeout)
	}
	const byTopicID = 13
	resp, err := b.producer.Do(b.life, leader, &kmsg.ProduceRequest{
		Version: byTopicID, Acks: int16(replica.AcksAll), TimeoutMillis: int32(timeout.Milliseconds()), Topics: []kmsg.ProduceRequestTopic{{
			Topic: tp.Topic, TopicID: b.queue.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: tp.Partition, Records: batch}},
		}},
	})
	if err != nil {
		return kafka.Errorf(kerr.NetworkException, "%v", err)
	}
	if topics := resp.(*kmsg.ProduceResponse).Topics; len(topics) == 1 && len(topics[0].Partitions) == 1 {
		return kerr.ErrorForCode(topics[0].Partitions[0].ErrorCode)
	}
	return kafka.Errorf(kerr.NetworkException, "the response of broker %d leaves the partition out", leader)
}

func (b *burial) appendHere(tp kafka.TopicPartition, batch record.Batch, timeout time.Duration) error {
	r, _, err := b.led(b.queue.ID, tp)
	if err != nil {
		return err
	}
	var appends replica.Appends
	appended, err := appends.Append(r, batch, replica.AcksAll, producerstate.Append{Origin: record.Client})
	if appends.Done(); err != nil {
		return err
	}
	settled := newSignal()
	b.opts.Replicas.Await([]replica.Appended{appended}, timeout, func(bool) { settled.raise() })
	select {
	case <-settled:
	case <-b.life.Done():
	}
	if acknowledged, err := appended.Acknowledged(); acknowledged {
		return err
	}
	return kerr.RequestTimedOut
}
