package transactions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
)

// Failures has the errors of those partitions that have one.
type Failures map[kafka.TopicPartition]error

// FailAll gives all partitions the same error, or none.
func FailAll(partitions []kafka.TopicPartition, err error) (f Failures) {
	for _, tp := range partitions {
		f.add(tp, err)
	}
	return f
}

func (f *Failures) add(tp kafka.TopicPartition, err error) {
	if err == nil {
		return
	}
	if *f == nil {
		*f = Failures{}
	}
	(*f)[tp] = err
}

func (f Failures) partitions() []kafka.TopicPartition {
	return slices.SortedFunc(maps.Keys(f), kafka.TopicPartition.Compare)
}

func (f Failures) count(target error) (n int64) {
	for _, err := range f {
		if errors.Is(err, target) {
			n++
		}
	}
	return n
}

// courier takes items about partitions to other brokers. One request to each is under way; what
// comes meanwhile goes into the next. Responses name the items by a key, so a request has each key once.
type courier[K comparable, T any] struct {
	client  *peer.Client
	request func([]T) kmsg.Request
	// answers tells each error code of a response, or gives the error of the whole.
	answers func(resp kmsg.Response, each func(K, kafka.TopicPartition, int16)) error

	mu      sync.Mutex // Guards waiting, which has a broker as long as a request to it is under way.
	waiting map[kafka.NodeID][]parcel[K, T]
}

// Bounds of the items in one request, and of those that wait for one broker.
const (
	maxBatched = 1000
	maxWaiting = 100 * maxBatched
)

type parcel[K comparable, T any] struct {
	key  K
	item T
	receipt
}

// receipt is for the answer to one item.
type receipt struct {
	partitions []kafka.TopicPartition
	answer     chan Failures
}

// await gives the answer. Without one from the broker it is NETWORK_EXCEPTION.
func (r receipt) await(ctx context.Context) Failures {
	select {
	case f := <-r.answer:
		return f
	case <-ctx.Done():
		return FailAll(r.partitions, unanswered(ctx.Err()))
	}
}

func unanswered(cause error) error {
	return fmt.Errorf("%w (%s)", kerr.NetworkException, cause.Error())
}

// send does not block.
func (c *courier[K, T]) send(to kafka.NodeID, key K, partitions []kafka.TopicPartition, item T) receipt {
	r := receipt{partitions, make(chan Failures, 1)}
	c.mu.Lock()
	if c.waiting == nil {
		c.waiting = map[kafka.NodeID][]parcel[K, T]{}
	}
	queue, busy := c.waiting[to]
	if len(queue) < maxWaiting {
		c.waiting[to] = append(queue, parcel[K, T]{key, item, r})
	} else {
		r.answer <- FailAll(partitions, unanswered(fmt.Errorf("too much waits for broker %d", to)))
	}
	c.mu.Unlock()
	if !busy {
		c.next(to)
	}
	return r
}

// next sends what waits for a broker.
func (c *courier[K, T]) next(to kafka.NodeID) {
	batch, items := c.take(to)
	if len(batch) == 0 {
		return
	}
	done := func(resp kmsg.Response, err error) {
		c.answer(batch, resp, err)
		c.next(to)
	}
	if err := c.client.Send(to, c.request(items), done); err != nil {
		done(nil, err)
	}
}

func (c *courier[K, T]) take(to kafka.NodeID) (batch map[K]receipt, items []T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting[to]) == 0 {
		delete(c.waiting, to)
		return nil, nil
	}
	batch = map[K]receipt{}
	c.waiting[to] = slices.DeleteFunc(c.waiting[to], func(p parcel[K, T]) bool {
		if _, again := batch[p.key]; again || len(batch) == maxBatched {
			return false
		}
		batch[p.key], items = p.receipt, append(items, p.item)
		return true
	})
	return batch, items
}

func (c *courier[K, T]) answer(batch map[K]receipt, resp kmsg.Response, err error) {
	type place struct {
		key K
		tp  kafka.TopicPartition
	}
	codes := map[place]int16{}
	if err == nil {
		err = c.answers(resp, func(key K, tp kafka.TopicPartition, code int16) { codes[place{key, tp}] = code })
	}
	if err == nil {
		err = errLeftOut
	}
	for key, r := range batch {
		var f Failures
		for _, tp := range r.partitions {
			if code, ok := codes[place{key, tp}]; ok {
				f.add(tp, kerr.ErrorForCode(code))
			} else {
				f.add(tp, unanswered(err))
			}
		}
		r.answer <- f
	}
}

var errLeftOut = errors.New("the response leaves the partition out")
