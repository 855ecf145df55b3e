package instance

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Budget limits the threads of all applications of a Process together. If a field is 0, only the fixed limits of each
// thread apply.
type Budget struct {
	// CPUs is the number of threads that process records at the same time.
	CPUs int
	// InputMemory is for fetched records, and OutputMemory for records that wait for a broker, in bytes. They are not
	// hard limits: a broker always returns a whole batch, and input is throttled but not stopped at the limit.
	InputMemory, OutputMemory int64
	// CommitsPerSecond stretches the commit intervals of busy threads, but not beyond a second.
	CommitsPerSecond int
	// Pace, if not nil, is called at the start of each turn, and may pause it until the context ends. The thread keeps
	// its slot in the limit of CPUs meanwhile, so the threads resume one after another. Pace is not called if CPUs is
	// 0.
	Pace func(context.Context)
}

const (
	// turnDuration is how long a thread processes records before it lets the next thread use the CPU.
	turnDuration = 2 * time.Millisecond
	// For pacedPeriod after a pause, a turn lasts up to maxPacedTurn, because each of the few turns costs a commit. The
	// turns of all busy sessions then last at most pacedRound together.
	pacedPeriod  = time.Second
	maxPacedTurn = 20 * time.Millisecond
	pacedRound   = 500 * time.Millisecond
	// turnTimeout is the time after which a thread that is stuck in one record no longer counts as using a CPU. It may
	// be waiting for a broker or a schema registry, which must not stop the other applications.
	turnTimeout = 50 * time.Millisecond
	// busyPeriod is how long a session counts as busy after it has last had records.
	busyPeriod = 2 * time.Second
	// While the input memory is exhausted, an owner's responses are admitted at a rate of its share in overdraftPeriod,
	// but none waits for longer than maxAdmissionWait at the head of the owner's line.
	overdraftPeriod  = 16 * time.Second
	maxAdmissionWait = time.Second
	// idleCostPerSession and maxIdleInterval determine how often an idle session does its housekeeping.
	idleCostPerSession = 25 * time.Millisecond
	maxIdleInterval    = 5 * time.Second
)

// sharedBudget is the use of a Budget by all owners. It is safe for concurrent use.
type sharedBudget struct {
	Budget
	// sessions and busy count the sessions of all owners. owners and busyOwners count the schedulers that have some.
	sessions, busy, owners, busyOwners atomic.Int64
	// cpus has an element for each running turn. A channel serves blocked senders in order.
	cpus chan struct{}
	// pausedAt is the end of the last pause, or nil.
	pausedAt atomic.Pointer[time.Time]
	// input is the estimated memory of all decoded input records. decoding has an element while a response is decoded.
	input    atomic.Int64
	decoding chan struct{}

	mu         sync.Mutex
	schedulers map[string]*scheduler
}

func newSharedBudget(budget Budget) *sharedBudget {
	return &sharedBudget{
		Budget: budget, cpus: make(chan struct{}, budget.CPUs), decoding: make(chan struct{}, 1),
		schedulers: map[string]*scheduler{},
	}
}

// scheduler divides one owner's share of a Budget among the owner's sessions. It is safe for concurrent use.
//
// The owners have equal shares, however many sessions each of them has. A session waits for a CPU or for input memory
// first in the line of its owner, and then in the common line, so the owners take turns. Go's scheduler would treat all
// sessions alike, and heartbeats and queries would wait behind all busy ones. Each session reads and observes its share
// of the memory by itself, so no session has to take anything away from another one.
type scheduler struct {
	budget *sharedBudget
	owner  string
	// instances counts the references to the scheduler. budget.mu guards it.
	instances int
	// sessions counts the owner's sessions, and busy those that have had records within busyPeriod.
	sessions, busy atomic.Int64
	// cpus has an element for each turn that is running or in the common line.
	cpus chan struct{}

	// input is the owner's part of budget.input.
	input atomic.Int64
	// admitting has an element while a response waits for input memory or is decoded. inputFreed wakes that response.
	admitting, inputFreed chan struct{}
	// overdraftAt is the time from which the next response may exceed the budget. admitting guards it.
	overdraftAt time.Time
}

// newScheduler returns a scheduler that has a whole Budget.
func newScheduler(budget Budget) *scheduler { return newSharedBudget(budget).schedulerOf("") }

// schedulerOf returns the scheduler of an owner. The caller must release it.
func (b *sharedBudget) schedulerOf(owner string) *scheduler {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.schedulers[owner]
	if s == nil {
		s = &scheduler{
			budget: b, owner: owner, cpus: make(chan struct{}, b.CPUs),
			admitting: make(chan struct{}, 1), inputFreed: make(chan struct{}, 1),
		}
		b.schedulers[owner] = s
	}
	s.instances++
	return s
}

func (s *scheduler) release() {
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	s.instances--
	if s.instances == 0 {
		delete(s.budget.schedulers, s.owner)
	}
}

// addSession changes the number of sessions by 1 or -1.
func (s *scheduler) addSession(change int64) {
	s.budget.sessions.Add(change)
	countOwner(&s.sessions, &s.budget.owners, change)
}

// addBusy changes the number of busy sessions by 1 or -1.
func (s *scheduler) addBusy(change int64) {
	s.budget.busy.Add(change)
	countOwner(&s.busy, &s.budget.busyOwners, change)
}

// countOwner changes the number of an owner's sessions. It also changes the number of owners if that was the first or
// the last session.
func countOwner(sessions, owners *atomic.Int64, change int64) {
	if after := sessions.Add(change); after == 0 || after == change {
		owners.Add(change)
	}
}

// busyParts returns the number by which a budget is divided for one of the owner's busy sessions.
func (s *scheduler) busyParts() int64 {
	return max(1, s.budget.busyOwners.Load()) * max(1, s.busy.Load())
}

// takeTurn waits for a CPU and for Budget.Pace. It then calls work, which should return after the given duration. It
// does not call work if ctx ends during the wait.
func (s *scheduler) takeTurn(ctx context.Context, work func(time.Duration)) {
	if s.budget.CPUs == 0 {
		work(turnDuration)
		return
	}
	if !acquire(ctx, s.cpus) {
		return
	}
	if !acquire(ctx, s.budget.cpus) {
		<-s.cpus
		return
	}
	duration := s.awaitPace(ctx)
	expiry := time.AfterFunc(turnTimeout, s.endTurn)
	defer func() {
		if expiry.Stop() {
			s.endTurn()
		}
	}()
	if ctx.Err() == nil {
		work(duration)
	}
}

// awaitPace calls Budget.Pace, and returns the duration of the turn that follows.
func (s *scheduler) awaitPace(ctx context.Context) time.Duration {
	if s.budget.Pace == nil {
		return turnDuration
	}
	began := time.Now()
	s.budget.Pace(ctx)
	if time.Since(began) > turnDuration {
		s.budget.pausedAt.Store(new(time.Now()))
	}
	if at := s.budget.pausedAt.Load(); at == nil || time.Since(*at) > pacedPeriod {
		return turnDuration
	}
	// The owners alternate, so their turns must be equally long.
	return max(turnDuration, min(maxPacedTurn, pacedRound/time.Duration(max(1, s.budget.busy.Load()))))
}

// acquire adds an element to a channel. It returns false if ctx ends first.
func acquire(ctx context.Context, slots chan<- struct{}) bool {
	select {
	case slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *scheduler) endTurn() {
	<-s.budget.cpus
	<-s.cpus
}

// stateShare returns the fraction of the state memory for one session of an application with the given threads. If
// there are other applications, one half is divided among all sessions, and the other half among the busy ones.
func (s *scheduler) stateShare(threads int, isBusy bool) float64 {
	share := 0.5 / float64(max(1, s.budget.owners.Load())*max(1, s.sessions.Load()))
	switch {
	case s.budget.sessions.Load() <= int64(threads):
		return 1 / float64(threads)
	case isBusy:
		return share + 0.5/float64(s.busyParts())
	}
	return share
}

// fetchSize returns the limit for one response to a busy session, in bytes.
func (s *scheduler) fetchSize() int {
	if s.budget.InputMemory == 0 {
		return maxFetchSize
	}
	// A queue holds up to two responses, and small records need about four times their size when they are decoded.
	return int(min(max(s.budget.InputMemory/8/s.busyParts(), minPartitionSize), maxFetchSize))
}

// admitInput waits for input memory and calls decode, which returns the memory that it has taken. The caller releases
// that with addInput. The wait is limited, because the memory may be held by joins that wait for their other input.
func (s *scheduler) admitInput(ctx context.Context, decode func() int64) {
	if s.budget.InputMemory == 0 {
		s.addInput(decode())
		return
	}
	select {
	case s.admitting <- struct{}{}:
		defer func() { <-s.admitting }()
	case <-ctx.Done():
		return
	}
	s.awaitInputMemory()
	s.budget.decoding <- struct{}{}
	defer func() { <-s.budget.decoding }()
	size := decode()
	s.addInput(size)
	wait := time.Duration(float64(overdraftPeriod) * float64(size) / float64(s.inputShare()))
	s.overdraftAt = time.Now().Add(min(wait, maxAdmissionWait))
}

// inputShare returns the input memory that the owner may hold even if other owners have exhausted the budget.
func (s *scheduler) inputShare() int64 {
	return max(1, s.budget.InputMemory/max(1, s.budget.owners.Load()))
}

func (s *scheduler) hasInputMemory() bool {
	return s.budget.input.Load() < s.budget.InputMemory || s.input.Load() < s.inputShare()
}

func (s *scheduler) awaitInputMemory() {
	for timeout := time.After(time.Until(s.overdraftAt)); !s.hasInputMemory(); {
		select {
		case <-s.inputFreed:
		case <-timeout:
			return
		}
	}
}

// addInput changes the memory that decoded input uses. size is negative for a release.
func (s *scheduler) addInput(size int64) {
	s.budget.input.Add(size)
	s.input.Add(size)
	if size < 0 && s.hasInputMemory() {
		signal(s.inputFreed)
	}
}

// exceedsOutputShare reports whether a session with so many bytes of unsent output must wait for the brokers.
func (s *scheduler) exceedsOutputShare(size int64) bool {
	return s.budget.OutputMemory > 0 && size > s.budget.OutputMemory/s.busyParts()
}

// commitInterval returns the interval that a session uses now instead of the configured one.
func (s *scheduler) commitInterval(configured time.Duration) time.Duration {
	if s.budget.CommitsPerSecond == 0 {
		return configured
	}
	stretched := time.Duration(s.busyParts()) * time.Second / time.Duration(s.budget.CommitsPerSecond)
	return max(configured, min(stretched, time.Second))
}

// idleInterval returns the housekeeping interval of an idle session. It grows with the number of sessions, so that
// their total cost stays the same. The price is that idle timeouts become less precise.
func (s *scheduler) idleInterval() time.Duration {
	return min(max(time.Duration(s.budget.sessions.Load())*idleCostPerSession, housekeepingInterval), maxIdleInterval)
}

// signal wakes the receiver of a channel with capacity 1. It does not block.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
