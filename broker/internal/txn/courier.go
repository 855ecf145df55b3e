package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
)

// Failures has the errors of those partitions that have one.
type Failures map[kafka.TopicPartition]error

// FailAll returns all partitions the same error, or none.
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

// courier takes items about partitions to other brokers, whose responses have an error code for each.
type courier[K comparable, T any] struct {
	peer.Courier[K, T, map[place[K]]int16]
}

type place[K comparable] struct {
	key K
	tp  kafka.TopicPartition
}

const maxBatched = peer.MaxBatched

// newCourier is given answers, which tells each error code of a response, or gives the error of the whole.
func newCourier[K comparable, T any](
	client *peer.Client, request func([]T) kmsg.Request, answers func(kmsg.Response, func(K, kafka.TopicPartition, int16)) error,
) *courier[K, T] {
	c := new(courier[K, T])
	c.Client, c.Request = client, request
	c.Parse = func(resp kmsg.Response) (map[place[K]]int16, error) {
		codes := map[place[K]]int16{}
		return codes, answers(resp, func(key K, tp kafka.TopicPartition, code int16) { codes[place[K]{key, tp}] = code })
	}
	return c
}

// receipt is for the answer to one item.
type receipt struct {
	partitions []kafka.TopicPartition
	answer     chan Failures
}

// await returns the answer. Without one from the broker it is NETWORK_EXCEPTION.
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
	c.Send(to, key, item, func(codes map[place[K]]int16, err error) {
		var f Failures
		for _, tp := range partitions {
			if code, ok := codes[place[K]{key, tp}]; ok {
				f.add(tp, kerr.ErrorForCode(code))
			} else {
				f.add(tp, unanswered(cmp.Or(err, errLeftOut)))
			}
		}
		r.answer <- f
	})
	return r
}

var errLeftOut = errors.New("the response leaves the partition out")
