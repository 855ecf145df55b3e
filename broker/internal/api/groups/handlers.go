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
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/locked"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Handlers serves the group APIs. Its exported fields must not change after serving begins.
type Handlers struct {
	Groups       *group.Service
	Transactions *txn.Service
	// Image returns the newest metadata.
	Image func() *metadata.Image
	// CoordinatorTopics maps each supported FindCoordinator key type to the coordinator's internal topic.
	CoordinatorTopics map[int8]string
	// CreateInternalTopic creates an internal topic and waits until it appears in Image. It succeeds if the topic
	// already exists.
	CreateInternalTopic func(ctx context.Context, topic string) error
	Logger              *slog.Logger

	// CreateTopicsAsync creates topics in the background. It returns the error of the most recent failed attempt, if
	// any.
	CreateTopicsAsync func(channel.Caller, []kmsg.CreateTopicsRequestTopic) error
	// NodeID is the ID of this broker. Replicas provides the end offsets of the partitions that this broker leads.
	// Brokers is the client that requests the end offsets of all other partitions.
	NodeID   kafka.NodeID
	Replicas *replica.Manager
	Brokers  *peer.Client
	// ShareIsolation returns the isolation level of a share group.
	ShareIsolation func(group string) replica.Isolation

	// loggedHints is the set of hints that rejectDisabled has logged.
	loggedHints locked.Map[string, bool]
}

func clientOf(rc *request.Context) group.Client {
	return group.Client{ID: rc.ClientID, Host: rc.ClientHost}
}

// JoinGroup checks the READ permission on the group and passes the request to the group coordinator.
func (h *Handlers) JoinGroup(
	ctx context.Context, rc *request.Context, req *kmsg.JoinGroupRequest,
) (*kmsg.JoinGroupResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	return h.Groups.JoinGroup(ctx, clientOf(rc), req), nil
}

// SyncGroup checks the READ permission on the group and passes the request to the group coordinator.
func (h *Handlers) SyncGroup(
	ctx context.Context, rc *request.Context, req *kmsg.SyncGroupRequest,
) (*kmsg.SyncGroupResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	return h.Groups.SyncGroup(ctx, req), nil
}

// Heartbeat checks the READ permission on the group and passes the request to the group coordinator.
func (h *Handlers) Heartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.HeartbeatRequest,
) (*kmsg.HeartbeatResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	return h.Groups.Heartbeat(ctx, req), nil
}

// LeaveGroup checks the READ permission on the group and passes the request to the group coordinator.
func (h *Handlers) LeaveGroup(
	ctx context.Context, rc *request.Context, req *kmsg.LeaveGroupRequest,
) (*kmsg.LeaveGroupResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	return h.Groups.LeaveGroup(ctx, req), nil
}

// DescribeGroups describes classic groups. A group that is listed twice is described only once, to bound the response
// size.
func (h *Handlers) DescribeGroups(
	ctx context.Context, rc *request.Context, req *kmsg.DescribeGroupsRequest,
) (*kmsg.DescribeGroupsResponse, error) {
	denied := *req
	var ids []string
	ids, denied.Groups = splitGroups(rc, kmsg.ACLOperationDescribe, dedup(req.Groups))
	resp := protocol.ErrorResponse(&denied, kerr.GroupAuthorizationFailed).(*kmsg.DescribeGroupsResponse)
	resp.Groups = append(h.Groups.DescribeGroups(ctx, ids, req.Version), resp.Groups...)
	if req.Version >= 3 && req.IncludeAuthorizedOperations {
		for i := range resp.Groups {
			if resp.Groups[i].ErrorCode == 0 {
				resp.Groups[i].AuthorizedOperations = rc.AuthorizedOperations(request.Group(resp.Groups[i].Group))
			}
		}
	}
	// A client can request group diagnostics in a tagged field. Add them for every group type, including the
	// non-classic groups that DescribeGroups reports as not found.
	if requested, _ := observed.Get[bool](&req.UnknownTags); requested && len(resp.Groups) == 1 && len(ids) == 1 {
		return resp, h.addDiagnostics(ctx, rc, &resp.Groups[0])
	}
	return resp, nil
}

// addDiagnostics adds the coordinator's diagnostics for a group to the response. It omits topics that the client may
// not describe.
//
// Differs from Kafka: a client can request a group's recent events and commits in a tagged field. `moldau groups
// explain` uses this.
func (h *Handlers) addDiagnostics(ctx context.Context, rc *request.Context, g *kmsg.DescribeGroupsResponseGroup) error {
	seen, err := h.Groups.Observe(ctx, g.Group)
	if err != nil {
		return err
	}
	hidden := func(topic string) bool {
		isHidden := !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic))
		seen.HasHiddenTopics = seen.HasHiddenTopics || isHidden
		return isHidden
	}
	seen.Topics = slices.DeleteFunc(seen.Topics, hidden)
	maps.DeleteFunc(seen.Commits, func(topic string, _ map[int32][]observed.Mark) bool { return hidden(topic) })
	observed.Put(&g.UnknownTags, seen)
	return nil
}

// addScope adds the scope of a group's offsets to the response, if the request asks for it.
//
// Differs from Kafka: a client can set a tagged field in OffsetFetch and DescribeShareGroupOffsets to learn whether the
// response omits topics that it may not describe. Moldau's commands then show the lag as unknown instead of too low.
func addScope(requested, response *kmsg.Tags, scope observed.Scope) {
	if ok, _ := observed.Get[bool](requested); ok {
		observed.Put(response, scope)
	}
}

// ListGroups returns the groups that the client may describe. The state filter was added in version 4, and the type
// filter in version 5.
func (h *Handlers) ListGroups(
	ctx context.Context, rc *request.Context, req *kmsg.ListGroupsRequest,
) (*kmsg.ListGroupsResponse, error) {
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

// DeleteGroups deletes groups. A group that is listed twice is deleted and reported only once. The results are sorted
// by group ID instead of following the request order.
func (h *Handlers) DeleteGroups(
	ctx context.Context, rc *request.Context, req *kmsg.DeleteGroupsRequest,
) (*kmsg.DeleteGroupsResponse, error) {
	denied := *req
	var ids []string
	ids, denied.Groups = splitGroups(rc, kmsg.ACLOperationDelete, sorts.Sorted(slices.Values(dedup(req.Groups))))
	resp := protocol.ErrorResponse(&denied, kerr.GroupAuthorizationFailed).(*kmsg.DeleteGroupsResponse)
	resp.Groups = append(h.Groups.DeleteGroups(ctx, ids), resp.Groups...)
	return resp, nil
}

// splitGroups separates the groups on which the client may perform op from the other groups.
func splitGroups(rc *request.Context, op kmsg.ACLOperation, ids []string) (allowed, denied []string) {
	return request.Split(ids, func(id *string) bool { return rc.Authorize(op, request.Group(*id)) == nil })
}

// dedup returns a copy of ids without duplicates, preserving the order.
func dedup(ids []string) []string {
	seen := make(map[string]struct{}, len(ids))
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		_, again := seen[id]
		seen[id] = struct{}{}
		return again
	})
}

// OffsetDelete deletes committed offsets of a group (KIP-496).
func (h *Handlers) OffsetDelete(
	ctx context.Context, rc *request.Context, req *kmsg.OffsetDeleteRequest,
) (*kmsg.OffsetDeleteResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationDelete, request.Group(req.Group)); err != nil {
		return nil, err
	}
	image := h.Image()
	known := *req
	known.Topics = nil
	var unknown []kmsg.OffsetDeleteResponseTopic
	for _, t := range req.Topics {
		topic := image.Topic(t.Topic)
		authErr := rc.Authorize(kmsg.ACLOperationRead, request.Topic(t.Topic))
		rt := kmsg.NewOffsetDeleteResponseTopic()
		rt.Topic = t.Topic
		kt := t
		kt.Partitions = nil
		for _, p := range t.Partitions {
			if authErr == nil && topic != nil && topic.Partition(p.Partition) != nil {
				kt.Partitions = append(kt.Partitions, p)
				continue
			}
			rp := kmsg.NewOffsetDeleteResponseTopicPartition()
			rp.Partition = p.Partition
			rp.ErrorCode = protocol.Code(cmp.Or(authErr, error(kerr.UnknownTopicOrPartition)))
			rt.Partitions = append(rt.Partitions, rp)
		}
		if len(rt.Partitions) > 0 {
			unknown = append(unknown, rt)
		}
		if len(kt.Partitions) > 0 {
			known.Topics = append(known.Topics, kt)
		}
	}
	// Call the coordinator even if all partitions were rejected, because it must still check that the group is valid.
	resp := h.Groups.OffsetDelete(ctx, &known)
	if resp.ErrorCode != 0 {
		return resp, nil
	}
	// As in Kafka, the OffsetDelete response lists the rejected partitions first, followed by the results from the
	// group coordinator.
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
