package configs

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// DescribeConfigs returns the configs of resources and the source of each value.
//
// Differs from Kafka: DescribeConfigs also lists Moldau's own broker settings, whose names begin with "moldau.". Tools
// can therefore show their values, defaults and documentation.
func (h *Handlers) DescribeConfigs(
	_ context.Context, rc *request.Context, req *kmsg.DescribeConfigsRequest,
) (*kmsg.DescribeConfigsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	d := describer{Handlers: h, image: h.Image(), req: req, shared: make(map[metadata.ConfigResource]description)}
	resources := dedupResources(req.Resources)
	for i := range resources {
		wanted := &resources[i]
		r := kmsg.NewDescribeConfigsResponseResource()
		r.ResourceType = wanted.ResourceType
		r.ResourceName = wanted.ResourceName
		resource := resourceOf(wanted.ResourceType, wanted.ResourceName)
		err := rc.Authorize(kmsg.ACLOperationDescribeConfigs, aclResourceOf(resource))
		if err == nil {
			r.Configs, err = d.configs(resource, wanted.ConfigNames)
		}
		r.ErrorCode = protocol.Code(err)
		r.ErrorMessage = protocol.Message(err)
		if r.ErrorMessage == nil {
			// If there is no error message, DescribeConfigs returns an empty string. Other APIs return null.
			r.ErrorMessage = new(string)
		}
		resp.Resources = append(resp.Resources, r)
	}
	return resp, nil
}

// maxSharedDescriptions limits the cache of one request.
const maxSharedDescriptions = 256

// describer serves one DescribeConfigs request. It caches descriptions that are identical for many resources, because
// most topics have the same config overrides and a client can list any number of groups, even nonexistent ones.
type describer struct {
	Handlers *Handlers
	image    *metadata.Image
	req      *kmsg.DescribeConfigsRequest
	shared   map[metadata.ConfigResource]description
}

// description holds all configs of a resource, and their names in the same order.
type description struct {
	names   []string
	configs []kmsg.DescribeConfigsResponseResourceConfig
}

// configs returns the named configs of a resource, or all its configs if names is empty.
func (d *describer) configs(
	resource metadata.ConfigResource, names []string,
) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	if err := d.Handlers.checkResource(d.image, resource); err != nil {
		return nil, err
	}
	key, share := d.cacheKey(resource)
	found, ok := d.shared[key]
	if !share || !ok {
		found = description{}
		for _, entry := range d.Handlers.describe(d.image, resource) {
			found.names = append(found.names, entry.Name)
			found.configs = append(found.configs, describeEntry(entry, d.req))
		}
	}
	if share && len(d.shared) < maxSharedDescriptions {
		d.shared[key] = found
	}
	if len(names) == 0 {
		return found.configs, nil
	}
	var configs []kmsg.DescribeConfigsResponseResourceConfig
	for i, name := range found.names {
		if slices.Contains(names, name) {
			configs = append(configs, found.configs[i])
		}
	}
	return configs, nil
}

// cacheKey returns the key under which the resource's DescribeConfigs result is cached. Resources with identical
// results share a key. ok is false if the result is specific to this resource and should not be cached.
func (d *describer) cacheKey(resource metadata.ConfigResource) (name metadata.ConfigResource, ok bool) {
	switch resource.Type {
	case metadata.ResourceBroker, metadata.ResourceBrokerLogger:
		if resource.Name != "" {
			// Normalize the broker ID, which has many spellings, such as "1" and "+001".
			resource.Name = nodeName(d.Handlers.nodeID())
		}
		return resource, true
	case metadata.ResourceTopic:
		// Some settings of an internal topic depend on its name.
		overrides := fmt.Sprintf("%q", d.image.Config(resource))
		return metadata.ConfigResource{Type: resource.Type, Name: overrides}, !strings.HasPrefix(resource.Name, "_")
	default:
		return metadata.ConfigResource{Type: resource.Type}, len(d.image.Config(resource)) == 0
	}
}

// dedupResources removes repeated requests for all configs of the same resource.
//
// Differs from Kafka: if a DescribeConfigs request asks for all configs of a resource more than once, the resource is
// described once. Kafka responds to every duplicate, so a 10 KB request can result in a 300 MB response.
func dedupResources(resources []kmsg.DescribeConfigsRequestResource) []kmsg.DescribeConfigsRequestResource {
	seen := make(map[metadata.ConfigResource]bool, len(resources))
	return slices.DeleteFunc(slices.Clone(resources), func(r kmsg.DescribeConfigsRequestResource) bool {
		resource := resourceOf(r.ResourceType, r.ResourceName)
		id, err := parseBrokerID(r.ResourceName)
		if err == nil && (resource.Type == metadata.ResourceBroker || resource.Type == metadata.ResourceBrokerLogger) {
			// Normalize the broker ID, which has many spellings, such as "1" and "+001".
			resource.Name = strconv.Itoa(int(id))
		}
		again := seen[resource]
		seen[resource] = again || len(r.ConfigNames) == 0
		return again && len(r.ConfigNames) == 0
	})
}

// checkResource returns an error if the resource is invalid or cannot be described by this node.
func (h *Handlers) checkResource(image *metadata.Image, resource metadata.ConfigResource) error {
	switch resource.Type {
	case metadata.ResourceTopic:
		if err := kafka.ValidateTopicName(resource.Name); err != nil {
			return err
		}
		if image.Topic(resource.Name) == nil {
			return kerr.UnknownTopicOrPartition
		}
	case metadata.ResourceBroker:
		if resource.Name == "" {
			return nil // An empty resource name means the default configs for all brokers.
		}
		id, err := parseBrokerID(resource.Name)
		if err != nil {
			return err
		}
		if id != h.nodeID() {
			return kafka.Errorf(kerr.InvalidRequest,
				"Unexpected broker id, expected %d or empty string, but received %s", h.nodeID(), resource.Name)
		}
	case metadata.ResourceBrokerLogger:
		return h.checkLogger(resource.Name)
	case metadata.ResourceClientMetrics:
		if resource.Name == "" {
			return kafka.Errorf(kerr.InvalidRequest, "Client metrics subscription name must not be empty")
		}
	case metadata.ResourceGroup:
		if resource.Name == "" {
			return kafka.Errorf(kerr.InvalidRequest, "Group name must not be empty")
		}
	default:
		return kafka.Errorf(kerr.InvalidRequest, "Unsupported resource type: %v", resource.Type)
	}
	return nil
}

// describe returns the configs of a resource that checkResource has accepted.
func (h *Handlers) describe(image *metadata.Image, resource metadata.ConfigResource) []config.Entry {
	cluster, node := h.dynamicConfigs(image)
	own := image.Config(resource)
	switch {
	case resource.Type == metadata.ResourceTopic:
		return config.DescribeTopic(h.Config, resource.Name, cluster, node, own)
	case resource.Type == metadata.ResourceBroker && resource.Name == "":
		return config.DescribeBrokerDefaults(h.Config, cluster)
	case resource.Type == metadata.ResourceBroker:
		return config.DescribeBroker(h.Config, cluster, node)
	case resource.Type == metadata.ResourceBrokerLogger:
		return h.describeLoggers()
	case resource.Type == metadata.ResourceClientMetrics:
		return config.DescribeClientMetrics(own)
	default:
		return config.DescribeGroup(h.Config, cluster, node, own)
	}
}

func describeEntry(entry config.Entry, req *kmsg.DescribeConfigsRequest) kmsg.DescribeConfigsResponseResourceConfig {
	c := kmsg.NewDescribeConfigsResponseResourceConfig()
	c.Name = entry.Name
	c.Value = entry.Value
	c.ReadOnly = entry.ReadOnly
	c.Source = entry.Source
	c.IsSensitive = entry.Sensitive
	c.ConfigType = entry.Type
	c.IsDefault = req.Version == 0 && entry.Source == kmsg.ConfigSourceDefaultConfig
	if req.IncludeDocumentation {
		c.Documentation = &entry.Doc
	}
	if !req.IncludeSynonyms {
		return c
	}
	for _, synonym := range entry.Synonyms {
		s := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
		s.Name = synonym.Name
		s.Value = synonym.Value
		s.Source = synonym.Source
		c.ConfigSynonyms = append(c.ConfigSynonyms, s)
	}
	return c
}

// listableTypes holds the resource types that ListConfigResources supports. Version 0 supports only client metrics
// subscriptions.
var listableTypes = []metadata.ResourceType{
	metadata.ResourceGroup, metadata.ResourceClientMetrics, metadata.ResourceBrokerLogger, metadata.ResourceBroker,
	metadata.ResourceTopic,
}

// ListConfigResources lists the resources that have, or may have, configs (KIP-1142).
func (h *Handlers) ListConfigResources(
	_ context.Context, rc *request.Context, req *kmsg.ListConfigResourcesRequest,
) (*kmsg.ListConfigResourcesResponse, error) {
	supported := listableTypes
	if req.Version == 0 {
		supported = []metadata.ResourceType{metadata.ResourceClientMetrics}
	}
	wanted := supported
	if len(req.ResourceTypes) > 0 {
		wanted = nil
	}
	for _, t := range req.ResourceTypes {
		if !slices.Contains(supported, metadata.ResourceType(t)) {
			return nil, kerr.UnsupportedVersion
		}
		wanted = append(wanted, metadata.ResourceType(t))
	}
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	image := h.Image()
	for _, t := range supported {
		if !slices.Contains(wanted, t) {
			continue
		}
		for _, name := range namesOf(image, t, rc.Listener) {
			r := kmsg.NewListConfigResourcesResponseConfigResource()
			r.Name = name
			r.Type = int8(t)
			resp.ConfigResources = append(resp.ConfigResources, r)
		}
	}
	return resp, nil
}

func namesOf(image *metadata.Image, t metadata.ResourceType, listener string) []string {
	var names []string
	switch t {
	case metadata.ResourceTopic:
		for topic := range image.Topics() {
			names = append(names, topic.Name)
		}
	case metadata.ResourceBroker, metadata.ResourceBrokerLogger:
		for b := range image.Brokers() {
			if _, ok := b.Endpoint(listener); ok {
				names = append(names, nodeName(b.ID))
			}
		}
	default:
		for resource := range image.Configs() {
			if resource.Type == t {
				names = append(names, resource.Name)
			}
		}
	}
	return names
}
