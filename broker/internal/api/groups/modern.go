package groups

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/group"
	"moldau.dev/moldau/internal/kafka"
)

// needs gives UNSUPPORTED_VERSION while the cluster has a feature at level 0.
func (h *Handlers) needs(feature string) error {
	if h.Image().Feature(feature) < 1 {
		return kafka.Errorf(kerr.UnsupportedVersion, "This type of group is switched off; raise the feature %s to 1.", feature)
	}
	return nil
}

// offers is needs for a type of groups that a broker's configuration can switch off, too.
func (h *Handlers) offers(groupType group.Type, feature string) error {
	if !h.Groups.Offers(groupType) {
		return kafka.Errorf(kerr.UnsupportedVersion, "This type of group is switched off; add %s to group.coordinator.rebalance.protocols.", groupType)
	}
	return h.needs(feature)
}

// mayKnow gives TOPIC_AUTHORIZATION_FAILED unless the client may describe all the topics.
func mayKnow(rc *request.Context, topics []string) error {
	if slices.ContainsFunc(topics, func(topic string) bool { return rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(topic)) != nil }) {
		return kerr.TopicAuthorizationFailed
	}
	return nil
}

// errHiddenTopics refuses the description of a group.
var errHiddenTopics = kafka.Errorf(kerr.TopicAuthorizationFailed, "The group uses topics that the client may not describe.")

// describable gives, each once, the groups that the coordinator is to be asked for, and what refused says of the others.
func describable[D any](rc *request.Context, ids []string, refused func(id string, err error) D) (allowed []string, others []D) {
	for _, id := range once(ids) {
		switch {
		case rc.Authorize(kmsg.ACLOperationDescribe, request.Group(id)) != nil:
			others = append(others, refused(id, kerr.GroupAuthorizationFailed))
		case id == "":
			others = append(others, refused(id, kerr.InvalidGroupID))
		default:
			allowed = append(allowed, id)
		}
	}
	return allowed, others
}
