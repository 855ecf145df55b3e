package loadgen

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/compress"
)

// ProductionOptions configures a benchmark that uses a cluster as applications do. Idempotent producers of the client
// library franz-go write keyed JSON with acks=all at a fixed rate. Consumer groups read it, and commit their offsets.
type ProductionOptions struct {
	Topic  Topic  `json:"topic"`
	Window Window `json:"window"`
	// Rate is the number of records per second across all producers. It must be positive.
	Rate float64 `json:"rate"`
	// Producers is the number of producers. Each is a client with its own connections.
	Producers int `json:"producers"`
	// Groups is the number of consumer groups, each of which reads all records. Members is the size of each group.
	Groups  int `json:"groups"`
	Members int `json:"members"`
	// Keys is the number of distinct keys, which the records get at random.
	Keys int `json:"keys"`
	// RecordSize is the size of a record's value before compression, in bytes.
	RecordSize int `json:"recordSize"`
	// Interval is the time between two bursts of a producer. All records of a burst are due at its start. It must be
	// positive.
	Interval time.Duration `json:"intervalNs"`
	// Linger is how long a producer waits for more records of a batch (linger.ms). It is part of the latency.
	Linger time.Duration `json:"lingerNs"`
	Codec  Codec         `json:"codec"`
	// Transaction, if positive, is the length of the producers' transactions. Consumers then use read_committed.
	Transaction time.Duration `json:"transactionNs,omitempty"`
}

const (
	// stampHeader names the header that has the scheduled send time of a record and its ID, in eight bytes each.
	stampHeader = "stamp"
	// distinctValueBytes is the total size of the values that the producers repeat. It exceeds the size of any batch,
	// so that the repetition does not help the compression.
	distinctValueBytes = 4 << 20
	commitInterval     = time.Second
)

// Production runs a benchmark with real clients. The latency is the time from the scheduled send of a record until a
// group has received it. Result.Bytes counts each key and value once, before compression. It returns an error if the
// topic already exists.
func (c *Cluster) Production(ctx context.Context, o ProductionOptions) (_ *Result, err error) {
	t, err := c.prepareTopic(ctx, ScenarioProduction, o.Topic)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.releaseTopic(ctx, t, o.Topic)) }()
	if !t.created {
		return nil, errExistingTopic(t)
	}
	limit, err := c.byteLimit(ctx, o.Window)
	if err != nil {
		return nil, err
	}
	p := &production{cluster: c, topic: t, options: o, run: newRun(o.Window, limit, openLoop, c.usage)}
	defer p.close(ctx)
	workers, err := p.connect(ctx)
	if err != nil {
		return nil, err
	}
	if err := p.run.execute(ctx, workers); err != nil {
		return nil, err
	}
	result := c.result(ScenarioProduction, p.run, o, nil)
	result.CompressedBytes = p.compressedBytes.Load()
	result.setMissing(p.undelivered())
	return result, nil
}

// production is the state that the clients of a production run share.
type production struct {
	cluster *Cluster
	topic   *topic
	options ProductionOptions
	run     *run

	clients []*kgo.Client
	groups  []string
	// received holds the receipts of each group.
	received []*receipts
	values   [][]byte
	// producing counts the producers that have not finished.
	producing                     sync.WaitGroup
	acknowledged, compressedBytes atomic.Int64
}

// undelivered returns the number of acknowledged records that the slowest group has not received.
func (p *production) undelivered() (records int64) {
	for _, r := range p.received {
		records = max(records, p.acknowledged.Load()-r.count.Load())
	}
	return records
}

// connect creates the clients, waits until the groups are stable, and returns the workers.
func (p *production) connect(ctx context.Context) (workers []func(context.Context) error, _ error) {
	o := p.options
	delivering, stopDelivering := context.WithCancel(context.Background())
	workers = append(workers, func(ctx context.Context) error {
		defer stopDelivering()
		return p.awaitDelivery(ctx)
	})
	for g := range o.Groups {
		p.groups = append(p.groups, fmt.Sprint(p.topic.idPrefix, g))
		received := &receipts{producers: uint64(o.Producers), next: map[[2]uint64]uint64{}}
		p.received = append(p.received, received)
		for range o.Members {
			member, err := p.newClient(p.consumerOptions(p.groups[g])...)
			if err != nil {
				return nil, err
			}
			shard := p.run.meter.shard(len(workers))
			workers = append(workers, func(context.Context) error {
				return p.consume(delivering, member, received, shard)
			})
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range max(1, distinctValueBytes/o.RecordSize) {
		p.values = append(p.values, newValue(random, o.RecordSize))
	}
	for i := range o.Producers {
		producer, err := p.newClient(p.producerOptions(i)...)
		if err != nil {
			return nil, err
		}
		if _, _, err := producer.ProducerID(ctx); err != nil {
			return nil, fmt.Errorf("initialize a producer: %w", err)
		}
		p.producing.Add(1)
		workers = append(workers, (&libraryProducer{production: p, client: producer, index: i}).work)
	}
	return workers, p.awaitGroups(ctx)
}

func (p *production) newClient(options ...kgo.Opt) (*kgo.Client, error) {
	client, err := kgo.NewClient(slices.Concat(p.cluster.config.Options, options, []kgo.Opt{kgo.WithHooks(p)})...)
	if err == nil {
		p.clients = append(p.clients, client)
	}
	return client, err
}

func (p *production) producerOptions(i int) []kgo.Opt {
	options := []kgo.Opt{
		kgo.DefaultProduceTopic(p.topic.name), kgo.ProducerLinger(p.options.Linger),
		kgo.ProducerBatchCompression(client.Compression(compress.Codec(p.options.Codec))),
	}
	if p.options.Transaction > 0 {
		options = append(options, kgo.TransactionalID(fmt.Sprint(p.topic.idPrefix, i)))
	}
	return options
}

func (p *production) consumerOptions(group string) []kgo.Opt {
	options := []kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(p.topic.name), kgo.AutoCommitInterval(commitInterval),
	}
	if p.options.Transaction > 0 {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	return options
}

// awaitGroups waits until each group has all its members, and has assigned all partitions to them.
func (p *production) awaitGroups(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for _, group := range p.groups {
		for {
			described, err := p.cluster.admin.DescribeGroups(ctx, group)
			d := described[group]
			if err = errors.Join(err, d.Err); errors.Is(err, kerr.GroupAuthorizationFailed) {
				return fmt.Errorf("describe group %s: %w", group, err)
			}
			if len(d.Members) == p.options.Members && len(d.AssignedPartitions()[p.topic.name]) == p.topic.partitions {
				break
			}
			if pause.For(ctx, readyPollInterval) != nil {
				return fmt.Errorf("group %s did not become stable: %w", group, errors.Join(ctx.Err(), err))
			}
		}
	}
	return nil
}

// awaitDelivery waits until the producers have finished and the groups have all records, or until deliveryTimeout.
func (p *production) awaitDelivery(ctx context.Context) error {
	p.producing.Wait()
	for deadline := time.Now().Add(deliveryTimeout); p.undelivered() > 0 && time.Now().Before(deadline); {
		if err := pause.For(ctx, readyPollInterval); err != nil {
			return err
		}
	}
	return nil
}

func (p *production) close(ctx context.Context) {
	var closing sync.WaitGroup
	for _, client := range p.clients {
		closing.Go(client.Close)
	}
	closing.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), deliveryTimeout)
	defer cancel()
	_, _ = p.cluster.admin.DeleteGroups(ctx, p.groups...) // Without the permission, the empty groups expire.
}

// OnBrokerWrite implements kgo.HookBrokerWrite. It counts the requests of all clients.
func (p *production) OnBrokerWrite(kgo.BrokerMetadata, int16, int, time.Duration, time.Duration, error) {
	if p.run.phase.Load() == measuring {
		p.run.meter.shard(0).count(counts{requests: 1})
	}
}

// OnProduceBatchWritten implements kgo.HookProduceBatchWritten.
func (p *production) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.ProduceBatchMetrics) {
	if p.run.phase.Load() != warming { // Records count even if they are acknowledged after the end.
		p.compressedBytes.Add(int64(m.CompressedBytes))
	}
}

// consume measures the latency of the records that a member of a group receives, until ctx is done.
func (p *production) consume(ctx context.Context, member *kgo.Client, received *receipts, shard *shard) error {
	for {
		fetches := member.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		now := p.run.now()
		for r := range fetches.RecordsAll() {
			if len(r.Headers) != 1 || len(r.Headers[0].Value) != 2*stampSize {
				return fmt.Errorf("another client has written to topic %s", p.topic.name)
			}
			if due, id := readStamp(r); received.add(r.Partition, id) {
				p.run.observeDelivery(shard, due, now)
			}
		}
	}
}

func newStamp(due time.Duration, id uint64) []kgo.RecordHeader {
	stamp := binary.BigEndian.AppendUint64(make([]byte, 0, 2*stampSize), uint64(due))
	return []kgo.RecordHeader{{Key: stampHeader, Value: binary.BigEndian.AppendUint64(stamp, id)}}
}

func readStamp(r *kgo.Record) (due time.Duration, id uint64) {
	stamp := r.Headers[0].Value
	return time.Duration(binary.BigEndian.Uint64(stamp)), binary.BigEndian.Uint64(stamp[stampSize:])
}

// receipts recognizes the records that a group receives again, for example after a rebalance. If they counted, they
// would hide missing records.
//
// Each record has an ID. The ID modulo the number of producers identifies its producer, and the IDs of one producer
// increase within each partition.
type receipts struct {
	producers uint64
	// count is the number of distinct records that the group has received.
	count atomic.Int64

	mu sync.Mutex
	// next holds the highest received ID plus one, for each partition and producer.
	next map[[2]uint64]uint64
}

// add reports whether the group receives the record for the first time.
func (r *receipts) add(partition int32, id uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := [2]uint64{uint64(partition), id % r.producers}
	isNew := id >= r.next[key]
	if isNew {
		r.next[key] = id + 1
		r.count.Add(1)
	}
	return isNew
}

// libraryProducer sends the records of one producer of a production run.
type libraryProducer struct {
	*production
	client *kgo.Client
	index  int
	pacer  *pacer
	// start is the time of the first burst, and sent counts the records.
	start time.Duration
	sent  int
	// failure is the first error of a record.
	failure atomic.Pointer[error]
}

func (l *libraryProducer) work(ctx context.Context) (err error) {
	defer l.producing.Done()
	if l.pacer, err = newPacer(); err != nil {
		return err
	}
	defer l.pacer.close()
	// The bursts of the producers are spread evenly over the interval.
	interval := l.options.Interval
	phase := interval * time.Duration(l.index) / time.Duration(l.options.Producers)
	l.start = (l.run.now() + interval).Truncate(interval) + phase
	for err == nil && !l.run.isStopped() {
		if l.options.Transaction > 0 {
			err = l.transact(ctx)
		} else {
			err = l.sendUntil(ctx, unlimited)
		}
	}
	l.run.recordDelay(l.run.now() - l.due())
	return err
}

// due returns the time of the burst that has the next record.
func (l *libraryProducer) due() time.Duration {
	o := l.options
	return l.start + time.Duration(float64(time.Second)*float64(l.sent*o.Producers)/o.Rate).Truncate(o.Interval)
}

func (l *libraryProducer) transact(ctx context.Context) error {
	if err := l.client.BeginTransaction(); err != nil {
		return err
	}
	if err := l.sendUntil(ctx, max(l.due(), l.run.now())+l.options.Transaction); err != nil {
		client.AbortTransaction(ctx, l.client, time.Second)
		return err
	}
	if err := client.CommitTransaction(ctx, l.client); err != nil {
		return fmt.Errorf("commit a transaction: %w", err)
	}
	if l.run.phase.Load() != warming {
		l.run.count(l.run.meter.shard(l.index), counts{transactions: 1})
	}
	return nil
}

// sendUntil sends the records that are due before end, unless the run stops earlier, and waits for their responses.
func (l *libraryProducer) sendUntil(ctx context.Context, end time.Duration) error {
	o := l.options
	for due := l.due(); due < end && l.failure.Load() == nil; due = l.due() {
		if err := l.run.sleep(l.pacer, due); err != nil {
			return err
		}
		if !l.run.spend(o.RecordSize) {
			break
		}
		id := l.sent*o.Producers + l.index
		l.client.Produce(ctx, &kgo.Record{
			Key:     strconv.AppendInt([]byte("customer-"), int64(rand.IntN(o.Keys)), 10),
			Value:   l.values[id%len(l.values)],
			Headers: newStamp(due, uint64(id)),
		}, l.acknowledge)
		l.sent++
	}
	if err := l.client.Flush(ctx); err != nil {
		return err
	}
	if failure := l.failure.Load(); failure != nil {
		return fmt.Errorf("produce: %w", *failure)
	}
	return nil
}

func (l *libraryProducer) acknowledge(r *kgo.Record, err error) {
	if err != nil {
		l.failure.CompareAndSwap(nil, new(err))
		return
	}
	l.acknowledged.Add(1)
	if due, _ := readStamp(r); l.run.inWindow(due) {
		l.run.count(l.run.meter.shard(l.index), counts{records: 1, bytes: int64(len(r.Key) + len(r.Value))})
	}
}
