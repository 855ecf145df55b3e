package admin

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/kafka/config"
)

// ConfigResource identifies a resource that has a configuration. A broker resource with an empty name stands for the
// defaults of all brokers.
type ConfigResource struct {
	Type kmsg.ConfigResourceType
	Name string
}

// String describes the resource for messages, for example as topic "orders".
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

// DefaultBroker is the name under which users address the default configuration of all brokers.
const DefaultBroker = "default"

// displayName returns the name of a configuration resource for output. For the cluster-wide broker defaults, whose name
// is empty, it returns DefaultBroker.
func displayName(r ConfigResource) string {
	if r.Name == "" {
		return DefaultBroker
	}
	return r.Name
}

// ParseConfigResource parses a resource as users write it: a kind such as "topic" or "broker", and a name.
func ParseConfigResource(kind, name string) (ConfigResource, error) {
	kinds := make([]string, 0, len(kindNames))
	for k, text := range kindNames {
		kinds = append(kinds, text)
		if kind != text && kind != text+"s" {
			continue
		}
		r := ConfigResource{k, name}
		if k == kmsg.ConfigResourceTypeBroker && name == DefaultBroker {
			r.Name = ""
			return r, nil
		}
		if k == kmsg.ConfigResourceTypeBroker || k == kmsg.ConfigResourceTypeBrokerLogger {
			if id, err := strconv.ParseInt(name, 10, 32); err != nil || id < 0 {
				return ConfigResource{}, withHint(invalidf("%q is not a broker ID", name),
					"'moldau cluster nodes' lists the brokers; 'broker default' is all of them")
			}
		}
		return r, nil
	}
	sorts.Sort(kinds)
	err := invalidf("unknown kind of resource %q: want one of %s", kind, strings.Join(kinds, ", "))
	if near, ok := spelling.Nearest(kind, kinds); ok {
		return ConfigResource{}, withHint(err, "did you mean %s?", near)
	}
	return ConfigResource{}, err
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

	// SourceCode is Source as the numeric enum that DescribeConfigs returns.
	SourceCode kmsg.ConfigSource `json:"-"`
}

// ConfigSynonym is one possible source of a configuration value. The first synonym of an entry takes precedence.
type ConfigSynonym struct {
	Key    string  `json:"key"`
	Value  *string `json:"value"`
	Source string  `json:"source"`
	// SourceCode is Source as the numeric enum that DescribeConfigs returns.
	SourceCode kmsg.ConfigSource `json:"-"`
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

func sourceName(source kmsg.ConfigSource) string { return cmp.Or(sourceNames[source], source.String()) }

// IsSet reports whether the value was configured explicitly, as opposed to being the built-in default.
func (e *ConfigEntry) IsSet() bool { return e.SourceCode != kmsg.ConfigSourceDefaultConfig }

// overridesDefault reports whether the value is set on the resource itself, or is inherited from the broker and differs
// from Kafka's default.
func (e *ConfigEntry) overridesDefault(kind kmsg.ConfigResourceType) bool {
	return e.isSetOnResource(kind) ||
		e.IsSet() && (e.Sensitive || e.Value == nil || e.Default == nil || *e.Value != *e.Default)
}

// isSetOnResource reports whether the configuration value is an override on the resource itself, as opposed to an
// inherited value. Only an override can be deleted.
func (e *ConfigEntry) isSetOnResource(kind kmsg.ConfigResourceType) bool {
	switch e.SourceCode {
	case kmsg.ConfigSourceDynamicTopicConfig, kmsg.ConfigSourceGroupConfig, kmsg.ConfigSourceClientMetricsConfig,
		kmsg.ConfigSourceDynamicBrokerLoggerConfig:
		return true
	case kmsg.ConfigSourceDynamicBrokerConfig, kmsg.ConfigSourceDynamicDefaultBrokerConfig:
		return kind == kmsg.ConfigResourceTypeBroker
	default:
		return false
	}
}

// IneffectiveSettings returns one warning for each setting among the entries that the cluster accepts but ignores.
func IneffectiveSettings(entries []ConfigEntry) []string {
	var warnings []string
	seen := map[string]bool{}
	for _, e := range entries {
		note, idle := config.IneffectiveNote(e.Key, orEmpty(e.Value), orEmpty(e.Documentation))
		if idle && !seen[note] {
			seen[note] = true
			warnings = append(warnings, note)
		}
	}
	return warnings
}

func toConfigEntries(kind kmsg.ConfigResourceType, configs []kmsg.DescribeConfigsResponseResourceConfig) []ConfigEntry {
	list := make([]ConfigEntry, 0, len(configs))
	for _, c := range configs {
		e := ConfigEntry{
			Key:           c.Name,
			Value:         c.Value,
			SourceCode:    c.Source,
			Source:        sourceName(c.Source),
			Type:          strings.ToLower(c.ConfigType.String()),
			ReadOnly:      c.ReadOnly,
			Sensitive:     c.IsSensitive,
			Synonyms:      []ConfigSynonym{},
			Documentation: c.Documentation,
		}
		for _, syn := range c.ConfigSynonyms {
			e.Synonyms = append(e.Synonyms, ConfigSynonym{syn.Name, syn.Value, sourceName(syn.Source), syn.Source})
			// A synonym's default applies only if the synonym has the same unit as the key. For example, the default of
			// log.retention.hours must not be shown as the default of retention.ms.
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
	sorts.SortFunc(list, func(a, b ConfigEntry) int { return strings.Compare(a.Key, b.Key) })
	return list
}

// keyUnit returns the unit suffix of a configuration key, such as "ms" for retention.ms.
func keyUnit(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// documentedDefault returns the default of a key from the built-in key definitions, or nil if there is none. It is used
// when the synonyms in a DescribeConfigs response do not include the default, as for retention.ms.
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
