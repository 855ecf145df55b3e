package groups

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/group"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/txn"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Handlers serve the group APIs. Their fields are set once, before serving.
type Handlers struct {
	Groups       *group.Service
	Transactions *txn.Service
	// Image returns the newest metadata.
	Image func() *metadata.Image
	// CoordinatorTopics names the internal topic of each coordinator that
	// FindCoordinator knows, by key type.
	CoordinatorTopics map[int8]string
	// CreateInternalTopic creates an internal topic and returns when Image has
	// it, also if it was there already.
	CreateInternalTopic func(ctx context.Context, topic string) error
	Logger              *slog.Logger

	// RequestTopics has topics created in the background, and tells why that has failed lately.
	RequestTopics func(channel.Caller, []kmsg.CreateTopicsRequestTopic) error
	// Replicas tells where the partitions end that NodeID leads, Brokers where the others do.
	NodeID   kafka.NodeID
	Replicas *replica.Manager
	Brokers  *peer.Client
}

func clientOf(rc *request.Context) group.Client {
	return group.Client{ID: rc.ClientID, Host: rc.ClientHost}
}

// JoinGroup serves the API.
func (h *Handlers) JoinGroup(ctx context.Context, rc *request.Context, req *kmsg.JoinGroupRequest) (*kmsg.JoinGroupResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	return h.Groups.JoinGroup(ctx, clientOf(rc), req), nil
}

// SyncGroup serves the API.
func (h *Handlers) SyncGroup(ctx context.Context, rc *request.Context, req *kmsg.SyncGroupRequest) (*kmsg.SyncGroupResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	return h.Groups.SyncGroup(ctx, req), nil
}

// Heartbeat serves the API.
func (h *Handlers) Heartbeat(ctx context.Context, rc *request.Context, req *kmsg.HeartbeatRequest) (*kmsg.HeartbeatResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	return h.Groups.Heartbeat(ctx, req), nil
}

// LeaveGroup serves the API.
func (h *Handlers) LeaveGroup(ctx context.Context, rc *request.Context, req *kmsg.LeaveGroupRequest) (*kmsg.LeaveGroupResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	return h.Groups.LeaveGroup(ctx, req), nil
}

// DescribeGroups serves the API. A group named twice is described once: see askedOnce.
func (h *Handlers) DescribeGroups(ctx context.Context, rc *request.Context, req *kmsg.DescribeGroupsRequest) (*kmsg.DescribeGroupsResponse, error) {
	denied := *req
	var ids []string
	ids, denied.Groups = splitGroups(rc, kmsg.ACLOperationDescribe, once(req.Groups))
	resp := protocol.ErrorResponse(&denied, kerr.GroupAuthorizationFailed).(*kmsg.DescribeGroupsResponse)
	resp.Groups = append(h.Groups.DescribeGroups(ctx, ids, req.Version), resp.Groups...)
	if req.Version >= 3 && req.IncludeAuthorizedOperations {
		for i := range resp.Groups {
			if resp.Groups[i].ErrorCode == 0 {
				resp.Groups[i].AuthorizedOperations = rc.AuthorizedOperations(request.Group(resp.Groups[i].Group))
			}
		}
	}
	// A group of another type is not found by this API, and observed all the same.
	if asked, _ := observed.Get[bool](&req.UnknownTags); asked && len(resp.Groups) == 1 && len(ids) == 1 {
		return resp, h.observe(ctx, rc, &resp.Groups[0])
	}
	return resp, nil
}

// observe adds what the coordinator has seen of a group, but for topics that the client may not know of.
//
// Differs from Kafka: a client that asks for it in a tagged field is told a group's latest events
// and commits, for `moldau groups explain`.
func (h *Handlers) observe(ctx context.Context, rc *request.Context, g *kmsg.DescribeGroupsResponseGroup) error {
	seen, err := h.Groups.Observe(ctx, g.Group)
	if err != nil {
		return err
	}
	hidden := func(topic string) bool { return !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic)) }
	seen.Topics = slices.DeleteFunc(seen.Topics, hidden)
	maps.DeleteFunc(seen.Commits, func(topic string, _ map[int32][]observed.Mark) bool { return hidden(topic) })
	observed.Put(&g.UnknownTags, seen)
	return nil
}

// ListGroups serves the API. Filters came with versions 4 (states) and 5 (types).
func (h *Handlers) ListGroups(ctx context.Context, rc *request.Context, req *kmsg.ListGroupsRequest) (*kmsg.ListGroupsResponse, error) {
	list, err := h.Groups.ListGroups(ctx, req.StatesFilter, req.TypesFilter)
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	everything := rc.Allows(kmsg.ACLOperationDescribe, request.Cluster)
	resp.Groups = slices.DeleteFunc(list, func(g kmsg.ListGroupsResponseGroup) bool {
		return !everything && !rc.Allows(kmsg.ACLOperationDescribe, request.Group(g.Group))
	})
	return resp, nil
}

// DeleteGroups serves the API. A group named twice is deleted, and answered, once. The answers
// are in the order of the names, not of the request.
func (h *Handlers) DeleteGroups(ctx context.Context, rc *request.Context, req *kmsg.DeleteGroupsRequest) (*kmsg.DeleteGroupsResponse, error) {
	denied := *req
	var ids []string
	ids, denied.Groups = splitGroups(rc, kmsg.ACLOperationDelete, slices.Sorted(slices.Values(once(req.Groups))))
	resp := protocol.ErrorResponse(&denied, kerr.GroupAuthorizationFailed).(*kmsg.DeleteGroupsResponse)
	resp.Groups = append(h.Groups.DeleteGroups(ctx, ids), resp.Groups...)
	return resp, nil
}

// splitGroups sorts groups into those to which the client may do something, and the others.
func splitGroups(rc *request.Context, op kmsg.ACLOperation, ids []string) (allowed, denied []string) {
	return request.Split(ids, func(id *string) bool { return rc.Authorize(op, request.Group(*id)) == nil })
}

// once leaves out the ids that are there again.
func once(ids []string) []string {
	seen := make(map[string]struct{}, len(ids))
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		_, again := seen[id]
		seen[id] = struct{}{}
		return again
	})
}

// OffsetDelete serves the API.
func (h *Handlers) OffsetDelete(ctx context.Context, rc *request.Context, req *kmsg.OffsetDeleteRequest) (*kmsg.OffsetDeleteResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationDelete, request.Group(req.Group)); err != nil {
		return nil, err
	}
	image := h.Image()
	known := *req
	known.Topics = nil
	var unknown []kmsg.OffsetDeleteResponseTopic
	for _, t := range req.Topics {
		topic := image.Topic(t.Topic)
		refused := rc.Authorize(kmsg.ACLOperationRead, request.Topic(t.Topic))
		rt := kmsg.NewOffsetDeleteResponseTopic()
		rt.Topic = t.Topic
		kt := t
		kt.Partitions = nil
		for _, p := range t.Partitions {
			if refused == nil && topic != nil && topic.Partition(p.Partition) != nil {
				kt.Partitions = append(kt.Partitions, p)
				continue
			}
			rp := kmsg.NewOffsetDeleteResponseTopicPartition()
			rp.Partition, rp.ErrorCode = p.Partition, protocol.Code(cmp.Or(refused, error(kerr.UnknownTopicOrPartition)))
			rt.Partitions = append(rt.Partitions, rp)
		}
		if len(rt.Partitions) > 0 {
			unknown = append(unknown, rt)
		}
		if len(kt.Partitions) > 0 {
			known.Topics = append(known.Topics, kt)
		}
	}
	// The group is checked even if no partition is left.
	resp := h.Groups.OffsetDelete(ctx, &known)
	if resp.ErrorCode != 0 {
		return resp, nil
	}
	// In Kafka's order: first what the group need not be asked for.
	at := make(map[string]int, len(unknown))
	for i := range slices.Backward(unknown) {
		at[unknown[i].Topic] = i
	}
	for _, rt := range resp.Topics {
		i, ok := at[rt.Topic]
		if !ok {
			at[rt.Topic] = len(unknown)
			unknown = append(unknown, rt)
			continue
		}
		unknown[i].Partitions = append(unknown[i].Partitions, rt.Partitions...)
	}
	resp.Topics = unknown
	return resp, nil
}
