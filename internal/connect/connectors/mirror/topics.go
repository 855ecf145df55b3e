package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// refreshTopics creates the missing remote topics and partitions, and starts to read the task's new partitions. A topic
// that fails does not hold up the others. The result is the first such error.
func (s *source) refreshTopics(ctx context.Context) (failure error) {
	if len(s.topics) == 0 {
		s.task.Monitor.SetActivity("Listing the topics of the source cluster")
	}
	sources, err := s.from.admin.ListTopics(ctx)
	if err != nil {
		return s.from.failed(err, "list the topics")
	}
	targets, err := s.to.admin.ListTopics(ctx)
	if err != nil {
		return s.to.failed(err, "list the topics")
	}
	previous := s.topics
	s.topics = nil
	s.task.Monitor.SetAlert("schemas_not_mirrored", s.warnOfSchemas(sources))
	for _, topic := range sources.Sorted() {
		if !s.copies(topic.Topic, s.config.Bool("heartbeats.replication.enabled")) {
			continue
		}
		err := s.from.failed(topic.Err, "look up the topic %s", topic.Topic)
		if err == nil {
			err = s.authorizeCopy(ctx, s.remote(topic.Topic))
		}
		if _, isChecked := slices.BinarySearch(previous, topic.Topic); err == nil && !isChecked {
			err = s.rejectDelayTopic(ctx, topic.Topic)
		}
		if err == nil && !s.task.IsDryRun {
			err = s.ensureRemote(ctx, topic, len(targets[s.remote(topic.Topic)].Partitions))
		}
		var kind topicKind
		if err == nil {
			kind, err = s.kindOf(ctx, topic)
		}
		failure = cmp.Or(failure, err)
		if err == nil {
			s.topics = append(s.topics, topic.Topic)
			s.assign(topic, kind)
		}
	}
	var activity string
	s.locked(func() { activity = "Copying " + human.Count(len(s.partitions), "partition") })
	if len(s.topics) == 0 && failure == nil {
		activity = "No topic of the source cluster matches the setting topics"
	}
	s.task.Monitor.SetActivity(activity)
	return failure
}

// rejectDelayTopic returns an error for a delay topic. Its copy would deliver each record a second time, and would end
// the task by rejecting the brokers' own records.
func (s *source) rejectDelayTopic(ctx context.Context, topic string) error {
	configs, err := s.from.describeConfigs(ctx, topic)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return nil // The mirror needs no DescribeConfigs if the copy exists.
	}
	for _, c := range configs {
		if c.Key == "moldau.delay.target" && c.MaybeValue() != "" {
			return fmt.Errorf("%s is a delay topic, whose copy would deliver each record again: add it to "+
				"topics.exclude, or copy its waiting records with 'moldau mirrors'", topic)
		}
	}
	return err
}

// topicKind holds the properties of a source topic that change how it is copied.
type topicKind struct {
	// isPurged is true if the topic has the name and the unlimited retention of a repartition topic. Only its streams
	// application deletes records there, after it has processed them.
	isPurged bool
	// mayHaveConnectors is true if the topic is compacted and has one partition, like a config topic of Connect.
	mayHaveConnectors bool
}

// kindOf returns the kind of a source topic. It does not look at a topic of which assign would add no partition.
func (s *source) kindOf(ctx context.Context, topic kadm.TopicDetail) (topicKind, error) {
	isRepartition, isSingle := strings.HasSuffix(topic.Topic, "-repartition"), len(topic.Partitions) == 1
	var needsKind bool
	s.locked(func() { needsKind = (isRepartition || isSingle) && len(s.newPartitionsLocked(topic)) > 0 })
	if !needsKind {
		return topicKind{}, nil
	}
	configs, err := s.from.describeConfigs(ctx, topic.Topic)
	if !isRepartition && len(configs) == 0 {
		return topicKind{mayHaveConnectors: true}, nil // The mirror may lack the permission DescribeConfigs.
	}
	values := map[string]string{}
	for _, c := range configs {
		values[c.Key] = c.MaybeValue()
	}
	return topicKind{
		isPurged:          isRepartition && values["retention.ms"] == "-1" && values["retention.bytes"] == "-1",
		mayHaveConnectors: isSingle && strings.Contains(values["cleanup.policy"], "compact"),
	}, err
}

// newPartitionsLocked returns the partitions of a topic that this task owns and has not added yet.
func (s *source) newPartitionsLocked(topic kadm.TopicDetail) (names []connect.TopicPartition) {
	for number := range topic.Partitions {
		name := connect.TopicPartition{Topic: topic.Topic, Partition: number}
		if s.partitions[name] == nil && s.task.Owns(name.String()) {
			names = append(names, name)
		}
	}
	return names
}

// warnOfSchemas returns the text of an alert if only its being internal keeps the registry's topic from being copied.
func (s *source) warnOfSchemas(sources kadm.TopicDetails) string {
	isNamed := slices.Contains(s.named, kafka.SchemasTopic)
	if !sources.Has(kafka.SchemasTopic) || !s.isSelected(kafka.SchemasTopic) || isNamed || s.task.Index > 0 {
		return ""
	}
	return "The source has a schema registry, and the copied records may need its schemas. To copy them, add " +
		"_schemas to the setting topics. If the consumers get them elsewhere, add _schemas to topics.exclude"
}

// authorizeCopy returns an error unless the worker will accept records for a topic. The first rejected record would
// end the task for all topics.
func (s *source) authorizeCopy(ctx context.Context, remote string) error {
	return s.to.failed(s.task.Cluster.Authorize(ctx, connect.Permission{
		Operation: kmsg.ACLOperationWrite, Resource: kmsg.ACLResourceTypeTopic, Name: remote,
	}), "write to the topic %s", remote)
}

// ensureRemote creates the copy of a topic, or adds its missing partitions. Several tasks may do so at once.
func (s *source) ensureRemote(ctx context.Context, topic kadm.TopicDetail, existing int) error {
	remote, wanted := s.remote(topic.Topic), len(topic.Partitions)
	if existing >= wanted {
		return nil
	}
	if existing == 0 {
		configs, err := s.sourceConfigs(ctx, topic.Topic)
		if err != nil {
			return err
		}
		maps.DeleteFunc(configs, func(_ string, value *string) bool { return value == nil })
		return s.to.createTopic(ctx, remote, wanted, "replication.factor", configs)
	}
	err := s.to.authorizeTopic(ctx, kmsg.ACLOperationAlter, remote)
	if err == nil {
		var results kadm.CreatePartitionsResponses
		results, err = s.to.admin.UpdatePartitions(ctx, wanted, remote)
		if result := results[remote]; !errors.Is(result.Err, kerr.InvalidPartitions) {
			err = cmp.Or(err, client.ExplainError(result.Err, result.ErrMessage))
		}
	}
	return s.to.failed(err, "add partitions to the topic %s", remote)
}

// assign adds the new partitions of a topic that this task owns. They wait for startPartitions.
func (s *source) assign(topic kadm.TopicDetail, kind topicKind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range s.newPartitionsLocked(topic) {
		s.partitions[name] = &partition{progress: s.stored[name], topicKind: kind}
		s.wakeUp()
	}
}

// sourceConfigs returns the settings that the copy of a topic must have. A nil value stands for the target's default.
func (s *source) sourceConfigs(ctx context.Context, topic string) (map[string]*string, error) {
	described, err := s.from.describeConfigs(ctx, topic)
	configs := map[string]*string{}
	for _, c := range described {
		switch {
		case c.Sensitive || c.Source == kmsg.ConfigSourceStaticBrokerConfig || s.isExcludedConfig(c.Key):
		case strings.HasPrefix(c.Key, "iceberg."):
			// Differs from Kafka: a mirror never copies the settings of Iceberg tables. The target may have no object
			// store, and a copy must not start to write a table unless a user asks for it.
		case c.Source == kmsg.ConfigSourceDefaultConfig && s.config.String("use.defaults.from") == "target":
			configs[c.Key] = nil
		default:
			configs[c.Key] = c.Value
		}
	}
	return configs, err
}

func (c *cluster) describeConfigs(ctx context.Context, topic string) ([]kadm.Config, error) {
	resources, err := c.admin.DescribeTopicConfigs(ctx, topic)
	resource, missing := resources.On(topic, nil)
	return resource.Configs, c.failed(cmp.Or(err, missing, resource.Err), "read the settings of the topic %s", topic)
}

// syncConfigs copies the changed settings of the topics that this task owns.
func (s *source) syncConfigs(ctx context.Context) (failure error) {
	for _, topic := range s.topics {
		if s.task.Owns(topic) {
			failure = cmp.Or(failure, s.syncTopicConfigs(ctx, topic))
		}
	}
	return failure
}

func (s *source) syncTopicConfigs(ctx context.Context, topic string) error {
	remote := s.remote(topic)
	wanted, err := s.sourceConfigs(ctx, topic)
	if err != nil {
		return err
	}
	current, err := s.to.describeConfigs(ctx, remote)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil // The topic has just been created with these settings, and not every broker knows it yet.
	} else if err != nil {
		return err
	}
	var changes []kadm.AlterConfig
	for _, c := range current {
		switch value, isCopied := wanted[c.Key]; {
		case value != nil && *value != c.MaybeValue():
			changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: c.Key, Value: value})
		case value == nil && isCopied && c.Source == kmsg.ConfigSourceDynamicTopicConfig:
			changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: c.Key})
		}
	}
	if changes == nil {
		return nil
	}
	if err = s.to.authorizeTopic(ctx, kmsg.ACLOperationAlterConfigs, remote); err == nil {
		var results kadm.AlterConfigsResponses
		results, err = s.to.admin.AlterTopicConfigs(ctx, changes, remote)
		for _, result := range results {
			err = cmp.Or(err, client.ExplainError(result.Err, result.ErrMessage))
		}
	}
	return s.to.failed(err, "change the settings of the topic %s", remote)
}

// syncACLs copies the ACLs that name one of the topics that this task owns. Only the mirror may write to a copy, so a
// permission to write is left out, and a permission for all operations becomes one to read.
func (s *source) syncACLs(ctx context.Context) error {
	describe := kmsg.NewPtrDescribeACLsRequest()
	describe.ResourceType, describe.ResourcePatternType = kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral
	describe.Operation, describe.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	described, err := describe.RequestWith(ctx, s.from.client)
	if err == nil {
		err = kerr.ErrorForCode(described.ErrorCode)
	}
	if err != nil {
		return s.from.failed(ignoreDisabledSecurity(err), "read the ACLs")
	}
	create := kmsg.NewPtrCreateACLsRequest()
	for _, resource := range described.Resources {
		if _, isCopied := slices.BinarySearch(s.topics, resource.ResourceName); !isCopied ||
			!s.task.Owns(resource.ResourceName) {
			continue
		}
		for _, acl := range resource.ACLs {
			if acl.PermissionType == kmsg.ACLPermissionTypeAllow && acl.Operation == kmsg.ACLOperationWrite {
				continue
			}
			if acl.PermissionType == kmsg.ACLPermissionTypeAllow && acl.Operation == kmsg.ACLOperationAll {
				acl.Operation = kmsg.ACLOperationRead
			}
			create.Creations = append(create.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: describe.ResourceType, ResourcePatternType: describe.ResourcePatternType,
				ResourceName: s.remote(resource.ResourceName), Principal: acl.Principal, Host: acl.Host,
				Operation: acl.Operation, PermissionType: acl.PermissionType,
			})
		}
	}
	if create.Creations == nil {
		return nil
	}
	if err := s.to.authorizeCluster(ctx, kmsg.ACLOperationAlter); err != nil {
		return s.to.failed(err, "create the ACLs")
	}
	created, err := create.RequestWith(ctx, s.to.client)
	for i := 0; err == nil && i < len(created.Results); i++ {
		err = kerr.ErrorForCode(created.Results[i].ErrorCode)
	}
	return s.to.failed(ignoreDisabledSecurity(err), "create the ACLs")
}

func ignoreDisabledSecurity(err error) error {
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil
	}
	return err
}
