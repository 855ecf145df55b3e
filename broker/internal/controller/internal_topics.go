package controller

import (
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// internalTopic is one of the topics that the cluster keeps for itself.
type internalTopic struct {
	name              string
	replicationFactor int
}

func (c *Core) internalTopics() []internalTopic {
	b := c.options.Config.Broker
	return []internalTopic{
		{kafka.ConsumerOffsetsTopic, int(b.OffsetsTopicReplicationFactor)},
		{kafka.TransactionStateTopic, int(b.TransactionStateLogReplicationFactor)},
		{kafka.ShareGroupStateTopic, int(b.ShareCoordinatorStateTopicReplicationFactor)},
		{kafka.SchemasTopic, int(b.OffsetsTopicReplicationFactor)},
		{b.AuditTopic, int(b.OffsetsTopicReplicationFactor)},
	}
}

// internalReplicas gives how many replicas a new internal topic gets: as many as there are
// brokers that take any, up to its replication factor.
//
// Differs from Kafka: it refuses to create the topic, and no group of a cluster with fewer
// than offsets.topic.replication.factor brokers ever works.
func (c *Core) internalReplicas(topic string, replicationFactor int) int {
	brokers := len(c.takingReplicas())
	if brokers == 0 || brokers >= replicationFactor {
		return replicationFactor
	}
	say := c.log.Warn
	if brokers == 1 && c.options.Config.Origin("process.roles") == "" && c.options.Config.Origin("offsets.topic.replication.factor") == "" {
		say = c.log.Info // A node without a configuration is meant to be alone.
	}
	say("An internal topic gets fewer replicas than its replication factor, since there are too few brokers", "topic", topic,
		"replicas", brokers, "replicationFactor", replicationFactor, "cure", "start more brokers: each one that joins gets a replica")
	return brokers
}

// takingReplicas gives the brokers that take replicas, but for those that have only registered so
// far: nobody knows whether they will ever come.
func (c *Core) takingReplicas() []kafka.NodeID {
	var taking []kafka.NodeID
	hosts := c.hosts()
	for b := range c.image.Brokers() {
		if b.HasUncordonedDirectory() && (!b.Fenced || hosts[b.ID]) {
			taking = append(taking, b.ID)
		}
	}
	return taking
}

// hosts gives the brokers that have any replica.
func (c *Core) hosts() map[kafka.NodeID]bool {
	hosts := map[kafka.NodeID]bool{}
	for topic := range c.image.Topics() {
		for _, p := range topic.Partitions() {
			for _, id := range p.Replicas {
				hosts[id] = true
			}
		}
	}
	return hosts
}

// growInternalTopics gives a broker that is unfenced and has no replica yet, so that it is new or as
// good as new, one of the internal topics that lack some. A partition lacks them for want of brokers
// if it is on all others that take any; one that is on fewer was made smaller, or is being moved, by
// somebody who knows why. Before a broker is there it gets none: with min.insync.replicas=2 the only
// other replica could commit nothing until it comes.
func (c *Core) growInternalTopics(joining *metadata.Broker) []metadata.Record {
	if !joining.HasUncordonedDirectory() || c.hosts()[joining.ID] {
		return nil
	}
	others := without(c.takingReplicas(), joining.ID)
	var records []metadata.Record
	for _, internal := range c.internalTopics() {
		topic := c.image.Topic(internal.name)
		if topic == nil {
			continue
		}
		grown := 0
		for id, partition := range topic.Partitions() {
			if len(partition.Replicas) >= internal.replicationFactor || len(partition.RemovingReplicas) > 0 || !containsAll(partition.Replicas, others) {
				continue
			}
			if r := c.addReplica(topic, id, partition, joining); r != nil {
				records = append(records, r)
				grown++
			}
		}
		if grown > 0 {
			c.log.Info("An internal topic gets replicas on a broker that has joined", "topic", internal.name, "broker", joining.ID, "partitions", grown)
		}
	}
	return records
}

// addReplica begins a reassignment that adds the broker. It becomes the preferred leader of
// its share of the partitions.
func (c *Core) addReplica(topic *metadata.Topic, id int32, partition *metadata.Partition, joining *metadata.Broker) metadata.Record {
	p := c.newPartitionChange(topic, id, partition)
	at := len(partition.Replicas)
	if int(id)%(at+1) == at {
		at = 0
	}
	p.replicas = slices.Insert(slices.Clone(partition.Replicas), at, joining.ID)
	p.adding = slices.Sorted(slices.Values(append(slices.Clone(partition.AddingReplicas), joining.ID)))
	if r := p.record(); r != nil {
		return r
	}
	return nil
}
