package browse

import (
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
)

// Query says what to read. Offsets outside a log are moved to its nearer end.
type Query struct {
	// Topic is read in Partitions, or in all that it has or gets, from Cursor or else From.
	Topic      string
	Partitions []int32
	From       Position
	Cursor     Cursor
	// Offsets, in place of the four above, are where to begin in partitions of any topics.
	Offsets map[kafka.TopicPartition]int64

	// Key, if not nil, leaves out records with other keys, and uses and fills the Index.
	Key []byte
	// Uncommitted also reads open and aborted transactions.
	Uncommitted bool
	// Follow goes on beyond where the partitions ended at the beginning.
	Follow bool
	// Limit, if positive, ends the read after so many results.
	Limit int
	// Render makes the result of a record, or nil to leave it out. The record's memory is valid only
	// during the call, which comes from Next. The reader ends with an error when its record is due.
	Render func(*kgo.Record) ([]byte, error)
}

const (
	// queueSize is how many bytes of results a reader keeps to merge them. Beyond twice that,
	// which takes large records or thousands of partitions, it gives them out of order.
	queueSize = 512 << 10
	// metadataAge is how soon a reader that follows sees new partitions.
	metadataAge = 30 * time.Second
)

// Reader returns the results of a query: those of a partition in its order, those of different ones
// by their timestamps. It is for one goroutine.
type Reader struct {
	conn  *Conn
	query Query
	ctx   context.Context
	stop  context.CancelFunc
	slot  *fair.Lease

	partitions []*partition
	described  time.Time

	// asked has the brokers that owe an answer.
	asked    map[int32]bool
	answers  chan answer
	fetchers sync.WaitGroup
	// notBefore is when the quota allows the next fetch.
	notBefore time.Time
	// largeTurn is not nil while this reader may have large records. wantsLarge names the broker that has some.
	largeTurn  *fair.Lease
	wantsLarge map[int32]bool

	queued, given int
	scanned       int64
}

// partition is a reader's state of one.
type partition struct {
	id                  kafka.TopicPartition
	topicID             [16]byte
	leader, leaderEpoch int32
	// next is the first offset that has not been looked at, and clock the timestamp before it.
	start, next, end, clock int64
	queue                   []result
	fetchSize               int32
	// stuckSince is zero unless the last fetch has failed.
	stuckSince time.Time
	keys       keyRun
}

type result struct {
	offset, timestampMs int64
	rendered            []byte
	err                 error
}

// position is the first offset whose result has not been given.
func (p *partition) position() int64 {
	if len(p.queue) > 0 {
		return p.queue[0].offset
	}
	return p.next
}

// Open finds where to begin. The reader lives until ctx ends, and the caller closes it. Errors are
// a *fair.Error, ErrCursor, or of the cluster, often in a *PartitionError.
func (c *Conn) Open(ctx context.Context, q Query) (*Reader, error) {
	slot, err := c.browser.readers.TryAcquire(fair.FromContext(ctx), 1)
	if err != nil {
		return nil, err
	}
	r := &Reader{conn: c, query: q, asked: map[int32]bool{}, wantsLarge: map[int32]bool{}, answers: make(chan answer), notBefore: c.browser.pay(0)}
	r.slot = slot
	r.ctx, r.stop = context.WithCancel(ctx)
	if err := r.begin(); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

func (r *Reader) begin() error {
	if err := r.describe(); err != nil {
		return err
	}
	ids := slices.Collect(maps.Keys(r.query.Offsets))
	for _, number := range r.query.Partitions {
		ids = append(ids, kafka.TopicPartition{Topic: r.query.Topic, Partition: number})
	}
	found := r.Offsets()
	for _, id := range ids {
		if _, ok := found[id]; !ok {
			return &PartitionError{id, kerr.UnknownTopicOrPartition}
		}
	}
	resolver := r.resolver()
	from, err := resolver.Resolve(r.ctx, r.query.From, slices.Collect(maps.Keys(found)))
	var resumed map[int32]int64
	if err == nil && r.query.Cursor != "" && len(r.partitions) > 0 {
		resumed, err = r.query.Cursor.offsets(r.partitions[0].topicID)
	}
	for _, p := range r.partitions {
		p.start, p.next, p.end = resolver.starts[p.id], from[p.id], resolver.ends[p.id]
		if resumed != nil {
			p.next = resumed[p.id.Partition]
		} else if r.query.Offsets != nil {
			p.next = r.query.Offsets[p.id]
		}
		p.next = min(max(p.next, p.start), p.end)
	}
	return err
}

func (r *Reader) resolver() *Resolver {
	if r.query.Uncommitted {
		return &Resolver{Client: r.conn.Client}
	}
	return &Resolver{Client: r.conn.Client, Isolation: 1}
}

// describe learns the partitions and their leaders.
func (r *Reader) describe() error {
	topics := map[string]bool{}
	for id := range r.query.Offsets {
		topics[id.Topic] = true
	}
	if r.query.Offsets == nil {
		topics[r.query.Topic] = true
	}
	req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	for topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(r.ctx, r.conn.Client)
	if err != nil {
		return err
	}
	r.described = time.Now()
	known := map[kafka.TopicPartition]*partition{}
	for _, p := range r.partitions {
		known[p.id] = p
	}
	for _, t := range resp.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return &PartitionError{kafka.TopicPartition{Topic: *t.Topic, Partition: -1}, err}
		}
		for _, told := range t.Partitions {
			id := kafka.TopicPartition{Topic: *t.Topic, Partition: told.Partition}
			if !r.query.wants(id) {
				continue
			}
			p := known[id]
			if p == nil {
				p = &partition{id: id, topicID: t.TopicID, clock: math.MinInt64, fetchSize: firstFetchSize}
				r.partitions = append(r.partitions, p)
			}
			if p.topicID != t.TopicID {
				return &PartitionError{id, kerr.UnknownTopicID}
			}
			if p.leaderEpoch != told.LeaderEpoch {
				p.keys = keyRun{}
			}
			p.leader, p.leaderEpoch = told.Leader, told.LeaderEpoch
		}
	}
	return nil
}

func (q *Query) wants(id kafka.TopicPartition) bool {
	if q.Offsets != nil {
		_, ok := q.Offsets[id]
		return ok
	}
	return len(q.Partitions) == 0 || slices.Contains(q.Partitions, id.Partition)
}

// Next returns the next result; io.EOF at the end or the limit. If none is ready it waits for one
// answer of a broker, for about patience at most, and may then give nil.
func (r *Reader) Next(patience time.Duration) ([]byte, error) {
	if r.query.Limit > 0 && r.given >= r.query.Limit {
		return nil, io.EOF
	}
	p := r.due()
	if p == nil {
		if err := r.advance(patience); err != nil {
			return nil, err
		}
		if p = r.due(); p == nil {
			return nil, nil
		}
	}
	first := p.queue[0]
	if first.err != nil {
		return nil, first.err
	}
	p.queue[0] = result{}
	p.queue, r.queued, r.given = p.queue[1:], r.queued-len(first.rendered), r.given+1
	return first.rendered, nil
}

// Each calls fn with all results, until the end.
func (r *Reader) Each(fn func([]byte) error) error {
	for {
		rendered, err := r.Next(time.Second)
		if rendered != nil {
			err = fn(rendered)
		} else if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// Ready returns the size of the result that Next would give without waiting.
func (r *Reader) Ready() (size int, ok bool) {
	if p := r.due(); p != nil {
		return len(p.queue[0].rendered), true
	}
	return 0, false
}

// due returns the partition with the oldest result, unless another may yet have an older one.
func (r *Reader) due() *partition {
	var oldest *partition
	horizon := int64(math.MaxInt64)
	for _, p := range r.partitions {
		switch {
		case len(p.queue) == 0 && p.next < p.end:
			horizon = min(horizon, p.clock)
		case len(p.queue) > 0 && (oldest == nil || p.queue[0].timestampMs < oldest.queue[0].timestampMs):
			oldest = p
		}
	}
	if oldest != nil && oldest.queue[0].timestampMs > horizon && r.queued < 2*queueSize {
		return nil
	}
	return oldest
}

// Offsets returns the first offset of each partition whose result has not been given.
func (r *Reader) Offsets() map[kafka.TopicPartition]int64 {
	offsets := make(map[kafka.TopicPartition]int64, len(r.partitions))
	for _, p := range r.partitions {
		offsets[p.id] = p.position()
	}
	return offsets
}

// Cursor is Offsets for a query of one topic.
func (r *Reader) Cursor() Cursor { return newCursor(r.partitions) }

// Scanned is how many records have been looked at; not those that the index has spared.
func (r *Reader) Scanned() int64 { return r.scanned }

// Remaining is how many offsets lie between the cursor and the known ends.
func (r *Reader) Remaining() (n int64) {
	for _, p := range r.partitions {
		n += max(0, p.end-p.position())
	}
	return n
}

// Close ends the fetches and waits for them.
func (r *Reader) Close() {
	r.stop()
	r.fetchers.Wait()
	for _, p := range r.partitions {
		r.conn.browser.Index.seal(p)
	}
	r.leaveLarge()
	r.slot.Release()
}
