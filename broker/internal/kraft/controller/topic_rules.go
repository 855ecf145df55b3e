package controller

import (
	"maps"
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Requester is the client to whose request the topic rules apply.
type Requester struct {
	// Principal is the authenticated user, or the user for whom a service works.
	Principal string
	// IsService indicates that the client may be one of the cluster's services, such as SQL. The rules then do not
	// apply to the topics whose names the services reserve.
	IsService bool
}

// ruleCheck is the state of one call of WithTopicRules.
type ruleCheck struct {
	Requester
	rules      *config.TopicRules
	violations []*config.TopicRuleViolation
}

// WithTopicRules runs an operation under the topic rules (moldau.topic.rule.*). The operation rejects each topic that
// violates a rule with POLICY_VIOLATION, and WithTopicRules also returns these violations. The controller's own
// changes, such as the moves of the balancer, run outside of WithTopicRules and are never restricted.
func (c *Core) WithTopicRules(requester Requester, op func() Result) (Result, []*config.TopicRuleViolation) {
	rules := c.currentTopicRules()
	if rules == nil {
		return op(), nil
	}
	check := &ruleCheck{Requester: requester, rules: rules}
	c.ruleCheck = check
	defer func() { c.ruleCheck = nil }()
	result := op()
	return result, check.violations
}

// compiledRules holds the topic rules, and the dynamic configs from which they were compiled.
type compiledRules struct {
	cluster, node map[string]string
	rules         *config.TopicRules
}

// currentTopicRules returns the topic rules, or nil if there are none. It compiles them only after a change of the
// broker configs, because that can take much longer than a request.
func (c *Core) currentTopicRules() *config.TopicRules {
	cluster, node := c.image.Config(clusterResource), c.image.Config(brokerResource(c.options.NodeID))
	if last := c.compiledRules; last == nil || !maps.Equal(last.cluster, cluster) || !maps.Equal(last.node, node) {
		c.compiledRules = &compiledRules{cluster, node, config.ResolveTopicRules(c.options.Config, cluster, node)}
	}
	return c.compiledRules.rules
}

// checkTopicRules returns POLICY_VIOLATION if a rule forbids the change of a topic. before is nil for a new topic.
func (c *Core) checkTopicRules(before *config.TopicState, after config.TopicState) error {
	check := c.ruleCheck
	isExempt := check != nil && check.IsService && kafka.IsControlTopic(after.Name)
	if check == nil || isExempt {
		return nil
	}
	// Any client can cause the creation of an internal topic, for example with a Metadata request.
	if slices.ContainsFunc(c.internalTopics(), func(t internalTopic) bool { return t.name == after.Name }) {
		return nil
	}
	violation := check.rules.Check(check.Principal, before, after)
	if violation == nil {
		return nil
	}
	check.violations = append(check.violations, violation)
	return violation.Err()
}

// topicState returns an existing topic as the rules see it. Its replication factor is that of its first partition.
func (c *Core) topicState(topic *metadata.Topic) config.TopicState {
	state := config.TopicState{
		Name: topic.Name, Partitions: topic.NumPartitions(), Overrides: c.image.TopicConfig(topic.Name),
	}
	if first := topic.Partition(0); first != nil {
		state.Replicas = first.ReplicationFactor()
	}
	return state
}

// checkPartitionCount checks the topic rules for a new number of partitions.
func (c *Core) checkPartitionCount(topic *metadata.Topic, partitions int) error {
	before := c.topicState(topic)
	after := before
	after.Partitions = partitions
	return c.checkTopicRules(&before, after)
}

// checkReplicaCount checks the topic rules for a new replication factor of one partition.
func (c *Core) checkReplicaCount(topic *metadata.Topic, partition *metadata.Partition, replicas int) error {
	if replicas == partition.ReplicationFactor() {
		return nil
	}
	before := c.topicState(topic)
	after := before
	before.Replicas = partition.ReplicationFactor()
	after.Replicas = replicas
	return c.checkTopicRules(&before, after)
}

// checkOverrides checks the topic rules for the new configs of an existing topic.
func (c *Core) checkOverrides(topic *metadata.Topic, overrides map[string]string) error {
	before := c.topicState(topic)
	after := before
	after.Overrides = overrides
	return c.checkTopicRules(&before, after)
}
