package groups

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// The key types of FindCoordinator.
const (
	GroupKey       int8 = 0
	TransactionKey int8 = 1
	// ShareKey keys are "group:topic-id:partition".
	ShareKey int8 = 2
)

// node is where a coordinator is reached.
type node struct {
	id   int32
	host string
	port int32
}

var noNode = node{id: -1, port: -1}

// FindCoordinator serves the API. Version 0 only asks for groups, from version
// 4 on for many keys at once.
func (h *Handlers) FindCoordinator(ctx context.Context, rc *request.Context, req *kmsg.FindCoordinatorRequest) (*kmsg.FindCoordinatorResponse, error) {
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	f := finder{Handlers: h, rc: rc, keyType: req.CoordinatorType}
	if req.Version < 4 {
		n, err := f.coordinator(ctx, req.CoordinatorKey)
		resp.NodeID, resp.Host, resp.Port = n.id, n.host, n.port
		resp.ErrorCode, resp.ErrorMessage = protocol.Code(err), protocol.Message(err)
		var code *kerr.Error
		switch {
		case err == nil:
			resp.ErrorMessage = kmsg.StringPtr("NONE") // as Kafka says.
		case resp.ErrorMessage == nil && errors.As(err, &code):
			resp.ErrorMessage = &code.Description
		}
		return resp, nil
	}
	for _, key := range req.CoordinatorKeys {
		n, err := f.coordinator(ctx, key)
		c := kmsg.NewFindCoordinatorResponseCoordinator()
		c.Key, c.NodeID, c.Host, c.Port = key, n.id, n.host, n.port
		c.ErrorCode, c.ErrorMessage = protocol.Code(err), protocol.Message(err)
		if c.ErrorMessage == nil {
			c.ErrorMessage = new(string)
		}
		resp.Coordinators = append(resp.Coordinators, c)
	}
	return resp, nil
}

// unsupported says that the node has no coordinators of that type; "" if it has.
func (h *Handlers) unsupported(keyType int8) string {
	if _, ok := h.CoordinatorTopics[keyType]; ok {
		return ""
	}
	return "There is no coordinator of type " + strconv.Itoa(int(keyType)) + "."
}

// finder finds the coordinators that one request asks for.
type finder struct {
	*Handlers
	rc      *request.Context
	keyType int8
	image   *metadata.Image
	// topic is the internal topic of the coordinators, and missing why there is none. Both are
	// nil before somebody has looked.
	topic   *metadata.Topic
	missing error
}

// coordinator finds the leader of the key's partition.
func (f *finder) coordinator(ctx context.Context, key string) (node, error) {
	if err := authorizeKey(f.rc, f.keyType, key); err != nil {
		return noNode, err
	}
	if reason := f.unsupported(f.keyType); reason != "" {
		return noNode, kafka.Errorf(kerr.InvalidRequest, "%s", reason)
	}
	if f.keyType == ShareKey && (f.rc.Version < 6 || !validShareKey(key)) {
		return noNode, kerr.InvalidRequest
	}
	if f.topic == nil && f.missing == nil {
		f.findTopic(ctx, f.CoordinatorTopics[f.keyType])
	}
	if f.missing != nil {
		return noNode, f.missing
	}
	p := f.topic.Partition(kafka.CoordinatorPartition(key, int32(f.topic.NumPartitions())))
	if p == nil || p.Leader == kafka.NoNode {
		return noNode, kerr.CoordinatorNotAvailable
	}
	b := f.image.Broker(p.Leader)
	if b == nil || b.Fenced {
		return noNode, kerr.CoordinatorNotAvailable
	}
	endpoint, ok := f.rc.Endpoint(b)
	if !ok {
		return noNode, kerr.CoordinatorNotAvailable
	}
	return node{id: int32(b.ID), host: endpoint.Host, port: int32(endpoint.Port)}, nil
}

// findTopic finds the internal topic, or creates it.
//
// Differs from Kafka: the client need not try again meanwhile, and hears why it has to.
func (f *finder) findTopic(ctx context.Context, name string) {
	f.image = f.Image()
	if f.topic = f.image.Topic(name); f.topic != nil {
		return
	}
	var err error
	f.rc.Wait(func() { err = f.CreateInternalTopic(ctx, name) })
	f.image = f.Image()
	if f.topic = f.image.Topic(name); f.topic != nil {
		return
	}
	f.missing = kerr.CoordinatorNotAvailable
	if err != nil && ctx.Err() == nil {
		f.Logger.Warn("An internal topic could not be created, and its coordinators do not work without it", "topic", name, "error", err,
			"hint", "mend what the error says; it is tried again whenever a client asks")
		if reason := protocol.Message(err); reason != nil {
			f.missing = kafka.Errorf(kerr.CoordinatorNotAvailable, "The internal topic %s could not be created: %s", name, *reason)
		}
	}
}

// authorizeKey refuses those who may not know of what a key names, before an internal topic
// is created for them.
func authorizeKey(rc *request.Context, keyType int8, key string) error {
	switch {
	case keyType == GroupKey && rc.Authorize(kmsg.ACLOperationDescribe, request.Group(key)) != nil:
		return kerr.GroupAuthorizationFailed
	case keyType == TransactionKey && rc.Authorize(kmsg.ACLOperationDescribe, request.TransactionalID(key)) != nil:
		return kerr.TransactionalIDAuthorizationFailed
	case keyType == ShareKey && rc.Authorize(kmsg.ACLOperationClusterAction, request.Cluster) != nil:
		return kerr.ClusterAuthorizationFailed
	}
	return nil
}

// validShareKey checks "group:topic-id:partition"; the group's id may have colons.
func validShareKey(key string) bool {
	rest, partition, ok := cutLast(key)
	if !ok {
		return false
	}
	if n, err := strconv.ParseInt(partition, 10, 32); err != nil || n < 0 {
		return false
	}
	groupID, topicID, ok := cutLast(rest)
	if !ok || strings.TrimSpace(groupID) == "" {
		return false
	}
	_, err := kafka.ParseUUID(topicID)
	return err == nil
}

func cutLast(s string) (before, after string, ok bool) {
	i := strings.LastIndexByte(s, ':')
	if i < 0 {
		return "", "", false
	}
	return s[:i], s[i+1:], true
}
