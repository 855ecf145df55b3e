package controller

import (
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// maxElectionsPerTick limits the leader changes of one Tick, so that other operations are not delayed.
const maxElectionsPerTick = 1000

// standbyTick is the interval between calls of Tick while the Core is not active.
const standbyTick = time.Minute

func (c *Core) uncleanElectionInterval() time.Duration {
	return c.options.Config.Broker.UncleanLeaderElectionInterval
}

func (c *Core) rebalanceInterval() time.Duration {
	return c.options.Config.Broker.LeaderImbalanceCheckInterval
}

// Tick runs the controller's periodic work. It fences brokers whose sessions have expired, moves leadership back to
// preferred replicas, runs unclean elections where they are enabled, and removes expired delegation tokens. The Result
// has no response. next is the latest time for the next call, and calling Tick earlier is harmless.
//
// Unlike in Kafka's QuorumController, the NoOp records of an idle log are not written here, but by package quorum.
func (c *Core) Tick(now time.Time) (result Result, next time.Time) {
	if !c.active {
		return Result{}, now.Add(standbyTick)
	}
	if records := c.expireSessions(now); records != nil {
		return Result{Records: records}, now
	}
	c.logWaitingRecoveries(now)
	if records := c.advanceDemotions(now); records != nil {
		return Result{Records: records}, now
	}
	if records := c.startGrowingInternalTopics(); records != nil {
		return Result{Records: records}, now
	}
	if records := c.advanceDecommissions(now); records != nil {
		return Result{Records: records, Atomic: true}, now
	}
	if !now.Before(c.nextUncleanElection) {
		records := c.electUncleanLeaders()
		if len(records) < maxElectionsPerTick {
			c.nextUncleanElection = now.Add(c.uncleanElectionInterval())
		}
		if len(records) > 0 {
			return Result{Records: records}, now
		}
	}
	if !now.Before(c.nextRebalance) {
		var records []metadata.Record
		if c.options.Config.Broker.AutoLeaderRebalanceEnable {
			records = c.balanceLeaders(now)
		}
		if len(records) < maxElectionsPerTick {
			c.nextRebalance = now.Add(c.rebalanceInterval())
		}
		if len(records) > 0 {
			return Result{Records: records}, now
		}
	}
	if records := c.returnLeadership(now); records != nil {
		return Result{Records: records}, now
	}
	if records := c.endAdmission(now); records != nil {
		return Result{Records: records}, now
	}
	if records := c.balance(now); records != nil {
		return Result{Records: records}, now
	}
	if records := c.sweepTokens(now); records != nil {
		return Result{Records: records}, now
	}
	return Result{}, c.nextTick()
}

// nextTick returns the time at which the next periodic work is due.
func (c *Core) nextTick() time.Time {
	next := c.nextRebalance
	if c.nextUncleanElection.Before(next) {
		next = c.nextUncleanElection
	}
	if step := c.decommissions.nextStep; !step.IsZero() && step.Before(next) {
		next = step
	}
	if len(c.tokenIDs) > 0 && c.nextTokenSweep.Before(next) {
		next = c.nextTokenSweep
	}
	if expiry, ok := c.nextExpiry(); ok && expiry.Before(next) {
		// A broker session is still valid at its expiry time, so schedule the check just after that time.
		next = expiry.Add(time.Millisecond)
	}
	return next
}

// balanceLeaders moves the leadership of each partition to its preferred replica if that replica is in sync.
func (c *Core) balanceLeaders(now time.Time) []metadata.Record {
	brokers := filter(c.hosts(), func(id kafka.NodeID) bool { return !c.isReturningGradually(now, id) })
	return c.electLeaders(brokers, func(topicPartition) bool { return true }, electPreferred)
}

// electUncleanLeaders runs an unclean leader election for each leaderless partition whose topic allows it. The live
// replica with the most up-to-date log wins.
func (c *Core) electUncleanLeaders() []metadata.Record {
	return c.electLeaders(c.hosts(), func(p topicPartition) bool {
		return p.Leader == kafka.NoNode && c.uncleanElectionEnabled(p.topic.Name)
	}, electUnclean)
}

// electLeaders runs elections for the affected partitions whose preferred leader is one of the brokers and does not
// lead. It returns at most maxElectionsPerTick records.
func (c *Core) electLeaders(
	brokers []kafka.NodeID, affected func(topicPartition) bool, kind electionPolicy,
) []metadata.Record {
	var records []metadata.Record
	for _, broker := range brokers {
		for _, partition := range c.partitionsOf(roleAwaitsElection, broker) {
			if !affected(partition) {
				continue
			}
			p := c.newPartitionChange(partition.topic, partition.id, partition.Partition)
			p.election = kind
			if r := p.record(); r != nil {
				records = append(records, r)
			}
			if len(records) >= maxElectionsPerTick {
				return records
			}
		}
	}
	return records
}
