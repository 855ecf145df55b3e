package groups

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/internal/kafka"
)

// checkFeature returns UNSUPPORTED_VERSION if the given feature is disabled in the cluster, which means that its level
// is 0.
func (h *Handlers) checkFeature(feature string) error {
	if h.Image().Feature(feature) < 1 {
		return h.rejectDisabled("upgrade the feature " + feature + " to level 1")
	}
	return nil
}

// checkProtocolEnabled is like checkFeature, but also checks that the broker's configuration enables the group type.
func (h *Handlers) checkProtocolEnabled(groupType group.Type, feature string) error {
	if !h.Groups.IsTypeEnabled(groupType) {
		return h.rejectDisabled("add " + string(groupType) + " to group.coordinator.rebalance.protocols")
	}
	return h.checkFeature(feature)
}

// rejectDisabled returns UNSUPPORTED_VERSION without a message, as Kafka does for a disabled group type. It logs each
// hint once.
func (h *Handlers) rejectDisabled(hint string) error {
	if _, logged := h.loggedHints.LoadOrStore(hint, true); !logged {
		h.Logger.Warn("Rejected a request for a group type that is disabled", "hint", hint)
	}
	return kerr.UnsupportedVersion
}

// authorizeDescribeTopics returns TOPIC_AUTHORIZATION_FAILED unless the client may describe all the topics.
func authorizeDescribeTopics(rc *request.Context, topics []string) error {
	if slices.ContainsFunc(topics, func(topic string) bool {
		return rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(topic)) != nil
	}) {
		return kerr.TopicAuthorizationFailed
	}
	return nil
}

// errUnauthorizedTopics is returned instead of a group's description if the client may not describe all of the group's
// topics.
var errUnauthorizedTopics = kafka.Errorf(kerr.TopicAuthorizationFailed,
	"The group uses topics that the client may not describe.")

// filterDescribable deduplicates group IDs and returns the valid ones that the client may describe. For each invalid or
// unauthorized ID, it calls failed to build an error entry for the response, and returns those entries in others.
func filterDescribable[D any](
	rc *request.Context, ids []string, failed func(id string, err error) D,
) (allowed []string, others []D) {
	for _, id := range dedup(ids) {
		switch {
		case rc.Authorize(kmsg.ACLOperationDescribe, request.Group(id)) != nil:
			others = append(others, failed(id, kerr.GroupAuthorizationFailed))
		case id == "":
			others = append(others, failed(id, kerr.InvalidGroupID))
		default:
			allowed = append(allowed, id)
		}
	}
	return allowed, others
}
