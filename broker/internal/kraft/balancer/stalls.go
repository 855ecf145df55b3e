package balancer

import (
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// obstacle tells what prevents a move, and what an operator can do about it.
type obstacle struct{ text, hint string }

var (
	noBroker = obstacle{
		"every available broker already has a replica of these partitions",
		"add a broker, bring back one that is offline, cordoned, demoted or out of sync, or lower the " +
			"replication factor with 'moldau partitions move --replicas'",
	}
	noRoom = obstacle{
		"no suitable broker has enough free disk space",
		"add a broker or disk space, shorten the retention, or raise moldau.balancer.disk.max.percent",
	}
	noLeader = obstacle{
		"these partitions have no leader, so their data cannot be copied",
		"start a broker that has their data, or accept data loss with 'moldau partitions elect --unclean', or delete " +
			"their topics",
	}
	userMove = obstacle{
		"another reassignment is moving these partitions",
		"wait for it, or cancel it with 'moldau partitions cancel'",
	}
	noProgress = obstacle{
		"their new replicas have copied nothing for five minutes",
		"look for replication errors in the logs of the leader and the target, run 'moldau doctor' to find damaged " +
			"records, and check the throttles",
	}
	manyMissing = obstacle{
		"a third or more of the brokers are offline, which looks like an outage that will end",
		"start the brokers, or give them up with 'moldau cluster decommission'",
	}
)

// maxExamples is the number of partitions that a stall names.
const maxExamples = 3

// stalls groups the replicas that cannot move by their broker and their obstacle.
type stalls []operations.BalancerStall

// add adds one partition to a stall.
func (s *stalls) add(reason metadata.MoveReason, broker kafka.NodeID, cause obstacle, topic string, partition int32) {
	if stall := s.addBroker(reason, broker, cause, 1); len(stall.Examples) < maxExamples {
		stall.Examples = append(slices.Clip(stall.Examples), partitionName(topic, partition))
	}
}

// addBroker adds a number of partitions to a stall, and returns the stall. It creates the stall if necessary.
func (s *stalls) addBroker(
	reason metadata.MoveReason, broker kafka.NodeID, cause obstacle, partitions int,
) *operations.BalancerStall {
	stall := operations.BalancerStall{
		Reason:   reason.String(),
		Broker:   int32(broker),
		Examples: []string{},
		Obstacle: cause.text,
		Hint:     cause.hint,
	}
	i := s.index(stall)
	if i < 0 {
		i = len(*s)
		*s = append(*s, stall)
	}
	(*s)[i].Partitions += partitions
	return &(*s)[i]
}

// index returns the position of the stall that has the same reason, broker and obstacle as like, or -1.
func (s stalls) index(like operations.BalancerStall) int {
	return slices.IndexFunc(s, func(stall operations.BalancerStall) bool {
		return stall.Reason == like.Reason && stall.Broker == like.Broker && stall.Obstacle == like.Obstacle
	})
}

// logNewStalls logs the stalls that are in current but not in previous.
func (b *Balancer) logNewStalls(previous, current stalls) {
	for _, stall := range current {
		if previous.index(stall) < 0 {
			b.options.Logger.Warn("The balancer cannot move replicas off a broker", "broker", stall.Broker,
				"reason", stall.Reason, "partitions", stall.Examples, "obstacle", stall.Obstacle, "hint", stall.Hint)
		}
	}
}
