package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// partitionState is the lifecycle state of a partition:
//
//	idle -> loading -> active -> idle
//	         |  ^        |
//	         v  |        | (the log has diverged from the shard)
//	        failed       +--> loading
type partitionState int8

const (
	idle partitionState = iota
	loading
	active
	failed
)

// partition is the state that Runtime keeps for one partition of the internal topic. Only the goroutine of the
// partition's event loop accesses it, unless a field's comment states otherwise.
type partition[S Shard[R], R any] struct {
	rt   *runtime[S, R]
	loop *loop[S, R]
	tp   kafka.TopicPartition
	log  *slog.Logger

	state partitionState
	epoch kafka.LeaderEpoch
	// attempt is the sequence number of the latest attempt to load the partition. Results of earlier attempts are
	// ignored.
	attempt int
	// retryAt is the time at which a failed load is retried, or zero if no retry is scheduled.
	retryAt     time.Time
	loadRetries int
	// closed is set when the runtime has stopped.
	closed bool
	// loadsQueued is the number of queued events that will load this partition. It is guarded by runtime.mu.
	loadsQueued int
	// queuedEpoch is the leader epoch in which the partition is loaded once these events have run. It is guarded by
	// runtime.mu.
	queuedEpoch kafka.LeaderEpoch
	// isResigned is true if another broker leads the partition now. It is guarded by runtime.mu. New operations then
	// fail without waiting for the loop, which may be blocked by a disk that hangs.
	isResigned bool

	// shard and env are valid only in the active state, that is, after the partition has been loaded.
	shard S
	env   Env
	// lastWritten is the offset after the last record appended.
	lastWritten kafka.Offset
	batch       batch[R]
	// written has one entry for each batch that is appended but not yet committed.
	written []commitPoint
	// parked holds the operations that wait for the high watermark to reach their offset. It is sorted by offset, and
	// also by deadline.
	parked []parked
	// reads holds the queued read operations. A read must not see uncommitted changes, so those changes are undone
	// temporarily. All reads run together at the end of the event loop iteration, so that this happens only once.
	reads []read[S]

	cancelListener func()
	// loadCancel cancels the loading of the partition, if one is in progress. It is atomic because Runtime.Run reads it
	// from another goroutine.
	loadCancel atomicptr.Of[context.CancelFunc]
	// highWatermark is the latest high watermark that the log has reported. hwQueued is set while an event to process
	// it is queued. Both are atomic because the log's goroutines write them.
	highWatermark atomic.Int64
	hwQueued      atomic.Bool
}

// commitPoint maps the end offset of a batch to a position in the undo log. The state changes before that position
// become permanent when the batch is committed.
type commitPoint struct {
	end      kafka.Offset
	position int
}

// waiter holds the completion callbacks and the deadline of an operation that is waiting for a commit.
type waiter struct {
	hook     func(now time.Time, err error)
	done     func(error)
	deadline time.Time
}

// parked is an operation that waits for its records to be committed. It completes when the high watermark reaches
// offset.
type parked struct {
	waiter
	offset kafka.Offset
}

type read[S any] struct {
	op   func(s S)
	done func(error)
}

func newPartition[S Shard[R], R any](rt *runtime[S, R], l *loop[S, R], tp kafka.TopicPartition) *partition[S, R] {
	return &partition[S, R]{
		rt: rt, loop: l, tp: tp, epoch: kafka.NoLeaderEpoch,
		log: rt.opts.Logger.With("coordinator", rt.opts.Name, "partition", tp.String()),
	}
}

// load is called when this broker becomes the partition's leader, and builds the partition's state from the log. An
// already loaded partition keeps its state unless a leader epoch was skipped, in which case another leader may have
// written to the log.
func (p *partition[S, R]) load(now time.Time, epoch kafka.LeaderEpoch) {
	if p.closed || epoch < p.epoch {
		return
	}
	skippedEpoch := epoch > p.epoch+1
	p.epoch = epoch
	switch {
	case p.state == idle || p.state == failed:
		p.loadRetries = 0
		p.startLoad()
	case skippedEpoch:
		p.reload(now)
	}
}

// unload drops the partition's state and fails its pending operations with err.
func (p *partition[S, R]) unload(now time.Time, err error) {
	p.cancelLoad()
	p.attempt++
	wasActive := p.state == active
	p.state = idle
	p.retryAt = time.Time{}
	p.epoch = kafka.NoLeaderEpoch
	p.loop.partitions = slices.DeleteFunc(p.loop.partitions, func(other *partition[S, R]) bool { return other == p })
	if wasActive {
		p.dropShard(now, err)
		p.log.Log(context.Background(), p.lifecycleLogLevel(), "Unloaded the coordinator's state")
	}
}

// reload rebuilds the shard from the log. Pending operations fail with NOT_COORDINATOR, as after a failover.
func (p *partition[S, R]) reload(now time.Time) {
	p.cancelLoad()
	if p.state == active {
		p.state = failed
		p.dropShard(now, kerr.NotCoordinator)
	}
	p.startLoad()
}

// dropShard discards the partition's in-memory state machine and fails its pending operations with err.
func (p *partition[S, R]) dropShard(now time.Time, err error) {
	p.cancelListener()
	p.abortBatch(now, err)
	waiting, reads := p.parked, p.reads
	p.parked = nil
	p.reads = nil
	p.written = nil
	for _, w := range waiting {
		p.complete(now, w.waiter, err)
	}
	for _, r := range reads {
		r.done(err)
	}
	_ = p.recoverPanic(func() { p.shard.Unloaded(now, err) })
	var none S
	p.shard = none
	p.env = Env{}
}

// recoverPanic calls shard code and converts a panic into an error. A bug in a shard then fails one operation instead
// of crashing the broker.
func (p *partition[S, R]) recoverPanic(f func()) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			p.log.Error("A coordinator operation panicked; this is a bug in Moldau",
				"panic", cause, "stack", string(debug.Stack()))
			err = fmt.Errorf("%w: %v", kerr.UnknownServerError, cause)
		}
	}()
	f()
	return nil
}

func (p *partition[S, R]) complete(now time.Time, w waiter, err error) {
	if w.hook != nil {
		_ = p.recoverPanic(func() { w.hook(now, err) })
	}
	w.done(err)
}

// execute runs op on the partition's shard and writes the records that it returns. done receives the result.
func (p *partition[S, R]) execute(now time.Time, op func(s S, now time.Time) (Result[R], error), done func(error)) {
	if err := p.checkActive(); err != nil {
		done(err)
		return
	}
	var result Result[R]
	var err error
	if panicErr := p.recoverPanic(func() { result, err = op(p.shard, now) }); panicErr != nil {
		err = panicErr
	}
	if err != nil {
		done(err)
		return
	}
	p.write(now, result, done)
}

// read queues an operation that reads committed state.
func (p *partition[S, R]) read(op func(s S), done func(error)) {
	if err := p.checkActive(); err != nil {
		done(err)
		return
	}
	p.reads = append(p.reads, read[S]{op, done})
}

func (p *partition[S, R]) serveReads() {
	if len(p.reads) == 0 {
		return
	}
	reads := p.reads
	p.reads = nil
	p.env.Journal.Read(func() {
		for _, r := range reads {
			r.done(p.recoverPanic(func() { r.op(p.shard) }))
		}
	})
}

// checkActive returns an error if the partition cannot run operations now.
func (p *partition[S, R]) checkActive() error {
	switch {
	case p.closed:
		return kerr.CoordinatorNotAvailable
	case p.state == active:
		return nil
	case p.state == loading:
		return kerr.CoordinatorLoadInProgress
	default:
		return kerr.NotCoordinator
	}
}

// follow passes a metadata update to the shard.
func (p *partition[S, R]) follow(now time.Time, topics []metadata.TopicChange, image *metadata.Image) {
	p.execute(now, func(s S, now time.Time) (Result[R], error) { return s.Follow(now, topics, image), nil },
		func(error) {})
}

// maxExpired is the maximum number of timers that a partition fires in one event loop iteration, so that requests are
// not starved.
const maxExpired = 1000

// timerRetryDelay is the delay before an expired timer is retried if the records that its handler returned could not be
// written to the log.
const timerRetryDelay = time.Second

// fireTimers fires the timers whose deadline is at or before cutoff. All requests that were queued before cutoff must
// have been handled. The current time cannot serve as the cutoff: after a stall, such as a slow disk write, a request
// that would reset a timer may still be in the queue.
func (p *partition[S, R]) fireTimers(now, cutoff time.Time) {
	for n := 0; p.state == active && n < maxExpired; n++ {
		timers := p.env.Timers
		key, ok := timers.Pop(cutoff)
		if !ok {
			return
		}
		p.execute(now, func(s S, now time.Time) (Result[R], error) { return s.Expire(now, key), nil }, func(err error) {
			if err != nil && !timers.IsArmed(key) {
				timers.Set(key, time.Now(), timerRetryDelay)
			}
		})
	}
}

// commitToHighWatermark makes the state changes below the high watermark permanent by removing them from the undo log.
// It then completes the operations that were waiting for those changes to be committed.
func (p *partition[S, R]) commitToHighWatermark(now time.Time) {
	highWatermark := kafka.Offset(p.highWatermark.Load())
	passed := 0
	for passed < len(p.written) && p.written[passed].end <= highWatermark {
		passed++
	}
	if passed > 0 {
		p.env.Journal.Commit(p.written[passed-1].position)
		p.written = p.written[passed:]
	}
	p.completeParked(now, nil, func(w *parked) bool { return w.offset <= highWatermark })
}

// completeParked completes the operations that are waiting for a commit, oldest first, for as long as ready returns
// true. It dequeues each operation first, because the operation's Done callback may unload the partition.
func (p *partition[S, R]) completeParked(now time.Time, err error, ready func(*parked) bool) {
	for len(p.parked) > 0 && ready(&p.parked[0]) {
		w := p.parked[0]
		p.parked[0] = parked{}
		p.parked = p.parked[1:]
		p.complete(now, w.waiter, err)
	}
}

// onHighWatermark is called by the log when the high watermark advances. It queues an event for the event loop, unless
// such an event is already queued.
func (p *partition[S, R]) onHighWatermark(highWatermark kafka.Offset) {
	p.raiseHighWatermark(highWatermark)
	if p.hwQueued.CompareAndSwap(false, true) {
		p.loop.post(func(now time.Time) {
			p.hwQueued.Store(false)
			if p.state == active {
				p.commitToHighWatermark(now)
			}
		})
	}
}

func (p *partition[S, R]) raiseHighWatermark(highWatermark kafka.Offset) {
	for {
		old := p.highWatermark.Load()
		if int64(highWatermark) <= old || p.highWatermark.CompareAndSwap(old, int64(highWatermark)) {
			return
		}
	}
}

// tick does the partition's pending work. It retries a failed load, serves reads, fires timers, appends the buffered
// batch, and times out operations that are waiting for a commit.
func (p *partition[S, R]) tick(now, cutoff time.Time) (next time.Time, scheduled bool) {
	if !p.retryAt.IsZero() && !p.retryAt.After(now) {
		p.startLoad()
	}
	if p.state == active {
		p.serveReads()
		p.fireTimers(now, cutoff)
	}
	if p.state == active && p.batch.builder.Count() > 0 && now.Sub(p.batch.start) >= p.rt.settings().AppendLinger {
		// Ignore the error, because flush passes it to every operation that waits for the batch.
		_ = p.flush(now)
	}
	p.completeParked(now, kerr.RequestTimedOut, func(w *parked) bool { return !w.deadline.After(cutoff) })
	return p.nextTickTime()
}

// nextTickTime returns the earliest time at which the partition has scheduled work, such as firing a timer, flushing a
// batch or retrying a failed load.
func (p *partition[S, R]) nextTickTime() (next time.Time, scheduled bool) {
	earliest := func(at time.Time) {
		if !scheduled || at.Before(next) {
			next = at
			scheduled = true
		}
	}
	if p.state != active {
		return p.retryAt, !p.retryAt.IsZero()
	}
	if at, ok := p.env.Timers.Next(); ok {
		earliest(at)
	}
	if p.batch.builder.Count() > 0 {
		earliest(p.batch.start.Add(max(p.rt.settings().AppendLinger, 0)))
	}
	if len(p.parked) > 0 {
		earliest(p.parked[0].deadline)
	}
	return next, scheduled
}

// isNotLeaderError reports whether err indicates that this broker no longer leads the partition.
func isNotLeaderError(err error) bool {
	return errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.FencedLeaderEpoch) ||
		errors.Is(err, kerr.UnknownTopicOrPartition)
}
