package loadgen

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Window specifies the warm-up time of a benchmark and when its measurement ends.
type Window struct {
	// Warmup is how long the benchmark runs before the measurement starts.
	Warmup time.Duration `json:"warmupNs"`
	// Duration is the length of the measurement. Zero means no time limit.
	Duration time.Duration `json:"durationNs"`
	// Bytes ends the measurement after this many bytes have been produced or fetched. Zero means no such limit.
	Bytes int64 `json:"bytes,omitempty"`
	// MaxBytes limits the total number of bytes that a run produces, including the warm-up. Zero means half of the
	// brokers' free disk space, up to 64 GiB. If that is unknown and Bytes is zero, the run returns
	// ErrUnknownFreeSpace.
	MaxBytes int64 `json:"maxBytes,omitempty"`
	// Progress, if not nil, is called about once per second during the run.
	Progress func(Progress) `json:"-"`
}

// Progress is a periodic status report of a run.
type Progress struct {
	// WarmingUp is true until the measurement starts.
	WarmingUp bool
	// Elapsed is the time since the current phase (warm-up or measurement) started. Total is the length of that phase,
	// or 0 if it is unknown.
	Elapsed, Total time.Duration
	// Requests, Records and Bytes are rates per second over the last second. They are zero during the warm-up.
	Requests, Records, Bytes float64
	// P50 and P99 are latency quantiles since the start of the measurement.
	P50, P99 time.Duration
}

// loop selects whether a benchmark sends requests at a fixed rate (open loop) or as responses arrive (closed loop).
type loop int8

const (
	// closedLoop sends the next request as soon as a response arrives.
	closedLoop loop = iota
	// openLoop sends each request at its scheduled time.
	openLoop
)

// A run passes through these phases in order.
const (
	warming int32 = iota
	measuring
	ended
)

// These constants are the values of Result.Ended.
const (
	EndedByDuration  = "duration"
	EndedByBytes     = "bytes"
	EndedByLimit     = "byte limit"
	EndedByInterrupt = "interrupt"
)

// run is the state of a running benchmark.
type run struct {
	window Window
	loop   loop
	usage  func() usage
	meter  *meter
	// wakeDelays records how late the senders of an open loop wake up from sleeping.
	wakeDelays shard

	phase atomic.Int32
	// bytesLeft is the number of bytes that the run may still transfer.
	bytesLeft atomic.Int64
	// measureStart is the start of the measurement, in nanoseconds since the run was created. maxDelay is how far the
	// slowest fixed-rate sender was behind its schedule when the run ended, in nanoseconds.
	measureStart, maxDelay atomic.Int64
	// lastCounted is the time of the last response that has counted, in the unit of measureStart.
	lastCounted atomic.Int64
	epoch       time.Time

	// The fields below hold the run's duration, resource usage, reason for ending and throughput per second.
	seconds   float64
	usedFrom  usage
	used      usage
	endReason string
	perSecond []int64
}

// unlimited is a byte limit that no run can reach.
const unlimited = 1 << 62

// newRun returns a run that transfers at most limit bytes, including the warm-up. A limit of 0 means no limit.
func newRun(w Window, limit int64, l loop, used func() usage) *run {
	r := &run{
		window:     w,
		loop:       l,
		usage:      used,
		meter:      newMeter(),
		wakeDelays: shard{hist: newHistogram()},
		epoch:      time.Now(),
	}
	r.bytesLeft.Store(unlimited)
	if limit > 0 {
		r.bytesLeft.Store(limit)
	}
	return r
}

// now returns the time since the run was created.
func (r *run) now() time.Duration { return time.Since(r.epoch) }

// isStopped reports whether the run has ended or has used up its byte limit.
func (r *run) isStopped() bool { return r.phase.Load() == ended || r.bytesLeft.Load() <= 0 }

// spend deducts n bytes from the number of bytes that the benchmark may still transfer. It returns false if none were
// left or the benchmark has ended.
func (r *run) spend(n int) bool {
	return r.phase.Load() != ended && r.bytesLeft.Add(-int64(n)) > -int64(n)
}

// inWindow reports whether due, the scheduled send time of a request, is within the measurement period. A fixed-rate
// benchmark counts such a request even if its response arrives after the period. Dropping late responses would hide the
// worst latencies.
func (r *run) inWindow(due time.Duration) bool {
	return r.phase.Load() != warming && due >= time.Duration(r.measureStart.Load())
}

// sleep waits until the scheduled time due, or until the run has stopped. It records the wake-up delay separately,
// because that delay is caused by the load generator and not by the cluster.
func (r *run) sleep(p *pacer, due time.Duration) error {
	const checkInterval = 100 * time.Millisecond
	d := due - r.now()
	for ; d > 2*checkInterval; d = due - r.now() {
		if err := p.sleep(checkInterval); err != nil || r.isStopped() {
			return err
		}
	}
	if err := p.sleep(d); err != nil {
		return err
	}
	if d > 0 && r.inWindow(due) {
		r.wakeDelays.observe(r.now() - due)
	}
	return nil
}

// complete records the counts and latency of a response whose request was scheduled at time due. A closed-loop run
// counts the response if it arrives during the measurement. An open-loop run counts it if the request was scheduled
// during the measurement.
func (r *run) complete(s *shard, due time.Duration, c counts) {
	counted, timed := r.phase.Load() == measuring, r.inWindow(due)
	if r.loop == openLoop {
		counted = timed
	}
	if counted {
		r.count(s, c)
		if timed {
			s.observe(r.now() - due)
		}
	}
}

// count adds a response to the totals of the measurement.
func (r *run) count(s *shard, c counts) {
	s.count(c)
	if r.phase.Load() == ended {
		raise(&r.lastCounted, r.now())
	}
}

// observeDelivery records the latency of a record that a consumer has received now, unless the record was due during
// the warm-up.
func (r *run) observeDelivery(s *shard, due, now time.Duration) {
	if r.inWindow(due) {
		s.observe(now - due)
		s.observePeak(int((due-time.Duration(r.measureStart.Load()))/PeakInterval), now-due)
	}
	if r.loop == openLoop && r.phase.Load() == ended {
		r.recordDelay(now - due)
	}
}

// recordDelay records how far a producer or consumer was behind the schedule when a fixed-rate run ended. Only the
// maximum is kept.
func (r *run) recordDelay(late time.Duration) { raise(&r.maxDelay, late) }

// raise sets a value to d unless it is higher already.
func raise(value *atomic.Int64, d time.Duration) {
	for old := value.Load(); int64(d) > old && !value.CompareAndSwap(old, int64(d)); {
		old = value.Load()
	}
}

// execute runs the benchmark's worker goroutines through the warm-up and measurement phases. Workers must return when
// the benchmark stops. An error from any worker stops the benchmark. If the context outer is canceled, the benchmark
// ends early and keeps its measurements.
func (r *run) execute(outer context.Context, workers []func(context.Context) error) error {
	ctx, cancel := context.WithCancel(outer)
	defer cancel()
	if r.window.Warmup == 0 {
		r.begin() // Start measuring before the workers start, so that all of their requests count.
	}
	var group *errgroup.Group
	group, ctx = errgroup.WithContext(ctx)
	for _, w := range workers {
		group.Go(func() error { return w(ctx) })
	}
	finished := make(chan struct{})
	var workerErr error
	go func() {
		workerErr = group.Wait()
		close(finished)
	}()
	var watch sync.WaitGroup
	watched, stopWatching := context.WithCancel(ctx)
	watch.Go(func() { r.watch(watched) })

	if r.window.Warmup > 0 {
		wait(ctx, finished, r.window.Warmup)
		r.begin()
	}
	wait(ctx, finished, r.window.Duration)
	// Detect an interruption from the caller's context, because the errgroup cancels its derived context even when the
	// workers finish normally.
	interrupted := outer.Err() != nil
	r.end(interrupted)
	stopWatching()
	watch.Wait()

	late := !wait(ctx, finished, drainTimeout)
	cancel()
	<-finished
	// Late responses count at a fixed rate, so their time and their cost must count too. The throughput would otherwise
	// be the offered rate, even if the cluster has achieved less.
	if last := time.Duration(r.lastCounted.Load() - r.measureStart.Load()).Seconds(); last > r.seconds {
		r.seconds = last
		r.used = r.usage().since(r.usedFrom)
	}
	switch {
	case workerErr == nil, interrupted && errors.Is(workerErr, context.Canceled):
		return nil
	case late && errors.Is(workerErr, context.Canceled):
		return fmt.Errorf("some requests got no response within %v after the end of the run", drainTimeout)
	default:
		return workerErr
	}
}

// wait blocks until d has elapsed, finished is closed, or ctx is done. It reports whether it returned before d elapsed.
// A d of 0 means no timeout.
func wait(ctx context.Context, finished <-chan struct{}, d time.Duration) bool {
	var expired <-chan time.Time
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-ctx.Done():
	case <-finished:
	case <-expired:
		return false
	}
	return true
}

// begin ends the warm-up and starts the measurement. It forces a garbage collection first, to avoid one during the
// measurement.
func (r *run) begin() {
	runtime.GC()
	if left := r.bytesLeft.Load(); r.window.Bytes > 0 && left > 0 {
		r.bytesLeft.Store(min(r.window.Bytes, left))
	}
	r.usedFrom = r.usage()
	r.measureStart.Store(int64(r.now()))
	r.phase.CompareAndSwap(warming, measuring)
}

// end stops the measurement and records its duration, its resource usage and the reason for stopping.
func (r *run) end(interrupted bool) {
	exhausted := r.bytesLeft.Load() <= 0
	r.phase.Store(ended)
	r.seconds = (r.now() - time.Duration(r.measureStart.Load())).Seconds()
	r.used = r.usage().since(r.usedFrom)
	switch {
	case interrupted:
		r.endReason = EndedByInterrupt
	case exhausted && r.window.Bytes > 0:
		r.endReason = EndedByBytes
	case exhausted:
		r.endReason = EndedByLimit
	default:
		r.endReason = EndedByDuration
	}
}

// watch samples the throughput once per second and calls the Progress callback.
func (r *run) watch(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var before counts
	for last := r.now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now, sum := r.now(), r.meter.counts()
		p := Progress{WarmingUp: r.phase.Load() == warming}
		if p.WarmingUp {
			p.Elapsed, p.Total = now, r.window.Warmup
		} else {
			r.perSecond = append(r.perSecond, sum.bytes-before.bytes)
			seconds := (now - last).Seconds()
			p.Elapsed = now - time.Duration(r.measureStart.Load())
			p.Total = r.window.Duration
			p.Requests = float64(sum.requests-before.requests) / seconds
			p.Records = float64(sum.records-before.records) / seconds
			p.Bytes = float64(sum.bytes-before.bytes) / seconds
		}
		before, last = sum, now
		if r.window.Progress != nil {
			h := r.meter.latency()
			p.P50 = time.Duration(h.ValueAtQuantile(50)) * latencyUnit
			p.P99 = time.Duration(h.ValueAtQuantile(99)) * latencyUnit
			r.window.Progress(p)
		}
	}
}
