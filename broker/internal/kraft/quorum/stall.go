package quorum

import "time"

// extendSessionsAfterStall keeps a stall of this controller from counting against the brokers' sessions. It must be
// called before the core makes a decision.
//
// The core's next tick is never more than Core.MaxTickInterval away. If that tick is overdue, the loop has not been
// able to process heartbeats since it was due: the process was paused, a sync was slow, or the disk was full. Only
// the overdue time is discounted, so the session of a dead broker still expires while the loop is always busy.
func (q *Quorum) extendSessionsAfterStall(now time.Time) {
	if overdue := now.Sub(q.nextTick); overdue > 0 {
		q.core().ExtendSessions(now, overdue)
		q.nextTick = now
	}
}

// scheduleTick sets the core's next tick to the given time, or earlier if that is needed to detect a stall.
func (q *Quorum) scheduleTick(now, at time.Time) {
	q.nextTick = now.Add(min(at.Sub(now), q.core().MaxTickInterval()))
}
