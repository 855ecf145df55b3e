package config

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
)

// Entry is one configuration entry of a DescribeConfigs response.
type Entry struct {
	Name      string
	Value     *string // Value is nil if the key is not set or is sensitive.
	Source    kmsg.ConfigSource
	ReadOnly  bool
	Sensitive bool
	Type      kmsg.ConfigType
	// Synonyms lists all sources of the value in order of precedence. The first synonym is in effect.
	Synonyms []Synonym
	Doc      string
}

// Synonym is the value of a key at one configuration source.
type Synonym struct {
	Name   string
	Value  *string
	Source kmsg.ConfigSource
}

// These constants abbreviate the kmsg.ConfigSource values of DescribeConfigs.
const (
	sourceTopic         = kmsg.ConfigSourceDynamicTopicConfig
	sourceBroker        = kmsg.ConfigSourceDynamicBrokerConfig
	sourceDefaultBroker = kmsg.ConfigSourceDynamicDefaultBrokerConfig
	sourceStatic        = kmsg.ConfigSourceStaticBrokerConfig
	sourceDefault       = kmsg.ConfigSourceDefaultConfig
	sourceClientMetrics = kmsg.ConfigSourceClientMetricsConfig
	sourceGroup         = kmsg.ConfigSourceGroupConfig
)

// describer builds DescribeConfigs entries. It holds the broker's static and dynamic configuration, from which topics
// and groups inherit their defaults.
type describer struct {
	static                *Static
	dynBroker, dynDefault map[string]string
	broker                *Broker
}

func newDescriber(static *Static, dynDefault, dynBroker map[string]string) *describer {
	return &describer{
		static:     static,
		dynDefault: applicableEntries(dynDefault, false),
		dynBroker:  applicableEntries(dynBroker, true),
		broker:     ResolveBroker(static, dynDefault, dynBroker),
	}
}

// synonyms returns the DescribeConfigs synonyms of a broker key in order of precedence. As in Kafka, entries that come
// before the first entry for the requested key are dropped. For example, the result for log.roll.ms is empty if only
// log.roll.hours is set.
func (d *describer) synonyms(name string, sensitive bool) []Synonym {
	var out []Synonym
	names := brokerSynonyms(name, true)
	add := func(level map[string]string, source kmsg.ConfigSource) {
		for _, n := range names {
			if raw, ok := level[n]; ok {
				out = append(out, Synonym{Name: n, Value: redact(raw, sensitive), Source: source})
			}
		}
	}
	add(d.dynBroker, sourceBroker)
	add(d.dynDefault, sourceDefaultBroker)
	add(d.static.explicit, sourceStatic)
	for _, n := range names {
		if k, ok := staticKey(n); ok && k.Default != nil {
			out = append(out, Synonym{Name: n, Value: redact(format(k.Default), sensitive), Source: sourceDefault})
		}
	}
	first := slices.IndexFunc(out, func(s Synonym) bool { return s.Name == name })
	if first < 0 {
		return nil
	}
	return out[first:]
}

// staticKey looks up a server.properties key, including the moldau.* keys.
func staticKey(name string) (*Key, bool) {
	if k, ok := brokerDef.Lookup(name); ok {
		return k, true
	}
	if k, ok := topicRuleKey(name); ok {
		return k, true
	}
	return moldauDef.Lookup(name)
}

func redact(value string, sensitive bool) *string {
	if sensitive {
		return nil
	}
	return &value
}

func formatRedacted(value any, sensitive bool) *string {
	if value == nil {
		return nil
	}
	return redact(format(value), sensitive)
}

// withSource returns e with Source set to the source of its highest-precedence synonym, which is the value in effect.
func (e Entry) withSource() Entry {
	e.Source = sourceDefault
	if len(e.Synonyms) > 0 {
		e.Source = e.Synonyms[0].Source
	}
	return e
}

// DescribeTopic lists the configuration of the named topic, given its overrides in the metadata.
func DescribeTopic(static *Static, name string, dynDefault, dynBroker, topic map[string]string) []Entry {
	d := newDescriber(static, dynDefault, dynBroker)
	topic = d.broker.OverridesOf(name, topic)
	v := topicValues(d.broker.values, topic)
	out := make([]Entry, 0, len(topicDef.keys))
	for i := range topicDef.keys {
		k := &topicDef.keys[i]
		_, own := topic[k.Name]
		if (k.Internal || k.MoldauOnly) && !own && (k.Name != "diskless.enable" || !v.bool(k.Name)) {
			continue
		}
		e := Entry{
			Name:      k.Name,
			Value:     formatRedacted(v[k.Name], k.Sensitive()),
			Sensitive: k.Sensitive(),
			Type:      k.Type,
			Doc:       k.doc(v[k.Name]),
		}
		if own {
			e.Synonyms = append(e.Synonyms, Synonym{Name: k.Name, Value: e.Value, Source: sourceTopic})
		}
		if len(k.Synonyms) > 0 {
			e.Synonyms = append(e.Synonyms, d.synonyms(k.Synonyms[0], k.Sensitive())...)
		}
		out = append(out, e.withSource())
	}
	return out
}

// DescribeGroup lists the configuration of a group with the given overrides.
func DescribeGroup(static *Static, dynDefault, dynBroker, group map[string]string) []Entry {
	d := newDescriber(static, dynDefault, dynBroker)
	v := groupValues(d.broker.values, group)
	out := make([]Entry, 0, len(groupDef.keys))
	for i := range groupDef.keys {
		k := &groupDef.keys[i]
		_, own := group[k.Name]
		if (k.Internal || k.MoldauOnly) && !own && !d.setOnBroker(k) {
			continue
		}
		e := Entry{Name: k.Name, Value: formatRedacted(v[k.Name], false), Type: k.Type, Doc: k.doc(v[k.Name])}
		if own {
			e.Synonyms = append(e.Synonyms, Synonym{Name: k.Name, Value: e.Value, Source: sourceGroup})
		}
		if len(k.Synonyms) > 0 {
			e.Synonyms = append(e.Synonyms, d.synonyms(k.Synonyms[0], false)...)
		} else if k.Default != nil {
			e.Synonyms = append(e.Synonyms, Synonym{
				Name:   k.Name,
				Value:  formatRedacted(k.Default, false),
				Source: sourceDefault,
			})
		}
		out = append(out, e.withSource())
	}
	return out
}

func (d *describer) setOnBroker(k *Key) bool {
	return slices.ContainsFunc(k.Synonyms, func(s string) bool {
		_, set := d.broker.raw[s]
		return set
	})
}

// DescribeClientMetrics lists the configuration of a client-metrics subscription with the given values.
func DescribeClientMetrics(subscription map[string]string) []Entry {
	out := make([]Entry, 0, len(clientMetricsDef.keys))
	for i := range clientMetricsDef.keys {
		k := &clientMetricsDef.keys[i]
		e := Entry{Name: k.Name, Value: formatRedacted(k.Default, false), Type: k.Type, Doc: k.Doc}
		if raw, own := subscription[k.Name]; own {
			if value, err := k.Parse(raw); err == nil {
				e.Value, e.Doc = formatRedacted(value, false), k.doc(value)
			}
			e.Synonyms = []Synonym{{Name: k.Name, Value: e.Value, Source: sourceClientMetrics}}
		}
		out = append(out, e.withSource())
	}
	return out
}

// DescribeBroker lists the configuration of this node.
func DescribeBroker(static *Static, dynDefault, dynBroker map[string]string) []Entry {
	d := newDescriber(static, dynDefault, dynBroker)
	var out []Entry
	described := map[string]bool{}
	for _, def := range []*Def{brokerDef, moldauDef} {
		for i := range def.keys {
			if k := &def.keys[i]; !k.Internal {
				out = append(out, d.brokerEntry(k.Name, formatRedacted(d.broker.values[k.Name], k.Sensitive())))
				described[k.Name] = true
			}
		}
	}
	// Add the configured keys that the loop above did not describe: internal keys, listener overrides, replication
	// throttles and plug-in settings.
	for _, name := range sorts.SortedKeys(d.broker.raw) {
		if !described[name] {
			raw := d.broker.raw[name]
			out = append(out, d.brokerEntry(name, &raw))
		}
	}
	return out
}

// DescribeBrokerDefaults lists the dynamic cluster-wide defaults. It includes only the keys that are set.
func DescribeBrokerDefaults(static *Static, dynDefault map[string]string) []Entry {
	d := newDescriber(static, dynDefault, nil)
	out := make([]Entry, 0, len(d.dynDefault))
	for _, name := range sorts.SortedKeys(d.dynDefault) {
		raw := d.dynDefault[name]
		e := d.brokerEntry(name, &raw)
		e.Synonyms = slices.DeleteFunc(e.Synonyms, func(s Synonym) bool { return s.Source != sourceDefaultBroker })
		out = append(out, e.withSource())
	}
	return out
}

// brokerEntry describes one broker key. Unknown keys are treated as sensitive, because they may hold a plug-in's
// password.
//
// Differs from Kafka: DescribeConfigs shows super.users and allow.everyone.if.no.acl.found, because permissions cannot
// be determined without them. Kafka hides them like all plug-in keys.
func (d *describer) brokerEntry(name string, value *string) Entry {
	e := Entry{Name: name, Value: value, ReadOnly: true, Sensitive: name != SuperUsersKey && name != AllowIfNoACLKey}
	if k, ok := describedKey(name); ok {
		e.Type, e.Sensitive = k.Type, k.Sensitive()
		if k.Name == name {
			e.Doc = k.doc(d.broker.values[name])
		}
	}
	if _, dynamic := dynamicKey(name); dynamic {
		e.ReadOnly = false
	}
	if e.Sensitive {
		e.Value = nil
	}
	e.Synonyms = d.synonyms(name, e.Sensitive)
	return e.withSource()
}

// IsPublic reports whether a key is known and its value is not sensitive.
func IsPublic(of kmsg.ConfigResourceType, name string) bool {
	lookup := describedKey
	switch of {
	case kmsg.ConfigResourceTypeBrokerLogger:
		return true
	case kmsg.ConfigResourceTypeTopic:
		lookup = topicDef.Lookup
	case kmsg.ConfigResourceTypeGroupConfig:
		lookup = groupDef.Lookup
	case kmsg.ConfigResourceTypeClientMetrics:
		lookup = clientMetricsDef.Lookup
	}
	k, known := lookup(name)
	return known && !k.Sensitive()
}

// Canonical returns a value of a topic or broker key in a form in which equivalent values are equal. For example, it
// removes the spaces from a list. It returns the value unchanged if the key is unknown or the value is invalid.
func Canonical(of kmsg.ConfigResourceType, name, value string) string {
	lookup := describedKey
	if of == kmsg.ConfigResourceTypeTopic {
		lookup = topicDef.Lookup
	}
	if k, known := lookup(name); known {
		if parsed, err := k.Parse(value); err == nil {
			return format(parsed)
		}
	}
	return value
}

// describedKey returns the definition of the configuration key name. For a key with a listener prefix, it returns the
// definition of the key without the prefix.
func describedKey(name string) (*Key, bool) {
	if k, ok := staticKey(name); ok {
		return k, true
	}
	if k, ok := dynamicQuotaDef.Lookup(name); ok {
		return k, true
	}
	for _, synonym := range brokerSynonyms(name, true) {
		if k, ok := staticKey(synonym); ok {
			return k, true
		}
	}
	return nil, false
}
