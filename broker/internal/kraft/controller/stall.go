package controller

import (
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// ticksPerSession is how many times per broker session timeout the controller checks whether its own process was
// stalled.
const ticksPerSession = 8

// MaxTickInterval returns the maximum delay that the caller should schedule between two calls of Tick.
//
// An overdue Tick shows that the controller has stalled. The caller then extends the broker sessions by the overdue
// time. Up to MaxTickInterval of a stall can therefore go undetected.
func (c *Core) MaxTickInterval() time.Duration { return c.sessionTimeout() / ticksPerSession }

// RenewSession renews the session of a broker whose heartbeat has arrived at the given time, and may still be waiting
// to be processed. It does not revive a session that has ended.
func (c *Core) RenewSession(id kafka.NodeID, epoch kafka.BrokerEpoch, at time.Time) {
	state := c.brokers[id]
	if state != nil && state.epoch == epoch && !state.lastContact.IsZero() && at.After(state.lastContact) {
		state.lastContact = at
	}
}

// ExtendSessions extends every broker session by the duration of a stall that ended at now. A stall is a period in
// which this controller could not process heartbeats, for example because its process was paused or its disk was slow.
// An extended session expires no later than one session timeout after now.
//
// Differs from Kafka: broker sessions are extended by the time for which the controller was paused or blocked by its
// disk. In Kafka, they can expire while the controller's own process is paused.
func (c *Core) ExtendSessions(now time.Time, stall time.Duration) {
	for _, state := range c.brokers {
		if !state.lastContact.IsZero() {
			state.lastContact = state.lastContact.Add(min(stall, now.Sub(state.lastContact)))
		}
	}
}
