package controller

import (
	"slices"
	"strconv"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// internalTopic is one of the topics that the cluster keeps for itself.
type internalTopic struct {
	name              string
	replicationFactor int
	// minISR is the min.insync.replicas with which the topic is created; nil if it has the cluster's default.
	minISR *string
}

func (c *Core) internalTopics() []internalTopic {
	b := c.options.Config.Broker
	transactionMinISR := new(strconv.Itoa(b.TransactionStateLogMinISR))
	shareMinISR := new(strconv.Itoa(int(b.ShareCoordinatorStateTopicMinISR)))
	return []internalTopic{
		{kafka.ConsumerOffsetsTopic, int(b.OffsetsTopicReplicationFactor), nil},
		{kafka.TransactionStateTopic, int(b.TransactionStateLogReplicationFactor), transactionMinISR},
		{kafka.ShareGroupStateTopic, int(b.ShareCoordinatorStateTopicReplicationFactor), shareMinISR},
		{kafka.SchemasTopic, int(b.OffsetsTopicReplicationFactor), nil},
		{b.AuditTopic, int(b.OffsetsTopicReplicationFactor), nil},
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
		"replicas", brokers, "replicationFactor", replicationFactor,
		"hint", "start more brokers: the topic grows as they join")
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

// minTrialReplicas is the fewest replicas to which an internal topic grows in a cluster that is configured for a
// single broker. With two, the second broker may end up with the only complete copy when both are stopped.
const minTrialReplicas = 3

// expectsSeveralBrokers reports whether the cluster is configured to have more than one node. Otherwise a broker that
// joins may only be a trial, and the first broker must be able to go on without it.
func (c *Core) expectsSeveralBrokers() bool {
	return len(c.voters) > 1 || c.options.Config.Broker.DefaultReplicationFactor > 1
}

// growInternalTopics adds replicas to the internal topics that were created with too few brokers. It is called when a
// broker is unfenced, and acts if that broker has no replica yet. A partition grows if it is on every broker that has
// any partition of its topic. Otherwise an operator has made it smaller or is moving it.
//
// Growing must not make the topic less available. A topic with one replica accepts writes whatever its
// min.insync.replicas is, but with a second replica a minimum of two would make it depend on both. So the minimum that
// was in effect is first written into the topic's configuration. See restoreMinISR for the way back.
func (c *Core) growInternalTopics(joining *metadata.Broker) []metadata.Record {
	if !joining.HasUncordonedDirectory() || c.hosts()[joining.ID] {
		return nil
	}
	var records []metadata.Record
	for _, internal := range c.internalTopics() {
		if topic := c.image.Topic(internal.name); topic != nil {
			records = append(records, c.growInternalTopic(topic, internal.replicationFactor, joining.ID)...)
		}
	}
	return records
}

func (c *Core) growInternalTopic(topic *metadata.Topic, replicationFactor int, joining kafka.NodeID) []metadata.Record {
	var hosts []kafka.NodeID
	for _, partition := range topic.Partitions() {
		hosts = union(hosts, partition.Replicas)
	}
	taking := c.takingReplicas()
	hosts = filter(hosts, func(id kafka.NodeID) bool { return slices.Contains(taking, id) })
	added := without(union(filter(taking, c.isActive), []kafka.NodeID{joining}), hosts...)
	var records []metadata.Record
	for id, partition := range topic.Partitions() {
		missing := min(replicationFactor-len(partition.Replicas), len(added))
		if missing <= 0 || len(partition.RemovingReplicas) > 0 || !containsAll(partition.Replicas, hosts) ||
			len(partition.Replicas)+missing < minTrialReplicas && !c.expectsSeveralBrokers() {
			continue
		}
		records = append(records, c.addReplicas(topic, id, partition, added[:missing]))
	}
	if len(records) == 0 {
		return nil
	}
	c.log.Info("An internal topic gets replicas on brokers that have joined", "topic", topic.Name, "brokers", added,
		"partitions", len(records))
	grown := c.after(records...)
	if minISR := c.effectiveMinISR(topic); grown.effectiveMinISR(grown.image.Topic(topic.Name)) > minISR {
		c.log.Warn("An internal topic keeps its lower min.insync.replicas while it grows", "topic", topic.Name,
			"min.insync.replicas", minISR,
			"hint", "with several controllers or a default.replication.factor above 1, it is raised automatically; "+
				"otherwise raise it when the new brokers are there to stay")
		records = slices.Insert(records, 0, topicMinISRRecord(topic.Name, new(strconv.Itoa(minISR))))
	}
	return records
}

// addReplicas begins a reassignment that adds the brokers. Each becomes the preferred leader of its share of the
// partitions.
func (c *Core) addReplicas(
	topic *metadata.Topic, id int32, partition *metadata.Partition, brokers []kafka.NodeID,
) metadata.Record {
	p := c.newPartitionChange(topic, id, partition)
	for _, broker := range brokers {
		at := len(p.replicas)
		if int(id)%(at+1) == at {
			at = 0
		}
		p.replicas = slices.Insert(slices.Clone(p.replicas), at, broker)
	}
	p.adding = slices.Sorted(slices.Values(slices.Concat(partition.AddingReplicas, brokers)))
	return p.record()
}

// restoreMinISR returns the records that undo the lower min.insync.replicas of growInternalTopics. They follow the
// changes that let the last partition of an internal topic finish growing. The configured minimum returns only if the
// topic then survives the loss of any one broker, and the cluster is meant to have several.
func (c *Core) restoreMinISR(changes []metadata.Record) []metadata.Record {
	if len(changes) == 0 || !c.expectsSeveralBrokers() {
		return nil
	}
	var records []metadata.Record
	for _, internal := range c.internalTopics() {
		topic := c.image.Topic(internal.name)
		if topic == nil || c.image.TopicConfig(topic.Name)[minInSyncReplicas] == "" || !isGrowing(topic) {
			continue
		}
		restore := topicMinISRRecord(topic.Name, internal.minISR)
		next := c.after(append(slices.Clone(changes), restore)...)
		grown := next.image.Topic(topic.Name)
		if minISR := next.effectiveMinISR(grown); minISR > c.effectiveMinISR(topic) && hasSpareReplica(grown, minISR) {
			c.log.Info("An internal topic has grown and gets its configured min.insync.replicas", "topic", topic.Name,
				"min.insync.replicas", minISR)
			records = append(records, restore)
		}
	}
	return records
}

// isGrowing reports whether a partition of the topic is gaining replicas without losing any.
func isGrowing(topic *metadata.Topic) bool {
	for _, p := range topic.Partitions() {
		if len(p.AddingReplicas) > 0 && len(p.RemovingReplicas) == 0 {
			return true
		}
	}
	return false
}

// hasSpareReplica reports whether every partition has finished moving and has more replicas than minISR, of which
// enough are in sync.
func hasSpareReplica(topic *metadata.Topic, minISR int) bool {
	for _, p := range topic.Partitions() {
		if p.Reassigning() || len(p.Replicas) <= minISR || len(p.ISR) < minISR {
			return false
		}
	}
	return true
}

// topicMinISRRecord sets min.insync.replicas of a topic, or deletes it if value is nil.
func topicMinISRRecord(topic string, value *string) metadata.Record {
	return &metadata.ConfigRecord{
		ResourceType: metadata.ResourceTopic, ResourceName: topic, Name: minInSyncReplicas, Value: value,
	}
}
