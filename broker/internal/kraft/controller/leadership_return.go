package controller

import (
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// leadershipReturnDelay is how long a broker must have been unfenced before it gets its leaderships back. It is
	// also the pause between two batches of elections.
	leadershipReturnDelay = time.Second
	// leadershipReturnBackoff multiplies the delay each time that a broker fails soon after it was unfenced.
	leadershipReturnBackoff = 4
	// gradualReturnPause is the pause before each batch of elections for a broker whose demotion has ended.
	gradualReturnPause = 5 * time.Second
)

// leadershipReturn is the active controller's plan to move the leadership of partitions back to one broker. Unlike
// brokerState, it outlasts the broker's restarts, so that it can show that the broker keeps failing.
type leadershipReturn struct {
	unfencedAt time.Time
	delay      time.Duration
	// due is the earliest time for the next batch of elections. It is zero when the broker has all its leaderships.
	due time.Time
	// batch limits the next batch of a gradual return, and doubles each time. It is 0 if the return is not gradual.
	batch int
}

// scheduleGradualReturn must be called when the demotion of a broker ends. If the broker is still sick, it then fails
// for a few partitions only.
func (c *Core) scheduleGradualReturn(now time.Time, id kafka.NodeID) {
	c.leadershipReturns[id] = &leadershipReturn{due: now.Add(gradualReturnPause), batch: 1}
}

// isReturningGradually reports whether the periodic rebalance must skip a broker. A return that is overdue by a whole
// rebalance interval does not count, because one replica that never catches up would block it forever.
func (c *Core) isReturningGradually(now time.Time, id kafka.NodeID) bool {
	r := c.leadershipReturns[id]
	return r != nil && r.batch > 0 && now.Before(r.due.Add(c.rebalanceInterval()))
}

// scheduleLeadershipReturn must be called when a broker is unfenced. A broker that was last unfenced less than
// leader.imbalance.check.interval.seconds ago, and has not shut down cleanly since, waits longer each time.
func (c *Core) scheduleLeadershipReturn(now time.Time, id kafka.NodeID) {
	delay := leadershipReturnDelay
	if last := c.leadershipReturns[id]; last != nil && now.Sub(last.unfencedAt) < c.rebalanceInterval() {
		delay = min(last.delay*leadershipReturnBackoff, c.rebalanceInterval())
	}
	c.leadershipReturns[id] = &leadershipReturn{unfencedAt: now, delay: delay, due: now.Add(delay)}
}

// resumeLeadershipReturns must be called when the Core becomes active. It completes the work of the previous active
// controller, which often stops just after another broker has restarted.
func (c *Core) resumeLeadershipReturns(now time.Time) {
	c.leadershipReturns = map[kafka.NodeID]*leadershipReturn{}
	for b := range c.image.Brokers() {
		if _, isOnProbation := c.image.Probation(b.ID); isOnProbation {
			c.scheduleGradualReturn(now, b.ID)
		} else if b.IsActive() {
			c.leadershipReturns[b.ID] = &leadershipReturn{due: now.Add(leadershipReturnDelay)}
		}
	}
}

// returnLeadership returns one batch of preferred leader elections for a broker that has caught up, or nil. It needs no
// deadline in nextTick, because the broker's heartbeats cause regular calls of Tick.
//
// Differs from Kafka: if auto.leader.rebalance.enable is true, a restarted broker leads its preferred partitions again
// about a second after all its replicas are in sync. Kafka waits for the next check of
// leader.imbalance.check.interval.seconds, so a rolling restart leaves the leaders unbalanced for up to five minutes.
func (c *Core) returnLeadership(now time.Time) []metadata.Record {
	if !c.options.Config.Broker.AutoLeaderRebalanceEnable {
		return nil
	}
	for b := range c.image.Brokers() {
		r := c.leadershipReturns[b.ID]
		if r == nil || r.due.IsZero() || now.Before(r.due) || !b.IsActive() || !c.isBrokerCaughtUp(b.ID) {
			continue
		}
		records := c.electLeaders([]kafka.NodeID{b.ID}, func(topicPartition) bool { return true }, electPreferred)
		r.due = time.Time{}
		if r.batch > 0 && len(records) > r.batch {
			records = records[:r.batch]
			r.batch *= 2
			r.due = now.Add(gradualReturnPause)
		} else if len(records) == maxElectionsPerTick {
			r.due = now.Add(leadershipReturnDelay)
		}
		if len(records) > 0 {
			c.log.Info("Returning leadership to a broker that has caught up",
				"broker", b.ID, "partitions", len(records))
			return records
		}
	}
	return nil
}
