package mirror

import (
	"errors"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/kafka"
)

const heartbeatsTopic = "heartbeats"

// policy decides which topics a mirror copies, and names them.
//
// In Apache Kafka: DefaultReplicationPolicy, IdentityReplicationPolicy and DefaultTopicFilter.
type policy struct {
	// source and target are the aliases of the clusters.
	source, target               string
	separator, internalSeparator string
	isIdentity                   bool
	isSelected                   func(topic string) bool
	// named holds the entries of the setting topics.
	named []string
}

func newPolicy(config *connect.Config) (*policy, error) {
	p := &policy{
		source: config.String("source.cluster.alias"), target: config.String("target.cluster.alias"),
		separator: config.String("replication.policy.separator"), internalSeparator: ".",
		isIdentity: config.String("replication.policy.class") == identityPolicy,
	}
	for entry := range strings.SplitSeq(config.String("topics"), ",") {
		p.named = append(p.named, strings.TrimSpace(entry))
	}
	if config.Bool("replication.policy.internal.topic.separator.enabled") {
		p.internalSeparator = p.separator
	}
	var err error
	p.isSelected, err = newFilter(config, "topics")
	return p, err
}

// newFilter returns a function that reports whether a name matches the setting key, and not the setting key.exclude.
func newFilter(config *connect.Config, key string) (func(string) bool, error) {
	includes, includeErr := compile(config, key)
	excludes, excludeErr := compile(config, key+".exclude")
	return func(name string) bool { return includes(name) && !excludes(name) }, errors.Join(includeErr, excludeErr)
}

func compile(config *connect.Config, key string) (func(string) bool, error) {
	matches, err := catalog.MatchAny(config.String(key))
	if err != nil {
		return nil, &connect.SettingError{Name: key, Err: err}
	}
	return matches, nil
}

// isRenamed reports whether the names of a topic's copies have prefixes. Those of heartbeat topics always do.
func (p *policy) isRenamed(topic string) bool {
	return !p.isIdentity || strings.HasSuffix(topic, heartbeatsTopic)
}

// remote returns the name of a source topic's copy.
func (p *policy) remote(topic string) string {
	if p.isRenamed(topic) {
		return p.source + p.separator + topic
	}
	return topic
}

// path returns the aliases of the clusters that a topic has come from, nearest first, and its original name.
func (p *policy) path(topic string) (aliases []string, original string) {
	if !p.isRenamed(topic) || p.separator == "" {
		return nil, topic
	}
	parts := strings.Split(topic, p.separator)
	return parts[:len(parts)-1], parts[len(parts)-1]
}

// copies reports whether a topic of the source is copied. Internal topics are not, and neither are those that have
// already passed through the source or the target.
//
// Differs from Kafka: a mirror never copies the topics of the nodes' Connect workers and SQL engines, and it copies
// _schemas and _confluent* only if the setting topics has the exact name. MirrorMaker 2 copies them like other topics.
func (p *policy) copies(topic string, withHeartbeats bool) bool {
	aliases, original := p.path(topic)
	suffix := p.internalSeparator + "internal"
	isWanted := slices.Contains(p.named, topic) && (topic == kafka.SchemasTopic || !kafka.IsControlTopic(topic))
	switch {
	case kafka.IsInternal(topic) && !isWanted, strings.HasPrefix(topic, "."),
		strings.HasPrefix(topic, "mm2") && strings.HasSuffix(topic, suffix),
		strings.HasSuffix(topic, p.internalSeparator+"checkpoints"+suffix),
		slices.Contains(aliases, p.target), slices.Contains(aliases, p.source) && !p.isIdentity:
		return false
	}
	return p.isSelected(topic) || withHeartbeats && original == heartbeatsTopic
}

// offsetSyncsTopic returns the name of that topic, which contains the alias of the cluster that does not have it.
func (p *policy) offsetSyncsTopic(isInTarget bool) string {
	other := p.target
	if isInTarget {
		other = p.source
	}
	return strings.Join([]string{"mm2-offset-syncs", other, "internal"}, p.internalSeparator)
}

func (p *policy) checkpointsTopic() string {
	return strings.Join([]string{p.source, "checkpoints", "internal"}, p.internalSeparator)
}
