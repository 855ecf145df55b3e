package task

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/streams/plan"
)

// Sink adds a node that writes each record to a topic.
func (b *Builder) Sink(in *Node, topic string, codecs Codecs) {
	if err := kafka.ValidateTopicName(topic); err != nil {
		b.Errorf("output topic: %w", err)
	}
	b.addSink(in, &plan.Topic{Name: topic, Formats: codecs.formats()}, codecs)
}

func (b *Builder) addSink(in *Node, topic *plan.Topic, codecs Codecs) *Node {
	n := b.add(plan.Sink, "", in)
	n.Topic = topic
	n.open = func(s *step) processor {
		if n.reader == nil || n.reader.sortStore == nil {
			return processFunc(func(r Record) error { return s.task.produce(topic.Name, codecs, r) })
		}
		keys := s.task.newSortKeyWriter(n.reader.sortStore)
		return processFunc(func(r Record) error { return s.task.produce(topic.Name, codecs, keys.addKey(r)) })
	}
	return n
}

// SinkEach adds a node that writes each record to the topic that a function chooses.
//
// In Apache Kafka: TopicNameExtractor.
func (b *Builder) SinkEach(in *Node, choose func(Record) (string, error), codecs Codecs) {
	n := b.add(plan.Sink, "", in)
	n.Detail = "a topic for each record"
	n.open = func(s *step) processor {
		return processFunc(func(r Record) error {
			topic, err := choose(r)
			if err != nil {
				return err
			}
			if err := kafka.ValidateTopicName(topic); err != nil {
				return fmt.Errorf("output topic: %w", err)
			}
			return s.task.produce(topic, codecs, r)
		})
	}
}

// Repartition sends each record through an internal topic to the task that owns its key. It returns the source of that
// topic. If partitions is 0, the coordinator chooses the partition count.
//
// Differs from Kafka: in package streams, Repartition passes on records with a null key. KStream.repartition drops them
// without a warning, unless a left or outer join comes later in the topology.
func (b *Builder) Repartition(in *Node, name string, partitions int32, codecs Codecs) *Node {
	if b.isSingleTask {
		in.keyChanged = false
		return in
	}
	if partitions < 0 {
		b.Errorf("repartition topic %q cannot have %d partitions; use 0 to let the broker choose", name, partitions)
	}
	topic := &plan.Topic{
		Name:    plan.RepartitionTopic(b.application, name),
		Formats: codecs.formats(), Repartition: true, Partitions: partitions,
	}
	b.claimInternalTopic(topic.Name, "repartition topic", name)
	sink := b.addSink(in, topic, codecs)
	source := b.addSource(Source{Topic: topic.Name, Codecs: codecs}, topic)
	sink.reader = source
	source.writer = sink
	return source
}

// RepartitionTable is like Repartition for the records that fill a table. See Source.IsTable.
func (b *Builder) RepartitionTable(in *Node, name string, partitions int32, codecs Codecs) *Node {
	n := b.Repartition(in, name, partitions, codecs)
	if n.source != nil {
		n.source.IsTable = true
	}
	return n
}

// outputBuffer allocates output records and their bytes in blocks, which saves three allocations for each record.
type outputBuffer struct {
	records []kgo.Record
	bytes   []byte
}

// A task's blocks are small, because every task that has ever produced a record keeps one of each kind.
const (
	recordsPerBlock = 32
	bytesPerBlock   = 4 << 10
)

func (t *Task) produce(topic string, codecs Codecs, r Record) error {
	key, err := t.output.encode(codecs.Key, Field{topic, true}, r.Key)
	if err != nil {
		return err
	}
	value, err := t.output.encode(codecs.Value, Field{topic, false}, r.Value)
	if err != nil {
		return err
	}
	if len(t.output.records) == 0 {
		t.output.records = make([]kgo.Record, recordsPerBlock)
	}
	out := &t.output.records[0]
	t.output.records = t.output.records[1:]
	out.Topic = topic
	out.Partition = anyPartition
	out.Timestamp = time.UnixMilli(r.Timestamp)
	out.Key = key
	out.Value = value
	out.Headers = r.Headers
	if err := t.checkSize(topic, recordSize(out)); err != nil {
		return err
	}
	var partitionKey []byte
	if windowed, ok := codecs.Key.(windowedCodec); ok && key != nil {
		// All windows of a key go to one partition, as with Java's WindowedStreamPartitioner.
		partitionKey = key[:len(key)-windowed.suffixSize()]
	}
	t.host.Produce(out, partitionKey)
	return nil
}

// encode returns the encoding of a value, or nil for nil.
func (o *outputBuffer) encode(codec Codec, field Field, value any) ([]byte, error) {
	if value == nil {
		return nil, nil
	}
	if cap(o.bytes) < bytesPerBlock/16 {
		o.bytes = make([]byte, 0, bytesPerBlock)
	}
	data, err := encode(o.bytes, codec, field, value)
	if errors.Is(err, ErrNull) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	// The codec may have returned a slice of its own, so continue in the block only if the data is there.
	if len(data) > 0 && &data[0] == &o.bytes[:1][0] {
		o.bytes = data[len(data):]
	}
	return data[:len(data):len(data)], nil
}
