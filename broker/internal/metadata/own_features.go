package metadata

import (
	"slices"
	"strings"
)

// Supports reports whether the broker has registered one of the features in package extension.
func (b *Broker) Supports(feature string) bool {
	return slices.ContainsFunc(b.Features, func(f FeatureRange) bool { return f.Name == feature })
}

// BrokerWithout returns a registered broker that does not support a feature, or nil if there is none.
func (im *Image) BrokerWithout(feature string) *Broker {
	for b := range im.Brokers() {
		if !b.Supports(feature) {
			return b
		}
	}
	return nil
}

// IsDelayTopic reports whether a topic has the setting moldau.delay.target.
func (im *Image) IsDelayTopic(name string) bool {
	return strings.TrimSpace(im.TopicConfig(name)["moldau.delay.target"]) != ""
}
