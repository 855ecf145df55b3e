package quorum

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxBatchRecords bounds the records of one batch, as in Apache Kafka.
const maxBatchRecords = 10_000

// operation is one call of Do on its way through the loop.
type operation struct {
	decide Operation
	// taken is set by whoever comes first: the loop that begins to decide, or
	// the caller that gives up.
	taken    atomic.Bool
	response any
	err      error
	done     chan struct{}
	// until is the end offset of all it has written and seen.
	until kafka.Offset
}

func (op *operation) finish(response any, err error) {
	op.response, op.err = response, err
	close(op.done)
}

func errNotController(leader kafka.NodeID) error {
	if leader == kafka.NoNode {
		return kafka.Errorf(kerr.NotController, "No controller appears to be active.")
	}
	return kafka.Errorf(kerr.NotController, "The active controller appears to be node %d.", leader)
}

// ErrTimedOut is REQUEST_TIMED_OUT: an operation may have been too late to begin,
// or not committed yet.
var ErrTimedOut = kafka.Errorf(kerr.RequestTimedOut, "The controller did not commit the operation in time.")

// Do lets the active controller decide on an operation, and returns its response
// once its records are committed, together with all that the operation saw. On
// another node, and when leadership is lost before that, it is NOT_CONTROLLER; in
// the latter case nobody knows whether the records will be committed. While an
// election is under way it waits. A timeout of 0 or less leaves the time to ctx;
// when it runs out the error is REQUEST_TIMED_OUT, and records already written
// may still be committed.
func (q *Quorum) Do(ctx context.Context, timeout time.Duration, decide func(c *controller.Core, now time.Time) controller.Result) (any, error) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	op := &operation{decide: decide, done: make(chan struct{})}
	select {
	case q.ops <- op:
	case <-q.stopped:
		return nil, errNotController(kafka.NoNode)
	case <-ctx.Done():
		return nil, timeoutError(ctx)
	}
	return q.wait(ctx, op)
}

// wait returns when the loop has finished op, or will not any more.
func (q *Quorum) wait(ctx context.Context, op *operation) (any, error) {
	select {
	case <-op.done:
		return op.response, op.err
	case <-q.stopped:
		// The loop may have finished it just before it stopped.
		select {
		case <-op.done:
			return op.response, op.err
		default:
			return nil, errNotController(kafka.NoNode)
		}
	case <-ctx.Done():
		op.taken.CompareAndSwap(false, true) // If it has not begun, it never will.
		return nil, timeoutError(ctx)
	}
}

func timeoutError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ErrTimedOut
	}
	return ctx.Err()
}

// execute runs an operation that has reached the active controller.
func (q *Quorum) execute(op *operation) error {
	if !op.taken.CompareAndSwap(false, true) {
		return nil // The caller gave up before.
	}
	now := q.o.Now()
	q.discountStall(now)
	q.core().SetNextOffset(q.tail)
	result := op.decide(q.core(), now)
	if result.Err != nil {
		op.finish(nil, result.Err)
		return nil
	}
	op.response = result.Response
	err := q.propose(result)
	switch {
	case errors.Is(err, errTooLarge), errors.Is(err, kerr.KafkaStorageError):
		op.finish(nil, err)
		return nil
	case err != nil:
		return err
	}
	op.until = q.tail
	if op.until <= q.applied.offset {
		op.finish(op.response, nil)
		return nil
	}
	q.parked = append(q.parked, op)
	return nil
}

var errTooLarge = kafka.Errorf(kerr.InvalidRequest, "One metadata record of the operation exceeds the largest batch of %d bytes.", maxBatchBytes)

// propose replays a result's records on the core and hands them to raft. The errors
// errTooLarge and KAFKA_STORAGE_ERROR leave everything as it was.
func (q *Quorum) propose(result controller.Result) error {
	if len(result.Records) == 0 {
		return nil
	}
	batches, err := encodeResult(result, q.tail, q.leadership.epoch, q.o.Now().UnixMilli())
	if err != nil {
		return err
	}
	size := q.unwritten
	for _, b := range batches {
		size += int64(len(b))
	}
	if err := q.checkRoom(size, priorityOf(result)); err != nil {
		return err
	}
	if err := q.core().Replay(result.Records...); err != nil {
		return fmt.Errorf("the controller cannot replay the records it decided on: %w", err)
	}
	for _, b := range batches {
		if err := q.proposeBatch(b); err != nil {
			return err
		}
	}
	return nil
}

// proposeBatch hands a batch to raft, which takes it from a leader that stays one.
func (q *Quorum) proposeBatch(b record.Batch) error {
	if err := q.node.Step(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(q.id), Entries: appendEntries(nil, b)}); err != nil {
		return fmt.Errorf("propose the batch at offset %d: %w", b.BaseOffset(), err)
	}
	q.tail = b.NextOffset()
	q.unwritten += int64(len(b))
	q.idleSince = q.o.Now()
	return nil
}

// encodeResult makes the batches of a result. What does not fit into one batch
// is spread over several; if it counts together or not at all, within a metadata
// transaction (KIP-868).
func encodeResult(result controller.Result, base kafka.Offset, epoch kafka.LeaderEpoch, nowMs int64) ([]record.Batch, error) {
	values := make([][]byte, len(result.Records))
	size := 0
	for i, r := range result.Records {
		values[i] = metadata.Encode(r)
		size += len(values[i]) + recordOverhead
		if len(values[i])+recordOverhead+record.HeaderSize > maxBatchBytes {
			return nil, errTooLarge
		}
	}
	if result.Atomic && (len(values) > maxBatchRecords || size+record.HeaderSize > maxBatchBytes) {
		name := "Large operation"
		values = append([][]byte{metadata.Encode(&metadata.BeginTransactionRecord{Name: &name})}, values...)
		values = append(values, metadata.Encode(&metadata.EndTransactionRecord{}))
	}
	var batches []record.Batch
	for len(values) > 0 {
		o := record.NewOptions(base)
		o.LeaderEpoch = epoch
		b := record.NewBuilder(o)
		n := 0
		for n < len(values) && n < maxBatchRecords && (n == 0 || b.Len()+len(values[n])+recordOverhead <= maxBatchBytes) {
			b.Append(nowMs, nil, values[n])
			n++
		}
		batches = append(batches, b.Build())
		base += kafka.Offset(n)
		values = values[n:]
	}
	return batches, nil
}

// recordOverhead bounds what a record takes in a batch beside its value: length,
// attributes, timestamp and offset deltas, key and value lengths, header count.
const recordOverhead = 5 + 1 + 10 + 5 + 1 + 5 + 1
