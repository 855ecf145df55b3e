package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
)

// consoleProducerScript corresponds to ConsoleProducer.
func consoleProducerScript() script {
	return script{
		name:       "kafka-console-producer",
		summary:    "Write each line of standard input to a topic.",
		equivalent: "moldau produce",
		classes:    []string{"ConsoleProducer"},
		flags: []flag{
			bootstrapServerFlag(),
			commandConfigFlag("producer.config"),
			commandPropertyFlag("producer-property"),
			{name: "topic", arg: "topic", required: true, help: "The topic to write to."},
			{name: "sync", help: "Wait for each record, and exit with code 1 if one fails."},
			{
				name: "reader-property", aliases: []string{"property"}, arg: "key=value", repeated: true,
				help: "How to parse lines: parse.key, key.separator, parse.headers, null.marker and others.",
			},
			{name: "reader-config", arg: "file", help: "A file with reader properties."},
			{name: "line-reader", arg: "class", help: "LineMessageReader, or one of Confluent's readers."},
			{
				name: "compression-codec", arg: "codec", optionalArg: true,
				help: "The codec: none, gzip, snappy, lz4 or zstd. Without a value, it is gzip.",
			},
			{name: "request-required-acks", arg: "acks", help: "Sets acks."},
			{name: "request-timeout-ms", arg: "ms", bits: 32, help: "Sets request.timeout.ms."},
			{name: "timeout", arg: "ms", bits: 64, help: "Sets linger.ms."},
			{name: "max-block-ms", arg: "ms", bits: 64, help: "Sets max.block.ms."},
			{
				name: "batch-size", aliases: []string{"max-partition-memory-bytes"}, arg: "bytes", bits: 32,
				repeated: true, help: "Sets batch.size.",
			},
			{name: "message-send-max-retries", arg: "count", bits: 32, help: noEffect},
			{name: "retry-backoff-ms", arg: "ms", bits: 64, help: noEffect},
			{name: "metadata-expiry-ms", arg: "ms", bits: 64, help: noEffect},
			{name: "max-memory-bytes", arg: "bytes", bits: 64, help: noEffect},
			{name: "socket-buffer-size", arg: "bytes", bits: 32, help: noEffect},
		},
		run: runConsoleProducer,
	}
}

// largestRequest is the highest limit for the size of a request that franz-go accepts.
const largestRequest = 1 << 30

// consoleProducer sends the records of kafka-console-producer. kafka-producer-perf-test uses its connection.
type consoleProducer struct {
	in    *invocation
	topic string
	opts  []kgo.Opt
	// maxBlock limits the wait for the cluster and the topic.
	maxBlock time.Duration
	// batchSize limits unflushed, which is the number of bytes that were produced since the last flush.
	batchSize, unflushed int
	maxRequestSize       int
	isIdempotent         bool
	// client is nil until the cluster has responded, and producer is nil until the topic has been found.
	client   *kgo.Client
	producer *client.Producer
}

func runConsoleProducer(ctx context.Context, in *invocation) error {
	p, err := newConsoleProducer(in)
	if err != nil {
		return err
	}
	reader, err := newLineReader(ctx, in)
	if err != nil {
		return err
	}
	err = p.sendAll(ctx, reader)
	if p.producer != nil {
		// Deliver the records that were read, also after a signal or an invalid line. A second signal ends the process.
		err = cmp.Or(err, p.producer.Flush(context.WithoutCancel(ctx)))
	}
	return err
}

func newConsoleProducer(in *invocation) (*consoleProducer, error) {
	props, err := readConsoleProperties(in, map[string]string{"client.id": "console-producer"}, map[string]string{
		"request-required-acks": "acks", "request-timeout-ms": "request.timeout.ms", "timeout": "linger.ms",
		"max-block-ms": "max.block.ms", "batch-size": "batch.size",
	})
	if err != nil {
		return nil, err
	}
	if err := in.require("bootstrap-server"); err != nil {
		return nil, err
	}
	if in.has("compression-codec") {
		props.values["compression.type"] = cmp.Or(in.value("compression-codec"), "gzip")
	}
	p := newProducer(in, props, "")
	if props.err != nil {
		return nil, props.err
	}
	return p, in.configureWith("bootstrap-server", props.values, p.opts...)
}

// newProducer takes the properties of a producer from props. The caller must check props.err. transactionalID may
// be empty.
func newProducer(in *invocation, props *consoleProperties, transactionalID string) *consoleProducer {
	acks := takeChoice(props, "acks", "all", map[string]kgo.Acks{
		"all": kgo.AllISRAcks(), "-1": kgo.AllISRAcks(), "1": kgo.LeaderAck(), "0": kgo.NoAck(),
	})
	codec := takeChoice(props, "compression.type", "none", map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	})
	maxRequestSize := min(props.takeInt("max.request.size", 1<<20), largestRequest)
	p := &consoleProducer{
		in:             in,
		topic:          in.value("topic"),
		maxBlock:       props.takeMillis("max.block.ms", time.Minute),
		batchSize:      int(props.takeInt("batch.size", 16<<10)),
		maxRequestSize: int(maxRequestSize),
		opts: []kgo.Opt{
			kgo.RequiredAcks(acks),
			kgo.ProducerBatchCompression(codec),
			kgo.ProducerLinger(props.takeMillis("linger.ms", 5*time.Millisecond)),
			kgo.ProducerBatchMaxBytes(maxRequestSize),
			kgo.BrokerMaxWriteBytes(largestRequest),
			kgo.RecordDeliveryTimeout(props.takeMillis("delivery.timeout.ms", 2*time.Minute)),
			kgo.RecordPartitioner(client.NewPartitioner()),
			// If the topic is deleted, its records wait for a new topic until the delivery timeout expires.
			kgo.AllowAutoTopicCreation(),
			kgo.UnknownTopicRetries(-1),
		},
	}
	p.isIdempotent = props.takeBool("enable.idempotence") && acks == kgo.AllISRAcks()
	if !p.isIdempotent {
		p.opts = append(p.opts, kgo.DisableIdempotentWrite())
	}
	if transactionalID != "" {
		p.opts = append(p.opts, kgo.TransactionalID(transactionalID))
	} else {
		// Without this option, delivery.timeout.ms would not apply to records whose request got no response.
		p.opts = append(p.opts, kgo.AllowIdempotentProduceCancellation())
	}
	return p
}

// sendAll sends the lines of standard input until it ends or ctx is canceled.
func (p *consoleProducer) sendAll(ctx context.Context, reader *lineReader) error {
	lines := readLines(ctx, p.in.env.In)
	interactive := p.in.env.InIsTerminal() && p.in.env.OutIsTerminal()
	for {
		if interactive {
			p.in.printf(">")
		}
		line, err := p.nextLine(ctx, lines)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		record, err := reader.parse(line)
		if err != nil {
			return err
		}
		record.Topic = p.topic
		record.Partition = client.AnyPartition
		if err := p.send(ctx, record); err != nil {
			return err
		}
	}
}

// nextLine waits for the next line, and meanwhile resends the records of a recreated topic. It returns io.EOF at the
// end of the input.
func (p *consoleProducer) nextLine(ctx context.Context, lines <-chan inputLine) (string, error) {
	var needsFlush <-chan struct{}
	if p.producer != nil {
		needsFlush = p.producer.NeedsFlush()
	}
	for {
		select {
		case line := <-lines:
			return line.text, line.err
		case <-needsFlush:
			if err := p.producer.Flush(context.WithoutCancel(ctx)); err != nil {
				return "", err
			}
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

// send sends a record. Without --sync, a record that fails is only logged, as in Kafka.
func (p *consoleProducer) send(ctx context.Context, record *kgo.Record) error {
	if err := p.awaitTopic(ctx); err != nil {
		if p.in.has("sync") || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		p.logFailure(record, err)
		return nil
	}
	ctx = context.WithoutCancel(ctx) // Deliver a record that was read, also after a signal.
	if p.in.has("sync") {
		var failure error
		p.producer.Produce(ctx, record, func(_ *kgo.Record, err error) { failure = err })
		err := p.producer.Flush(ctx)
		return cmp.Or(err, failure)
	}
	// franz-go has one size limit for both records and batches. Flush to keep batches below batch.size, so that a topic
	// with a small max.message.bytes accepts them, and so that an oversized record does not fail its neighbors.
	const recordOverhead = 16
	size := recordOverhead + len(record.Key) + len(record.Value)
	for _, h := range record.Headers {
		size += len(h.Key) + len(h.Value)
	}
	if p.unflushed+size > p.batchSize {
		if err := p.producer.Flush(ctx); err != nil {
			return err
		}
		p.unflushed = 0
	}
	p.unflushed += size
	p.producer.Produce(ctx, record, p.logFailure)
	return nil
}

func (p *consoleProducer) logFailure(record *kgo.Record, err error) {
	if err == nil {
		return
	}
	size := func(field []byte) string {
		if field == nil {
			return "null"
		}
		return fmt.Sprintf("%d bytes", len(field))
	}
	p.in.warnf("ERROR Error when sending message to topic %s with key: %s, value: %s with error:\n%s",
		p.topic, size(record.Key), size(record.Value), javaString(err))
}

// awaitTopic waits for up to max.block.ms until the cluster responds and has the topic, which it may create.
func (p *consoleProducer) awaitTopic(ctx context.Context) error {
	if p.producer != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.maxBlock)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = true
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &p.topic}}
	var err error
	if p.client == nil {
		p.client, err = p.in.dialFor(ctx, p.maxBlock, func(ctx context.Context) (*kgo.Client, error) {
			return p.in.conn.Client(ctx, p.opts...)
		})
	}
	for attempt := 0; err == nil; attempt++ {
		var resp *kmsg.MetadataResponse
		if resp, err = req.RequestWith(ctx, p.client); err == nil && len(resp.Topics) == 1 {
			err = client.ExplainCode(resp.Topics[0].ErrorCode, nil)
		}
		if err == nil {
			p.producer = client.NewProducer(p.client)
			return nil
		}
		if isTransient(err) {
			err = retryDelays.Wait(ctx, attempt)
		}
	}
	if ctx.Err() != nil {
		return timeoutf(err, "Topic %s not present in metadata after %d ms.", p.topic, millis(p.maxBlock))
	}
	return err
}
