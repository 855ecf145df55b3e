package client

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/sorts"
)

// Producer produces records and, like Kafka's producer, continues with the new topic if a topic is deleted and created
// again. Its methods must be called from one goroutine.
//
// franz-go keeps the ID of the deleted topic, and fails its records with UNKNOWN_TOPIC_ID until the topic is purged
// from the client. Producer holds these records back. The next call of Flush or Produce waits until no record is in
// flight, purges the topics, and sends the records once more in their original order. No new record is accepted before
// that, so the client's buffer limits also apply to the held records.
//
// A transactional producer resends nothing, because the earlier records of its transaction were deleted with the topic.
type Producer struct {
	client        *kgo.Client
	transactional bool
	deliveries    Deliveries
	// produced is the number of records so far.
	produced   int64
	needsFlush chan struct{}

	mu   sync.Mutex // mu guards held. Do not call the client while holding it.
	held []heldRecord
}

// heldRecord is a record that waits to be sent to a recreated topic.
type heldRecord struct {
	record *kgo.Record
	number int64
	done   func(*kgo.Record, error)
}

// NewProducer returns a Producer that uses client. The caller must produce only through the Producer, and still owns
// the client.
func NewProducer(client *kgo.Client) *Producer {
	transactional, _ := client.OptValues(kgo.TransactionalID)[1].(bool)
	return &Producer{client: client, transactional: transactional, needsFlush: make(chan struct{}, 1)}
}

// Produce is like kgo.Client.Produce. It calls done once with the final result of the record, possibly from another
// goroutine. It blocks while the client's buffer is full, and while it resends earlier records.
func (p *Producer) Produce(ctx context.Context, r *kgo.Record, done func(*kgo.Record, error)) {
	if p.holdsRecords() {
		if err := p.Flush(ctx); err != nil {
			done(r, err)
			return
		}
	}
	p.produced++
	number := p.produced
	partition := r.Partition
	p.deliveries.Produce(ctx, p.client, r, p.deliveries.Track(func(r *kgo.Record, err error) {
		if p.transactional || !errors.Is(err, kerr.UnknownTopicID) {
			done(r, err)
			return
		}
		r.Partition = partition // The client has chosen a partition of the deleted topic.
		p.hold(heldRecord{r, number, done})
	}))
}

// NeedsFlush returns a channel that receives a value when records wait to be resent. A caller that waits for input must
// also wait for this channel, and then call Flush.
func (p *Producer) NeedsFlush() <-chan struct{} { return p.needsFlush }

// Flush blocks until all records have their final result. It fails only if ctx ends first.
func (p *Producer) Flush(ctx context.Context) error {
	if err := p.deliveries.Flush(ctx, p.client); err != nil {
		return err
	}
	held := p.takeHeld()
	topics := map[string]bool{}
	for _, h := range held {
		if !topics[h.record.Topic] {
			topics[h.record.Topic] = true
			p.client.PurgeTopicsFromProducing(h.record.Topic)
		}
		p.deliveries.Produce(ctx, p.client, h.record, p.deliveries.Track(h.done))
	}
	return p.deliveries.Flush(ctx, p.client)
}

func (p *Producer) hold(h heldRecord) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held = append(p.held, h)
	select {
	case p.needsFlush <- struct{}{}:
	default:
	}
}

func (p *Producer) holdsRecords() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.held) > 0
}

// takeHeld removes the held records, and returns them in the order in which they were produced.
func (p *Producer) takeHeld() []heldRecord {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.held
	p.held = nil
	sorts.SortFunc(held, func(a, b heldRecord) int { return cmp.Compare(a.number, b.number) })
	return held
}
