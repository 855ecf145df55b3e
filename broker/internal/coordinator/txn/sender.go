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

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
)

// Failures maps each failed partition to its error.
type Failures map[kafka.TopicPartition]error

// FailAll returns Failures that map every partition to err, or nil if err is nil.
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

// batchSender queues an item for another broker without blocking. The items are sent in batched requests whose
// responses have an error code per partition.
type batchSender[K comparable, T any] func(
	to kafka.NodeID, key K, partitions []kafka.TopicPartition, item T,
) pendingResult

type resultKey[K comparable] struct {
	key K
	tp  kafka.TopicPartition
}

const maxBatched = peer.MaxBatched

// newBatchSender returns a batchSender. The parse function must report each partition's error code to its callback, and
// return the top-level error of the response.
func newBatchSender[K comparable, T any](
	client *peer.Client,
	request func([]T) kmsg.Request,
	parse func(kmsg.Response, func(K, kafka.TopicPartition, int16)) error,
) batchSender[K, T] {
	c := &peer.Batcher[K, T, map[resultKey[K]]int16]{Client: client, Request: request}
	c.Parse = func(resp kmsg.Response) (map[resultKey[K]]int16, error) {
		codes := map[resultKey[K]]int16{}
		return codes, parse(resp, func(key K, tp kafka.TopicPartition, code int16) {
			codes[resultKey[K]{key, tp}] = code
		})
	}
	return func(to kafka.NodeID, key K, partitions []kafka.TopicPartition, item T) pendingResult {
		r := pendingResult{partitions, make(chan Failures, 1)}
		c.Send(to, key, item, func(codes map[resultKey[K]]int16, err error) {
			r.result <- failuresOf(key, partitions, codes, err)
		})
		return r
	}
}

// pendingResult is a future for the result of one item passed to a batchSender.
type pendingResult struct {
	partitions []kafka.TopicPartition
	result     chan Failures
}

// await waits for the result. If the broker did not respond, every partition fails with NETWORK_EXCEPTION.
func (r pendingResult) await(ctx context.Context) Failures {
	select {
	case f := <-r.result:
		return f
	case <-ctx.Done():
		return FailAll(r.partitions, networkError(ctx.Err()))
	}
}

func networkError(cause error) error {
	return fmt.Errorf("%w (%s)", kerr.NetworkException, cause.Error())
}

// failuresOf returns the errors of an item's partitions in the result of a request.
func failuresOf[K comparable](
	key K, partitions []kafka.TopicPartition, codes map[resultKey[K]]int16, err error,
) Failures {
	var f Failures
	for _, tp := range partitions {
		if code, ok := codes[resultKey[K]{key, tp}]; ok {
			f.add(tp, kerr.ErrorForCode(code))
		} else {
			f.add(tp, networkError(cmp.Or(err, errPartitionMissing)))
		}
	}
	return f
}

var errPartitionMissing = errors.New("the response does not include the partition")
