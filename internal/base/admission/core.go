package admission

import (
	"math"
	"slices"
	"time"
)

const (
	// MaxWait is the longest pause of a goroutine or a process. It is far below the timeouts of sessions and
	// transactions.
	MaxWait = time.Second
	// maxDebt limits how long one large piece of work can hold back the later work of its kind.
	maxDebt = 10 * MaxWait
	// maxCredit is the unused time that a kind may use later. It makes up for timers that fire late.
	maxCredit = 2 * time.Millisecond

	// adjustInterval is the shortest time between two changes of the share.
	adjustInterval = 100 * time.Millisecond
	// measureTime is how long requests are still measured after the last background work. It exceeds MaxWait, so that
	// the measurement continues during a pause.
	measureTime = 2 * MaxWait
	// idleTime is the time without a Produce request after which background work may use all CPUs.
	idleTime = time.Second

	// lateTarget is the fraction of the time during which requests may be late. It is below 1 %, so that late requests
	// do not determine the 99th percentile.
	lateTarget = 0.005
	// halvingTime is the late time above the target that halves the share. The same time below the target doubles it,
	// which takes at least two seconds.
	halvingTime = 10 * time.Millisecond
	// maxShare leaves room for a sudden rise of the producers' load.
	maxShare = 0.75

	// recentTime is the time constant of account.recentlyHeld.
	recentTime = 5 * time.Minute
)

// Limits bounds the decisions of a Controller. A share is a fraction of all CPUs, from 0 to 1.
type Limits struct {
	// CPUs is the number of CPUs of the node.
	CPUs float64
	// MinShare is guaranteed to all background work together. It must be above 0. With 1, requests pause no work.
	MinShare float64
	// IsUrgent marks the kinds that must not pause for requests at the moment.
	IsUrgent [NumKinds]bool
}

const unlimited = math.MaxFloat64

// delays summarizes the samples of the probes. Each sample stands for a span of time. observed is the sum of all these
// spans, and late is the sum for the requests that waited too long.
type delays struct {
	observed, late time.Duration
	// hasReplicated is true if the node has received records as a follower.
	hasReplicated bool
}

// core decides how long background work must pause. It is deterministic, and is not safe for concurrent use.
//
// The share is multiplied by 2^((allowed − late) / halvingTime) in each interval. It is therefore stable only if the
// requests are late for lateTarget of the time on average, or if it has reached a bound.
type core struct {
	limits     Limits
	adjustedAt time.Time
	// producedAt is the last adjustment before which a request was observed. neededAt is the last one at which
	// producers may have depended on this node.
	producedAt, neededAt time.Time
	// share is the limit for all kinds together. It applies only while the node has producers.
	share    float64
	accounts [NumKinds]account
}

// account tracks the CPU time of one kind.
type account struct {
	// rate is the number of CPUs that the kind may use.
	rate float64
	// all holds the debt of all workers at the full rate. light holds that of the light workers at half of the rate.
	all, light ledger
	// used and held are the CPU time and the time in debt since the last adjustment.
	used, held time.Duration
	// totalUsed and totalHeld are the same since the start.
	totalUsed, totalHeld time.Duration
	// recentlyHeld is the moving average of the fraction of time in debt while the share is close to its minimum.
	recentlyHeld float64
}

// ledger tracks whether work is within a rate.
type ledger struct {
	// paidUntil is the time at which all work so far is within the rate.
	paidUntil time.Time
}

// debt returns how long the work must pause to be within the rate.
func (l *ledger) debt(now time.Time) time.Duration { return max(l.paidUntil.Sub(now), 0) }

// add records the CPU time of one worker during the time span elapsed, which ends now.
func (l *ledger) add(now time.Time, used, elapsed time.Duration, rate float64) {
	balance := max(l.paidUntil.Sub(now), -elapsed-maxCredit)
	l.paidUntil = now.Add(time.Duration(min(float64(balance)+float64(used)/rate, float64(maxDebt))))
}

// newCore returns a core whose first adjustment is due. The caller must make it before the first charge.
func newCore() core { return core{share: maxShare} }

func (c *core) isAdjustmentDue(now time.Time) bool { return now.Sub(c.adjustedAt) >= adjustInterval }

// adjust sets the share from the delays since the last adjustment, and divides it among the kinds.
func (c *core) adjust(now time.Time, limits Limits, d delays) {
	elapsed := now.Sub(c.adjustedAt)
	if elapsed > measureTime {
		// The samples are from the end of earlier work. The new work yields until it is known to have no producers.
		d, elapsed, c.neededAt = delays{}, measureTime, now
	}
	if d.observed > 0 {
		c.producedAt = now
	}
	if d.observed > 0 || d.hasReplicated {
		c.neededAt = now
	}
	c.limits = limits
	late := float64(d.late) / float64(max(d.observed, elapsed))
	// One stall of the whole machine must not take more than half of the share.
	doublings := max((lateTarget-late)*float64(elapsed)/float64(halvingTime), -1)
	c.share = max(min(c.share*math.Exp2(doublings), maxShare), limits.MinShare)

	level := c.fairLevel(now, elapsed)
	for k := range NumKinds {
		a := &c.accounts[k]
		a.used, a.held = 0, 0
		a.rate, a.recentlyHeld = level, c.recentlyHeld(now, k)
		if limits.IsUrgent[k] || level == unlimited {
			a.rate, a.all, a.light = unlimited, ledger{}, ledger{}
		}
	}
	c.adjustedAt = now
}

// isProtecting reports whether background work must let other threads run first.
func (c *core) isProtecting(now time.Time) bool { return now.Sub(c.neededAt) < idleTime }

// currentShare returns the share that all kinds may use together.
func (c *core) currentShare(now time.Time) float64 {
	if now.Sub(c.producedAt) >= idleTime {
		return 1
	}
	return c.share
}

// fairLevel returns the number of CPUs that any one kind may use. The division is max-min fair: the kinds that need
// less than an equal part leave the rest to the others.
func (c *core) fairLevel(now time.Time, elapsed time.Duration) float64 {
	if c.currentShare(now) >= 1 {
		return unlimited
	}
	demands := make([]float64, 0, NumKinds)
	for k := range NumKinds {
		switch a := &c.accounts[k]; {
		case c.limits.IsUrgent[k]:
		case a.all.debt(now) > 0 || a.held > elapsed/2: // A kind that pauses would use more.
			demands = append(demands, unlimited)
		default:
			demands = append(demands, float64(a.used)/float64(elapsed))
		}
	}
	slices.Sort(demands)
	left := c.share * c.limits.CPUs
	for len(demands) > 1 && demands[0] < left/float64(len(demands)) {
		left, demands = left-demands[0], demands[1:]
	}
	return left / float64(max(len(demands), 1))
}

// charge accounts for the CPU time that one worker has used during the time span elapsed, which ends now. It returns
// how long the worker must pause.
//
// A light worker, which has used less than a quarter of its kind's rate, does not wait for the debt of the busy ones.
// It waits only if the light workers together use more than half of the rate, so they cannot starve the busy ones.
func (c *core) charge(now time.Time, k Kind, used, elapsed time.Duration) time.Duration {
	a := &c.accounts[k]
	a.used += used
	a.totalUsed += used
	if a.rate == unlimited {
		return 0
	}
	before := a.all.debt(now)
	a.all.add(now, used, elapsed, a.rate)
	debt := a.all.debt(now)
	held := debt - before
	a.held += held
	a.totalHeld += held
	if c.share <= 2*c.limits.MinShare {
		a.recentlyHeld += float64(held) / float64(recentTime)
	}
	if float64(used) < a.rate/4*float64(elapsed) {
		a.light.add(now, used, elapsed, a.rate/2)
		debt = min(debt, a.light.debt(now))
	}
	return min(debt, MaxWait)
}

func (c *core) recentlyHeld(now time.Time, k Kind) float64 {
	return c.accounts[k].recentlyHeld * math.Exp(-float64(now.Sub(c.adjustedAt))/float64(recentTime))
}

// isHeldBack reports whether a kind has been paused for most of the last minutes, with a share close to the minimum.
func (c *core) isHeldBack(now time.Time, k Kind) bool { return c.recentlyHeld(now, k) > 0.5 }
