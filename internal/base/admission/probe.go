package admission

import "time"

const (
	// lateAfter is the wait from which a request is late. Waking a thread on an idle CPU takes much less.
	lateAfter = 250 * time.Microsecond
	// sampleInterval is the shortest time between two samples of a Probe.
	sampleInterval = 500 * time.Microsecond
	// maxSampleSpan limits the time for which one sample stands.
	maxSampleSpan = 10 * time.Millisecond
	// A request that has waited for less than shortWait is late for at most that time. One such request on an almost
	// idle node therefore lowers the share by at most 7 %.
	shortWait = time.Millisecond
)

// Probe samples how long the Produce requests of one queue wait. The zero value is ready to use. It is not safe for
// concurrent use.
//
// A sample stands for the time since the previous one. Counting samples would hide long stalls, because all requests
// that arrive during a stall are read together.
type Probe struct{ sampledAt time.Time }

// IsDue reports whether the next sample should be taken.
func (p *Probe) IsDue(now time.Time) bool { return now.Sub(p.sampledAt) >= sampleInterval }

// Record reports the wait of a request to c, which must not be nil. It does not block.
func (p *Probe) Record(c *Controller, now time.Time, waited time.Duration) {
	span := int64(min(now.Sub(p.sampledAt), maxSampleSpan))
	p.sampledAt = now
	c.observed.Add(span)
	if waited > lateAfter {
		c.late.Add(min(span, int64(max(waited, shortWait))))
	}
	if now.Sub(c.started)-time.Duration(c.workedAt.Load()) > measureTime {
		c.isMeasuring.Store(false) // If this races with new work, the next charge corrects it.
	}
}
