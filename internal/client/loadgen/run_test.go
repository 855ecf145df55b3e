package loadgen

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
)

func noUsage() usage { return usage{} }

func TestWarmupIsNotCounted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRun(Window{Warmup: 2 * time.Second, Duration: 3 * time.Second}, 0, closedLoop, noUsage)
		worker := func(context.Context) error {
			for !r.isStopped() {
				due := r.now()
				time.Sleep(100 * time.Millisecond)
				r.complete(r.meter.shard(0), due, counts{requests: 1, records: 2, bytes: 3})
			}
			return nil
		}
		if err := r.execute(t.Context(), []func(context.Context) error{worker}); err != nil {
			t.Fatal(err)
		}
		got := r.meter.counts()
		if got.requests < 29 || got.requests > 31 || got.records != 2*got.requests || got.bytes != 3*got.requests {
			t.Errorf("counted %+v in 3 s at 10/s", got)
		}
		if r.seconds != 3 || r.endReason != EndedByDuration {
			t.Errorf("%v s, ended by %s", r.seconds, r.endReason)
		}
		if h := r.meter.latency(); h.ValueAtQuantile(50)/1000 != 1000 {
			t.Errorf("p50 is %d units of %v", h.ValueAtQuantile(50), latencyUnit)
		}
	})
}

// TestFixedRateRunCountsLateReplies checks the correction for coordinated omission. A server pause delays all requests
// that are scheduled during it. The run must count all of them, including those that complete after the end of the
// measurement.
func TestFixedRateRunCountsLateReplies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRun(Window{Duration: 2 * time.Second}, 0, openLoop, noUsage)
		worker := func(context.Context) error {
			const interval = 10 * time.Millisecond
			for due := time.Duration(0); due < 2*time.Second; due += interval {
				time.Sleep(due - r.now())
				if due == time.Second {
					time.Sleep(1500 * time.Millisecond)
				}
				r.complete(r.meter.shard(0), due, counts{requests: 1})
			}
			return nil
		}
		if err := r.execute(t.Context(), []func(context.Context) error{worker}); err != nil {
			t.Fatal(err)
		}
		if got := r.meter.counts().requests; got < 198 || got > 200 {
			t.Errorf("%d of 200 requests were counted", got)
		}
		if r.seconds != 2.5 {
			t.Errorf("the measurement took %v s, but the last response arrived after 2.5 s", r.seconds)
		}
		h := r.meter.latency()
		p50, p90 := units(h.ValueAtQuantile(50)), units(h.ValueAtQuantile(90))
		if p50 > 520*time.Millisecond || p90 < time.Second {
			t.Errorf("p50 %v, p90 %v: the latencies do not reflect the pause", p50, p90)
		}
	})
}

func TestSleepEndsWhenTheRunHasStopped(t *testing.T) {
	r := newRun(Window{}, 0, openLoop, noUsage)
	p := must.Get(newPacer())(t)
	defer p.close()
	r.end(true)
	must.OK(t, r.sleep(p, time.Hour))
}

func TestUsageIsUnknownIfABrokerHasExited(t *testing.T) {
	c := &Cluster{pids: []int{os.Getpid(), 1 << 30}}
	r := newRun(Window{}, 0, closedLoop, c.usage)
	must.OK(t, r.execute(t.Context(), nil))
	if result := c.result(ScenarioProduce, r, nil, nil); result.Broker != nil || !result.IsUsageUnknown {
		t.Errorf("got %+v", result.Broker)
	}
}

func units(n int64) time.Duration { return time.Duration(n) * latencyUnit }

func TestRunEndsAtByteLimit(t *testing.T) {
	for _, test := range []struct {
		name      string
		window    Window
		limit     int64
		endReason string
		sent      int64
	}{
		{"bytes", Window{Bytes: 1000}, 0, EndedByBytes, 1000},
		{"bytes below the limit", Window{Bytes: 1000}, 5000, EndedByBytes, 1000},
		{"limit", Window{Duration: time.Hour}, 500, EndedByLimit, 500},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := newRun(test.window, test.limit, closedLoop, noUsage)
				var sent atomic.Int64
				worker := func(context.Context) error {
					for r.spend(100) {
						sent.Add(100)
						time.Sleep(time.Millisecond)
						r.complete(r.meter.shard(0), r.now(), counts{bytes: 100})
					}
					return nil
				}
				if err := r.execute(t.Context(), slices.Repeat([]func(context.Context) error{worker}, 3)); err != nil {
					t.Fatal(err)
				}
				if sent.Load() != test.sent || r.meter.counts().bytes != test.sent || r.endReason != test.endReason {
					t.Errorf("sent %d, counted %d, ended by %s", sent.Load(), r.meter.counts().bytes, r.endReason)
				}
			})
		})
	}
}

func TestWorkerErrorStopsAllWorkers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		r := newRun(Window{Warmup: time.Hour, Duration: time.Hour}, 0, closedLoop, noUsage)
		err := r.execute(t.Context(), []func(context.Context) error{
			func(ctx context.Context) error {
				<-ctx.Done()
				return ctx.Err()
			},
			func(context.Context) error {
				time.Sleep(time.Second)
				return broken
			},
		})
		if !errors.Is(err, broken) || r.now() > time.Minute {
			t.Errorf("after %v: %v", r.now(), err)
		}
	})
}

func TestCanceledRunKeepsMeasurements(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		r := newRun(Window{Duration: time.Hour}, 0, closedLoop, noUsage)
		time.AfterFunc(5*time.Second, cancel)
		err := r.execute(ctx, []func(context.Context) error{func(ctx context.Context) error {
			for ctx.Err() == nil {
				time.Sleep(time.Second)
				r.complete(r.meter.shard(0), r.now(), counts{requests: 1})
			}
			return ctx.Err()
		}})
		if err != nil || r.endReason != EndedByInterrupt || r.meter.counts().requests < 4 {
			t.Errorf("%v, ended by %s after %d requests", err, r.endReason, r.meter.counts().requests)
		}
	})
}

func TestConsumersThatLagAtTheEndAreBehind(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRun(Window{Duration: time.Second}, 0, openLoop, noUsage)
		err := r.execute(t.Context(), []func(context.Context) error{func(context.Context) error {
			time.Sleep(4 * time.Second)
			r.observeDelivery(r.meter.shard(0), time.Second/2, r.now())
			return nil
		}})
		if behind := time.Duration(r.maxDelay.Load()); err != nil || behind != 3500*time.Millisecond {
			t.Errorf("%v behind: %v", behind, err)
		}
	})
}

func TestRunFailsIfResponsesNeverArrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRun(Window{Duration: time.Second}, 0, closedLoop, noUsage)
		err := r.execute(t.Context(), []func(context.Context) error{func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}})
		if err == nil || errors.Is(err, context.Canceled) {
			t.Errorf("got error %v, want an error about missing responses", err)
		}
	})
}

func TestProgressIsReportedEverySecond(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var reports []Progress
		w := Window{
			Warmup:   1500 * time.Millisecond,
			Duration: 3 * time.Second,
			Progress: func(p Progress) { reports = append(reports, p) },
		}
		r := newRun(w, 0, closedLoop, noUsage)
		err := r.execute(t.Context(), []func(context.Context) error{func(context.Context) error {
			for !r.isStopped() {
				due := r.now()
				time.Sleep(10 * time.Millisecond)
				r.complete(r.meter.shard(0), due, counts{requests: 1, bytes: 1000})
			}
			return nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		if len(reports) != 4 || !reports[0].WarmingUp || reports[1].WarmingUp {
			t.Fatalf("got progress reports %+v", reports)
		}
		p := reports[3]
		if p.Requests < 95 || p.Requests > 105 || p.P50 < 9*time.Millisecond || p.P50 > 11*time.Millisecond {
			t.Errorf("got progress report %+v", p)
		}
		if n := len(r.perSecond); n != 3 {
			t.Errorf("got %d per-second samples, want 3", n)
		}
	})
}
