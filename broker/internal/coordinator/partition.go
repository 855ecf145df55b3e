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
	"moldau.dev/moldau/internal/kafka"
)

// partitionState is where a partition is in its life:
//
//	idle -> loading -> active -> idle
//	           |  ^       |
//	           v  |       | (the log is not what the state says)
//	          failed      +--> loading
type partitionState int8

const (
	idle partitionState = iota
	loading
	active
	failed
)

// partition is the runtime's view of one partition of the internal topic. Only
// its loop's goroutine touches it, except for the fields said to be atomic.
type partition[S Shard[R], R any] struct {
	rt   *Runtime[S, R]
	loop *loop[S, R]
	tp   kafka.TopicPartition
	log  *slog.Logger

	state partitionState
	epoch kafka.LeaderEpoch
	// attempt numbers the loads, so that the end of an abandoned one is ignored.
	attempt int
	// retryAt is when a load that has failed is tried again, after loadBackoff;
	// zero if it is not.
	retryAt     time.Time
	loadBackoff time.Duration
	// closed says that the runtime has ended.
	closed bool
	// loadsQueued counts the queued calls of load (guarded by Runtime.mu).
	loadsQueued int

	// shard and env are valid while active.
	shard S
	env   Env
	// lastWritten is the offset after the last record appended.
	lastWritten kafka.Offset
	batch       batch[R]
	// written has a mark for each batch in the log that is not yet committed.
	written []mark
	// parked are the operations in the log and not yet committed, by offset.
	// Invariant: offsets and deadlines do not decrease.
	parked []parked
	// reads wait for the end of the loop's round, to be done together.
	reads []read[S]

	cancelListener func()
	// loadCancel cancels the load that runs, if any (atomic: Run cancels it too).
	loadCancel atomic.Pointer[context.CancelFunc]
	// highWatermark is the latest told by the log; hwQueued says that an event
	// to look at it is queued (both atomic: the log's goroutines set them).
	highWatermark atomic.Int64
	hwQueued      atomic.Bool
}

// mark says which position of the journal is committed with which offset.
type mark struct {
	end      kafka.Offset
	position int
}

// waiter is an operation whose outcome is not yet known.
type waiter struct {
	hook     func(now time.Time, err error)
	done     func(error)
	deadline time.Time
}

// parked is a waiter whose outcome is committed when the high watermark has
// reached offset.
type parked struct {
	waiter
	offset kafka.Offset
}

type read[S any] struct {
	op   func(s S)
	done func(error)
}

func newPartition[S Shard[R], R any](rt *Runtime[S, R], l *loop[S, R], tp kafka.TopicPartition) *partition[S, R] {
	return &partition[S, R]{
		rt: rt, loop: l, tp: tp, epoch: kafka.NoLeaderEpoch,
		log: rt.opts.Logger.With("coordinator", rt.opts.Name, "partition", tp.String()),
	}
}

// load handles the election of this broker. A partition that is loaded keeps its
// state if the broker has led it all along; of epochs in between nobody knows
// what their leader has written.
func (p *partition[S, R]) load(now time.Time, epoch kafka.LeaderEpoch) {
	if p.closed || epoch < p.epoch {
		return
	}
	another := epoch > p.epoch+1
	p.epoch = epoch
	switch {
	case p.state == idle || p.state == failed:
		p.loadBackoff = 0
		p.startLoad()
	case another:
		p.reload(now)
	}
}

// unload gives everything up with err.
func (p *partition[S, R]) unload(now time.Time, err error) {
	p.cancelLoad()
	p.attempt++
	wasActive := p.state == active
	p.state = idle
	p.retryAt = time.Time{}
	p.epoch = kafka.NoLeaderEpoch
	p.loop.partitions = slices.DeleteFunc(p.loop.partitions, func(other *partition[S, R]) bool { return other == p })
	if wasActive {
		p.giveUp(now, err)
		p.log.Log(context.Background(), p.routine(), "Unloaded the coordinator's state")
	}
}

// reload builds the shard anew. Who waits finds the coordinator again, as after
// a failover.
func (p *partition[S, R]) reload(now time.Time) {
	p.cancelLoad()
	if p.state == active {
		p.state = failed
		p.giveUp(now, kerr.NotCoordinator)
	}
	p.startLoad()
}

// giveUp drops the shard and fails all that waits for it.
func (p *partition[S, R]) giveUp(now time.Time, err error) {
	p.cancelListener()
	p.abort(now, err)
	waiting, reads := p.parked, p.reads
	p.parked, p.reads, p.written = nil, nil, nil
	for _, w := range waiting {
		p.complete(now, w.waiter, err)
	}
	for _, r := range reads {
		r.done(err)
	}
	_ = p.contain(func() { p.shard.Unloaded(now, err) })
	var none S
	p.shard, p.env = none, Env{}
}

// contain runs a piece of the shard. If that breaks an invariant of ours it is
// the end of what the shard was doing, not of the broker and all its clients.
func (p *partition[S, R]) contain(f func()) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			p.log.Error("An operation has failed by a bug in Moldau", "panic", cause, "stack", string(debug.Stack()))
			err = fmt.Errorf("%w: %v", kerr.UnknownServerError, cause)
		}
	}()
	f()
	return nil
}

func (p *partition[S, R]) complete(now time.Time, w waiter, err error) {
	if w.hook != nil {
		_ = p.contain(func() { w.hook(now, err) })
	}
	w.done(err)
}

// execute runs one operation.
func (p *partition[S, R]) execute(now time.Time, op func(s S, now time.Time) (Result[R], error), done func(error)) {
	if err := p.refusal(); err != nil {
		done(err)
		return
	}
	var result Result[R]
	var err error
	if broken := p.contain(func() { result, err = op(p.shard, now) }); broken != nil {
		err = broken
	}
	if err != nil {
		done(err)
		return
	}
	p.write(now, result, done)
}

// read has an operation see what is committed.
func (p *partition[S, R]) read(op func(s S), done func(error)) {
	if err := p.refusal(); err != nil {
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
			r.done(p.contain(func() { r.op(p.shard) }))
		}
	})
}

// refusal is why an operation cannot run now; nil if it can.
func (p *partition[S, R]) refusal() error {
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

// follow shows the shard new metadata.
func (p *partition[S, R]) follow(now time.Time, topics []metadata.TopicChange, image *metadata.Image) {
	p.execute(now, func(s S, now time.Time) (Result[R], error) { return s.Follow(now, topics, image), nil }, func(error) {})
}

// maxExpired bounds the timers that are fired before requests get their turn.
const maxExpired = 1000

// retryTimer is when a timer fires again whose decision could not be written.
const retryTimer = time.Second

// fireTimers fires the timers that were due at heard. After a stall, as of the disk, there
// may be a queue of requests that came in time to put them off.
func (p *partition[S, R]) fireTimers(now, heard time.Time) {
	for n := 0; p.state == active && n < maxExpired; n++ {
		timers := p.env.Timers
		key, ok := timers.Pop(heard)
		if !ok {
			return
		}
		p.execute(now, func(s S, now time.Time) (Result[R], error) { return s.Expire(now, key), nil }, func(err error) {
			if err != nil && !timers.Armed(key) {
				timers.Set(key, time.Now(), retryTimer)
			}
		})
	}
}

// release completes what the high watermark has passed.
func (p *partition[S, R]) release(now time.Time) {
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

// completeParked completes parked operations from the front while ready says
// so. Each is taken out first: its hook may give the whole partition up.
func (p *partition[S, R]) completeParked(now time.Time, err error, ready func(*parked) bool) {
	for len(p.parked) > 0 && ready(&p.parked[0]) {
		w := p.parked[0]
		p.parked[0] = parked{}
		p.parked = p.parked[1:]
		p.complete(now, w.waiter, err)
	}
}

// onHighWatermark is the log's listener. One queued event serves many calls.
func (p *partition[S, R]) onHighWatermark(highWatermark kafka.Offset) {
	p.raiseHighWatermark(highWatermark)
	if p.hwQueued.CompareAndSwap(false, true) {
		p.loop.post(func(now time.Time) {
			p.hwQueued.Store(false)
			if p.state == active {
				p.release(now)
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

// tick is the partition's share of the loop's tick.
func (p *partition[S, R]) tick(now, heard time.Time) (next time.Time, some bool) {
	if !p.retryAt.IsZero() && !p.retryAt.After(now) {
		p.startLoad()
	}
	if p.state == active {
		p.serveReads()
		p.fireTimers(now, heard)
	}
	if p.state == active && p.batch.builder.Count() > 0 && now.Sub(p.batch.begun) >= p.rt.settings().AppendLinger {
		// The failure is told to all who wait for the batch.
		_ = p.flush(now)
	}
	p.completeParked(now, kerr.RequestTimedOut, func(w *parked) bool { return !w.deadline.After(heard) })
	return p.next()
}

// next is when tick has something to do.
func (p *partition[S, R]) next() (next time.Time, some bool) {
	earliest := func(at time.Time) {
		if !some || at.Before(next) {
			next, some = at, true
		}
	}
	if p.state != active {
		return p.retryAt, !p.retryAt.IsZero()
	}
	if at, ok := p.env.Timers.Next(); ok {
		earliest(at)
	}
	if p.batch.builder.Count() > 0 {
		earliest(p.batch.begun.Add(max(p.rt.settings().AppendLinger, 0)))
	}
	if len(p.parked) > 0 {
		earliest(p.parked[0].deadline)
	}
	return next, some
}

// notLeader reports whether the log has refused because of a change of leader.
func notLeader(err error) bool {
	return errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.FencedLeaderEpoch) ||
		errors.Is(err, kerr.UnknownTopicOrPartition)
}
