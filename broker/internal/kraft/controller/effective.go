package controller

import (
	"strconv"
	"strings"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// These are the configs that the controller itself reads.
const (
	minInSyncReplicas           = "min.insync.replicas"
	uncleanLeaderElectionEnable = "unclean.leader.election.enable"
	autoDemotionEnable          = "moldau.demotion.auto.enable"
	cordonedLogDirs             = "cordoned.log.dirs"
)

// brokerResource returns the config resource of one node.
func brokerResource(id kafka.NodeID) metadata.ConfigResource {
	return metadata.ConfigResource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(id))}
}

// clusterResource is the config resource for the defaults of all brokers.
var clusterResource = metadata.ConfigResource{Type: metadata.ResourceBroker}

// dynamicTopicConfig returns the dynamic value of a topic config. The topic's value takes precedence over this node's
// value, which takes precedence over the cluster default. It works only for configs that have the same name at all
// three levels.
func (c *Core) dynamicTopicConfig(topic, name string) (string, bool) {
	for _, resource := range []metadata.ConfigResource{
		{Type: metadata.ResourceTopic, Name: topic}, brokerResource(c.options.NodeID), clusterResource,
	} {
		if value, ok := c.image.Config(resource)[name]; ok {
			return strings.TrimSpace(value), true
		}
	}
	return "", false
}

func (c *Core) staticMinInSyncReplicas() int {
	return c.options.Config.Broker.TopicDefaults.MinInSyncReplicas
}

// configuredMinISR returns min.insync.replicas of a topic.
func (c *Core) configuredMinISR(topic string) int {
	if value, ok := c.dynamicTopicConfig(topic, minInSyncReplicas); ok {
		if n, err := strconv.Atoi(value); err == nil {
			return n
		}
	}
	return c.staticMinInSyncReplicas()
}

// effectiveMinISR returns how many replicas of the topic must be in sync for records to be committed. It is at most the
// topic's replication factor.
func (c *Core) effectiveMinISR(topic *metadata.Topic) int {
	minISR := c.configuredMinISR(topic.Name)
	if first := topic.Partition(0); first != nil {
		minISR = min(minISR, len(first.Replicas)-first.SpareReplicas())
	}
	return minISR
}

// uncleanElectionEnabled reports whether the topic allows unclean leader elections, which may lose records.
func (c *Core) uncleanElectionEnabled(topic string) bool {
	if value, ok := c.dynamicTopicConfig(topic, uncleanLeaderElectionEnable); ok {
		return strings.EqualFold(value, "true")
	}
	return c.options.Config.Broker.TopicDefaults.UncleanLeaderElectionEnable
}

func clusterConfigRecord(name string, value int) metadata.Record {
	text := strconv.Itoa(value)
	return &metadata.ConfigRecord{ResourceType: metadata.ResourceBroker, Name: name, Value: &text}
}
