package loadgen

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/record"
)

// ConsumeOptions configures a Fetch benchmark, which repeatedly reads a topic from start to end.
type ConsumeOptions struct {
	Topic  Topic  `json:"topic"`
	Window Window `json:"window"`
	// Consumers is the number of concurrent consumers. Each consumer cycles through the partitions of one leader and
	// has one request in flight.
	Consumers int `json:"consumers"`
	// FetchBytes is the maximum number of bytes requested from a partition, like max.partition.fetch.bytes.
	FetchBytes int `json:"fetchBytes"`
	// Fill is the number of bytes to produce before the benchmark if the topic is empty. RecordSize, BatchSize and
	// Codec configure the records that are produced for that purpose.
	Fill       int64 `json:"fillBytes"`
	RecordSize int   `json:"recordSize"`
	BatchSize  int   `json:"batchSize"`
	Codec      Codec `json:"codec"`
}

// fetchWait is the maximum time that a broker waits for records (fetch.max.wait.ms).
const fetchWait = 500 * time.Millisecond

// Consume runs a Fetch benchmark and returns the result. It first creates the topic and fills it with records if
// necessary.
func (c *Cluster) Consume(ctx context.Context, o ConsumeOptions) (_ *Result, err error) {
	t, err := c.prepareTopic(ctx, ScenarioConsume, o.Topic)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.releaseTopic(ctx, t, o.Topic)) }()
	if err := c.fill(ctx, t, o); err != nil {
		return nil, fmt.Errorf("fill topic %s: %w", t.name, err)
	}
	starts, err := listOffsets(ctx, t, c.admin.ListStartOffsets)
	if err != nil {
		return nil, err
	}
	conns, closeAll, err := c.connect(ctx, t, o.Consumers, fetchBuffer)
	if err != nil {
		return nil, err
	}
	defer closeAll()
	version := conns[0].Version(kmsg.NewPtrFetchRequest())
	r := newRun(o.Window, 0, closedLoop, c.usage)
	workers := make([]func(context.Context) error, 0, len(conns))
	for i, conn := range conns {
		f := &fetcher{run: r, conn: conn, shard: r.meter.shard(i), next: i / len(t.leaders)}
		for _, partition := range t.leaders[i%len(t.leaders)].partitions {
			f.frames = append(f.frames, newFetchFrame(t, partition, version, starts[partition], o.FetchBytes))
		}
		workers = append(workers, f.work)
	}
	if err := r.execute(ctx, workers); err != nil {
		return nil, err
	}
	return c.result(ScenarioConsume, r, o, map[string]int16{"Fetch": version}), nil
}

// fill produces o.Fill bytes to the topic, unless the topic has been written to before.
func (c *Cluster) fill(ctx context.Context, t *topic, o ConsumeOptions) error {
	ends, err := c.admin.ListEndOffsets(ctx, t.name)
	if err != nil {
		return err
	}
	for _, end := range ends[t.name] {
		if end.Offset > 0 {
			return nil
		}
	}
	_, err = c.produce(ctx, ScenarioConsume, t, ProduceOptions{
		Topic: o.Topic, Window: Window{Bytes: o.Fill},
		Connections: 2, InFlight: 2, RecordSize: o.RecordSize, BatchSize: o.BatchSize, Acks: -1, Codec: o.Codec,
	})
	return err
}

// listOffsets returns an offset of every partition. list is the method ListStartOffsets or ListEndOffsets.
func listOffsets(
	ctx context.Context, t *topic, list func(context.Context, ...string) (kadm.ListedOffsets, error),
) (map[int32]int64, error) {
	listed, err := list(ctx, t.name)
	if err == nil {
		err = listed.Error()
	}
	offsets := map[int32]int64{}
	for partition, offset := range listed[t.name] {
		offsets[partition] = offset.Offset
	}
	return offsets, err
}

// fetcher sends the Fetch requests of one connection and discards the fetched records.
type fetcher struct {
	run    *run
	conn   *Conn
	shard  *shard
	frames []*fetchFrame
	next   int
}

func (f *fetcher) work(ctx context.Context) error {
	defer f.conn.closeWith(ctx)()
	return preferContextError(ctx, f.loop())
}

func (f *fetcher) loop() error {
	empty := 0
	for !f.run.isStopped() {
		frame := f.frames[f.next%len(f.frames)]
		f.next++
		due := f.run.now()
		if _, err := f.conn.Write(frame.encode()); err != nil {
			return err
		}
		got, err := frame.discardResponse(f.conn)
		if err != nil {
			return err
		}
		f.run.complete(f.shard, due, got)
		f.run.spend(int(got.bytes))
		if got.bytes > 0 {
			empty = 0
			continue
		}
		empty++
		if empty > 2*len(f.frames) {
			return errors.New("the topic is empty: produce some records first, or set a fill size")
		}
	}
	return nil
}

// fetchFrame is an encoded Fetch request for one partition, together with the byte layout of its responses.
type fetchFrame struct {
	partition int32
	version   int16
	// start is the log start offset of the partition, and offset is the next offset to fetch. When offset reaches the
	// end of the partition, it wraps around to start.
	start, offset int64
	request       []byte
	// offsetAt is the byte position of the fetch offset in request.
	offsetAt int
	// header is the size of the Fetch response header. The other fields are byte positions in the response body:
	//
	//   - errorAt is the position of the top-level error code.
	//   - partitionErrorAt is the position of the partition's error code.
	//   - highWatermarkAt is the position of the high watermark.
	//   - recordsAt is the position of the length prefix of the records.
	header, errorAt, partitionErrorAt, highWatermarkAt, recordsAt int
	// compact is true if the Fetch response uses the flexible encoding, in which the length of the records is a varint.
	compact bool
	// tail is the number of bytes that follow the records in a response.
	tail int
}

func newFetchFrame(t *topic, partition int32, version int16, start int64, fetchBytes int) *fetchFrame {
	f := &fetchFrame{partition: partition, version: version, start: start, offset: start}
	encode := func(offset int64) (*kmsg.FetchRequest, []byte) {
		req := kmsg.NewPtrFetchRequest()
		req.SetVersion(version)
		req.MaxWaitMillis = int32(fetchWait.Milliseconds())
		req.MinBytes = 1
		req.MaxBytes = max(50<<20, int32(fetchBytes))
		req.SessionEpoch = -1 // Epoch -1 requests a full fetch without a fetch session (KIP-227).
		data := kmsg.NewFetchRequestTopic()
		data.Topic, data.TopicID = t.name, t.id
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = partition
		p.FetchOffset = offset
		p.PartitionMaxBytes = int32(fetchBytes)
		data.Partitions = append(data.Partitions, p)
		req.Topics = append(req.Topics, data)
		return req, frameOf(req)
	}
	req, fetch := encode(0)
	_, other := encode(-1)
	f.request, f.offsetAt = fetch, firstDifference(fetch, other)
	f.header, f.compact = responseHeaderSize(req), req.IsFlexible()
	f.findLayout(t)
	return f
}

// findLayout determines the byte positions of the fields in an encoded Fetch response. For each field, it encodes two
// responses that differ only in that field, and takes the position of the first differing byte.
func (f *fetchFrame) findLayout(t *topic) {
	encode := func(change func(*kmsg.FetchResponse, *kmsg.FetchResponseTopicPartition)) []byte {
		resp := kmsg.NewPtrFetchResponse()
		resp.SetVersion(f.version)
		data := kmsg.NewFetchResponseTopic()
		data.Topic, data.TopicID = t.name, t.id
		p := kmsg.NewFetchResponseTopicPartition()
		p.Partition, p.RecordBatches = f.partition, []byte{0}
		change(resp, &p)
		data.Partitions = append(data.Partitions, p)
		resp.Topics = append(resp.Topics, data)
		return resp.AppendTo(nil)
	}
	plain := encode(func(*kmsg.FetchResponse, *kmsg.FetchResponseTopicPartition) {})
	at := func(change func(*kmsg.FetchResponse, *kmsg.FetchResponseTopicPartition)) int {
		return firstDifference(plain, encode(change))
	}
	f.errorAt = at(func(r *kmsg.FetchResponse, _ *kmsg.FetchResponseTopicPartition) { r.ErrorCode = -1 })
	f.partitionErrorAt = at(func(_ *kmsg.FetchResponse, p *kmsg.FetchResponseTopicPartition) { p.ErrorCode = -1 })
	f.highWatermarkAt = at(func(_ *kmsg.FetchResponse, p *kmsg.FetchResponseTopicPartition) { p.HighWatermark = -1 })
	records := at(func(_ *kmsg.FetchResponse, p *kmsg.FetchResponseTopicPartition) { p.RecordBatches[0] = 1 })
	f.tail = len(plain) - records - 1
	f.recordsAt = records - 4
	if f.compact {
		f.recordsAt = records - 1
	}
}

func firstDifference(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}

// encode writes the next fetch offset into the pre-encoded Fetch request and returns the request.
func (f *fetchFrame) encode() []byte {
	binary.BigEndian.PutUint64(f.request[f.offsetAt:], uint64(f.offset))
	return f.request
}

// discardResponse reads one Fetch response, counts and discards its records, and advances the fetch offset.
func (f *fetchFrame) discardResponse(c *Conn) (counts, error) {
	size, err := c.readResponseSize()
	if err != nil {
		return counts{}, err
	}
	prefix := f.header + f.recordsAt
	if size < prefix+1 {
		return counts{}, f.readError(c, size)
	}
	head, err := c.r.Peek(min(size, prefix+binary.MaxVarintLen32))
	if err != nil {
		return counts{}, err
	}
	body := head[f.header:]
	code := binary.BigEndian.Uint16(body[f.partitionErrorAt:])
	if f.version >= 7 { // Fetch responses have a top-level error code only since version 7.
		code |= binary.BigEndian.Uint16(body[f.errorAt:])
	}
	if code != 0 {
		return counts{}, f.readError(c, size)
	}
	highWatermark := int64(binary.BigEndian.Uint64(body[f.highWatermarkAt:]))
	length, width := f.recordsLength(body[f.recordsAt:])
	if width <= 0 || length > size-prefix-width {
		return counts{}, errors.New("the Fetch response has a wrong length for its records")
	}
	if _, err := c.r.Discard(prefix + width); err != nil {
		return counts{}, err
	}
	got, err := f.discardBatches(c, length)
	if err != nil {
		return counts{}, err
	}
	if f.offset >= highWatermark || got.bytes == 0 {
		f.offset = f.start
	}
	_, err = c.r.Discard(size - prefix - width - length)
	return got, err
}

// recordsLength decodes the length of the records field. It also returns the number of bytes that encode the length.
func (f *fetchFrame) recordsLength(b []byte) (length, width int) {
	if !f.compact {
		return max(int(int32(binary.BigEndian.Uint32(b))), 0), 4
	}
	u, width := binary.Uvarint(b)
	return max(int(u)-1, 0), width // In the compact encoding, the varint holds the length plus one, and 0 means null.
}

// discardBatches counts and discards length bytes of record batches, reading only their headers. It does not count a
// truncated last batch, because the next fetch returns that batch in full.
func (f *fetchFrame) discardBatches(c *Conn, length int) (counts, error) {
	got := counts{requests: 1}
	for length >= record.HeaderSize {
		head, err := c.r.Peek(record.HeaderSize)
		if err != nil {
			return counts{}, err
		}
		b := record.Batch(head)
		size := b.Size()
		if size < record.HeaderSize || size > length {
			break
		}
		if int64(b.NextOffset()) > f.offset {
			f.offset = int64(b.NextOffset())
		}
		got.records += int64(b.Count())
		got.bytes += int64(size)
		if err := c.discard(size); err != nil {
			return counts{}, err
		}
		length -= size
	}
	return got, c.discard(length)
}

// readError reads and decodes a complete Fetch response, and returns the error that it contains.
func (f *fetchFrame) readError(c *Conn, size int) error {
	if size > maxResponseSize {
		return fmt.Errorf("a response of %d bytes exceeds the size limit", size)
	}
	payload := make([]byte, size)
	if _, err := io.ReadFull(c.r, payload); err != nil {
		return err
	}
	resp := kmsg.NewPtrFetchResponse()
	resp.SetVersion(f.version)
	if err := resp.ReadFrom(payload[min(f.header, size):]); err != nil {
		return fmt.Errorf("decode the Fetch response: %w", err)
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return fmt.Errorf("fetch from partition %d: %w", f.partition, err)
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return fmt.Errorf("fetch from partition %d: %w", p.Partition, err)
			}
		}
	}
	return errors.New("the Fetch response does not contain the requested partition")
}
