package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/config"
)

// ConfigResource identifies a resource that has a configuration. A broker resource with an empty name stands for the
// defaults of all brokers.
type ConfigResource struct {
	Type kmsg.ConfigResourceType
	Name string
}

func (r ConfigResource) String() string {
	switch {
	case r.Type == kmsg.ConfigResourceTypeBroker && r.Name == "":
		return "the default of all brokers"
	default:
		return kindNames[r.Type] + " " + strconv.Quote(r.Name)
	}
}

// kindNames holds the names that users write for the resource types.
var kindNames = map[kmsg.ConfigResourceType]string{
	kmsg.ConfigResourceTypeTopic:         "topic",
	kmsg.ConfigResourceTypeBroker:        "broker",
	kmsg.ConfigResourceTypeBrokerLogger:  "broker-logger",
	kmsg.ConfigResourceTypeClientMetrics: "client-metrics",
	kmsg.ConfigResourceTypeGroupConfig:   "group",
}

// ConfigKeys returns the configuration keys that a resource type has in Kafka 4.4. It returns nil for types without a
// fixed set of keys.
func ConfigKeys(kind kmsg.ConfigResourceType) []config.Key {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		return config.TopicKeys().Keys()
	case kmsg.ConfigResourceTypeBroker:
		return config.BrokerKeys().Keys()
	case kmsg.ConfigResourceTypeGroupConfig:
		return config.GroupKeys().Keys()
	case kmsg.ConfigResourceTypeClientMetrics:
		return config.ClientMetricsKeys().Keys()
	default:
		return nil
	}
}

func keyNames(kind kmsg.ConfigResourceType) []string {
	var names []string
	for _, k := range ConfigKeys(kind) {
		if !k.Internal {
			names = append(names, k.Name)
		}
	}
	return names
}

// ConfigEntry is one configuration key of a resource. Value is nil if the key is unset or sensitive.
type ConfigEntry struct {
	Key   string  `json:"key"`
	Value *string `json:"value"`
	// Default is the value that applies if the key is not set anywhere, or nil if it is unknown.
	Default       *string         `json:"default"`
	Source        string          `json:"source"`
	Type          string          `json:"type"`
	ReadOnly      bool            `json:"readOnly"`
	Sensitive     bool            `json:"sensitive"`
	Synonyms      []ConfigSynonym `json:"synonyms"`
	Documentation *string         `json:"documentation"`

	// SourceCode is the protocol value of Source.
	SourceCode kmsg.ConfigSource
}

// ConfigSynonym is one possible source of a configuration value. The first synonym of an entry takes precedence.
type ConfigSynonym struct {
	Key    string  `json:"key"`
	Value  *string `json:"value"`
	Source string  `json:"source"`
}

// sourceNames holds the names that users see for the sources of configuration values.
var sourceNames = map[kmsg.ConfigSource]string{
	kmsg.ConfigSourceDynamicTopicConfig:         "topic",
	kmsg.ConfigSourceDynamicBrokerConfig:        "broker",
	kmsg.ConfigSourceDynamicDefaultBrokerConfig: "broker default",
	kmsg.ConfigSourceStaticBrokerConfig:         "server.properties",
	kmsg.ConfigSourceDefaultConfig:              "default",
	kmsg.ConfigSourceDynamicBrokerLoggerConfig:  "broker logger",
	kmsg.ConfigSourceClientMetricsConfig:        "client metrics",
	kmsg.ConfigSourceGroupConfig:                "group",
}

func sourceName(s kmsg.ConfigSource) string { return cmp.Or(sourceNames[s], s.String()) }

// IsSet reports whether the value is set explicitly, on the resource or on its broker.
func (e *ConfigEntry) IsSet() bool { return e.SourceCode != kmsg.ConfigSourceDefaultConfig }

// overridesDefault reports whether the value is set on the resource itself, or is inherited from the broker and differs
// from Kafka's default.
func (e *ConfigEntry) overridesDefault(kind kmsg.ConfigResourceType) bool {
	return e.isSetOnResource(kind) || e.IsSet() && (e.Sensitive || e.Value == nil || e.Default == nil || *e.Value != *e.Default)
}

// isSetOnResource reports whether the value is set on the resource itself, so that it can be unset there.
func (e *ConfigEntry) isSetOnResource(kind kmsg.ConfigResourceType) bool {
	switch e.SourceCode {
	case kmsg.ConfigSourceDynamicTopicConfig, kmsg.ConfigSourceGroupConfig, kmsg.ConfigSourceClientMetricsConfig, kmsg.ConfigSourceDynamicBrokerLoggerConfig:
		return true
	case kmsg.ConfigSourceDynamicBrokerConfig, kmsg.ConfigSourceDynamicDefaultBrokerConfig:
		return kind == kmsg.ConfigResourceTypeBroker
	default:
		return false
	}
}

// IneffectiveSettings returns one warning for each setting among the entries that the cluster accepts but ignores.
func (s *session) noteIdle(entries []ConfigEntry) {
	seen := map[string]bool{}
	for _, e := range entries {
		if note, idle := config.IdleSetting(e.Key, orEmpty(e.Value), orEmpty(e.Documentation)); idle && !seen[note] {
			seen[note] = true
			s.env.Notef("%s", note)
		}
	}
}

// configValueText formats the value for a table, with a readable form of large durations and sizes.
func (e *ConfigEntry) text() string {
	switch {
	case e.Sensitive:
		return "(hidden)"
	case e.Value == nil:
		return "null"
	case *e.Value == "":
		return `""`
	default:
		return *e.Value + readableSuffix(e.Key, *e.Value)
	}
}

func (e *ConfigEntry) defaultText() string {
	switch {
	case e.Default == nil:
		return ""
	case *e.Default == "":
		return `""`
	default:
		return *e.Default + readableSuffix(e.Key, *e.Default)
	}
}

// readableSuffix returns a readable form of a large number of milliseconds or bytes, such as " (7d)". It returns "" for
// other values.
func readableSuffix(key, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	const never = 1<<63 - 1
	switch {
	case err != nil || n < 1000 || n == never || n == 1<<31-1:
		return ""
	case strings.HasSuffix(key, ".ms"):
		return " (" + human.Duration(time.Duration(min(n, never/1000000))*time.Millisecond) + ")"
	case strings.HasSuffix(key, ".bytes") && n >= 1024:
		return " (" + human.Bytes(n) + ")"
	default:
		return ""
	}
}

// describeConfigs returns the entries and the errors by resource. It requests the named keys, or all keys if names is
// empty.
func (s *session) describeConfigs(ctx context.Context, names []string, resources ...ConfigResource) (map[ConfigResource][]ConfigEntry, map[ConfigResource]error, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms, req.IncludeDocumentation = true, true
	for _, r := range resources {
		item := kmsg.NewDescribeConfigsRequestResource()
		item.ResourceType, item.ResourceName = r.Type, r.Name
		if len(names) > 0 {
			item.ConfigNames = names
		}
		req.Resources = append(req.Resources, item)
	}
	described, failed := map[ConfigResource][]ConfigEntry{}, map[ConfigResource]error{}
	var failures []error
	for _, shard := range s.client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			failures = append(failures, shard.Err)
			continue
		}
		for _, got := range shard.Resp.(*kmsg.DescribeConfigsResponse).Resources {
			r := ConfigResource{got.ResourceType, got.ResourceName}
			if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
				failed[r] = cmdline.KafkaError(err, orEmpty(got.ErrorMessage))
				continue
			}
			described[r] = toConfigEntries(r.Type, got.Configs)
		}
	}
	return described, failed, errors.Join(failures...)
}

func toConfigEntries(kind kmsg.ConfigResourceType, configs []kmsg.DescribeConfigsResponseResourceConfig) []ConfigEntry {
	list := make([]ConfigEntry, 0, len(configs))
	for _, c := range configs {
		e := ConfigEntry{
			Key: c.Name, Value: c.Value, SourceCode: c.Source, Source: sourceName(c.Source), Type: strings.ToLower(c.ConfigType.String()),
			ReadOnly: c.ReadOnly, Sensitive: c.IsSensitive, Synonyms: []ConfigSynonym{}, Documentation: c.Documentation,
		}
		for _, syn := range c.ConfigSynonyms {
			e.Synonyms = append(e.Synonyms, ConfigSynonym{syn.Name, syn.Value, sourceName(syn.Source)})
			// Compare the units, because the last synonym of retention.ms is log.retention.hours.
			if syn.Source == kmsg.ConfigSourceDefaultConfig && keyUnit(syn.Name) == keyUnit(c.Name) {
				e.Default = syn.Value
			}
		}
		if c.Source == kmsg.ConfigSourceDefaultConfig {
			e.Default = c.Value
		}
		if e.Default == nil {
			e.Default = documentedDefault(kind, e.Key)
		}
		list = append(list, e)
	}
	slices.SortFunc(list, func(a, b ConfigEntry) int { return strings.Compare(a.Key, b.Key) })
	return list
}

// keyUnit returns the last component of a key's name, which is the unit of its value.
func keyUnit(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// documentedDefault returns Kafka's default of a key, or nil if there is none. It is needed when the synonyms do not
// include the default, as for a topic's retention.ms, which falls back on three broker keys.
func documentedDefault(kind kmsg.ConfigResourceType, name string) *string {
	for _, k := range ConfigKeys(kind) {
		if k.Name != name || k.Default == nil {
			continue
		}
		text := fmt.Sprint(k.Default)
		if items, ok := k.Default.([]string); ok {
			text = strings.Join(items, ",")
		}
		return &text
	}
	return nil
}

// ConfigChange is one change to a configuration key. Value is nil for a deletion.
type ConfigChange struct {
	Key   string
	Op    kmsg.IncrementalAlterConfigOp
	Value *string
}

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

// alter changes the configurations of resources; what fails is told for each.
func (s *session) alter(ctx context.Context, dryRun bool, changes []ConfigChange, resources ...ConfigResource) (map[ConfigResource]error, error) {
	each := make(map[ConfigResource][]ConfigChange, len(resources))
	for _, r := range resources {
		each[r] = changes
	}
	return s.alterConfigs(ctx, dryRun, each)
}

// alterConfigs applies the changes of each resource, and returns the errors by resource.
func (s *session) alterConfigs(ctx context.Context, dryRun bool, each map[ConfigResource][]ConfigChange) (map[ConfigResource]error, error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = dryRun
	for r, changes := range each {
		item := kmsg.NewIncrementalAlterConfigsRequestResource()
		item.ResourceType, item.ResourceName = r.Type, r.Name
		for _, c := range changes {
			item.Configs = append(item.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Key, Op: c.Op, Value: c.Value})
		}
		req.Resources = append(req.Resources, item)
	}
	failed := map[ConfigResource]error{}
	var failures []error
	for _, shard := range s.client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			failures = append(failures, shard.Err)
			continue
		}
		for _, got := range shard.Resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			r := ConfigResource{got.ResourceType, got.ResourceName}
			if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
				message := orEmpty(got.ErrorMessage)
				failed[r] = addKeyHint(cmdline.KafkaError(err, message), message, r.Type, changedKeys(each[r]))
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
				return cmdline.WithHint(err, "%s", keyDoc(kind, name))
			}
			continue
		}
		if near, ok := cmdline.Nearest(name, known); ok {
			return cmdline.WithHint(err, "did you mean %s?", near)
		}
	}
	return err
}

// keyDoc returns the name of a key followed by its documentation.
func keyDoc(kind kmsg.ConfigResourceType, name string) string {
	for _, k := range ConfigKeys(kind) {
		if k.Name == name {
			return name + ": " + k.Doc
		}
	}
	return name
}

func (t *commandGroup) completeTopicConfig(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return cmdline.CompleteKeys(ConfigKeys(kmsg.ConfigResourceTypeTopic), "="), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
