package loadgen

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ProduceOptions configures a Produce benchmark.
type ProduceOptions struct {
	Topic  Topic  `json:"topic"`
	Window Window `json:"window"`
	// Connections is the number of concurrent connections. Each has up to InFlight unacknowledged requests.
	Connections int `json:"connections"`
	InFlight    int `json:"inFlight"`
	// RecordSize is the size of a record's value, in bytes.
	RecordSize int `json:"recordSize"`
	// BatchSize is the maximum size of a record batch before compression, in bytes, like batch.size. A batch always
	// holds at least one record, so 0 means one record per batch.
	BatchSize int `json:"batchSize"`
	// BatchesPerRequest is the number of partitions that one request writes to.
	BatchesPerRequest int `json:"batchesPerRequest"`
	// Acks is -1 (all), 1 or 0. With 0 the broker does not respond, so requests are counted when they are sent.
	Acks int16 `json:"acks"`
	// Codec compresses the batches.
	Codec Codec `json:"codec"`
	// Rate is the total number of records per second across all connections. Zero means as fast as the cluster accepts
	// them.
	Rate float64 `json:"rate,omitempty"`
	// Transaction, if not nil, makes each connection a transactional producer that commits at this interval. Zero
	// commits after every request. Transactions require Acks -1 and transaction.version 2.
	Transaction *time.Duration `json:"transactionNs,omitempty"`

	transactionalID *string
}

// Produce runs a Produce benchmark and returns the result. scenario is the label to store in Result.Scenario.
func (c *Cluster) Produce(ctx context.Context, scenario string, o ProduceOptions) (_ *Result, err error) {
	t, err := c.prepareTopic(ctx, scenario, o.Topic)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.releaseTopic(ctx, t, o.Topic)) }()
	return c.produce(ctx, scenario, t, o)
}

// produce runs a Produce benchmark on a topic that already exists and has leaders.
func (c *Cluster) produce(ctx context.Context, scenario string, t *topic, o ProduceOptions) (*Result, error) {
	conns, closeAll, err := c.connect(ctx, t, o.Connections, readBuffer)
	if err != nil {
		return nil, err
	}
	defer closeAll()
	version := conns[0].Version(kmsg.NewPtrProduceRequest())
	batch := newBatch(o.RecordSize, o.BatchSize, o.Codec)
	frames := make([][]frame, len(t.leaders))
	for i, l := range t.leaders {
		frames[i] = produceFrames(t, l.partitions, version, batch, o)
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
	workers := make([]func(context.Context) error, 0, len(conns))
	for i, conn := range conns {
		p := &producer{
			run: r, conn: conn, shard: r.meter.shard(i), frames: frames[i%len(t.leaders)], next: i / len(t.leaders),
			inFlight: o.InFlight, noAcks: o.Acks == 0,
		}
		partitions := t.leaders[i%len(t.leaders)].partitions
		if o.Transaction != nil {
			o.transactionalID = new(fmt.Sprint(t.idPrefix, i))
			p.frames = produceFrames(t, partitions, version, batch, o)
			p.transactor, err = c.newTransactor(ctx, *o.transactionalID, *o.Transaction, p.frames, batch)
			if err != nil {
				return nil, fmt.Errorf("initialize the transactional ID %s: %w", *o.transactionalID, err)
			}
			defer func() { _ = p.transactor.coordinator.Close() }()
		}
		if o.Rate > 0 {
			perRequest := float64(batch.records*len(partitions)) / float64(len(p.frames))
			p.interval = time.Duration(float64(time.Second) * perRequest * float64(len(conns)) / o.Rate)
			p.due = p.interval * time.Duration(i) / time.Duration(len(conns))
		}
		workers = append(workers, p.work)
	}
	if err := r.execute(ctx, workers); err != nil {
		return nil, err
	}
	return c.result(scenario, r, o, map[string]int16{"Produce": version}), nil
}

// producer sends the Produce requests of one connection.
type producer struct {
	run   *run
	conn  *Conn
	shard *shard
	// frames holds the pre-encoded Produce requests, which are sent round-robin. next is the index of the next one.
	// Producers share the slice and must not modify it, but a transactional producer has a private copy.
	frames   []frame
	next     int
	inFlight int
	noAcks   bool
	// interval is the time between requests, or 0 if there is no rate limit. due is the scheduled time of the next
	// request, relative to the start of the run. Its initial value is the delay before the first request.
	interval, due time.Duration
	pacer         *pacer
	transactor    *transactor // transactor is nil if the producer does not use transactions.
}

// pendingRequest is a request whose response has not been read yet.
type pendingRequest struct {
	frame *frame
	due   time.Duration
}

func (p *producer) work(ctx context.Context) error {
	defer p.conn.closeWith(ctx)()
	if p.interval > 0 {
		var err error
		if p.pacer, err = newPacer(); err != nil {
			return err
		}
		defer p.pacer.close()
		p.due += p.run.now()
	}
	var err error
	switch {
	case p.transactor != nil:
		defer p.transactor.coordinator.closeWith(ctx)()
		err = p.transact()
	case p.noAcks:
		err = p.sendOnly()
	case p.inFlight > 1:
		err = p.pipeline()
	default:
		err = p.pingPong()
	}
	return preferContextError(ctx, err)
}

// preferContextError returns ctx.Err() instead of a non-nil err if ctx is done. Canceling ctx closes the connections,
// so err is then only a consequence.
func preferContextError(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// nextRequest waits until the next Produce request is due, and returns the encoded request and its scheduled send time.
// It returns a nil request when the run or the current transaction must end.
func (p *producer) nextRequest() (*frame, time.Duration, error) {
	f, due := &p.frames[p.next%len(p.frames)], p.run.now()
	if p.transactor != nil && max(due, p.due) >= p.transactor.until {
		return nil, 0, nil
	}
	p.next++
	if p.interval > 0 {
		due, p.due = p.due, p.due+p.interval
		if err := p.run.sleep(p.pacer, due); err != nil {
			return nil, 0, err
		}
	}
	if !p.run.spend(f.bytes) {
		if p.interval > 0 {
			p.run.recordDelay(p.run.now() - due)
		}
		return nil, 0, nil
	}
	if p.transactor != nil {
		p.transactor.stamp(f)
	}
	return f, due, nil
}

// pingPong sends one request at a time and waits for each response.
func (p *producer) pingPong() error {
	for {
		f, due, err := p.nextRequest()
		if f == nil {
			return err
		}
		if err := p.exchange(pendingRequest{f, due}); err != nil {
			return err
		}
	}
}

func (p *producer) exchange(s pendingRequest) error {
	if _, err := p.conn.Write(s.frame.request); err != nil {
		return err
	}
	return p.readAck(s)
}

// pipeline sends requests while it reads responses, with at most p.inFlight requests outstanding.
func (p *producer) pipeline() error {
	slots := make(chan struct{}, p.inFlight)
	waiting := make(chan pendingRequest, p.inFlight)
	read := make(chan error, 1)
	go func() {
		var readErr error
		for s := range waiting {
			if readErr == nil {
				readErr = p.readAck(s)
				if readErr != nil {
					_ = p.conn.Close() // Closing the connection stops the writing goroutine.
				}
			}
			<-slots
		}
		read <- readErr
	}()
	writeErr := p.write(slots, waiting)
	if err := <-read; err != nil {
		return err
	}
	return writeErr
}

// write sends requests until the run or the transaction ends. It acquires an in-flight slot before each request.
func (p *producer) write(slots chan<- struct{}, waiting chan<- pendingRequest) error {
	defer close(waiting)
	for {
		slots <- struct{}{}
		f, due, err := p.nextRequest()
		if f == nil {
			return err
		}
		waiting <- pendingRequest{f, due}
		if _, err := p.conn.Write(f.request); err != nil {
			return err
		}
	}
}

// sendOnly sends requests with acks=0, to which the broker does not respond.
func (p *producer) sendOnly() error {
	for {
		f, due, err := p.nextRequest()
		if f == nil {
			return err
		}
		if _, err := p.conn.Write(f.request); err != nil {
			return err
		}
		p.run.complete(p.shard, due, f.counts())
	}
}

// readAck reads, checks and counts the response to a Produce request.
func (p *producer) readAck(s pendingRequest) error {
	payload, err := p.conn.readResponse()
	if err != nil {
		return err
	}
	if err := s.frame.check(payload); err != nil {
		return err
	}
	p.run.complete(p.shard, s.due, s.frame.counts())
	return nil
}

// produceError decodes a Produce response and returns its first error, or nil if all partitions succeeded.
func produceError(payload []byte, header int, version int16) error {
	resp := kmsg.NewPtrProduceResponse()
	resp.SetVersion(version)
	if err := resp.ReadFrom(payload[min(header, len(payload)):]); err != nil {
		return fmt.Errorf("decode the Produce response: %w", err)
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				if p.ErrorMessage != nil {
					err = fmt.Errorf("%w (%s)", err, *p.ErrorMessage)
				}
				return fmt.Errorf("produce to partition %d: %w", p.Partition, err)
			}
		}
	}
	return nil
}
