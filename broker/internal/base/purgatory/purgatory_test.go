package purgatory

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/base/race"
	"moldau.dev/moldau/internal/base/testtier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// countingOp is an operation that completes when ready is set. It counts its completions and expirations.
type countingOp struct {
	Operation
	ready              atomic.Bool
	completed, expired atomic.Int32
}

func newCountingOp(deadline time.Time) *countingOp {
	c := &countingOp{}
	c.Deadline = deadline
	c.TryComplete = func() bool {
		if !c.ready.Load() {
			return false
		}
		c.completed.Add(1)
		return true
	}
	c.OnExpire = func() { c.expired.Add(1) }
	return c
}

// testPurgatory is a purgatory whose keys are plain values.
type testPurgatory[K comparable] struct {
	*Purgatory
	lists sync.Map
}

func newPurgatory[K comparable]() *testPurgatory[K] { return &testPurgatory[K]{Purgatory: New()} }

func (p *testPurgatory[K]) listsOf(keys ...K) (lists []*List) {
	for _, key := range keys {
		list, _ := p.lists.LoadOrStore(key, new(List))
		lists = append(lists, list.(*List))
	}
	return lists
}

func (p *testPurgatory[K]) Watch(op *Operation, keys ...K) bool {
	return p.Purgatory.Watch(op, p.listsOf(keys...)...)
}

func (p *testPurgatory[K]) Wait(ctx context.Context, deadline time.Time, try func() bool, keys ...K) bool {
	return p.Purgatory.Wait(ctx, deadline, try, p.listsOf(keys...)...)
}

func (p *testPurgatory[K]) Check(key K) int { return p.listsOf(key)[0].Check() }

// expectEmpty fails the test if the purgatory still holds an operation or a timer.
func expectEmpty[K comparable](t testing.TB, p *testPurgatory[K]) {
	t.Helper()
	if n := p.size.Load(); n != 0 {
		t.Errorf("got size %d, want 0", n)
	}
	for key, list := range p.lists.Range {
		if atomicptr.Load(&list.(*List).first) != nil {
			t.Errorf("the list of key %v is not empty", key)
		}
	}
	for h := range percpu.All(&p.timers.heaps) {
		if n := len(h.heap); n != 0 {
			t.Errorf("%d timers are left", n)
		}
	}
}

func TestWatchCompletesAtOnceWhenReady(t *testing.T) {
	p := newPurgatory[string]()
	op := newCountingOp(time.Now().Add(time.Hour))
	op.ready.Store(true)
	if !p.Watch(&op.Operation, "a") || op.completed.Load() != 1 {
		t.Error("not completed")
	}
	expectEmpty(t, p)
}

func TestOperationWatchingSeveralKeysCompletesOnce(t *testing.T) {
	p := newPurgatory[string]()
	op := newCountingOp(time.Now().Add(time.Hour))
	if p.Watch(&op.Operation, "a", "b", "a") {
		t.Fatal("completed too early")
	}
	if p.Size() != 1 || p.Check("a") != 0 || p.Check("c") != 0 {
		t.Fatalf("size %d", p.Size())
	}
	op.ready.Store(true)
	if n := p.Check("b"); n != 1 {
		t.Errorf("check completed %d", n)
	}
	if n := p.Check("a"); n != 0 {
		t.Errorf("second check completed %d", n)
	}
	if op.completed.Load() != 1 || op.expired.Load() != 0 {
		t.Errorf("completed %d, expired %d", op.completed.Load(), op.expired.Load())
	}
	expectEmpty(t, p)
}

func TestCheckTriesOperationOnceDespiteDuplicateKeys(t *testing.T) {
	p := newPurgatory[string]()
	tried := 0
	ready := false
	p.Watch(&Operation{TryComplete: func() bool {
		tried++
		return ready
	}}, "a", "b", "a", "b", "a")
	tried = 0
	p.Check("a")
	if tried != 1 {
		t.Errorf("tried %d times, want 1", tried)
	}
	ready = true
	p.Check("b")
	expectEmpty(t, p)
}

// A completed operation must be removed from the watch lists of all its keys, even if Check is never called for those
// keys.
func TestCompletedOperationsAreRemovedFromAllWatchLists(t *testing.T) {
	p := newPurgatory[int]()
	for i := range 10_000 {
		op := newCountingOp(time.Time{})
		p.Watch(&op.Operation, 0, i+1)
		op.ready.Store(true)
		p.Check(i + 1)
	}
	expectEmpty(t, p)
}

func TestOperationsExpireAtTheirDeadlines(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPurgatory[string]()
		ctx, cancel := context.WithCancel(t.Context())
		var run sync.WaitGroup
		run.Go(func() { _ = p.Run(ctx) })
		start := time.Now()
		var order []time.Duration
		for _, d := range []time.Duration{300, 100, 500, 100, 200} {
			op := &Operation{
				TryComplete: func() bool { return false },
				OnExpire:    func() { order = append(order, time.Since(start).Round(10*time.Millisecond)) },
				Deadline:    start.Add(d * time.Millisecond),
			}
			p.Watch(op, "key")
		}
		forever := newCountingOp(time.Time{})
		p.Watch(&forever.Operation, "key")
		time.Sleep(time.Second)
		synctest.Wait()
		want := []time.Duration{100, 100, 200, 300, 500}
		if len(order) != len(want) {
			t.Fatalf("expired at %v", order)
		}
		for i := range want {
			if order[i] != want[i]*time.Millisecond {
				t.Errorf("expired at %v, want %v ms", order, want)
			}
		}
		late := newCountingOp(time.Now().Add(time.Hour))
		p.Watch(&late.Operation, "key")
		cancel()
		run.Wait()
		if late.expired.Load() != 1 {
			t.Error("stopping Run did not expire the waiting operation")
		}
		after := newCountingOp(time.Now().Add(time.Hour))
		if !p.Watch(&after.Operation, "key") || after.expired.Load() != 1 {
			t.Error("an operation hangs after the end of Run")
		}
		forever.ready.Store(true)
		p.Check("key")
		expectEmpty(t, p)
	})
}

// Calling Check from inside an operation's TryComplete callback must not deadlock. It must cause TryComplete to be
// called again, so that a concurrent state change is not missed.
func TestCheckCalledFromTryCompleteTriggersRetry(t *testing.T) {
	p := newPurgatory[string]()
	tries := 0
	op := &Operation{}
	op.TryComplete = func() bool {
		tries++
		if tries == 3 {
			p.Check("key") // Simulate a state change that occurs just after TryComplete has checked its condition.
			return false
		}
		return tries == 4
	}
	p.Watch(op, "key")
	p.Check("key")
	if tries != 4 {
		t.Errorf("got %d tries, want 4", tries)
	}
	expectEmpty(t, p)
}

// Many goroutines change state, call Check and expire operations concurrently. Each operation must end exactly once,
// and none may remain in the purgatory.
func TestConcurrentOperationsCompleteOrExpireExactlyOnce(t *testing.T) {
	p := newPurgatory[int]()
	ctx, cancel := context.WithCancel(t.Context())
	var run, work sync.WaitGroup
	run.Go(func() { _ = p.Run(ctx) })
	const keys = 5
	var marks [keys]atomic.Int64
	for range 4 {
		work.Go(func() {
			for range 2000 {
				key := rand.IntN(keys)
				marks[key].Add(1)
				p.Check(key)
			}
		})
	}
	var ops [4][]*countingOp
	for i := range ops {
		work.Go(func() {
			for range 1000 {
				a, b := rand.IntN(keys), rand.IntN(keys)
				target := marks[a].Load() + rand.Int64N(3)
				op := newCountingOp(time.Now().Add(time.Duration(rand.IntN(3)) * time.Millisecond))
				complete := op.TryComplete
				op.TryComplete = func() bool {
					if marks[a].Load() >= target {
						op.ready.Store(true)
					}
					return complete()
				}
				ops[i] = append(ops[i], op)
				p.Watch(&op.Operation, a, b)
			}
		})
	}
	work.Wait()
	cancel()
	run.Wait()
	for i := range ops {
		for _, op := range ops[i] {
			if c, e := op.completed.Load(), op.expired.Load(); c+e != 1 {
				t.Fatalf("completed %d times, expired %d times", c, e)
			}
		}
	}
	expectEmpty(t, p)
}

func TestWaitReturnsOnSuccessTimeoutOrCancellation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPurgatory[string]()
		running, end := context.WithCancel(t.Context())
		var run sync.WaitGroup
		run.Go(func() { _ = p.Run(running) })
		ready := atomic.Bool{}
		try := ready.Load
		start := time.Now()
		if p.Wait(t.Context(), start.Add(time.Second), try, "a") || time.Since(start) != time.Second {
			t.Errorf("returned after %v", time.Since(start))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if p.Wait(ctx, time.Time{}, try, "a") {
			t.Error("Wait returned true although the condition is false")
		}
		go func() {
			time.Sleep(time.Second)
			p.Check("b")
			ready.Store(true)
			time.Sleep(time.Second)
			p.Check("a")
		}()
		start = time.Now()
		if !p.Wait(t.Context(), start.Add(time.Minute), try, "a", "b") || time.Since(start) != 2*time.Second {
			t.Errorf("returned after %v", time.Since(start))
		}
		end()
		run.Wait()
		expectEmpty(t, p)
	})
}

// reusedOp is a test operation that is passed to Watch again as soon as its Freed callback has run.
type reusedOp struct {
	Operation
	inUse atomic.Bool // inUse is true from the call of Watch until the Freed callback runs.
	freed chan struct{}
}

func TestFreedOperationsCanBeReused(t *testing.T) {
	p := newPurgatory[int]()
	ctx, cancel := context.WithCancel(t.Context())
	var run, watchers, checkers sync.WaitGroup
	run.Go(func() { _ = p.Run(ctx) })
	var value [4]atomic.Int64
	stop := make(chan struct{})
	for range 2 {
		checkers.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				value[i%4].Add(1)
				p.Check(i % 4)
			}
		})
	}
	for i := range 4 {
		watchers.Go(func() {
			op := &reusedOp{freed: make(chan struct{}, 1)}
			var want int64
			ended := 0
			op.TryComplete = func() bool {
				if !op.inUse.Load() {
					t.Error("tried after it was freed")
				}
				if value[i].Load() < want {
					return false
				}
				ended++
				return true
			}
			op.OnExpire = func() { ended++ }
			op.Freed = func() {
				op.inUse.Store(false)
				op.freed <- struct{}{}
			}
			for n := range testtier.Pick(30, 500) {
				op.inUse.Store(true)
				want = value[i].Load() + 2
				op.Deadline = time.Now().Add(time.Duration(n%3) * time.Millisecond)
				p.Watch(&op.Operation, i, (i+1)%4)
				<-op.freed
				if ended != n+1 {
					t.Errorf("the operation ended %d times after %d calls of Watch", ended, n+1)
					return
				}
			}
		})
	}
	watchers.Wait()
	close(stop)
	checkers.Wait()
	cancel()
	run.Wait()
	expectEmpty(t, p)
}

func TestForceCompleteExpiresOperation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPurgatory[string]()
		ctx, cancel := context.WithCancel(t.Context())
		var run sync.WaitGroup
		run.Go(func() { _ = p.Run(ctx) })
		for name, before := range map[string]bool{"before Watch": true, "while it waits": false} {
			op := newCountingOp(time.Now().Add(time.Hour))
			if before {
				p.ForceComplete(&op.Operation)
			}
			p.Watch(&op.Operation, "key")
			synctest.Wait()
			if got := op.expired.Load() == 1; got != before {
				t.Errorf("%s: expired %v", name, got)
			}
			p.ForceComplete(&op.Operation)
			time.Sleep(2 * minSleep)
			if op.expired.Load() != 1 || op.completed.Load() != 0 {
				t.Errorf("%s: expired %d times", name, op.expired.Load())
			}
		}
		op := newCountingOp(time.Now().Add(time.Minute))
		op.ready.Store(true)
		p.ForceComplete(&op.Operation)
		if !p.Watch(&op.Operation, "key") || op.completed.Load() != 1 {
			t.Error("a forced operation whose condition holds did not complete")
		}
		op.ready.Store(false)
		if p.Watch(&op.Operation, "key") {
			t.Error("ForceComplete also affected the next Watch")
		}
		cancel()
		run.Wait()
		expectEmpty(t, p)
	})
}

// ForceComplete may run on another CPU than Watch, at any moment. Without a wake-up the test would wait for an hour.
func TestForceCompleteIsNotLostInARaceWithWatch(t *testing.T) {
	p := newPurgatory[int]()
	ctx, cancel := context.WithCancel(t.Context())
	var run sync.WaitGroup
	run.Go(func() { _ = p.Run(ctx) })
	defer run.Wait()
	defer cancel()
	for range 2000 {
		expired := make(chan struct{})
		op := &Operation{
			TryComplete: func() bool { return false },
			OnExpire:    func() { close(expired) },
			Deadline:    time.Now().Add(time.Hour),
		}
		run.Go(func() { p.Watch(op, 0) })
		run.Go(func() { p.ForceComplete(op) })
		select {
		case <-expired:
		case <-time.After(must.Timeout):
			t.Fatal("the operation did not expire")
		}
	}
}

// This test compares the timer heap with a simple model after random additions and removals.
func TestTimerHeapMatchesModel(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		var timers timers
		timers.init()
		alive := map[*Operation]bool{}
		var ops []*Operation
		for range rapid.IntRange(0, 200).Draw(t, "steps") {
			if len(ops) > 0 && rapid.IntRange(0, 2).Draw(t, "remove") == 0 {
				op := ops[rapid.IntRange(0, len(ops)-1).Draw(t, "which")]
				op.removeTimer()
				delete(alive, op)
				continue
			}
			op := &Operation{Deadline: timers.base.Add(time.Duration(rapid.IntRange(0, 50).Draw(t, "deadline")))}
			op.OnExpire = func() {
				if !alive[op] {
					t.Fatal("a removed operation expired")
				}
				delete(alive, op)
			}
			ops = append(ops, op)
			alive[op] = true
			timers.add(op)
		}
		for now := range time.Duration(51) {
			timers.expireDue(now)
			for op := range alive {
				if op.Deadline.Sub(timers.base) <= now {
					t.Fatalf("not expired at %d", now)
				}
			}
		}
	})
}

func BenchmarkCheckUnwatched(b *testing.B) {
	key := new(List)
	b.ReportAllocs()
	for b.Loop() {
		key.Check()
	}
}

func BenchmarkWatchAndCheck(b *testing.B) {
	p, key := New(), new(List)
	b.ReportAllocs()
	for b.Loop() {
		ready := false
		p.Watch(&Operation{TryComplete: func() bool { return ready }, Deadline: time.Now().Add(time.Hour)}, key)
		ready = true
		key.Check()
	}
}

func TestReusedOperationDoesNotAllocate(t *testing.T) {
	p := New()
	keys := []*List{{}, {}}
	ready := false
	op := &Operation{TryComplete: func() bool { return ready }, Deadline: time.Now().Add(time.Hour)}
	if n := testing.AllocsPerRun(100, func() {
		ready = false
		p.Watch(op, keys...)
		ready = true
		keys[1].Check()
	}); n >= 1 && !race.Enabled {
		t.Errorf("got %v allocations, want 0", n)
	}
}
