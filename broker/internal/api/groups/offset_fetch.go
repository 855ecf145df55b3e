package groups

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// OffsetFetch returns committed offsets. Versions up to 7 accept a single group, and version 1 cannot request all
// topics. From version 10 on, topics are identified by ID.
func (h *Handlers) OffsetFetch(
	ctx context.Context, rc *request.Context, req *kmsg.OffsetFetchRequest,
) (*kmsg.OffsetFetchResponse, error) {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	if req.Version >= 8 {
		resp.Groups = h.fetchOffsets(ctx, rc, req, dedupGroups(req.Groups))
		return resp, nil
	}
	group := h.fetchOffsets(ctx, rc, req, []kmsg.OffsetFetchRequestGroup{toGroupEntry(req)})[0]
	if group.ErrorCode != 0 {
		return nil, kerr.ErrorForCode(group.ErrorCode)
	}
	resp.Topics = toLegacyTopics(group.Topics)
	return resp, nil
}

// fetchOffsets returns the committed offsets of groups in the batched format of version 8.
func (h *Handlers) fetchOffsets(
	ctx context.Context, rc *request.Context, req *kmsg.OffsetFetchRequest, groups []kmsg.OffsetFetchRequestGroup,
) []kmsg.OffsetFetchResponseGroup {
	groups, denied := request.Split(groups, func(g *kmsg.OffsetFetchRequestGroup) bool {
		return rc.Authorize(kmsg.ACLOperationDescribe, request.Group(g.Group)) == nil
	})
	image, byID := h.Image(), req.Version >= 10
	rejected := make([][]kmsg.OffsetFetchResponseGroupTopic, len(groups))
	for i := range groups {
		groups[i].Topics, rejected[i] = resolveTopics(rc, image, byID, groups[i].Topics)
	}
	results := h.Groups.OffsetFetch(ctx, groups, req.RequireStable)
	for i := range results {
		switch g := &results[i]; {
		case g.ErrorCode != 0:
		case groups[i].Topics == nil:
			var scope observed.Scope
			g.Topics, scope.HasHiddenTopics = filterVisibleTopics(rc, image, byID, g.Topics)
			addScope(&groups[i].UnknownTags, &g.UnknownTags, scope)
		default:
			g.Topics = append(g.Topics, rejected[i]...)
		}
	}
	for i := range denied {
		g := kmsg.NewOffsetFetchResponseGroup()
		g.Group = denied[i].Group
		g.ErrorCode = kerr.GroupAuthorizationFailed.Code
		results = append(results, g)
	}
	return results
}

// dedupGroups removes repeated requests for all offsets of the same group.
//
// Differs from Kafka: if an OffsetFetch request asks for all offsets of a group more than once, the group is returned
// once. Kafka responds to every duplicate, and a 1 MB request can list a large group 100,000 times.
func dedupGroups(groups []kmsg.OffsetFetchRequestGroup) []kmsg.OffsetFetchRequestGroup {
	seen := make(map[string]struct{})
	unique := make([]kmsg.OffsetFetchRequestGroup, 0, len(groups))
	for _, g := range groups {
		if _, again := seen[g.Group]; again && g.Topics == nil {
			continue
		}
		if g.Topics == nil {
			seen[g.Group] = struct{}{}
		}
		unique = append(unique, g)
	}
	return unique
}

// toGroupEntry converts a request of version 7 or earlier to a group entry of version 8.
func toGroupEntry(req *kmsg.OffsetFetchRequest) kmsg.OffsetFetchRequestGroup {
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = req.Group
	if req.Topics == nil && req.Version >= 2 {
		return g
	}
	g.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(req.Topics))
	for i, t := range req.Topics {
		g.Topics[i] = kmsg.NewOffsetFetchRequestGroupTopic()
		g.Topics[i].Topic = t.Topic
		g.Topics[i].Partitions = t.Partitions
	}
	return g
}

// toLegacyTopics converts a group's topics to the response format of version 7 and earlier.
func toLegacyTopics(topics []kmsg.OffsetFetchResponseGroupTopic) (flat []kmsg.OffsetFetchResponseTopic) {
	for _, t := range topics {
		rt := kmsg.NewOffsetFetchResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetFetchResponseTopicPartition()
			rp.Partition = p.Partition
			rp.Offset = p.Offset
			rp.LeaderEpoch = p.LeaderEpoch
			rp.Metadata = p.Metadata
			rp.ErrorCode = p.ErrorCode
			rt.Partitions = append(rt.Partitions, rp)
		}
		flat = append(flat, rt)
	}
	return flat
}

// resolveTopics fills in the name and current ID of each topic. For unknown topic IDs and unauthorized topics, it
// returns error entries instead. A nil list, which requests all topics, stays nil.
//
// Differs from Kafka: OffsetFetch checks the current ID of a topic that is requested by name. Kafka matches only the
// name, so if its coordinator has missed a deletion, it returns the offsets of an earlier topic with the same name.
func resolveTopics(
	rc *request.Context, image *metadata.Image, byID bool, topics []kmsg.OffsetFetchRequestGroupTopic,
) (known []kmsg.OffsetFetchRequestGroupTopic, rejected []kmsg.OffsetFetchResponseGroupTopic) {
	if topics == nil {
		return nil, nil
	}
	known = make([]kmsg.OffsetFetchRequestGroupTopic, 0, len(topics))
	for _, t := range topics {
		topic, err := topicOf(image, byID, t.Topic, t.TopicID)
		if topic != nil {
			t.Topic = topic.Name
			t.TopicID = topic.ID
		}
		if err != kerr.UnknownTopicID {
			if rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(t.Topic)) == nil {
				// Look up the offsets even if the topic has been deleted, because the group may still have offsets for
				// it.
				known = append(known, t)
				continue
			}
			err = kerr.TopicAuthorizationFailed
		}
		rt := kmsg.NewOffsetFetchResponseGroupTopic()
		rt.Topic = t.Topic
		rt.TopicID = t.TopicID
		for _, partition := range t.Partitions {
			rp := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			rp.Partition = partition
			rp.Offset = -1
			rp.LeaderEpoch = -1
			rp.ErrorCode = err.Code
			rp.Metadata = new(string)
			rt.Partitions = append(rt.Partitions, rp)
		}
		rejected = append(rejected, rt)
	}
	return known, rejected
}

// filterVisibleTopics returns the topics that the client may describe, and fills in missing topic IDs. If the response
// identifies topics by ID, it omits topics whose ID is unknown because they were deleted.
func filterVisibleTopics(
	rc *request.Context, image *metadata.Image, byID bool, topics []kmsg.OffsetFetchResponseGroupTopic,
) (known []kmsg.OffsetFetchResponseGroupTopic, hasHidden bool) {
	known = topics[:0]
	for _, t := range topics {
		if topic := image.Topic(t.Topic); topic != nil && kafka.UUID(t.TopicID).IsZero() {
			t.TopicID = topic.ID
		}
		if byID && kafka.UUID(t.TopicID).IsZero() {
			continue
		}
		if !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(t.Topic)) {
			hasHidden = true
			continue
		}
		known = append(known, t)
	}
	return known, hasHidden
}
