package service

import (
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
)

// producer is the Kafka producer that the requests of one identity share. Identity.mu guards its fields.
type producer struct {
	client *kgo.Client
	topics map[string]topicLayout
	// refs is the reference count of the producer. Each request that uses the producer holds one reference. The
	// Identity holds one more until it replaces the producer.
	refs int
}

type topicLayout struct {
	topicID    [16]byte
	partitions int
}

// Producer returns the user's shared idempotent producer for a topic. t must be the topic's current metadata. The
// producer sends each record to Record.Partition, or partitions by key if that field is client.AnyPartition. The caller
// must call done with the first produce error, or with nil.
//
// The producer is replaced after an error, and when the topic's ID or partition count changes. A franz-go client takes
// minutes to notice new partitions, and never recovers from a rejected producer ID or from a re-created topic.
func (id *Identity) Producer(t *kmsg.MetadataResponseTopic) (_ *kgo.Client, done func(error), _ error) {
	layout := topicLayout{t.TopicID, len(t.Partitions)}
	var stale *producer
	defer func() { id.releaseProducer(stale) }()
	id.mu.Lock()
	defer id.mu.Unlock()
	if id.ctx.Err() != nil {
		return nil, nil, id.ctx.Err()
	}
	if p := id.producer; p != nil && p.topics[*t.Topic] != layout && p.topics[*t.Topic] != (topicLayout{}) {
		stale, id.producer = p, nil
	}
	if id.producer == nil {
		client, err := id.NewClient(kgo.MaxBufferedBytes(16<<20),
			id.Rejections.Intercept(id.clientLocked().OptValue(kgo.Dialer).(client.Dial)))
		if err != nil {
			return nil, nil, err
		}
		id.producer = &producer{client, map[string]topicLayout{}, 1}
	}
	p := id.producer
	p.topics[*t.Topic] = layout
	p.refs++
	return p.client, func(err error) {
		if err != nil {
			id.retireProducer()
		}
		id.releaseProducer(p)
	}, nil
}

func (id *Identity) retireProducer() {
	id.mu.Lock()
	p := id.producer
	id.producer = nil
	id.mu.Unlock()
	id.releaseProducer(p)
}

// releaseProducer drops one reference to p, which may be nil, and closes the client after the last one.
func (id *Identity) releaseProducer(p *producer) {
	if p == nil {
		return
	}
	id.mu.Lock()
	p.refs--
	last := p.refs == 0
	id.mu.Unlock()
	if last {
		p.client.Close()
	}
}
