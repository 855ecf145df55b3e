package loadgen

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/record"
)

// EndToEndOptions configures a benchmark that produces records at a constant rate and measures the time until a
// consumer receives them.
type EndToEndOptions struct {
	Topic  Topic  `json:"topic"`
	Window Window `json:"window"`
	// Rate is the total number of records per second across all producers. Zero means that the producers send full
	// batches as fast as the cluster accepts them.
	Rate float64 `json:"rate"`
	// Producers is the number of producers. Each producer sends a record at its scheduled time (linger.ms=0), and has
	// up to InFlight unacknowledged requests. While a producer waits for a response, it collects new records into one
	// batch, as real clients do.
	Producers int `json:"producers"`
	InFlight  int `json:"inFlight"`
	// Consumers is the number of consumers. They divide the partitions among themselves, and each has one Fetch request
	// in flight.
	Consumers int `json:"consumers"`
	// RecordSize is the size of a record's value, in bytes.
	RecordSize int `json:"recordSize"`
	// BatchSize is the maximum size of a record batch, in bytes.
	BatchSize int   `json:"batchSize"`
	Acks      int16 `json:"acks"`
	// Linger makes each producer send at this interval, with all records that have become due. A record's latency
	// starts when its request is due, so it does not include the time for which the record lingered.
	Linger time.Duration `json:"lingerNs,omitempty"`
	// FetchBytes is the maximum number of bytes requested from a partition. Zero means 1 MiB.
	FetchBytes int `json:"fetchBytes,omitempty"`
}

// stampSize is the size of the timestamp at the start of each record value. The timestamp is the record's scheduled
// send time.
const stampSize = 8

// MinEndToEndRecord is the minimum record size in bytes for an end-to-end latency test, because each value must hold a
// timestamp.
const MinEndToEndRecord = stampSize

// defaultFetchBytes is the default of max.partition.fetch.bytes.
const defaultFetchBytes = 1 << 20

// deliveryTimeout is how long the consumers wait for outstanding records after the producers have stopped.
const deliveryTimeout = 10 * time.Second

// EndToEnd measures the latency of records from their scheduled send time until a consumer receives them. It returns an
// error if the topic already exists.
func (c *Cluster) EndToEnd(ctx context.Context, o EndToEndOptions) (_ *Result, err error) {
	t, err := c.prepareTopic(ctx, ScenarioEndToEnd, o.Topic)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.releaseTopic(ctx, t, o.Topic)) }()
	if !t.created {
		return nil, errExistingTopic(t)
	}
	producers, closeAll, err := c.connect(ctx, t, max(o.Producers, len(t.leaders)), readBuffer)
	if err != nil {
		return nil, err
	}
	defer closeAll()
	consumers, closeConsumers, err := c.connect(ctx, t, max(o.Consumers, len(t.leaders)), fetchBuffer)
	if err != nil {
		return nil, err
	}
	defer closeConsumers()
	versions := map[string]int16{
		"Produce": producers[0].Version(kmsg.NewPtrProduceRequest()),
		"Fetch":   consumers[0].Version(kmsg.NewPtrFetchRequest()),
	}
	loop := closedLoop
	if o.Rate > 0 {
		loop = openLoop
	}
	limit, err := c.byteLimit(ctx, o.Window)
	if err != nil {
		return nil, err
	}
	r := newRun(o.Window, limit, loop, c.usage)
	e := &endToEnd{run: r, topic: t, options: o, versions: versions, start: sync.OnceValue(r.now)}
	workers := make([]func(context.Context) error, 0, len(producers)+len(consumers))
	for i, conn := range consumers {
		workers = append(workers, newE2EConsumer(e, conn, i, len(consumers)).work)
	}
	e.activeProducers.Store(int64(len(producers)))
	for i, conn := range producers {
		workers = append(workers, newE2EProducer(e, conn, i, len(producers)).work)
	}
	if err := r.execute(ctx, workers); err != nil {
		return nil, err
	}
	result := c.result(ScenarioEndToEnd, r, o, versions)
	result.setMissing(e.acked.Load() - e.received.Load())
	return result, nil
}

func errExistingTopic(t *topic) error {
	return fmt.Errorf("topic %s already exists; "+
		"an end-to-end run needs a topic of its own because it reads the timestamps that it writes", t.name)
}

// endToEnd is the state that the producers and consumers of an end-to-end run share.
type endToEnd struct {
	run      *run
	topic    *topic
	options  EndToEndOptions
	versions map[string]int16
	// start returns the time at which the schedules of the producers begin. The first call determines that time.
	start func() time.Duration
	// activeProducers is the number of producers that are still running.
	activeProducers atomic.Int64
	// acked and received count the records of the whole run, including the warm-up.
	acked, received atomic.Int64
}

// isFinished reports whether all producers have stopped and every acknowledged record has been received.
func (e *endToEnd) isFinished() bool {
	return e.activeProducers.Load() == 0 && e.received.Load() >= e.acked.Load()
}

// e2eProducer is a producer that writes each record's scheduled send time into the record's value.
type e2eProducer struct {
	*endToEnd
	conn       *Conn
	partitions []int32
	next       int
	// interval is the time between records, or 0 if there is no rate limit. due is the scheduled time of the next
	// record. phase is the delay of the first record, which spreads the producers' requests evenly.
	interval, due, phase time.Duration
	pacer                *pacer
	value                []byte
	builder              record.Builder
	maxRecords           int
	// req is reused for every request to reduce allocations. header is the size of the response header.
	req    *kmsg.ProduceRequest
	header int
}

func newE2EProducer(e *endToEnd, conn *Conn, i, n int) *e2eProducer {
	var interval time.Duration
	if e.options.Rate > 0 {
		interval = time.Duration(float64(time.Second) * float64(n) / e.options.Rate)
	}
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(e.versions["Produce"])
	req.Acks = e.options.Acks
	req.TimeoutMillis = int32(drainTimeout.Milliseconds())
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.TopicID = e.topic.name, e.topic.id
	req.Topics = []kmsg.ProduceRequestTopic{t}
	return &e2eProducer{
		endToEnd:   e,
		conn:       conn,
		partitions: e.topic.leaders[i%len(e.topic.leaders)].partitions,
		next:       i / len(e.topic.leaders),
		interval:   interval,
		phase:      max(interval, e.options.Linger) * time.Duration(i) / time.Duration(n),
		value:      make([]byte, e.options.RecordSize),
		maxRecords: max(e.options.BatchSize/(e.options.RecordSize+recordOverhead), 1),
		req:        req,
		header:     responseHeaderSize(req),
	}
}

// recordOverhead is the approximate encoded size of a record without its value, in bytes.
const recordOverhead = 12

func (s *e2eProducer) work(ctx context.Context) error {
	defer s.conn.closeWith(ctx)()
	defer s.activeProducers.Add(-1)
	var err error
	if s.pacer, err = newPacer(); err != nil {
		return err
	}
	defer s.pacer.close()
	s.due = s.start() + s.phase
	slots := make(chan struct{}, s.options.InFlight)
	waiting := make(chan int, s.options.InFlight)
	read := make(chan error, 1)
	go func() {
		var readErr error
		for records := range waiting {
			if readErr == nil {
				readErr = s.readAck(records)
				if readErr != nil {
					_ = s.conn.Close()
				}
			}
			<-slots
		}
		read <- readErr
	}()
	writeErr := s.write(slots, waiting)
	if err := <-read; err != nil {
		return preferContextError(ctx, err)
	}
	return preferContextError(ctx, writeErr)
}

// write produces records at their scheduled times until the run stops. It passes each request's record count on the
// channel "waiting" to the goroutine that reads the responses.
func (s *e2eProducer) write(slots chan<- struct{}, waiting chan<- int) error {
	defer close(waiting)
	for {
		if err := s.run.sleep(s.pacer, s.sendTime()); err != nil {
			return err
		}
		slots <- struct{}{}
		records := s.buildRequest()
		if !s.run.spend(records * s.options.RecordSize) {
			s.run.recordDelay(s.run.now() - s.sendTime())
			return nil
		}
		waiting <- records
		if err := s.conn.send(s.req); err != nil {
			return err
		}
	}
}

// sendTime returns the scheduled time of the request that carries the next record.
func (s *e2eProducer) sendTime() time.Duration {
	linger := s.options.Linger
	if linger == 0 || s.interval == 0 {
		return s.due
	}
	first := s.start() + s.phase
	return first + (s.due - first + linger - 1).Truncate(linger)
}

// buildRequest stores the records that are due in s.req, as one batch for the next partition, and returns their number.
// The request has at least one record, even if the timer fired slightly early.
func (s *e2eProducer) buildRequest() (records int) {
	now, wall := s.run.now(), time.Now().UnixMilli()
	if s.interval == 0 {
		s.due = now
	}
	s.builder.Reset(record.NewOptions(0))
	for ; records == 0 || (s.sendTime() <= now && records < s.maxRecords); s.due += s.interval {
		binary.BigEndian.PutUint64(s.value, uint64(s.sendTime()))
		s.builder.Append(wall, nil, s.value)
		records++
	}
	t := &s.req.Topics[0]
	t.Partitions = append(t.Partitions[:0], kmsg.ProduceRequestTopicPartition{
		Partition: s.partitions[s.next%len(s.partitions)], Records: s.builder.Build(),
	})
	s.next++
	return records
}

func (s *e2eProducer) readAck(records int) error {
	payload, err := s.conn.readResponse()
	if err != nil {
		return err
	}
	if err := produceError(payload, s.header, s.versions["Produce"]); err != nil {
		return err
	}
	s.acked.Add(int64(records))
	return nil
}

// e2eConsumer is a consumer that computes latencies from the timestamps in record values. Like real clients, it uses an
// incremental fetch session (KIP-227), so its requests list only changed partitions.
type e2eConsumer struct {
	*endToEnd
	conn  *Conn
	shard *shard
	// offsets holds the next fetch offset of each partition. changed marks the partitions whose new offset has not been
	// sent to the fetch session yet.
	offsets map[int32]int64
	changed map[int32]bool
	session int32
	epoch   int32
	// req and resp are reused for every fetch to reduce allocations.
	req  *kmsg.FetchRequest
	resp *kmsg.FetchResponse
}

func newE2EConsumer(e *endToEnd, conn *Conn, i, n int) *e2eConsumer {
	f := &e2eConsumer{
		endToEnd: e, conn: conn, shard: e.run.meter.shard(i),
		offsets: map[int32]int64{}, changed: map[int32]bool{},
		req: kmsg.NewPtrFetchRequest(), resp: kmsg.NewPtrFetchResponse(),
	}
	f.assign(i, n)
	f.req.SetVersion(e.versions["Fetch"])
	f.req.MaxWaitMillis = int32(fetchWait.Milliseconds())
	f.req.MinBytes = 1
	f.req.MaxBytes = 50 << 20
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.TopicID = e.topic.name, e.topic.id
	f.req.Topics = append(f.req.Topics, t)
	return f
}

// assign assigns partitions to this consumer, which is number i of n. Each consumer is connected to one broker. The
// consumers of a broker divide the partitions that it leads among themselves.
func (f *e2eConsumer) assign(i, n int) {
	leaders := f.topic.leaders
	rank, of := i/len(leaders), (n-i%len(leaders)+len(leaders)-1)/len(leaders)
	for k, partition := range leaders[i%len(leaders)].partitions {
		if k%of == rank {
			f.offsets[partition], f.changed[partition] = 0, true
		}
	}
}

func (f *e2eConsumer) work(ctx context.Context) error {
	defer f.conn.closeWith(ctx)()
	var deadline time.Time
	for !f.isFinished() {
		if f.run.isStopped() && f.activeProducers.Load() == 0 {
			if deadline.IsZero() {
				deadline = time.Now().Add(deliveryTimeout)
			} else if time.Now().After(deadline) {
				// The delivery timeout has expired, so stop waiting for the remaining records. They are reported in
				// Result.Missing, not as an error.
				return nil
			}
		}
		if err := f.fetch(); err != nil {
			return preferContextError(ctx, err)
		}
	}
	return nil
}

func (f *e2eConsumer) fetch() error {
	resp := f.resp
	if err := f.conn.Do(f.buildRequest(), resp); err != nil {
		return err
	}
	now := f.run.now()
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return fmt.Errorf("fetch: %w", err)
	}
	f.epoch++
	if f.session != resp.SessionID {
		f.session, f.epoch = resp.SessionID, 1
	}
	for i := range resp.Topics {
		for k := range resp.Topics[i].Partitions {
			if err := f.read(&resp.Topics[i].Partitions[k], now); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *e2eConsumer) buildRequest() *kmsg.FetchRequest {
	f.req.SessionID, f.req.SessionEpoch = f.session, f.epoch
	topics := f.req.Topics[:1]
	t := &topics[0]
	t.Partitions = t.Partitions[:0]
	for partition, offset := range f.offsets {
		if f.session != 0 && !f.changed[partition] {
			continue
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = partition
		p.FetchOffset = offset
		p.PartitionMaxBytes = int32(cmp.Or(f.options.FetchBytes, defaultFetchBytes))
		t.Partitions = append(t.Partitions, p)
	}
	clear(f.changed)
	if len(t.Partitions) == 0 {
		topics = topics[:0]
	}
	f.req.Topics = topics
	return f.req
}

// read records the latency of each fetched record of a partition. now is the time at which the response arrived.
func (f *e2eConsumer) read(p *kmsg.FetchResponseTopicPartition, now time.Duration) error {
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return fmt.Errorf("fetch from partition %d: %w", p.Partition, err)
	}
	for b, err := range record.Batches(p.RecordBatches) {
		if err != nil {
			break // The last batch may be truncated. The next fetch returns it in full.
		}
		if int64(b.BaseOffset()) != f.offsets[p.Partition] {
			return fmt.Errorf("partition %d: offset %d is followed by offset %d",
				p.Partition, f.offsets[p.Partition]-1, b.BaseOffset())
		}
		for r, err := range b.Records(record.DefaultMaxDecompressed) {
			if err != nil {
				return fmt.Errorf("partition %d, offset %d: %w", p.Partition, b.BaseOffset(), err)
			}
			f.observe(r.Value, now)
		}
		f.offsets[p.Partition], f.changed[p.Partition] = int64(b.NextOffset()), true
		f.received.Add(int64(b.Count()))
	}
	return nil
}

// observe counts one received record and its latency, unless the record was scheduled during the warm-up.
func (f *e2eConsumer) observe(value []byte, now time.Duration) {
	due := time.Duration(binary.BigEndian.Uint64(value))
	if f.run.inWindow(due) {
		f.shard.count(counts{requests: 1, records: 1, bytes: int64(len(value))})
	}
	f.run.observeDelivery(f.shard, due, now)
}
