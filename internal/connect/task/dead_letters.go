package task

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
)

const deadLetterKey = "errors.deadletterqueue.topic.name"

// deadLetters writes the records that a sink skips to its dead-letter topic (KIP-298). A nil *deadLetters discards
// them.
//
// Differs from Kafka: a record that fails the task is not written to the dead-letter topic. The task is restarted
// automatically, and would write the record again each time.
//
// In Apache Kafka: DeadLetterQueueReporter.
type deadLetters struct {
	producer *producer
	topic    string
	pending  []*kgo.Record
}

func (j *job) newDeadLetters() (*deadLetters, error) {
	topic := j.Config.String(deadLetterKey)
	if topic == "" {
		return nil, nil
	}
	p, err := j.newProducer(kgo.ProducerLinger(0))
	if err != nil {
		return nil, err
	}
	return &deadLetters{producer: p, topic: topic}, nil
}

// prepare creates the topic if necessary. Unless the connector sets the replication factor, the topic gets three
// replicas, or one on each broker of a smaller cluster.
func (d *deadLetters) prepare(ctx context.Context) error {
	if d == nil {
		return nil
	}
	return d.producer.prepare(ctx, d.topic, func(string) *topicSpec {
		const key = "errors.deadletterqueue.topic.replication.factor"
		replicas := d.producer.job.Config.Int(key)
		if brokers := len(d.producer.client.DiscoveredBrokers()); !d.producer.job.Config.IsSet(key) && brokers > 0 {
			replicas = min(replicas, brokers)
		}
		return &topicSpec{partitions: 1, replicas: replicas}
	})
}

// add queues a record for the next flush.
func (d *deadLetters) add(r *kgo.Record, failure *recordError) {
	if d == nil {
		return
	}
	letter := &kgo.Record{
		Topic: d.topic, Partition: client.AnyPartition, Key: r.Key, Value: r.Value, Headers: slices.Clip(r.Headers),
	}
	if r.Timestamp.UnixMilli() >= 0 {
		letter.Timestamp = r.Timestamp
	}
	if d.producer.job.Config.Bool("errors.deadletterqueue.context.headers.enable") {
		exception := "org.apache.kafka.connect.errors.DataException"
		message := d.producer.job.spec.Redact(failure.err.Error())
		message = message[:min(len(message), maxTextSize)]
		for _, header := range [][2]string{
			{"topic", r.Topic},
			{"partition", strconv.Itoa(int(r.Partition))},
			{"offset", strconv.FormatInt(r.Offset, 10)},
			{"connector.name", d.producer.job.spec.Connector},
			{"task.id", strconv.Itoa(d.producer.job.spec.Index)},
			{"stage", failure.stage},
			{"class.name", failure.class},
			{"exception.class.name", exception},
			{"exception.message", message},
			{"exception.stacktrace", exception + ": " + message},
		} {
			letter.Headers = append(letter.Headers,
				kgo.RecordHeader{Key: "__connect.errors." + header[0], Value: []byte(header[1])})
		}
	}
	d.pending = append(d.pending, letter)
}

// flush returns when the queued records are durable.
func (d *deadLetters) flush(ctx context.Context) error {
	if d == nil || len(d.pending) == 0 {
		return nil
	}
	letters := d.pending
	d.pending = nil
	err := d.prepare(ctx)
	for _, letter := range letters {
		err = cmp.Or(err, d.producer.checkSize(letter))
	}
	if err == nil {
		err = d.producer.client.ProduceSync(ctx, letters...).FirstErr()
	}
	if err != nil {
		return fmt.Errorf("cannot write to the dead-letter topic %s: %w", d.topic, client.ExplainProduceError(err))
	}
	d.producer.job.monitor.update(func(r *Report) { r.DeadLetters += int64(len(letters)) })
	return nil
}

func (d *deadLetters) close() {
	if d != nil {
		d.producer.client.Close()
	}
}
