package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
)

// These are the keys of the group configuration that an instance may set.
const (
	standbyReplicasKey    = "streams.num.standby.replicas"
	rebalanceDelayKey     = "streams.initial.rebalance.delay.ms"
	assignmentIntervalKey = "streams.assignment.interval.ms"
)

// setStandbyReplicas changes the group's configuration, because the coordinator places the standbys.
func setStandbyReplicas(ctx context.Context, in *Instance) error {
	if in.config.StandbyReplicas == 0 {
		return nil
	}
	return in.cluster.configureGroup(ctx, new(strconv.Itoa(in.config.StandbyReplicas)), standbyReplicasKey)
}

// removeAssignmentDelays configures a new group so that its members get their tasks at once. The group also works
// without that, so a rejection is only logged.
func removeAssignmentDelays(ctx context.Context, in *Instance) error {
	err := in.cluster.configureGroup(ctx, new("0"), rebalanceDelayKey, assignmentIntervalKey)
	if errors.Is(err, kerr.InvalidConfig) { // Kafka 4.2 has no assignment interval, and a broker may have a minimum.
		err = in.cluster.configureGroup(ctx, new("0"), rebalanceDelayKey)
	}
	if isFatal(err) {
		in.logger.Warn("The group will wait for some seconds before it assigns tasks", "error", err,
			"hint", "allow AlterConfigs on the group")
		return nil
	}
	// The coordinator hears of the change later than the controller, and reads the delay only at the first join.
	for retry := 0; err == nil && retry < 8 && in.cluster.hasRebalanceDelay(ctx); retry++ {
		err = commitRetryPolicy.Wait(ctx, retry)
	}
	return err
}

// configureGroup sets keys of the group's configuration to a value, or deletes them if the value is nil.
func (c *cluster) configureGroup(ctx context.Context, value *string, keys ...string) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: c.group,
	}
	for _, key := range keys {
		config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: value}
		if value == nil {
			config.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, config)
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, resource)
	resp, err := req.RequestWith(ctx, c.client)
	if err == nil && len(resp.Resources) > 0 {
		err = client.ExplainCode(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
	}
	if err != nil {
		return fmt.Errorf("set %s of group %s: %w", strings.Join(keys, ", "), c.group, err)
	}
	return nil
}

// hasRebalanceDelay reports whether the coordinator is known to have an initial rebalance delay for the group.
func (c *cluster) hasRebalanceDelay(ctx context.Context) bool {
	coordinator, err := c.findCoordinator(ctx)
	if err != nil {
		return false
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: c.group,
		ConfigNames: []string{rebalanceDelayKey},
	}}
	resp, err := req.RequestWith(ctx, coordinator)
	if err != nil || len(resp.Resources) == 0 || len(resp.Resources[0].Configs) == 0 {
		return false
	}
	value := resp.Resources[0].Configs[0].Value
	return value != nil && *value != "0"
}

// Delete removes an application that is Managed: its local state, its internal topics and its group. It waits until
// the group is empty, and retries until ctx ends.
func (p *Process) Delete(ctx context.Context, application string) error {
	if err := p.RemoveState(func(other string) bool { return other == application }); err != nil {
		return err
	}
	return persist(ctx, func() error { return p.cluster.forGroup(application).deleteGroup(ctx) })
}

// deleteGroup deletes the group last, because its topology is the only list of the internal topics.
func (c *cluster) deleteGroup(ctx context.Context) error {
	group, err := describeGroup(ctx, c)
	if err != nil {
		return err
	}
	if len(group.Members) > 0 {
		return fmt.Errorf("group %s still has member %s", c.group, group.Members[0].MemberID)
	}
	// Any member can write a topology, so it must not cause the deletion of an arbitrary topic.
	topics := slices.DeleteFunc(internalTopics(group.Topology), func(topic string) bool {
		return !strings.HasPrefix(topic, c.group+"-")
	})
	deleted, err := c.admin.DeleteTopics(ctx, topics...)
	for _, topic := range deleted {
		if !errors.Is(topic.Err, kerr.UnknownTopicOrPartition) {
			err = cmp.Or(err, topic.Err)
		}
	}
	if err != nil {
		return fmt.Errorf("delete the internal topics of %s: %w", c.group, err)
	}
	// A broker that rejects this change has also rejected the settings.
	err = c.configureGroup(ctx, nil, rebalanceDelayKey, assignmentIntervalKey, standbyReplicasKey)
	if err != nil && !isFatal(err) {
		return err
	}
	if _, err := c.admin.DeleteGroup(ctx, c.group); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return fmt.Errorf("delete group %s: %w", c.group, err)
	}
	return nil
}

// internalTopics returns the changelogs and repartition topics of a topology, which may be nil.
func internalTopics(topology *kmsg.StreamsGroupDescribeResponseGroupTopology) (topics []string) {
	if topology == nil {
		return nil
	}
	for _, sub := range topology.Subtopologies {
		for _, topic := range slices.Concat(sub.StateChangelogTopics, sub.RepartitionSourceTopics) {
			topics = append(topics, topic.Topic)
		}
	}
	return topics
}

// persist calls attempt until it succeeds, fails with a fatal error, or ctx ends.
func persist(ctx context.Context, attempt func() error) error {
	err := retryPolicy.Retry(ctx, attempt, func(err error, _ int) bool { return !isFatal(err) })
	if err == nil || isFatal(err) {
		return err
	}
	return fmt.Errorf("%w: %w", ctx.Err(), err)
}
