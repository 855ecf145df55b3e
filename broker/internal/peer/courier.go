package peer

import (
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// Courier takes items to other brokers. One request to each is under way; what comes meanwhile goes
// into the next. Responses name the items by a key, so a request has each key once. Safe for
// concurrent use once its fields are set.
//
// In Apache Kafka: InterBrokerSendThread.
type Courier[K comparable, Item, Answers any] struct {
	Client  *Client
	Request func([]Item) kmsg.Request
	// Parse reads a response once for all of its items.
	Parse func(kmsg.Response) (Answers, error)
	// Together reports whether two items can go in one request; nil is always.
	Together func(a, b Item) bool

	mu      sync.Mutex // Guards waiting, which has a broker as long as a request to it is under way.
	waiting map[kafka.NodeID][]parcel[K, Item, Answers]
}

// MaxBatched bounds the items in one request of a Courier, maxParcels those that wait for one broker.
const (
	MaxBatched = 1000
	maxParcels = 100 * MaxBatched
)

type parcel[K comparable, Item, Answers any] struct {
	key  K
	item Item
	done func(Answers, error)
}

// Send does not block, and done must not: it is called once, with what Parse has given or with the
// reason why there is no response.
func (c *Courier[K, Item, Answers]) Send(to kafka.NodeID, key K, item Item, done func(Answers, error)) {
	c.mu.Lock()
	if c.waiting == nil {
		c.waiting = map[kafka.NodeID][]parcel[K, Item, Answers]{}
	}
	queue, busy := c.waiting[to]
	if len(queue) < maxParcels {
		c.waiting[to] = append(queue, parcel[K, Item, Answers]{key, item, done})
	}
	c.mu.Unlock()
	switch {
	case len(queue) >= maxParcels:
		done(*new(Answers), fmt.Errorf("too much waits for broker %d", to))
	case !busy:
		c.next(to)
	}
}

// next sends what waits for a broker.
func (c *Courier[K, Item, Answers]) next(to kafka.NodeID) {
	senders, items := c.take(to)
	if len(items) == 0 {
		return
	}
	done := func(resp kmsg.Response, err error) {
		var answers Answers
		if err == nil {
			answers, err = c.Parse(resp)
		}
		for _, tell := range senders {
			tell(answers, err)
		}
		c.next(to)
	}
	if err := c.Client.Send(to, c.Request(items), done); err != nil {
		done(nil, err)
	}
}

func (c *Courier[K, Item, Answers]) take(to kafka.NodeID) (senders map[K]func(Answers, error), items []Item) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting[to]) == 0 {
		delete(c.waiting, to)
		return nil, nil
	}
	senders = map[K]func(Answers, error){}
	c.waiting[to] = slices.DeleteFunc(c.waiting[to], func(p parcel[K, Item, Answers]) bool {
		if senders[p.key] != nil || len(items) == MaxBatched || len(items) > 0 && c.Together != nil && !c.Together(items[0], p.item) {
			return false
		}
		senders[p.key], items = p.done, append(items, p.item)
		return true
	})
	return senders, items
}
