package quorum

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxBatchRecords is the maximum number of records in one batch, as in Apache Kafka.
const maxBatchRecords = 10_000

// operation is the state of one call of Do.
type operation struct {
	decide Operation
	// claimed decides the race between starting and canceling the operation. The quorum loop sets it before it starts
	// the operation, and the caller sets it when it stops waiting. The operation runs only if the loop sets it first.
	claimed  atomic.Bool
	response any
	err      error
	done     chan struct{}
	// commitOffset is the end offset of all records that the operation has written or read. The operation completes
	// when they are committed.
	commitOffset kafka.Offset
	// take is set only if this operation is a placeholder in the queue (see DoLatest). It returns the operation that
	// runs in its place, and must be called exactly once.
	take func() *operation
}

// resolve returns the operation that op stands for. It must be called when op leaves the queue.
func (op *operation) resolve() *operation {
	if op.take != nil {
		return op.take()
	}
	return op
}

func (op *operation) finish(response any, err error) {
	op = op.resolve()
	op.response = response
	op.err = err
	close(op.done)
}

func errNotController(leader kafka.NodeID) error {
	if leader == kafka.NoNode {
		return kafka.Errorf(kerr.NotController, "No controller appears to be active.")
	}
	return kafka.Errorf(kerr.NotController, "The active controller appears to be node %d.", leader)
}

// ErrTimedOut is the REQUEST_TIMED_OUT error for an operation that did not start or was not committed in time.
var ErrTimedOut = kafka.Errorf(kerr.RequestTimedOut, "The controller did not commit the operation in time.")

// Do runs an operation on the active controller. It returns the operation's response once the operation's records, and
// all records that it has read, are committed. During an election, Do waits.
//
// Do returns NOT_CONTROLLER if another node is active or if this node loses its leadership before the commit. It
// returns REQUEST_TIMED_OUT if the timeout or ctx expires. In both cases, records that were already written may still
// be committed. If timeout is 0 or less, only ctx limits the wait.
func (q *Quorum) Do(
	ctx context.Context, timeout time.Duration, decide func(c *controller.Core, now time.Time) controller.Result,
) (any, error) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	op := &operation{decide: decide, done: make(chan struct{})}
	if err := q.enqueue(ctx, op); err != nil {
		return nil, err
	}
	return q.wait(ctx, op)
}

// latestOperations holds the newest call of DoLatest for each key that has a placeholder in the queue.
type latestOperations struct {
	mu    sync.Mutex // Guards byKey.
	byKey map[any]*operation
}

var errSuperseded = kafka.Errorf(kerr.RequestTimedOut, "A newer request of the same sender has replaced this one.")

// DoLatest is like Do, for a request that its sender repeats after a timeout. If an operation with the same key has not
// started yet, decide takes its place in the queue, and the earlier call returns REQUEST_TIMED_OUT. The key must be
// comparable.
//
// Retries therefore add no work, and the response goes to the attempt for which the sender still waits. That holds even
// if the queue is longer than the sender's timeout. Dropping the abandoned attempts would not be enough, because each
// retry would start at the end of the queue and time out again.
func (q *Quorum) DoLatest(ctx context.Context, key any, decide Operation) (any, error) {
	op, l := &operation{decide: decide, done: make(chan struct{})}, &q.latest
	l.mu.Lock()
	if l.byKey == nil {
		l.byKey = map[any]*operation{}
	}
	earlier := l.byKey[key]
	l.byKey[key] = op
	l.mu.Unlock()
	if earlier != nil {
		earlier.finish(nil, errSuperseded)
		return q.wait(ctx, op)
	}
	placeholder := &operation{take: func() *operation {
		l.mu.Lock()
		defer l.mu.Unlock()
		latest := l.byKey[key]
		delete(l.byKey, key)
		return latest
	}}
	if err := q.enqueue(ctx, placeholder); err != nil {
		placeholder.finish(nil, ErrTimedOut) // A newer call may be waiting for the placeholder.
		return nil, err
	}
	return q.wait(ctx, op)
}

// enqueue passes op to the loop. It blocks while the queue is full.
func (q *Quorum) enqueue(ctx context.Context, op *operation) error {
	select {
	case q.ops <- op:
		return nil
	case <-q.stopped:
		return errNotController(kafka.NoNode)
	case <-ctx.Done():
		return timeoutError(ctx)
	}
}

// wait blocks until op has completed, the loop has stopped, or ctx is done.
func (q *Quorum) wait(ctx context.Context, op *operation) (any, error) {
	select {
	case <-op.done:
		return op.response, op.err
	case <-q.stopped:
		// The loop may have completed the operation just before it stopped.
		select {
		case <-op.done:
			return op.response, op.err
		default:
			return nil, errNotController(kafka.NoNode)
		}
	case <-ctx.Done():
		op.claimed.CompareAndSwap(false, true) // Prevent the operation from starting if it has not started yet.
		return nil, timeoutError(ctx)
	}
}

func timeoutError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ErrTimedOut
	}
	return ctx.Err()
}

// execute runs an operation on the active controller and proposes the resulting records to raft.
func (q *Quorum) execute(op *operation) error {
	op = op.resolve()
	if !op.claimed.CompareAndSwap(false, true) {
		return nil // Skip the operation, because its caller has already stopped waiting for it.
	}
	result, err := q.runOnCore(op.decide)
	switch {
	case err != nil:
		op.finish(nil, errNotController(kafka.NoNode))
		return err
	case result.Err != nil:
		op.finish(nil, result.Err)
		return nil
	}
	op.response = result.Response
	op.commitOffset = q.proposedEnd
	if op.commitOffset <= q.applied.offset {
		op.finish(op.response, nil)
		return nil
	}
	q.uncommitted = append(q.uncommitted, op)
	return nil
}

var errTooLarge = kafka.Errorf(kerr.InvalidRequest,
	"A metadata record of the operation exceeds the maximum batch size of %d bytes.", maxBatchBytes)

// isDiskFull reports whether err rejects records because a disk of the metadata log is full.
func isDiskFull(err error) bool { return errors.Is(err, kerr.KafkaStorageError) }

// proposeBatch passes a batch to raft. Raft accepts it only on a leader that is not transferring leadership.
func (q *Quorum) proposeBatch(b record.Batch) error {
	err := q.node.Step(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(q.id), Entries: appendEntries(nil, b)})
	if err != nil {
		return fmt.Errorf("propose the batch at offset %d: %w", b.BaseOffset(), err)
	}
	q.proposedEnd = b.NextOffset()
	q.unwrittenBytes += int64(len(b))
	q.idleSince = q.o.Now()
	return nil
}

// encodeResult encodes the records of a result as batches. Records that do not fit into one batch are split over
// several. If the result is atomic, they are then wrapped in a metadata transaction (KIP-868).
func encodeResult(
	result controller.Result, base kafka.Offset, epoch kafka.LeaderEpoch, nowMs int64,
) ([]record.Batch, error) {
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
		for n < len(values) && n < maxBatchRecords &&
			(n == 0 || b.Len()+len(values[n])+recordOverhead <= maxBatchBytes) {
			b.Append(nowMs, nil, values[n])
			n++
		}
		batches = append(batches, b.Build())
		base += kafka.Offset(n)
		values = values[n:]
	}
	return batches, nil
}

// recordOverhead is the maximum size of a record in a batch, excluding its value. It covers the length, the attributes,
// the timestamp and offset deltas, the key and value lengths, and the header count.
const recordOverhead = 5 + 1 + 10 + 5 + 1 + 5 + 1
