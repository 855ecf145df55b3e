package admission

import (
	"sync"
	"sync/atomic"
	"time"
)

// Controller divides the CPU time of one node. It is safe for concurrent use. A nil *Controller is valid, and never
// delays any work.
type Controller struct {
	limits  func() Limits
	started time.Time

	// Requests read these flags. They rarely change, and the padding separates them from the frequent writes below.
	isMeasuring  atomic.Bool
	isProtecting atomic.Bool
	// hasReplicated is set by NoteReplication, and cleared by each adjustment.
	hasReplicated atomic.Bool
	_             [64]byte
	// observed and late are the totals of the probes, and workedAt is the time from started to the last charge. All are
	// in nanoseconds.
	observed, late, workedAt atomic.Int64

	mu   sync.Mutex // mu guards the fields below. No other lock is acquired while it is held.
	core core
	// counted holds the totals of the probes at the last adjustment.
	counted delays
}

// New returns a Controller. It calls limits up to ten times per second while there is background work. That function
// must not block.
func New(limits func() Limits) *Controller {
	return &Controller{limits: limits, started: time.Now(), core: newCore()}
}

// IsMeasuring reports whether there is background work. Only then does the Controller need the samples of probes.
func (c *Controller) IsMeasuring() bool { return c != nil && c.isMeasuring.Load() }

// IsProtecting reports whether producers may have depended on this node during the latest background work. Work should
// then proceed in small pieces.
func (c *Controller) IsProtecting() bool { return c != nil && c.isProtecting.Load() }

// NoteReplication reports that the node has received records as a follower. Producers with acks=all wait for that, so
// background work yields its CPU. It does not pause, because the delays of replication are not measured.
func (c *Controller) NoteReplication() {
	if c.IsMeasuring() && !c.hasReplicated.Load() {
		c.hasReplicated.Store(true)
	}
}

// Charge accounts for the CPU time that one worker has used during the time span elapsed, which ends now. It returns
// how long the worker must pause, which is at most MaxWait. Work that has a goroutine should call Begin instead.
func (c *Controller) Charge(k Kind, used, elapsed time.Duration) time.Duration {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.workedAt.Store(int64(now.Sub(c.started)))
	if !c.isMeasuring.Load() {
		c.isMeasuring.Store(true)
	}
	if c.core.isAdjustmentDue(now) {
		limits := c.limits()
		observed, late := time.Duration(c.observed.Load()), time.Duration(c.late.Load())
		recent := delays{observed - c.counted.observed, late - c.counted.late, c.hasReplicated.Swap(false)}
		c.core.adjust(now, limits, recent)
		c.counted = delays{observed: observed, late: late}
		c.isProtecting.Store(c.core.isProtecting(now))
	}
	return c.core.charge(now, k, used, elapsed)
}

// count adds the CPU time of urgent work to the statistics. Other workers of the kind do not pay for it.
func (c *Controller) count(k Kind, used time.Duration) {
	if c == nil {
		return
	}
	c.Delay(k) // This keeps the measurement running.
	c.mu.Lock()
	defer c.mu.Unlock()
	c.core.accounts[k].totalUsed += used
}

// Delay returns how long a kind must pause before it continues, which is at most MaxWait.
func (c *Controller) Delay(k Kind) time.Duration { return c.Charge(k, 0, 0) }

// Stats describes the decisions of a Controller.
type Stats struct {
	// Share is the fraction of the CPUs that background work may use. It is 1 without producers or without work.
	Share float64
	// Observed is the time during which requests were measured, and Late is the part in which they waited too long.
	Observed, Late time.Duration
	Kinds          [NumKinds]KindStats
}

// KindStats describes one kind of work.
type KindStats struct {
	// Used is the CPU time of the kind, and Held is the time during which it had to pause.
	Used, Held time.Duration
	// IsHeldBack is true if the kind has paused for most of the last minutes, with a share close to the minimum.
	IsHeldBack bool
}

// Stats returns the current state, and the totals since New. c must not be nil.
func (c *Controller) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	s := Stats{Share: 1, Observed: time.Duration(c.observed.Load()), Late: time.Duration(c.late.Load())}
	if now.Sub(c.core.adjustedAt) < measureTime {
		s.Share = c.core.currentShare(c.core.adjustedAt)
	}
	for k := range NumKinds {
		a := &c.core.accounts[k]
		s.Kinds[k] = KindStats{Used: a.totalUsed, Held: a.totalHeld, IsHeldBack: c.core.isHeldBack(now, k)}
	}
	return s
}
