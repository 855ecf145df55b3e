package instance

import (
	"context"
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
}

const (
	// turnDuration is how long a thread processes records before it lets the next thread use the CPU.
	turnDuration = 2 * time.Millisecond
	// turnTimeout is the time after which a thread that is stuck in one record no longer counts as using a CPU. It may
	// be waiting for a broker or a schema registry, which must not stop the other applications.
	turnTimeout = 50 * time.Millisecond
	// busyPeriod is how long a session counts as busy after it has last had records.
	busyPeriod = 2 * time.Second
	// While the input memory is exhausted, responses are admitted at a rate of one budget in overdraftPeriod, but none
	// waits for longer than maxAdmissionWait at the head of the line.
	overdraftPeriod  = 16 * time.Second
	maxAdmissionWait = time.Second
	// idleCostPerSession and maxIdleInterval determine how often an idle session does its housekeeping.
	idleCostPerSession = 25 * time.Millisecond
	maxIdleInterval    = 5 * time.Second
)

// scheduler divides a Budget among the sessions of a process. It is safe for concurrent use.
//
// Sessions take turns on the CPUs in the order of their arrival. Go's scheduler would be fair too, but heartbeats and
// queries would then wait behind all busy sessions. Memory is divided into equal shares, which each session reads and
// observes by itself, so no session has to take anything away from another one.
type scheduler struct {
	budget Budget
	// sessions counts all sessions, and busy those that have had records within busyPeriod.
	sessions, busy atomic.Int64
	// cpus has an element for each running turn. A channel serves blocked senders in order.
	cpus chan struct{}

	// input is the estimated memory of all decoded input records.
	input atomic.Int64
	// admitting has an element while a response waits for input memory or is decoded. inputFreed wakes that response.
	admitting, inputFreed chan struct{}
	// overdraftAt is the time from which the next response may exceed the budget. admitting guards it.
	overdraftAt time.Time
}

func newScheduler(budget Budget) *scheduler {
	return &scheduler{
		budget: budget, cpus: make(chan struct{}, budget.CPUs),
		admitting: make(chan struct{}, 1), inputFreed: make(chan struct{}, 1),
	}
}

// takeTurn waits for a CPU and calls work, which should return after turnDuration.
func (s *scheduler) takeTurn(work func()) {
	if s.budget.CPUs > 0 {
		s.cpus <- struct{}{}
		expiry := time.AfterFunc(turnTimeout, func() { <-s.cpus })
		defer func() {
			if expiry.Stop() {
				<-s.cpus
			}
		}()
	}
	work()
}

// stateShare returns the fraction of the state memory for one session of an application with the given threads. If
// there are other applications, one half is divided among all sessions, and the other half among the busy ones.
func (s *scheduler) stateShare(threads int, isBusy bool) float64 {
	sessions := s.sessions.Load()
	switch {
	case sessions <= int64(threads):
		return 1 / float64(threads)
	case isBusy:
		return 0.5/float64(sessions) + 0.5/float64(max(1, s.busy.Load()))
	}
	return 0.5 / float64(sessions)
}

// fetchSize returns the limit for one response to a busy session, in bytes.
func (s *scheduler) fetchSize() int {
	if s.budget.InputMemory == 0 {
		return maxFetchSize
	}
	// A queue holds up to two responses, and small records need about four times their size when they are decoded.
	return int(min(max(s.budget.InputMemory/8/max(1, s.busy.Load()), minPartitionSize), maxFetchSize))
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
	size := decode()
	s.addInput(size)
	wait := time.Duration(float64(overdraftPeriod) * float64(size) / float64(s.budget.InputMemory))
	s.overdraftAt = time.Now().Add(min(wait, maxAdmissionWait))
}

func (s *scheduler) awaitInputMemory() {
	for timeout := time.After(time.Until(s.overdraftAt)); s.input.Load() >= s.budget.InputMemory; {
		select {
		case <-s.inputFreed:
		case <-timeout:
			return
		}
	}
}

// addInput changes the memory that decoded input uses. size is negative for a release.
func (s *scheduler) addInput(size int64) {
	if s.input.Add(size) < s.budget.InputMemory && size < 0 {
		signal(s.inputFreed)
	}
}

// exceedsOutputShare reports whether a session with so many bytes of unsent output must wait for the brokers.
func (s *scheduler) exceedsOutputShare(size int64) bool {
	return s.budget.OutputMemory > 0 && size > s.budget.OutputMemory/max(1, s.busy.Load())
}

// commitInterval returns the interval that a session uses now instead of the configured one.
func (s *scheduler) commitInterval(configured time.Duration) time.Duration {
	if s.budget.CommitsPerSecond == 0 {
		return configured
	}
	stretched := time.Duration(s.busy.Load()) * time.Second / time.Duration(s.budget.CommitsPerSecond)
	return max(configured, min(stretched, time.Second))
}

// idleInterval returns the housekeeping interval of an idle session. It grows with the number of sessions, so that
// their total cost stays the same. The price is that idle timeouts become less precise.
func (s *scheduler) idleInterval() time.Duration {
	return min(max(time.Duration(s.sessions.Load())*idleCostPerSession, housekeepingInterval), maxIdleInterval)
}

// signal wakes the receiver of a channel with capacity 1. It does not block.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
