package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// configResources maps the entity types that the configuration APIs serve to their resource type, and to the source of
// the values that are set on the resource itself.
var configResources = map[string]struct {
	kind   kmsg.ConfigResourceType
	source kmsg.ConfigSource
}{
	entityTopics:        {kmsg.ConfigResourceTypeTopic, kmsg.ConfigSourceDynamicTopicConfig},
	entityBrokers:       {kmsg.ConfigResourceTypeBroker, kmsg.ConfigSourceDynamicBrokerConfig},
	entityLoggers:       {kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigSourceDynamicBrokerLoggerConfig},
	entityClientMetrics: {kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigSourceClientMetricsConfig},
	entityGroups:        {kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigSourceGroupConfig},
}

func describeResources(ctx context.Context, in *invocation, c *cluster, e configEntity) error {
	names, err := resourcesToDescribe(ctx, in, c, e)
	if err != nil {
		return err
	}
	for _, name := range names {
		source := configResources[e.types[0]].source
		switch {
		case name == "":
			source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
			in.printf("Default configs for %s in the cluster are:\n", e.types[0])
		case in.has("all"):
			in.printf("All configs for %s %s are:\n", e.singular(), name)
		default:
			in.printf("Dynamic configs for %s %s are:\n", e.singular(), name)
		}
		entries, err := describeResource(ctx, in, c, e, name)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			if in.has("all") || entry.Source == source || e.hasType(entityLoggers) {
				in.println(formatConfigEntry(entry))
			}
		}
	}
	return nil
}

// resourcesToDescribe returns the names of the resources that --describe prints. It prints a note and returns no names
// if the named resource does not exist.
func resourcesToDescribe(ctx context.Context, in *invocation, c *cluster, e configEntity) ([]string, error) {
	if len(e.names) > 0 && e.hasType(entityTopics) {
		if err := kafka.ValidateTopicName(e.names[0]); err != nil {
			return nil, err
		}
	}
	if len(e.names) > 0 && in.has("all") {
		return e.names[:1], nil
	}
	existing, err := listResources(ctx, c, e.types[0])
	switch {
	case err != nil || len(e.names) == 0:
		return existing, err
	case slices.Contains(existing, e.names[0]):
		return e.names[:1], nil
	default:
		in.printf("The %s '%s' doesn't exist and doesn't have dynamic config.\n", e.singular(), e.names[0])
		return nil, nil
	}
}

// listResources returns the sorted names of the resources of a type. For brokers, the default entity comes last.
func listResources(ctx context.Context, c *cluster, entityType string) ([]string, error) {
	var names []string
	switch {
	case entityType == entityBrokers || entityType == entityLoggers:
		ids, err := c.nodeIDs(ctx)
		for _, id := range ids {
			names = append(names, strconv.Itoa(int(id)))
		}
		return append(names, ""), err
	case c.kgo == nil:
		return nil, cmdline.WithHint(fmt.Errorf("a controller cannot list %s", entityType),
			"pass the address of a broker with --bootstrap-server, or name the entity and pass --all")
	case entityType == entityTopics:
		topics, err := kadm.NewClient(c.kgo).ListTopicsWithInternal(ctx)
		return topics.Names(), err
	case entityType == entityGroups:
		groups, err := client.ListGroups(ctx, c.kgo)
		if err != nil {
			return nil, err
		}
		names = slices.Collect(maps.Keys(groups))
	}
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.ResourceTypes = []int8{int8(configResources[entityType].kind)}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	err = client.ExplainCode(resp.ErrorCode, nil)
	// Version 0 lists the client metrics, whatever the requested type is.
	if entityType == entityGroups && (resp.Version == 0 || errors.Is(err, kerr.ClusterAuthorizationFailed)) {
		return sortedSet(names), nil
	}
	for _, r := range resp.ConfigResources {
		names = append(names, r.Name)
	}
	return sortedSet(names), err
}

// describeResource returns all configuration entries of a resource, sorted by name.
func describeResource(
	ctx context.Context, in *invocation, c *cluster, e configEntity, name string,
) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	node, err := resourceOwner(ctx, in, c, e, name)
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms = true
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: configResources[e.types[0]].kind, ResourceName: name},
	}
	resp, err := req.RequestWith(ctx, node)
	if err != nil {
		return nil, err
	}
	var entries []kmsg.DescribeConfigsResponseResourceConfig
	for _, r := range resp.Resources {
		entries = append(entries, r.Configs...)
	}
	sorts.SortFunc(entries, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int {
		return cmp.Compare(a.Name, b.Name)
	})
	return entries, firstError(resp)
}

// resourceOwner returns the connection for requests about a resource. Only a node itself knows its own settings.
func resourceOwner(
	ctx context.Context, in *invocation, c *cluster, e configEntity, name string,
) (kmsg.Requestor, error) {
	id, err := strconv.ParseInt(name, 10, 32)
	if err == nil && e.hasType(entityBrokers, entityLoggers) {
		return in.connectToNode(ctx, c, int32(id))
	}
	return c, nil
}

func formatConfigEntry(entry kmsg.DescribeConfigsResponseResourceConfig) string {
	var synonyms []string
	for _, s := range entry.ConfigSynonyms {
		source := s.Source.String()
		if s.Source == kmsg.ConfigSourceClientMetricsConfig || s.Source == kmsg.ConfigSourceGroupConfig {
			source = "DYNAMIC_" + source
		}
		synonyms = append(synonyms, fmt.Sprintf("%s:%s=%s", source, s.Name, orNull(s.Value)))
	}
	return fmt.Sprintf("  %s=%s sensitive=%t synonyms={%s}",
		entry.Name, orNull(entry.Value), entry.IsSensitive, strings.Join(synonyms, ", "))
}

func alterResource(ctx context.Context, in *invocation, c *cluster, e configEntity, changes configChanges) (err error) {
	if e.hasType(entityLoggers) {
		if err := checkLoggers(ctx, in, c, e, changes.keys()); err != nil {
			return err
		}
	}
	// With --bootstrap-controller, send the change to the active controller. This works even if the broker is down.
	var node kmsg.Requestor = c
	if c.kgo != nil || e.hasType(entityLoggers) {
		if node, err = resourceOwner(ctx, in, c, e, e.names[0]); err != nil {
			return err
		}
	}
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: configResources[e.types[0]].kind,
		ResourceName: e.names[0],
	}
	for i, key := range changes.keys() {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: new(changes.set[key])}
		if i < len(changes.removed) {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, change)
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, resource)
	return execute(ctx, node, req)
}

func checkLoggers(ctx context.Context, in *invocation, c *cluster, e configEntity, names []string) error {
	loggers, err := describeResource(ctx, in, c, e, e.names[0])
	if err != nil {
		return err
	}
	for _, logger := range loggers {
		names = slices.DeleteFunc(names, func(name string) bool { return name == logger.Name })
	}
	if len(names) > 0 {
		return cmdline.WithHint(failf("Invalid broker logger(s): %s", strings.Join(names, ",")),
			"--describe lists the loggers")
	}
	return nil
}
