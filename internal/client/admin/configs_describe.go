package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/client"
)

// DescribeConfigsRequest selects configuration entries of one resource.
type DescribeConfigsRequest struct {
	Resource ConfigResource
	// Keys, if not empty, lists the configuration keys to describe. By default, the result has the keys that are set on
	// the resource or differ from Kafka's default.
	Keys []string
	// All includes configuration entries that have their default value. It applies only if Keys is empty.
	All bool
}

// ResourceConfigs holds the configuration entries of one resource.
type ResourceConfigs struct {
	Kind    string        `json:"kind"`
	Name    string        `json:"name"`
	Configs []ConfigEntry `json:"configs"`
}

// DescribeConfigs returns configuration entries with their documentation, sorted by key. An unknown topic or key is
// an error of kind ErrNotFound.
func (cl *Client) DescribeConfigs(ctx context.Context, req DescribeConfigsRequest) (_ *ResourceConfigs, err error) {
	defer convertError(&err)
	r := req.Resource
	if err := cl.checkResourceExists(ctx, r); err != nil {
		return nil, err
	}
	entries, err := cl.describeKeys(ctx, r, req.Keys)
	if err != nil {
		return nil, err
	}
	if len(req.Keys) == 0 && !req.All {
		entries = slices.DeleteFunc(entries, func(e ConfigEntry) bool { return !e.overridesDefault(r.Type) })
	}
	return &ResourceConfigs{Kind: kindNames[r.Type], Name: displayName(r), Configs: entries}, nil
}

// ConfigListing holds all configuration entries of one resource, or the error with which the cluster rejected it.
type ConfigListing struct {
	Resource ConfigResource
	Entries  []ConfigEntry
	Err      error
}

// ListConfigs returns all entries of each resource, sorted by key and without documentation. The listings are in the
// order of resources. A resource that the cluster rejects has Err set, and does not make ListConfigs fail.
func (cl *Client) ListConfigs(ctx context.Context, resources []ConfigResource) (_ []ConfigListing, err error) {
	defer convertError(&err)
	if len(resources) == 0 {
		return nil, nil
	}
	described, failed, err := cl.sendDescribeConfigs(ctx, &kmsg.DescribeConfigsRequest{IncludeSynonyms: true},
		nil, resources)
	if err != nil {
		return nil, err
	}
	listings := make([]ConfigListing, len(resources))
	for i, r := range resources {
		listings[i] = ConfigListing{Resource: r, Entries: described[r], Err: toError(failed[r])}
	}
	return listings, nil
}

// ListSubscriptions returns the client metrics subscriptions (KIP-714) with their configuration, sorted by name.
func (cl *Client) ListSubscriptions(ctx context.Context) (_ []ResourceConfigs, err error) {
	defer convertError(&err)
	const kind = kmsg.ConfigResourceTypeClientMetrics
	listed, err := (&kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kind)}}).RequestWith(ctx, cl.kgo)
	if err == nil {
		err = kerr.ErrorForCode(listed.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("list the subscriptions: %w", err)
	}
	rows := []ResourceConfigs{}
	for _, r := range listed.ConfigResources {
		entries, err := cl.describeKeys(ctx, ConfigResource{kind, r.Name}, nil)
		if err != nil {
			return nil, err
		}
		rows = append(rows, ResourceConfigs{kindNames[kind], r.Name, entries})
	}
	sorts.SortFunc(rows, func(a, b ResourceConfigs) int { return strings.Compare(a.Name, b.Name) })
	return rows, nil
}

// checkResourceExists returns an error with a spelling hint if r is a topic that does not exist. It accepts all other
// types of resources.
func (cl *Client) checkResourceExists(ctx context.Context, r ConfigResource) error {
	if r.Type != kmsg.ConfigResourceTypeTopic {
		return nil
	}
	details, err := cl.kadm.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	if !details.Has(r.Name) {
		return unknownName("topic", r.Name, details.Names())
	}
	return nil
}

// describeKeys returns the named configuration entries of a resource, or all entries if names is empty. An unknown key
// is an error.
func (cl *Client) describeKeys(ctx context.Context, r ConfigResource, names []string) ([]ConfigEntry, error) {
	described, failed, err := cl.describeConfigs(ctx, names, r)
	if err != nil {
		return nil, err
	}
	if err := failed[r]; err != nil {
		return nil, fmt.Errorf("describe the configurations of %v: %w", r, err)
	}
	entries := nonNil(described[r])
	for _, name := range names {
		if slices.ContainsFunc(entries, func(e ConfigEntry) bool { return e.Key == name }) {
			continue
		}
		err := notFoundf("%s has no configuration %q", r, name)
		if near, ok := spelling.Nearest(name, keyNames(r.Type)); ok {
			return nil, withHint(err, "did you mean %s?", near)
		}
		return nil, withHint(err, "'moldau configs describe %s %s --all' lists them",
			kindNames[r.Type], human.ShellQuote(displayName(r)))
	}
	return entries, nil
}

// describeConfigs returns the entries and the errors by resource. It requests the named keys, or all keys if names is
// empty.
func (cl *Client) describeConfigs(
	ctx context.Context, names []string, resources ...ConfigResource,
) (map[ConfigResource][]ConfigEntry, map[ConfigResource]error, error) {
	req := &kmsg.DescribeConfigsRequest{IncludeSynonyms: true, IncludeDocumentation: true}
	return cl.sendDescribeConfigs(ctx, req, names, resources)
}

// sendDescribeConfigs adds the resources to req and sends it to the responsible brokers.
func (cl *Client) sendDescribeConfigs(
	ctx context.Context, req *kmsg.DescribeConfigsRequest, names []string, resources []ConfigResource,
) (map[ConfigResource][]ConfigEntry, map[ConfigResource]error, error) {
	for _, r := range resources {
		item := kmsg.NewDescribeConfigsRequestResource()
		item.ResourceType, item.ResourceName = r.Type, r.Name
		if len(names) > 0 {
			item.ConfigNames = names
		}
		req.Resources = append(req.Resources, item)
	}
	described := map[ConfigResource][]ConfigEntry{}
	failed := map[ConfigResource]error{}
	var failures []error
	for _, shard := range cl.kgo.RequestSharded(ctx, req) {
		if shard.Err != nil {
			failures = append(failures, shard.Err)
			continue
		}
		for _, got := range shard.Resp.(*kmsg.DescribeConfigsResponse).Resources {
			r := ConfigResource{got.ResourceType, got.ResourceName}
			if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
				failed[r] = client.ExplainError(err, orEmpty(got.ErrorMessage))
				continue
			}
			described[r] = toConfigEntries(r.Type, got.Configs)
		}
	}
	return described, failed, errors.Join(failures...)
}
