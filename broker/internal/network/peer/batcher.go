package peer

import (
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// Batcher sends items to other brokers in batches. At most one request per broker is in flight, and items that arrive
// meanwhile go into the next request. Responses identify items by key, so a request contains each key at most once. A
// Batcher is safe for concurrent use once its fields are set.
//
// In Apache Kafka: InterBrokerSendThread.
type Batcher[K comparable, Item, Result any] struct {
	Client  *Client
	Request func([]Item) kmsg.Request
	// Parse decodes the response to a batch. It is called once per response, and all items of the batch share its
	// result.
	Parse func(kmsg.Response) (Result, error)
	// CanBatch reports whether two items may be sent in the same request. If it is nil, all items may be batched
	// together.
	CanBatch func(a, b Item) bool

	mu      sync.Mutex // Guards waiting. That map holds the queued items of each broker that has a request in flight.
	waiting map[kafka.NodeID][]pendingItem[K, Item, Result]
}

// MaxBatched is the maximum number of items in one request of a Batcher. maxPending is the maximum number of items that
// are queued for one broker.
const (
	MaxBatched = 1000
	maxPending = 100 * MaxBatched
)

type pendingItem[K comparable, Item, Result any] struct {
	key  K
	item Item
	done func(Result, error)
}

// Send queues an item without blocking. It calls done once, with the result of Parse or with the error of the request.
// done must not block.
func (c *Batcher[K, Item, Result]) Send(to kafka.NodeID, key K, item Item, done func(Result, error)) {
	c.mu.Lock()
	if c.waiting == nil {
		c.waiting = map[kafka.NodeID][]pendingItem[K, Item, Result]{}
	}
	queue, busy := c.waiting[to]
	if len(queue) < maxPending {
		c.waiting[to] = append(queue, pendingItem[K, Item, Result]{key, item, done})
	}
	c.mu.Unlock()
	switch {
	case len(queue) >= maxPending:
		done(*new(Result), fmt.Errorf("too many items are queued for broker %d", to))
	case !busy:
		c.sendNext(to)
	}
}

// sendNext sends the next batch of the items that are queued for a broker.
func (c *Batcher[K, Item, Result]) sendNext(to kafka.NodeID) {
	callbacks, items := c.takeBatch(to)
	if len(items) == 0 {
		return
	}
	done := func(resp kmsg.Response, err error) {
		var result Result
		if err == nil {
			result, err = c.Parse(resp)
		}
		for _, callback := range callbacks {
			callback(result, err)
		}
		c.sendNext(to)
	}
	if err := c.Client.Send(to, c.Request(items), done); err != nil {
		done(nil, err)
	}
}

func (c *Batcher[K, Item, Result]) takeBatch(to kafka.NodeID) (callbacks map[K]func(Result, error), items []Item) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting[to]) == 0 {
		delete(c.waiting, to)
		return nil, nil
	}
	callbacks = map[K]func(Result, error){}
	c.waiting[to] = slices.DeleteFunc(c.waiting[to], func(p pendingItem[K, Item, Result]) bool {
		switch {
		case callbacks[p.key] != nil, len(items) == MaxBatched,
			len(items) > 0 && c.CanBatch != nil && !c.CanBatch(items[0], p.item):
			return false
		}
		callbacks[p.key] = p.done
		items = append(items, p.item)
		return true
	})
	return callbacks, items
}
