package quorum

import (
	"testing"
	"time"
)

func TestRaftClockPostponesTicksAndDropsOnlyMissedOnes(t *testing.T) {
	clock, start := newRaftClock(time.Second), time.Now()
	defer clock.timer.Stop()
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	now := 0
	for _, step := range []struct{ batch, wantTimerMs, takeMs, wantTicks int }{
		{batch: 6, wantTimerMs: 600, takeMs: 450, wantTicks: 4},     // A heartbeat arrives before the timer fires.
		{batch: 6, wantTimerMs: 1000, takeMs: 1000, wantTicks: 6},   // The remaining 50 ms are not lost.
		{batch: 1, wantTimerMs: 1100, takeMs: 60_000, wantTicks: 1}, // The process was paused.
		{batch: 1, wantTimerMs: 60_100, takeMs: 60_100, wantTicks: 1},
	} {
		clock.after(at(now), step.batch)
		now = step.takeMs
		timer, ticks := clock.timer.at, clock.take(at(now))
		if !timer.Equal(at(step.wantTimerMs)) || ticks != step.wantTicks {
			t.Errorf("%+v: the timer is due at %v, and %d ticks were taken", step, timer.Sub(start), ticks)
		}
	}
}
