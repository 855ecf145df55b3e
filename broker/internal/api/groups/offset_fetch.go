package groups

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// OffsetFetch serves the API. Versions to 7 ask for one group, version 1 cannot
// ask for all its topics; from version 10 on topics are named by id.
func (h *Handlers) OffsetFetch(ctx context.Context, rc *request.Context, req *kmsg.OffsetFetchRequest) (*kmsg.OffsetFetchResponse, error) {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	if req.Version >= 8 {
		resp.Groups = h.fetchOffsets(ctx, rc, req, askedOnce(req.Groups))
		return resp, nil
	}
	group := h.fetchOffsets(ctx, rc, req, []kmsg.OffsetFetchRequestGroup{singleGroup(req)})[0]
	if group.ErrorCode != 0 {
		return nil, kerr.ErrorForCode(group.ErrorCode)
	}
	resp.Topics = flatten(group.Topics)
	return resp, nil
}

// fetchOffsets answers for groups as version 8 has them.
func (h *Handlers) fetchOffsets(
	ctx context.Context, rc *request.Context, req *kmsg.OffsetFetchRequest, groups []kmsg.OffsetFetchRequestGroup,
) []kmsg.OffsetFetchResponseGroup {
	groups, denied := request.Split(groups, func(g *kmsg.OffsetFetchRequestGroup) bool {
		return rc.Authorize(kmsg.ACLOperationDescribe, request.Group(g.Group)) == nil
	})
	image, byID := h.Image(), req.Version >= 10
	refused := make([][]kmsg.OffsetFetchResponseGroupTopic, len(groups))
	for i := range groups {
		groups[i].Topics, refused[i] = resolve(rc, image, byID, groups[i].Topics)
	}
	answers := h.Groups.OffsetFetch(ctx, groups, req.RequireStable)
	for i := range answers {
		switch g := &answers[i]; {
		case g.ErrorCode != 0:
		case groups[i].Topics == nil:
			g.Topics = visible(rc, image, byID, g.Topics)
		default:
			g.Topics = append(g.Topics, refused[i]...)
		}
	}
	for i := range denied {
		g := kmsg.NewOffsetFetchResponseGroup()
		g.Group, g.ErrorCode = denied[i].Group, kerr.GroupAuthorizationFailed.Code
		answers = append(answers, g)
	}
	return answers
}

// askedOnce leaves out the groups that are asked for all they have a second time.
//
// Differs from Kafka: it answers each. A request of one megabyte can name a large
// group a hundred thousand times.
func askedOnce(groups []kmsg.OffsetFetchRequestGroup) []kmsg.OffsetFetchRequestGroup {
	seen := make(map[string]struct{})
	once := make([]kmsg.OffsetFetchRequestGroup, 0, len(groups))
	for _, g := range groups {
		if _, again := seen[g.Group]; again && g.Topics == nil {
			continue
		}
		if g.Topics == nil {
			seen[g.Group] = struct{}{}
		}
		once = append(once, g)
	}
	return once
}

// singleGroup turns a request up to version 7 into one group of version 8.
func singleGroup(req *kmsg.OffsetFetchRequest) kmsg.OffsetFetchRequestGroup {
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = req.Group
	if req.Topics == nil && req.Version >= 2 {
		return g
	}
	g.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(req.Topics))
	for i, t := range req.Topics {
		g.Topics[i] = kmsg.NewOffsetFetchRequestGroupTopic()
		g.Topics[i].Topic, g.Topics[i].Partitions = t.Topic, t.Partitions
	}
	return g
}

// flatten writes the topics of a group as versions up to 7 have them.
func flatten(topics []kmsg.OffsetFetchResponseGroupTopic) (flat []kmsg.OffsetFetchResponseTopic) {
	for _, t := range topics {
		rt := kmsg.NewOffsetFetchResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetFetchResponseTopicPartition()
			rp.Partition, rp.Offset, rp.LeaderEpoch = p.Partition, p.Offset, p.LeaderEpoch
			rp.Metadata, rp.ErrorCode = p.Metadata, p.ErrorCode
			rt.Partitions = append(rt.Partitions, rp)
		}
		flat = append(flat, rt)
	}
	return flat
}

// resolve returns the topics their names and the ids they have now; those that are not known, or
// that the client may not know, become answers. Nil, for all topics, stays nil.
//
// Differs from Kafka: for topics that are named it goes by the name alone, and hands out
// what was committed for an older topic of that name if its coordinator has missed the
// deletion.
func resolve(
	rc *request.Context, image *metadata.Image, byID bool, topics []kmsg.OffsetFetchRequestGroupTopic,
) (known []kmsg.OffsetFetchRequestGroupTopic, refused []kmsg.OffsetFetchResponseGroupTopic) {
	if topics == nil {
		return nil, nil
	}
	known = make([]kmsg.OffsetFetchRequestGroupTopic, 0, len(topics))
	for _, t := range topics {
		topic, err := topicOf(image, byID, t.Topic, t.TopicID)
		if topic != nil {
			t.Topic, t.TopicID = topic.Name, topic.ID
		}
		if err != kerr.UnknownTopicID {
			if rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(t.Topic)) == nil {
				known = append(known, t) // Also if it does not exist any more: there may be offsets.
				continue
			}
			err = kerr.TopicAuthorizationFailed
		}
		rt := kmsg.NewOffsetFetchResponseGroupTopic()
		rt.Topic, rt.TopicID = t.Topic, t.TopicID
		for _, partition := range t.Partitions {
			rp := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			rp.Partition, rp.Offset, rp.LeaderEpoch = partition, -1, -1
			rp.ErrorCode, rp.Metadata = err.Code, new(string)
			rt.Partitions = append(rt.Partitions, rp)
		}
		refused = append(refused, rt)
	}
	return known, refused
}

// visible leaves of all topics of a group those that the client may know, with the ids they
// have now. A topic that is no more has none and cannot be named to who goes by ids.
func visible(rc *request.Context, image *metadata.Image, byID bool, topics []kmsg.OffsetFetchResponseGroupTopic) []kmsg.OffsetFetchResponseGroupTopic {
	known := topics[:0]
	for _, t := range topics {
		if topic := image.Topic(t.Topic); topic != nil && kafka.UUID(t.TopicID).IsZero() {
			t.TopicID = topic.ID
		}
		if byID && kafka.UUID(t.TopicID).IsZero() || !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(t.Topic)) {
			continue
		}
		known = append(known, t)
	}
	return known
}
