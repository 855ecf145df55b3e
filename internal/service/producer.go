package service

import (
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
)

// producer is the client that the requests of an identity share, whose lock guards it.
type producer struct {
	client *kgo.Client
	topics map[string]topicShape
	// users counts the requests, and the identity while this is its producer.
	users int
}

type topicShape struct {
	topicID    [16]byte
	partitions int
}

// Producer lends the user's idempotent producer for a topic as the cluster has just described it.
// A record goes to its Partition, or by its key if that is client.AnyPartition. done takes the first
// error, if there was one.
//
// After an error or a change of the topic the next request gets a new one: a client takes minutes to
// see new partitions, and never gets over a refused producer id or a topic that was created anew.
func (id *Identity) Producer(t *kmsg.MetadataResponseTopic) (_ *kgo.Client, done func(error), _ error) {
	shape := topicShape{t.TopicID, len(t.Partitions)}
	var stale *producer
	defer func() { id.giveBack(stale) }()
	id.mu.Lock()
	defer id.mu.Unlock()
	if id.ctx.Err() != nil {
		return nil, nil, id.ctx.Err()
	}
	if p := id.producer; p != nil && p.topics[*t.Topic] != shape && p.topics[*t.Topic] != (topicShape{}) {
		stale, id.producer = p, nil
	}
	if id.producer == nil {
		client, err := id.NewClient(kgo.MaxBufferedBytes(16<<20), id.Refusals.Overhear(id.clientLocked().OptValue(kgo.Dialer).(client.Dial)))
		if err != nil {
			return nil, nil, err
		}
		id.producer = &producer{client, map[string]topicShape{}, 1}
	}
	p := id.producer
	p.topics[*t.Topic] = shape
	p.users++
	return p.client, func(err error) {
		if err != nil {
			id.retireProducer()
		}
		id.giveBack(p)
	}, nil
}

func (id *Identity) retireProducer() {
	id.mu.Lock()
	p := id.producer
	id.producer = nil
	id.mu.Unlock()
	id.giveBack(p)
}

func (id *Identity) giveBack(p *producer) {
	if p == nil {
		return
	}
	id.mu.Lock()
	p.users--
	last := p.users == 0
	id.mu.Unlock()
	if last {
		p.client.Close()
	}
}
