package controller

import "time"

// ticksPerSession is the number of times per broker session timeout that the quorum loop checks whether it has been
// paused.
const ticksPerSession = 8

// MaxTickInterval returns the longest delay that the caller should schedule between two calls of Tick. The caller
// detects a pause of the controller by an overdue Tick, so at most this much of a pause counts against the brokers'
// session timeouts.
func (c *Core) MaxTickInterval() time.Duration { return c.sessionTimeout() / ticksPerSession }

// ExtendSessions extends every broker session by the duration of a stall that ended at now. A stall is a time in
// which this controller could not process heartbeats, for example because its process was paused or its disk was
// slow. No session lasts longer than the session timeout from now.
//
// Differs from Kafka: its controller counts a pause of its own process against the brokers' sessions.
func (c *Core) ExtendSessions(now time.Time, stall time.Duration) {
	for _, state := range c.brokers {
		if !state.lastContact.IsZero() {
			state.lastContact = state.lastContact.Add(min(stall, now.Sub(state.lastContact)))
		}
	}
}
