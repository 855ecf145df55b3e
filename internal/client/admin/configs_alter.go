package admin

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/config"
)

// Config is a configuration key with its value.
type Config struct {
	Key   string
	Value *string
}

// ParseConfigs parses key=value pairs, and returns them sorted by key. Each key may occur once. Values may have
// the units of ExpandUnits.
func ParseConfigs(pairs []string) ([]Config, error) {
	var configs []Config
	seen := map[string]bool{}
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		key = strings.TrimSpace(key)
		if !ok || key == "" {
			return nil, invalidf("%q: want key=value", pair)
		}
		if seen[key] {
			return nil, invalidf("%s is given twice", key)
		}
		seen[key] = true
		value = ExpandUnits(key, value)
		configs = append(configs, Config{Key: key, Value: &value})
	}
	sorts.SortFunc(configs, func(a, b Config) int { return strings.Compare(a.Key, b.Key) })
	return configs, nil
}

func configKeyNames(configs []Config) []string {
	names := make([]string, len(configs))
	for i, c := range configs {
		names[i] = c.Key
	}
	return names
}

// ConfigChange is one change to a configuration key. Value is nil for a deletion.
type ConfigChange struct {
	Key   string
	Op    kmsg.IncrementalAlterConfigOp
	Value *string
}

// String formats the change in the syntax of ParseConfigChanges, or as "unset KEY".
func (c ConfigChange) String() string {
	switch c.Op {
	case kmsg.IncrementalAlterConfigOpDelete:
		return "unset " + c.Key
	case kmsg.IncrementalAlterConfigOpAppend:
		return c.Key + "+=" + orEmpty(c.Value)
	case kmsg.IncrementalAlterConfigOpSubtract:
		return c.Key + "-=" + orEmpty(c.Value)
	default:
		return c.Key + "=" + orEmpty(c.Value)
	}
}

// ParseConfigChanges parses KEY=VALUE (set), KEY+=VALUE (append) and KEY-=VALUE (subtract). Each key may occur once.
// Values may have the units of ExpandUnits.
func ParseConfigChanges(args []string) ([]ConfigChange, error) {
	var changes []ConfigChange
	seen := map[string]bool{}
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		op := kmsg.IncrementalAlterConfigOpSet
		if added, is := strings.CutSuffix(key, "+"); is {
			key, op = added, kmsg.IncrementalAlterConfigOpAppend
		} else if removed, is := strings.CutSuffix(key, "-"); is {
			key, op = removed, kmsg.IncrementalAlterConfigOpSubtract
		}
		key = strings.TrimSpace(key)
		if !ok || key == "" || config.WithoutValue(key) != key {
			return nil, invalidf("%q: want key=value, key+=value or key-=value", config.WithoutValue(arg))
		}
		if seen[key] {
			return nil, invalidf("%s is given twice", key)
		}
		seen[key] = true
		value = ExpandUnits(key, value)
		changes = append(changes, ConfigChange{key, op, &value})
	}
	return changes, nil
}

// AlterConfigsRequest changes the configuration of one resource.
type AlterConfigsRequest struct {
	Resource ConfigResource
	Changes  []ConfigChange
	// SkipExistenceCheck sends the request without first looking up a topic in the metadata. An unknown topic then
	// fails with the broker's error instead of an error with a spelling hint.
	SkipExistenceCheck bool
	// DryRun makes the cluster validate the changes without applying them.
	DryRun bool
}

// AlterTopicConfigsRequest applies the same configuration changes to several topics.
type AlterTopicConfigsRequest struct {
	Selection
	Changes []ConfigChange
	// DryRun makes the cluster validate the changes without applying them.
	DryRun bool
}

// AlteredConfigs is the outcome of changing the configuration of one resource.
type AlteredConfigs struct {
	Kind    string   `json:"kind"`
	Name    string   `json:"name"`
	Changes []string `json:"changes"`
	Status  string   `json:"status"`
	Error   *string  `json:"error,omitempty"`
}

// AlterConfigs applies all changes to the resource, or none. It returns one outcome. If the cluster rejects the
// changes, the outcome has StatusFailed and the error is of kind ErrPartial.
func (cl *Client) AlterConfigs(ctx context.Context, req AlterConfigsRequest) (_ []AlteredConfigs, err error) {
	defer convertError(&err)
	if !req.SkipExistenceCheck {
		if err := cl.checkResourceExists(ctx, req.Resource); err != nil {
			return nil, err
		}
	}
	return cl.alterAll(ctx, req.DryRun, req.Changes, []ConfigResource{req.Resource}, nil)
}

// AlterTopicConfigs changes the configuration of the selected topics. Unknown names and topics that the cluster
// rejects are partial failures.
func (cl *Client) AlterTopicConfigs(ctx context.Context, req AlterTopicConfigsRequest) (_ []AlteredConfigs, err error) {
	defer convertError(&err)
	names, failed, _, err := cl.selectTopics(ctx, req.Selection)
	if err != nil {
		return nil, err
	}
	resources := make([]ConfigResource, len(names))
	for i, name := range names {
		resources[i] = ConfigResource{kmsg.ConfigResourceTypeTopic, name}
	}
	return cl.alterAll(ctx, req.DryRun, req.Changes, resources, failed)
}

// alterAll applies the same configuration changes to each resource. The argument "failed" holds the caller's earlier
// per-item errors. The returned error lists those errors and the resources that the cluster rejected.
func (cl *Client) alterAll(
	ctx context.Context, dryRun bool, changes []ConfigChange, resources []ConfigResource, failed failures,
) ([]AlteredConfigs, error) {
	results := []AlteredConfigs{}
	if len(resources) > 0 {
		each := make(map[ConfigResource][]ConfigChange, len(resources))
		for _, r := range resources {
			each[r] = changes
		}
		rejected, err := cl.alterConfigs(ctx, dryRun, each)
		if err != nil {
			return nil, err
		}
		var texts []string
		for _, c := range changes {
			texts = append(texts, c.String())
		}
		for _, r := range resources {
			result := AlteredConfigs{Kind: kindNames[r.Type], Name: displayName(r), Changes: texts, Status: "altered"}
			if dryRun {
				result.Status = "would be altered"
			}
			if err := rejected[r]; err != nil {
				result.Status, result.Error = StatusFailed, errorText(err)
				failed.add(err, "alter %v", r)
			}
			results = append(results, result)
		}
	}
	return results, failed.partialError()
}

// alterConfigs applies the changes of each resource, and returns the errors by resource.
func (cl *Client) alterConfigs(
	ctx context.Context, dryRun bool, each map[ConfigResource][]ConfigChange,
) (map[ConfigResource]error, error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = dryRun
	for r, changes := range each {
		item := kmsg.NewIncrementalAlterConfigsRequestResource()
		item.ResourceType, item.ResourceName = r.Type, r.Name
		for _, c := range changes {
			item.Configs = append(item.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
				Name:  c.Key,
				Op:    c.Op,
				Value: c.Value,
			})
		}
		req.Resources = append(req.Resources, item)
	}
	failed := map[ConfigResource]error{}
	var failures []error
	for _, shard := range cl.kgo.RequestSharded(ctx, req) {
		if shard.Err != nil {
			failures = append(failures, shard.Err)
			continue
		}
		for _, got := range shard.Resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			r := ConfigResource{got.ResourceType, got.ResourceName}
			if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
				message := orEmpty(got.ErrorMessage)
				err = addListenerHint(client.ExplainError(err, message), message)
				failed[r] = addKeyHint(err, message, r.Type, changedKeys(each[r]))
			}
		}
	}
	return failed, errors.Join(failures...)
}

func changedKeys(changes []ConfigChange) []string {
	names := make([]string, len(changes))
	for i, c := range changes {
		names[i] = c.Key
	}
	return names
}

// addListenerHint adds a hint to Kafka's messages for the usual mistakes in a change of listeners.
func addListenerHint(err error, message string) error {
	switch {
	case !errors.Is(err, kerr.InvalidRequest):
		return err
	case strings.HasPrefix(message, "Cannot update these configs dynamically") &&
		strings.Contains(message, "advertised.listeners"):
		return withHint(err, "to advertise an added listener on a Moldau broker, set moldau.advertised.listeners")
	case strings.Contains(message, "No security protocol defined for listener"):
		return withHint(err, "check the name of the listener, and add it to listener.security.protocol.map "+
			"in the same command")
	case strings.Contains(message, "Configs cannot be updated dynamically for existing listener"):
		return withHint(err, "a listener that was added with 'moldau configs' needs no restart: remove it, "+
			"and add it again with the new settings")
	case strings.Contains(message, "must be a subset of listeners"),
		strings.Contains(message, "must only contain values appearing in the 'listeners'"):
		return withHint(err, "the new value of listeners must also contain the listeners that the broker already has")
	}
	return err
}

// addKeyHint adds a hint to an INVALID_CONFIG error. The hint documents the key that the message names, or suggests a
// known key that is similar to an unknown one.
func addKeyHint(err error, message string, kind kmsg.ConfigResourceType, names []string) error {
	if !errors.Is(err, kerr.InvalidConfig) {
		return err
	}
	known := keyNames(kind)
	for _, name := range names {
		if slices.Contains(known, name) {
			if strings.Contains(message, name) {
				return withHint(err, "%s", keyDoc(kind, name))
			}
			continue
		}
		if near, ok := spelling.Nearest(name, known); ok {
			return withHint(err, "did you mean %s?", near)
		}
	}
	return err
}

// keyDoc returns "name: documentation" for a configuration key, or only the name if the key is unknown.
func keyDoc(kind kmsg.ConfigResourceType, name string) string {
	for _, k := range ConfigKeys(kind) {
		if k.Name == name {
			return name + ": " + k.Doc
		}
	}
	return name
}
