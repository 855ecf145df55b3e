package task

import (
	"slices"
	"time"
)

// noTime is the stream time before the first record.
const noTime = -1

// timed is a processor with work that becomes due as stream time passes, such as windows to close or timers to fire.
type timed interface {
	// advance does all work that is due at the current time of the processor's clock.
	advance()
	// hasPending reports whether any work will become due later.
	hasPending() bool
}

// clock is the stream time of one operator: the highest timestamp that the operator has seen. It never goes back. It is
// committed with the offsets, so the same records are late before and after a restart.
type clock struct {
	now *int64
	// seen is the highest timestamp of the operator's records, and limit is the task's time limit. Both are nil unless
	// the task is aligned. The clock then shows the lower of the two.
	seen, limit *int64
	owner       timed
	// active indicates that the operator has received a record since the last call of Tick.
	active bool
	// idleSince is the wall time at which Tick first saw the operator's latest record, and base was the stream time.
	idleSince time.Time
	base      int64
	// lag is how far the clock stays behind while it is idle. Each earlier outer join can hold a record for its own
	// idle timeout, and that record must not be late when it arrives.
	lag time.Duration
}

// newClock returns the clock of a processor. The name must be stable between versions, so it is the name of a store.
func (s *step) newClock(name string, owner timed) *clock {
	t := s.task
	c := &clock{now: t.counter(privateCounter+name, noTime), owner: owner, active: true}
	if t.handedOver {
		*c.now = max(*c.now, s.sourceTime())
	}
	if limit := t.alignment.timeLimit; limit != nil {
		c.seen, c.limit = t.counter(privateCounter+name+seenSuffix, noTime), limit
	}
	for _, earlier := range s.node.builder.nodes[:s.node.ID] {
		if earlier.delaysOutput {
			c.lag += t.config.IdleTimeout
		}
	}
	t.clocks = append(t.clocks, c)
	return c
}

// sourceTime returns the highest time of the input partitions whose records can reach the step. It estimates the
// operator's stream time, which Kafka Streams does not commit. The task's other partitions may be far ahead.
func (s *step) sourceTime() int64 {
	highest, senders := int64(noTime), reachable(s, (*step).sendingInputs)
	for _, in := range s.task.inputs {
		if slices.Contains(senders, in.step) {
			highest = max(highest, in.time)
		}
	}
	return highest
}

// observe moves the clock to the timestamp of a record if that is later, and returns the stream time.
func (c *clock) observe(timestamp int64) int64 {
	c.active = true
	if c.limit != nil {
		*c.seen = max(*c.seen, timestamp)
		timestamp = min(timestamp, *c.limit)
	}
	*c.now = max(*c.now, timestamp)
	return *c.now
}

// time returns the stream time in milliseconds since 1970, or noTime.
func (c *clock) time() int64 { return *c.now }

// NeedsTicks reports whether Tick could close a window or fire a timer.
func (t *Task) NeedsTicks() bool {
	for _, c := range t.clocks {
		if t.config.IdleTimeout > 0 && c.owner.hasPending() {
			return true
		}
	}
	return false
}

// Tick advances the stream time of idle operators. The caller guarantees that the task has processed every record that
// was written to the application's source topics before the wall time caughtUp, which is not after now. The error is
// like that of Process.
//
// An operator is idle when it has had no record for the idle timeout. Its stream time then advances as fast as the wall
// clock, but never beyond it. It does not jump to the wall clock, because a pause in an import of old records would
// then make all remaining records late.
//
// Differs from Kafka: in package streams, stream time advances with the wall clock while an operator has no input and
// the application has no backlog, so the last window closes without a later record. In Kafka Streams, only a record
// advances stream time, so a final result can be withheld forever.
func (t *Task) Tick(now, caughtUp time.Time) error {
	for _, c := range t.clocks {
		if c.active {
			c.active, c.idleSince, c.base = false, now, *c.now
		}
		idle := caughtUp.Sub(c.idleSince)
		if t.config.IdleTimeout <= 0 || idle < t.config.IdleTimeout || !c.owner.hasPending() {
			continue
		}
		*c.now = max(*c.now, min(c.base+idle.Milliseconds(), caughtUp.UnixMilli())-c.lag.Milliseconds())
		c.owner.advance()
	}
	return t.err
}

// ResetIdleTime makes all operators wait for a whole idle timeout again. The shell calls it after it has lost contact
// with the cluster, because producers may have been unable to write in that time.
func (t *Task) ResetIdleTime() {
	for _, c := range t.clocks {
		c.active = true
	}
}
