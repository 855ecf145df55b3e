package controller

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// role is a relation between a broker and a partition of which the broker has a replica.
type role uint8

const (
	// roleReplica applies to every replica.
	roleReplica role = iota
	roleLeader
	// roleLeaderWithCandidates is the leader of a partition that has an ELR, a last known ELR or a former ISR.
	roleLeaderWithCandidates
	// roleLeaderless is any replica of a partition without a leader.
	roleLeaderless
	// roleOutOfSync is a replica outside the ISR that has a leader to copy from, and that no reassignment adds or
	// removes.
	roleOutOfSync
	// roleRemoving is a replica that a reassignment is removing.
	roleRemoving

	// Only the first replica has the following roles, so a search of all brokers finds a partition once.

	// roleAwaitsElection is a preferred leader that is not the current leader, although it is in sync or the partition
	// has no leader.
	roleAwaitsElection
	roleReassigning
	// roleReplicatedTopic marks partition 0 of a topic whose replication factor is above 1.
	roleReplicatedTopic

	numRoles
)

// roleSet has one bit for each role.
type roleSet uint16

func (s roleSet) has(r role) bool { return s&(1<<r) != 0 }

// rolesOf returns the roles of a broker for partition id. The set is empty if p is nil or has no replica on the broker.
func rolesOf(broker kafka.NodeID, id int32, p *metadata.Partition) (roles roleSet) {
	if p == nil || !p.HasReplica(broker) {
		return 0
	}
	leads, leaderless, isFirst := p.Leader == broker, p.Leader == kafka.NoNode, p.Replicas[0] == broker
	inSync, removing := slices.Contains(p.ISR, broker), slices.Contains(p.RemovingReplicas, broker)
	for r, holds := range [numRoles]bool{
		roleReplica:              true,
		roleLeader:               leads,
		roleLeaderWithCandidates: leads && len(p.ELR)+len(p.LastKnownELR)+len(p.FormerISR) > 0,
		roleLeaderless:           leaderless,
		roleOutOfSync:            !inSync && !leaderless && !removing && !slices.Contains(p.AddingReplicas, broker),
		roleRemoving:             removing,
		roleAwaitsElection:       isFirst && !leads && (inSync || leaderless),
		roleReassigning:          isFirst && p.IsReassigning(),
		roleReplicatedTopic:      isFirst && id == 0 && p.ReplicationFactor() > 1,
	} {
		if holds {
			roles |= 1 << r
		}
	}
	return roles
}

// partitionIndex holds the replicas of each broker with their roles. With it, the cost of an operation depends on the
// brokers that the operation concerns, and not on the size of the cluster. A search reads all replicas of the broker,
// unless none of them has the role. Periodic work therefore skips healthy brokers.
//
// The index follows the records that the Core replays. It omits brokers without replicas.
type partitionIndex map[kafka.NodeID]*brokerIndex

type brokerIndex struct {
	replicas map[metadata.Replica]roleSet
	counts   [numRoles]int
}

func newPartitionIndex(image *metadata.Image) partitionIndex {
	x := partitionIndex{}
	for topic := range image.Topics() {
		for id, p := range topic.Partitions() {
			x.replace(metadata.Replica{TopicID: topic.ID, Partition: id}, nil, p)
		}
	}
	return x
}

// observe updates the index for the change of a topic.
func (x partitionIndex) observe(change metadata.TopicChange) {
	topicID := cmp.Or(change.New, change.Old).ID
	for _, id := range change.Partitions {
		x.replace(metadata.Replica{TopicID: topicID, Partition: id},
			partitionOrNil(change.Old, id), partitionOrNil(change.New, id))
	}
}

func partitionOrNil(topic *metadata.Topic, id int32) *metadata.Partition {
	if topic == nil {
		return nil
	}
	return topic.Partition(id)
}

// replace updates the index for the change of a partition. before or after may be nil.
func (x partitionIndex) replace(key metadata.Replica, before, after *metadata.Partition) {
	if before != nil {
		for _, broker := range before.Replicas {
			if roles := rolesOf(broker, key.Partition, after); roles != rolesOf(broker, key.Partition, before) {
				x.set(broker, key, roles)
			}
		}
	}
	if after != nil {
		for _, broker := range after.Replicas {
			if before == nil || !before.HasReplica(broker) {
				x.set(broker, key, rolesOf(broker, key.Partition, after))
			}
		}
	}
}

// set replaces the roles of a replica. An empty set removes the replica.
func (x partitionIndex) set(broker kafka.NodeID, key metadata.Replica, roles roleSet) {
	b := x[broker]
	if b == nil {
		b = &brokerIndex{replicas: map[metadata.Replica]roleSet{}}
		x[broker] = b
	}
	old := b.replicas[key]
	for r := range numRoles {
		if old.has(r) {
			b.counts[r]--
		}
		if roles.has(r) {
			b.counts[r]++
		}
	}
	switch {
	case b.counts[roleReplica] == 0:
		delete(x, broker)
	case roles == 0:
		delete(b.replicas, key)
	default:
		b.replicas[key] = roles
	}
}

// unindexedRecords lists the records that withRecords has applied to a copy of the Core. The copy shares the index of
// the original, so a search also has to examine the partitions of these records.
type unindexedRecords struct {
	records []metadata.Record
	earlier *unindexedRecords
}

// partitions returns the partitions that the records create or change. u may be nil.
func (u *unindexedRecords) partitions() map[metadata.Replica]bool {
	changed := map[metadata.Replica]bool{}
	for ; u != nil; u = u.earlier {
		for _, record := range u.records {
			switch r := record.(type) {
			case *metadata.PartitionRecord:
				changed[metadata.Replica{TopicID: r.TopicID, Partition: r.PartitionID}] = true
			case *metadata.PartitionChangeRecord:
				changed[metadata.Replica{TopicID: r.TopicID, Partition: r.PartitionID}] = true
			}
		}
	}
	return changed
}

// topicPartition is a partition with its topic and its ID.
type topicPartition struct {
	*metadata.Partition
	topic *metadata.Topic
	id    int32
}

// search yields the partitions for which a broker has a role, in random order. Records must never depend on that order.
func (c *Core) search(broker kafka.NodeID, r role) iter.Seq[topicPartition] {
	return func(yield func(topicPartition) bool) {
		visit := func(key metadata.Replica) bool {
			topic := c.image.TopicByID(key.TopicID)
			p := partitionOrNil(topic, key.Partition)
			return !rolesOf(broker, key.Partition, p).has(r) || yield(topicPartition{p, topic, key.Partition})
		}
		changed := c.unindexed.partitions()
		for key := range changed {
			if !visit(key) {
				return
			}
		}
		if b := c.index[broker]; b != nil && b.counts[r] > 0 {
			for key, roles := range b.replicas {
				if roles.has(r) && !changed[key] && !visit(key) {
					return
				}
			}
		}
	}
}

// partitionsOf returns the partitions for which one of the brokers has a role, sorted by topic name and ID.
func (c *Core) partitionsOf(r role, brokers ...kafka.NodeID) []topicPartition {
	var found []topicPartition
	for _, broker := range brokers {
		found = slices.AppendSeq(found, c.search(broker, r))
	}
	return sortPartitions(found)
}

func sortPartitions(partitions []topicPartition) []topicPartition {
	slices.SortFunc(partitions, func(a, b topicPartition) int {
		return cmp.Or(strings.Compare(a.topic.Name, b.topic.Name), cmp.Compare(a.id, b.id))
	})
	return partitions
}

// hasRole reports whether a broker has a role for any partition.
func (c *Core) hasRole(broker kafka.NodeID, r role) bool {
	for range c.search(broker, r) {
		return true
	}
	return false
}

// countRole returns the number of partitions for which a broker has a role.
func (c *Core) countRole(broker kafka.NodeID, r role) (n int) {
	if b := c.index[broker]; b != nil && c.unindexed == nil {
		return b.counts[r]
	}
	for range c.search(broker, r) {
		n++
	}
	return n
}

// hosts returns the sorted IDs of the brokers that have replicas, including those that are no longer registered. It
// ignores the records of withRecords.
func (c *Core) hosts() []kafka.NodeID { return slices.Sorted(maps.Keys(c.index)) }
