package quorum

import "time"

// extendSessionsAfterStall extends the broker sessions by the time for which this controller was stalled, so that the
// stall does not cause brokers to be fenced. It must be called before the controller runs an operation or Core.Tick.
//
// Core.Tick is never scheduled more than Core.MaxTickInterval ahead. If it is overdue, the controller has been unable
// to process heartbeats since it was due, because the process was paused, an fsync was slow, or the disk was full.
// Sessions are extended only by the overdue time, so the session of a dead broker still expires on a controller that is
// always busy.
func (q *Quorum) extendSessionsAfterStall(now time.Time) {
	if overdue := now.Sub(q.nextTick); overdue > 0 {
		q.core().ExtendSessions(now, overdue)
		q.nextTick = now
	}
}

// scheduleTick schedules the next call of Core.Tick for the given time, but at most Core.MaxTickInterval from now. That
// limit lets the controller detect a stall of its own process from an overdue Tick.
func (q *Quorum) scheduleTick(now, at time.Time) {
	q.nextTick = now.Add(min(at.Sub(now), q.core().MaxTickInterval()))
}
