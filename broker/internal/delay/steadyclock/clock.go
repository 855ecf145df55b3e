// Package steadyclock tells the time in a way that a jump of a system clock cannot advance (ADR 26).
//
// A node's steady time is its system time at the start of the process, plus the time that has elapsed since then. A
// jump does not change it, but the process may have started with a wrong clock. The median over several nodes covers
// that case, as long as most of them have started with the right time.
package steadyclock

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

const (
	// maxStep is the largest change of the system clock that counts as the correction of a drift, and not as a jump.
	maxStep = 100 * time.Millisecond
	// maxDrift is how far two clocks drift apart between two observations.
	maxDrift = time.Millisecond
	// Tolerance is the difference above which two clocks are considered to disagree.
	Tolerance = 5 * time.Second
)

// Reading holds a node's two times at one instant.
type Reading struct {
	Steady time.Time `json:"steady"`
	System time.Time `json:"system"`
}

// Clock combines this node's time with that of its peers. It is safe for concurrent use.
type Clock struct {
	system    func() time.Time
	suspended func() time.Duration
	start     time.Time // Only its monotonic reading is used.

	mu sync.Mutex
	// base is the steady time at start. slept is the suspended time that base includes.
	base  time.Time
	slept time.Duration
	peers map[kafka.NodeID]offsets
}

// offsets describes a node's time relative to the local steady time.
type offsets struct {
	// low and high are the bounds of its steady time.
	low, high time.Duration
	// passed is like low for the earlier one of its two times, because a jump backward may have been a correction.
	passed time.Duration
}

// New returns a Clock that trusts the present system time. If system is nil, it is time.Now.
func New(system func() time.Time) *Clock {
	if system == nil {
		system = time.Now
	}
	return &Clock{
		system: system, base: system().Round(0), start: time.Now(), suspended: suspended, slept: suspended(),
		peers: map[kafka.NodeID]offsets{},
	}
}

// Read returns this node's steady time and system time. The peers' clocks do not affect them.
func (c *Clock) Read() Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := Reading{System: c.system().Round(0), Steady: c.base.Add(time.Since(c.start))}
	var step time.Duration
	if jump := r.System.Sub(r.Steady); jump.Abs() <= maxStep {
		step = jump
	} else if slept := c.suspended() - c.slept; slept > maxStep {
		step = slept // Go's monotonic clock stops while the machine is suspended.
		c.slept += slept
	}
	c.base = c.base.Add(step)
	r.Steady = r.Steady.Add(step)
	return r
}

// Observe records a Reading that a peer has taken between the local steady time sent and now.
func (c *Clock) Observe(peer kafka.NodeID, sent time.Time, r Reading) {
	o := offsets{low: r.Steady.Sub(c.Read().Steady), high: r.Steady.Sub(sent)}
	c.mu.Lock()
	defer c.mu.Unlock()
	// A slow response leads to wide bounds, which would delay records. Keep the earlier bounds if they still fit.
	if old, ok := c.peers[peer]; ok && old.low <= o.high && o.low <= old.high {
		o.low = max(o.low, old.low-maxDrift)
		o.high = min(o.high, old.high+maxDrift)
	}
	o.passed = o.low + min(0, r.System.Sub(r.Steady))
	c.peers[peer] = o
}

// Retain forgets all other peers, and returns how many of the given ones have been observed.
func (c *Clock) Retain(peers []kafka.NodeID) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.peers, func(id kafka.NodeID, _ offsets) bool { return !slices.Contains(peers, id) })
	return len(c.peers)
}

// medians returns the lower and the upper median of a field over this node and its peers.
func (c *Clock) medians(own time.Duration, field func(offsets) time.Duration) (lower, upper time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := []time.Duration{own}
	for _, o := range c.peers {
		all = append(all, field(o))
	}
	slices.Sort(all)
	return all[(len(all)-1)/2], all[len(all)/2]
}

// Passed returns the latest time that has passed on most nodes. Records are due by this time. It can decrease.
func (c *Clock) Passed() time.Time {
	r := c.Read()
	offset, _ := c.medians(min(0, r.System.Sub(r.Steady)), func(o offsets) time.Duration { return o.passed })
	return r.Steady.Add(offset)
}

// Now returns the time from which a delay counts. It fails if half of the nodes disagree with the other half, or if
// most clocks have jumped backward. One of the two times is then wrong, and a record would be early or late.
func (c *Clock) Now() (time.Time, error) {
	_, offset := c.medians(0, func(o offsets) time.Duration { return o.high })
	now := c.Read().Steady.Add(offset)
	if now.Sub(c.Passed()) > Tolerance {
		return time.Time{}, errors.New("the clocks of the brokers disagree or have jumped backward: " +
			"correct them, and restart the brokers that have started with a wrong time")
	}
	return now, nil
}
