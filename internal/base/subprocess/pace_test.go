package subprocess

import (
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/admission"
)

func TestWorkThatNeverPausesCannotStarveThePacedWork(t *testing.T) {
	const rate = 0.2
	start := time.Unix(1e9, 0)
	now, d := start, debt{resumeAt: start}
	// The process keeps one CPU busy, also during the pauses.
	cpuTime := func() time.Duration { return now.Sub(start) }
	var worked time.Duration
	for now.Sub(start) < time.Minute {
		if u, isDue := d.take(now, cpuTime); isDue {
			delay := min(time.Duration(float64(u.Used)/rate)-u.Elapsed, admission.MaxWait)
			d.pauseFor(now, delay)
			now = now.Add(delay)
		}
		d.resume(now, cpuTime)
		now, worked = now.Add(time.Millisecond), worked+time.Millisecond
	}
	if share := float64(worked) / float64(time.Minute); share < rate/3 || share > rate {
		t.Errorf("the paced work has run for %.3f of the time", share)
	}
}
