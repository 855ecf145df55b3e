package controller

import (
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// FenceFrozen fences a broker that has stopped responding to probes (see package liveness). It returns
// STALE_BROKER_EPOCH if epoch belongs to an earlier registration. The broker keeps its session, because its process may
// still exist: no other process can register with its ID yet, and its next heartbeat unfences it.
//
// FenceFrozen does nothing if that could cause an unclean election. The broker may only be paused, so it gets its full
// session before acknowledged records are given up.
//
// Differs from Kafka: a broker that hangs or is cut off is fenced after moldau.failure.detection.timeout.ms, which is
// 2 seconds by default. In Kafka, all its partitions stall until broker.session.timeout.ms has passed.
func (c *Core) FenceFrozen(id kafka.NodeID, epoch kafka.BrokerEpoch) Result {
	b, err := c.checkBrokerEpoch(id, epoch)
	if err != nil || b.Fenced || c.risksUncleanElection(id) {
		return Result{Err: err}
	}
	c.brokerState(b).shutdownOffset = -1
	c.log.Warn("Fencing broker", "broker", b.ID, "epoch", b.Epoch,
		"reason", "it does not respond to the probes of a majority of the controllers",
		"hint", "check the broker's machine and network; if short pauses are normal there, "+
			"increase moldau.failure.detection.timeout.ms on the controllers")
	return Result{Records: c.fenceBrokers(b.ID)}
}

// risksUncleanElection reports whether the broker leads a partition that allows unclean elections, and that has other
// replicas but no clean successor.
func (c *Core) risksUncleanElection(id kafka.NodeID) bool {
	for p := range c.search(id, roleLeader) {
		if len(p.Replicas) == 1 || !c.uncleanElectionEnabled(p.topic.Name) {
			continue
		}
		successors := without(union(p.ISR, p.ELR), id)
		if !slices.ContainsFunc(successors, c.newPartitionChange(p.topic, p.id, p.Partition).canLead) {
			return true
		}
	}
	return false
}
