package controller

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// internalTopic describes a topic that the cluster creates for its own use.
type internalTopic struct {
	name              string
	replicationFactor int
	// minISR is the min.insync.replicas with which the topic is created, or nil if it uses the cluster default.
	minISR *string
}

func (c *Core) internalTopics() []internalTopic {
	b := c.options.Config.Broker
	transactionMinISR := new(strconv.Itoa(b.TransactionStateLogMinISR))
	shareMinISR := new(strconv.Itoa(int(b.ShareCoordinatorStateTopicMinISR)))
	connect, sql := b.HTTP.Connect, b.HTTP.SQL
	return []internalTopic{
		{kafka.ConsumerOffsetsTopic, int(b.OffsetsTopicReplicationFactor), nil},
		{kafka.TransactionStateTopic, int(b.TransactionStateLogReplicationFactor), transactionMinISR},
		{kafka.ShareGroupStateTopic, int(b.ShareCoordinatorStateTopicReplicationFactor), shareMinISR},
		{kafka.SchemasTopic, int(b.OffsetsTopicReplicationFactor), nil},
		{kafka.RemoteLogMetadataTopic, b.Store.MetadataReplicationFactor, new(strconv.Itoa(b.Store.MetadataMinISR))},
		{b.AuditTopic, int(b.OffsetsTopicReplicationFactor), nil},
		{connect.Topics["config"], connect.ReplicationFactor, nil},
		{connect.Topics["offset"], connect.ReplicationFactor, nil},
		{connect.Topics["status"], connect.ReplicationFactor, nil},
		{kafka.SQLDefinitionsTopic(sql.ServiceID), cmp.Or(int(sql.ReplicationFactor), 3), nil},
	}
}

// internalReplicationFactor returns the replication factor for a new internal topic. It is the number of usable
// brokers, up to the configured factor.
//
// Differs from Kafka: if there are fewer brokers than the replication factor of an internal topic, the topic starts
// with one replica per broker and grows later. Kafka does not create it at all, so consumer groups never work in a
// cluster with fewer than offsets.topic.replication.factor brokers.
func (c *Core) internalReplicationFactor(topic string, replicationFactor int) int {
	brokers := len(c.usableBrokers())
	if brokers == 0 || brokers >= replicationFactor {
		return replicationFactor
	}
	logFn := c.log.Warn
	if brokers == 1 && c.options.Config.Origin("process.roles") == "" &&
		c.options.Config.Origin("offsets.topic.replication.factor") == "" {
		// Log the reduced replication factor at info level if the node runs with the default configuration, which is
		// meant for a single-node cluster.
		logFn = c.log.Info
	}
	logFn("An internal topic gets fewer replicas than its replication factor, since there are too few brokers",
		"topic", topic,
		"replicas", brokers, "replicationFactor", replicationFactor,
		"hint", "start more brokers: the topic grows when the cluster has replicated data")
	return brokers
}

// usableBrokers returns the brokers that accept new replicas. It excludes fenced brokers that have no replicas, because
// they may never join.
func (c *Core) usableBrokers() []kafka.NodeID {
	var usable []kafka.NodeID
	for b := range c.image.Brokers() {
		if c.image.AcceptsReplicas(b) && (!b.Fenced || c.hasRole(b.ID, roleReplica)) {
			usable = append(usable, b.ID)
		}
	}
	return usable
}

// reliesOnSeveralBrokers reports whether the cluster is meant to have several brokers: it has several voters,
// default.replication.factor is above 1, or a user topic has several replicas. Otherwise a second broker may be
// temporary, so internal topics get no replicas on it. They would become unavailable if that broker were removed while
// it is the last member of an ISR.
//
// With tiered storage, it is enough that several brokers have partitions. The remote records of all brokers would
// otherwise depend on the one disk that has __remote_log_metadata.
func (c *Core) reliesOnSeveralBrokers() bool {
	if len(c.voters) > 1 || c.options.Config.Broker.DefaultReplicationFactor > 1 {
		return true
	}
	hosts := c.hosts()
	for _, id := range hosts {
		for p := range c.search(id, roleReplicatedTopic) {
			if !c.isInternalTopic(p.topic.Name) {
				return true
			}
		}
	}
	return c.image.Topic(kafka.RemoteLogMetadataTopic) != nil && len(hosts) > 1
}

func (c *Core) isInternalTopic(topic string) bool {
	return kafka.IsCoordinatorTopic(topic) || topic == kafka.SchemasTopic || topic == kafka.RemoteLogMetadataTopic ||
		topic == c.options.Config.Broker.AuditTopic
}

// startGrowingInternalTopics returns the records that raise the replication factor of the internal topics after a
// single-node cluster has gained brokers. It waits until the cluster depends on several brokers (see
// reliesOnSeveralBrokers).
func (c *Core) startGrowingInternalTopics() []metadata.Record {
	if c.internalTopicsMayGrow || len(c.brokers) < 2 || !c.reliesOnSeveralBrokers() {
		return nil
	}
	records := c.growInternalTopics()
	// Set internalTopicsMayGrow only when the internal topics need no more changes. If writing the returned records
	// fails, the next Tick then tries again.
	c.internalTopicsMayGrow = len(records) == 0
	return records
}

// growInternalTopics raises the replication factor of internal topics that were created when the cluster had too few
// brokers, by adding replicas on active brokers. It skips a partition that has no replica on a broker that hosts other
// partitions of the topic, because an operator has removed that replica or is reassigning the partition.
//
// Adding replicas must not make the topic less available. A topic with one replica accepts writes regardless of its
// min.insync.replicas, but with two replicas and min.insync.replicas=2 it would need both brokers. So the function
// first overrides min.insync.replicas on the topic with its previous effective value. restoreMinISR later removes the
// override.
func (c *Core) growInternalTopics() []metadata.Record {
	var records []metadata.Record
	for _, internal := range c.internalTopics() {
		if topic := c.image.Topic(internal.name); topic != nil {
			records = append(records, c.growInternalTopic(topic, internal.replicationFactor)...)
		}
	}
	return records
}

// temporaryPrefix is a leading zero that the controller puts before a min.insync.replicas value when it lowers that
// config temporarily for an internal topic. It later restores only values with this prefix, so it never overwrites a
// value that an operator has set. Both Moldau and Apache Kafka parse "01" as 1.
const temporaryPrefix = "0"

func (c *Core) growInternalTopic(topic *metadata.Topic, replicationFactor int) []metadata.Record {
	var hosts []kafka.NodeID
	for _, partition := range topic.Partitions() {
		hosts = union(hosts, partition.Replicas)
	}
	usable := c.usableBrokers()
	hosts = filter(hosts, func(id kafka.NodeID) bool { return slices.Contains(usable, id) })
	added := without(filter(usable, c.isActive), hosts...)
	var records []metadata.Record
	for id, partition := range topic.Partitions() {
		// Leave a broker for each replica that a decommission has to move, or the decommission could never end.
		leaving := filter(partition.Replicas, c.isDecommissioning)
		missing := min(replicationFactor-len(partition.Replicas), len(added)-len(leaving))
		if missing <= 0 || len(partition.RemovingReplicas) > 0 || !containsAll(partition.Replicas, hosts) {
			continue
		}
		records = append(records, c.addReplicas(topic, id, partition, added[:missing]))
	}
	if len(records) == 0 {
		return nil
	}
	c.log.Info("An internal topic gets replicas on brokers that have joined", "topic", topic.Name, "brokers", added,
		"partitions", len(records))
	grown := c.withRecords(records...)
	if minISR := c.effectiveMinISR(topic); grown.effectiveMinISR(grown.image.Topic(topic.Name)) > minISR {
		c.log.Info("An internal topic keeps its lower min.insync.replicas until enough replicas are in sync",
			"topic", topic.Name, "min.insync.replicas", minISR)
		records = slices.Insert(records, 0, topicMinISRRecord(topic.Name, new(temporaryPrefix+strconv.Itoa(minISR))))
	}
	return records
}

// addReplicas returns the record that starts a reassignment to add replicas of one partition on the given brokers. For
// some partition IDs it puts a new replica first, so that preferred leadership is spread evenly over the brokers.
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
	p.adding = sorts.Sorted(slices.Values(slices.Concat(partition.AddingReplicas, brokers)))
	return p.record()
}

// restoreMinISR returns the records that remove the temporary min.insync.replicas override that growInternalTopics sets
// on an internal topic. The override is removed when every partition of the topic has more in-sync replicas than the
// configured min.insync.replicas. The ISRs are checked with the given changes applied.
func (c *Core) restoreMinISR(changes []metadata.Record) []metadata.Record {
	var records []metadata.Record
	for _, internal := range c.internalTopics() {
		topic := c.image.Topic(internal.name)
		if topic == nil || !strings.HasPrefix(c.image.TopicConfig(topic.Name)[minInSyncReplicas], temporaryPrefix) {
			continue
		}
		restore := topicMinISRRecord(topic.Name, internal.minISR)
		next := c.withRecords(append(slices.Clone(changes), restore)...)
		grown := next.image.Topic(topic.Name)
		if minISR := next.effectiveMinISR(grown); hasSpareReplica(grown, minISR) {
			c.log.Info("An internal topic has grown and gets its configured min.insync.replicas", "topic", topic.Name,
				"min.insync.replicas", minISR)
			records = append(records, restore)
		}
	}
	return records
}

// hasSpareReplica reports whether every partition has more than minISR replicas in sync.
func hasSpareReplica(topic *metadata.Topic, minISR int) bool {
	for _, p := range topic.Partitions() {
		if len(p.ISR) <= minISR {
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
