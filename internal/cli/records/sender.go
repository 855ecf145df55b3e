package records

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/recordjson"
)

// defaultMaxBatch is the maximum batch size in bytes if the topic's max.message.bytes cannot be read.
const defaultMaxBatch = 1_000_012

// These constants limit the number and total size of unacknowledged records. Reading blocks at the limit.
const (
	maxBufferedRecords = 100_000
	// maxBufferedBytes must exceed maxRecordSize, or the largest records could never be sent.
	maxBufferedBytes = 128 << 20
)

// recordOverrides holds the record fields that command-line flags override in every produced record.
type recordOverrides struct {
	topic       string // topic, if not empty, overrides the topic of each input record.
	headers     []kgo.RecordHeader
	partition   int32     // If partition is anyPartition, the partition that is set in each record is not overridden.
	timestamp   time.Time // If timestamp is zero, each record keeps its timestamp.
	repartition bool      // If repartition is set, the partitioner overrides each record's partition.
}

// sender writes records to topics. One goroutine calls send and then finish. The client calls onResult from its own
// goroutine.
type sender struct {
	// targets holds the target of each delay topic. Only the sending goroutine uses it.
	targets    map[string]string
	schedule   schedule
	env        *cmdline.Env
	client     *kgo.Client
	producer   *client.Producer
	admin      *kadm.Client
	overrides  recordOverrides
	create     bool
	codec      *codec
	rejections client.Rejections
	// explain adds a cause and a hint to connection errors.
	explain func(error) error
	retries retryLogger
	line    *cmdline.Progress

	topics map[string]int // topics maps each topic seen so far to its partition count.
	sent   int64
	limits batchLimits

	// writeCtx is canceled when the delivery timeout expires. An interrupt does not cancel it, so that records that
	// were already read are still written.
	writeCtx context.Context
	failed   chan struct{} // failed is closed when the first record fails.

	mu       sync.Mutex // mu guards the fields below. Do not call the Kafka client while holding it.
	acks     ackWriter
	total    ackTotals
	topicIDs map[string][16]byte
	// firstFailure is the error of the first failed record, and failures counts all failed records.
	firstFailure error
	failures     int64
}

// ackTotals summarizes the acknowledged records.
type ackTotals struct {
	records, bytes int64
	topics         map[string]bool
	last           *kgo.Record
}

// batchLimits holds the max.message.bytes of each topic, which the client uses as its batch size limit.
type batchLimits struct {
	mu      sync.Mutex // mu guards byTopic.
	byTopic map[string]int32
}

func (l *batchLimits) get(topic string) int32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if limit, ok := l.byTopic[topic]; ok {
		return limit
	}
	return defaultMaxBatch
}

func (l *batchLimits) set(topic string, limit int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byTopic[topic] = limit
}

func newSender(env *cmdline.Env, conn *cmdline.Connection, stamp recordOverrides, acks ackWriter) *sender {
	return &sender{
		env:       env,
		overrides: stamp,
		explain:   conn.Explain,
		retries:   retryLogger{next: conn.Logger()},
		line:      env.NewProgress(),
		targets:   map[string]string{},
		topics:    map[string]int{},
		limits:    batchLimits{byTopic: map[string]int32{}},
		failed:    make(chan struct{}),
		acks:      acks,
		topicIDs:  map[string][16]byte{},
		total:     ackTotals{topics: map[string]bool{}},
	}
}

// options returns the client options that the sender requires.
func (s *sender) options(dial client.Dial) []kgo.Opt {
	return []kgo.Opt{
		s.rejections.Intercept(dial),
		kgo.WithLogger(&s.retries),
		kgo.RecordPartitioner(client.NewPartitioner()),
		kgo.ProducerBatchMaxBytesFn(s.limits.get),
		kgo.MaxBufferedRecords(maxBufferedRecords),
		kgo.MaxBufferedBytes(maxBufferedBytes),
	}
}

// connect sets the sender's client and the context for its writes.
func (s *sender) connect(writing context.Context, kafkaClient *kgo.Client) {
	s.writeCtx = writing
	s.client = kafkaClient
	s.producer = client.NewProducer(kafkaClient)
	s.admin = kadm.NewClient(kafkaClient)
}

// send passes a record to the client, and blocks while too many records are in flight. If it returns an error, the
// record was not sent.
func (s *sender) send(r *kgo.Record) error {
	s.sent++
	if err := s.applyOverrides(r); err != nil {
		return fmt.Errorf("record %d: %w", s.sent, err)
	}
	topic := cmp.Or(s.schedule.delayTopic, r.Topic)
	partitions, ok := s.topics[topic]
	if !ok {
		var err error
		if partitions, err = s.prepareTopic(s.writeCtx, topic); err != nil {
			return err
		}
	}
	if int(r.Partition) >= partitions {
		err := fmt.Errorf("record %d: %w", s.sent, errNoPartition(topic, r.Partition, partitions))
		return cmdline.WithHint(err, "add partitions with 'moldau topics add-partitions', or pass --repartition to "+
			"ignore the partitions of JSON records")
	}
	r.Topic = cmp.Or(s.targets[topic], r.Topic) // The schemas belong to the target.
	if err := s.codec.encode(r); err != nil {
		return fmt.Errorf("record %d: %w", s.sent, err)
	}
	r.Topic = topic
	s.schedule.apply(r, s.env.Now)
	number := s.sent
	s.producer.Produce(s.writeCtx, r, func(r *kgo.Record, err error) { s.onResult(number, r, err) })
	return nil
}

// watch enforces the delivery timeout until ctx is canceled. It calls stalled if records are in flight and none
// completes within timeout. After a signal such as SIGINT, the limit is afterSignal instead. While no record
// completes, watch prints the error that causes the retries.
//
// The delivery timeout of franz-go is unsuitable, because it does not apply to records that an idempotent producer has
// already sent.
func (s *sender) watch(ctx, command context.Context, timeout, afterSignal time.Duration, stalled func(error)) {
	last := int64(-1)
	since := time.Now()
	reported := ""
	for pause.For(ctx, redrawInterval) == nil {
		s.mu.Lock()
		settled, failures := s.total.records+s.failures, s.failures
		s.mu.Unlock()
		if settled != last || s.client.BufferedProduceRecords() == 0 {
			if reported != "" && failures == 0 {
				s.note("records are acknowledged again")
			}
			s.retries.setCapturing(false)
			last = settled
			since = time.Now()
			reported = ""
			continue
		}
		if command.Err() != nil {
			timeout = min(timeout, afterSignal)
		}
		waited := time.Since(since)
		if waited >= timeout {
			stalled(ErrStalled)
			return
		}
		s.retries.setCapturing(waited >= reportAfter)
		if cause := s.retries.cause(); cause != nil {
			if explained := s.explain(cause); explained.Error() != reported {
				reported = explained.Error()
				s.line.Done()
				s.env.Report(fmt.Errorf("%w; trying again", explained))
			}
		}
	}
}

func (s *sender) note(text string) {
	s.line.Done()
	s.env.Notef("%s", text)
}

// reportAfter is how long retriable errors may persist before they are reported. Brief errors are normal after a leader
// change or topic creation.
const reportAfter = time.Second

// interruptedTimeout is how long the produce command waits for outstanding acknowledgements after a signal such as
// SIGINT.
const interruptedTimeout = time.Second

// ErrStalled indicates that no record was acknowledged within the delivery timeout.
var ErrStalled = errors.New("timed out waiting for acknowledgements")

func (s *sender) applyOverrides(r *kgo.Record) error {
	if s.overrides.topic != "" {
		r.Topic = s.overrides.topic
	}
	if r.Topic == "" {
		return errors.New(`the record has no topic: pass one as an argument, or set "topic" in each JSON record`)
	}
	if s.overrides.repartition {
		r.Partition = anyPartition
	}
	if s.overrides.partition != anyPartition {
		r.Partition = s.overrides.partition
	}
	if !s.overrides.timestamp.IsZero() {
		r.Timestamp = s.overrides.timestamp
	}
	if len(s.overrides.headers) > 0 {
		r.Headers = append(r.Headers[:len(r.Headers):len(r.Headers)], s.overrides.headers...)
	}
	return nil
}

// prepareTopic loads the partition count, ID and size limit of a topic before its first record is sent. With --create,
// it creates the topic first.
func (s *sender) prepareTopic(ctx context.Context, topic string) (partitions int, err error) {
	if s.create {
		created, err := s.admin.CreateTopic(ctx, -1, -1, nil, topic)
		switch {
		case err == nil:
			s.env.Notef("created topic %s with %s", topic, human.Count(created.NumPartitions, "partition"))
		case !errors.Is(err, kerr.TopicAlreadyExists):
			return 0, fmt.Errorf("create topic %s: %w", topic, cmdline.KafkaError(err, ""))
		}
	}
	details, err := findTopics(ctx, s.admin, []string{topic})
	if err != nil {
		if unknown := (*unknownTopicError)(nil); errors.As(err, &unknown) {
			err = cmdline.WithHint(unknown, "%s", unknown.hint(" or --create"))
		}
		return 0, err
	}
	s.readSettings(ctx, topic)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.topics[topic] = len(details[topic].Partitions)
	s.topicIDs[topic] = details[topic].ID
	return s.topics[topic], nil
}

// readSettings reads the topic's max.message.bytes and moldau.delay.target. It keeps the defaults on errors, because a
// producer may not have permission to describe the configuration.
func (s *sender) readSettings(ctx context.Context, topic string) {
	configs, err := s.admin.DescribeTopicConfigs(ctx, topic)
	if err != nil || len(configs) != 1 || configs[0].Err != nil {
		return
	}
	for _, c := range configs[0].Configs {
		if c.Key == "moldau.delay.target" {
			s.targets[topic] = c.MaybeValue()
		} else if n, err := strconv.ParseInt(c.MaybeValue(), 10, 32); err == nil && c.Key == "max.message.bytes" {
			// Clamp max.message.bytes to the range of batch sizes that franz-go accepts, leaving room for the request
			// overhead.
			s.limits.set(topic, int32(min(max(n, 512), maxRecordSize-4096)))
		}
	}
}

// onResult handles the result of a produced record.
func (s *sender) onResult(number int64, r *kgo.Record, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.failures++
		if s.firstFailure == nil {
			s.firstFailure = s.rejectionLocked(number, r, err)
			close(s.failed)
		}
		return
	}
	s.total.records++
	s.total.bytes += int64(len(r.Key) + len(r.Value))
	if s.total.last == nil || s.total.last.Topic != r.Topic {
		s.total.topics[r.Topic] = true
	}
	s.total.last = r
	s.acks.write(r)
}

// progress returns the number of records and bytes acknowledged so far.
func (s *sender) progress() (records, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.total.records, s.total.bytes
}

// flushAcks writes the buffered acknowledgements to the output.
func (s *sender) flushAcks() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.acks.flush()
}

// finish waits for all records in flight and returns an error if any of them failed.
func (s *sender) finish() error {
	flushErr := s.producer.Flush(s.writeCtx)
	s.mu.Lock()
	defer s.mu.Unlock()
	ackErr := s.acks.flush()
	switch {
	case errors.Is(context.Cause(s.writeCtx), ErrStalled):
		return s.stalledLocked()
	case s.firstFailure != nil && s.failures > 1:
		return cmdline.WithHint(
			fmt.Errorf("%w\n%d records failed; this is the first of them", s.firstFailure, s.failures),
			"%s", hintOf(s.firstFailure))
	case s.firstFailure != nil:
		return s.firstFailure
	case flushErr != nil:
		return flushErr
	default:
		return ackErr
	}
}

// stalledLocked returns the error to report when the delivery timeout expires. It includes the error that caused the
// most recent retry.
func (s *sender) stalledLocked() error {
	err := fmt.Errorf("%w: of %s, %d are confirmed as written",
		ErrStalled, human.Count(s.sent, "record"), s.total.records)
	hint := "'moldau topics describe' shows whether the partitions have leaders"
	if cause := s.retries.cause(); cause != nil {
		explained := s.explain(cause)
		err = fmt.Errorf("%w. The last error was: %w", err, explained)
		if causeHint, ok := cmdline.Hint(explained); ok {
			hint = causeHint
		}
	}
	return cmdline.WithHint(err, "%s; raise -X delivery.timeout.ms to wait longer", hint)
}

func hintOf(err error) string {
	hint, ok := cmdline.Hint(err)
	if !ok {
		return "the acknowledged records are written, but later records are not"
	}
	return hint
}

// rejectionLocked returns the error for a rejected record, with its cause and a hint.
func (s *sender) rejectionLocked(number int64, r *kgo.Record, err error) error {
	where := fmt.Sprintf("record %d to %s", number, r.Topic)
	size := recordSize(r)
	switch reason := s.rejections.Message(r, s.topicIDs[r.Topic], err); {
	case errors.Is(err, kerr.MessageTooLarge):
		limit := s.limits.get(r.Topic)
		text := fmt.Sprintf("the record (%s) is too large for the topic: max.message.bytes is %d",
			human.Bytes(size), limit)
		return cmdline.WithHint(fmt.Errorf("%s: %w", where, cmdline.KafkaError(kerr.MessageTooLarge, text)),
			"raise the limit with 'moldau configs set topic %s max.message.bytes=%d'", r.Topic, size+batchOverhead)
	case errors.Is(err, kerr.TopicAuthorizationFailed) && strings.Contains(reason, "moldau.delay.target"):
		return fmt.Errorf("%s: %w", where, client.ExplainProduceError(err))
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed):
		// A user who may write to no topic is denied a producer ID, with the code for the cluster.
		err = cmdline.KafkaError(kerr.TopicAuthorizationFailed, "you need the Write permission on the topic")
		return cmdline.WithHint(fmt.Errorf("%s: %w", where, err), "unless a DENY rule applies, an administrator can "+
			"grant it with: moldau acls allow PRINCIPAL write --topic %s", r.Topic)
	case reason != "":
		err = fmt.Errorf("%s: %w",
			where, cmdline.KafkaError(err, "the broker rejected the batch that starts with this record: "+reason))
		return withRejectionHint(err, reason)
	default:
		return fmt.Errorf("%s: %w", where, cmdline.KafkaError(err, ""))
	}
}

// withRejectionHint adds the flag that avoids a rejection to err. INVALID_RECORD has many causes, and only the broker's
// message tells them apart.
func withRejectionHint(err error, reason string) error {
	switch {
	case strings.Contains(reason, "without key"):
		return cmdline.WithHint(err, "a compacted topic requires a key: set it with -k or -K")
	case strings.Contains(reason, "has no schema id"):
		return cmdline.WithHint(err, "register the topic's schema with 'moldau schemas register', and do not "+
			"choose an encoding such as raw")
	case strings.Contains(reason, "deliver"), strings.Contains(reason, "expires-at"):
		return cmdline.WithHint(err, "--deliver-after, --deliver-at and --expires-at set these headers; "+
			"see docs/reference/delay-topics.md")
	default:
		return err
	}
}

// batchOverhead is the maximum number of bytes that a single-record batch adds to the key, value and headers.
const batchOverhead = 61 + 2 + 5*10

func recordSize(r *kgo.Record) int64 {
	size := int64(len(r.Key) + len(r.Value))
	for _, h := range r.Headers {
		size += int64(len(h.Key) + len(h.Value) + 10)
	}
	return size
}

// ackWriter writes acknowledgements to standard output.
type ackWriter struct {
	w      *bufio.Writer
	format cmdline.Format
	buf    []byte
}

func newAckWriter(w io.Writer, format cmdline.Format) ackWriter {
	return ackWriter{w: bufio.NewWriterSize(w, 64<<10), format: format}
}

// write buffers the acknowledgement of one record. A write error is returned by flush.
func (a *ackWriter) write(r *kgo.Record) {
	switch a.format {
	case formatOffsets:
		a.buf = appendPosition(a.buf[:0], r)
	case cmdline.FormatJSON:
		a.buf = append(a.buf[:0], `{"topic":`...)
		a.buf = recordjson.AppendString(a.buf, r.Topic)
		a.buf = append(a.buf, `,"partition":`...)
		a.buf = strconv.AppendInt(a.buf, int64(r.Partition), 10)
		a.buf = append(a.buf, `,"offset":`...)
		a.buf = strconv.AppendInt(a.buf, r.Offset, 10)
		a.buf = append(a.buf, `,"timestamp":`...)
		a.buf = strconv.AppendInt(a.buf, r.Timestamp.UnixMilli(), 10)
		a.buf = append(a.buf, '}')
	default:
		return
	}
	_, _ = a.w.Write(append(a.buf, '\n')) // Ignore a write error, because flush returns it.
}

// appendPosition appends topic-partition@offset.
func appendPosition(dst []byte, r *kgo.Record) []byte {
	dst = append(dst, r.Topic...)
	dst = append(dst, '-')
	dst = strconv.AppendInt(dst, int64(r.Partition), 10)
	dst = append(dst, '@')
	return strconv.AppendInt(dst, r.Offset, 10)
}

func (a *ackWriter) flush() error { return a.w.Flush() }
