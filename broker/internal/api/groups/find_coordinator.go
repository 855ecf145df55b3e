package groups

import (
	"cmp"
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

// These constants are the values of the KeyType field in a FindCoordinator request.
const (
	GroupKey       int8 = 0
	TransactionKey int8 = 1
	// ShareKey is the key type for share coordinators. Its keys have the form "group:topic-id:partition".
	ShareKey int8 = 2
)

// node is the ID and endpoint of a coordinator.
type node struct {
	id   int32
	host string
	port int32
}

var noNode = node{id: -1, port: -1}

// FindCoordinator returns the coordinator for each key. Version 0 supports only group keys, and versions 4 and later
// accept multiple keys.
func (h *Handlers) FindCoordinator(
	ctx context.Context, rc *request.Context, req *kmsg.FindCoordinatorRequest,
) (*kmsg.FindCoordinatorResponse, error) {
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	f := coordinatorFinder{handlers: h, rc: rc, keyType: req.CoordinatorType}
	if req.Version < 4 {
		n, err := f.coordinator(ctx, req.CoordinatorKey)
		resp.NodeID = n.id
		resp.Host = n.host
		resp.Port = n.port
		resp.ErrorCode = protocol.Code(err)
		resp.ErrorMessage = protocol.Message(err)
		var code *kerr.Error
		switch {
		case err == nil:
			resp.ErrorMessage = kmsg.StringPtr("NONE") // Kafka also sends "NONE" as the error message on success.
		case resp.ErrorMessage == nil && errors.As(err, &code):
			resp.ErrorMessage = &code.Description
		}
		return resp, nil
	}
	resp.Coordinators = make([]kmsg.FindCoordinatorResponseCoordinator, 0, len(req.CoordinatorKeys))
	noMessage := new("")
	for _, key := range req.CoordinatorKeys {
		n, err := f.coordinator(ctx, key)
		c := kmsg.NewFindCoordinatorResponseCoordinator()
		c.Key = key
		c.NodeID = n.id
		c.Host = n.host
		c.Port = n.port
		c.ErrorCode = protocol.Code(err)
		c.ErrorMessage = cmp.Or(protocol.Message(err), noMessage)
		resp.Coordinators = append(resp.Coordinators, c)
	}
	return resp, nil
}

// unsupportedTypeMessage returns an error message if the node does not support the coordinator type, and "" otherwise.
func (h *Handlers) unsupportedTypeMessage(keyType int8) string {
	if _, ok := h.CoordinatorTopics[keyType]; ok {
		return ""
	}
	return "There is no coordinator of type " + strconv.Itoa(int(keyType)) + "."
}

// coordinatorFinder looks up the coordinators for one FindCoordinator request.
type coordinatorFinder struct {
	handlers *Handlers
	rc       *request.Context
	keyType  int8
	image    *metadata.Image
	// topic is the internal topic for the requested coordinator type, such as __consumer_offsets. topicErr is set
	// instead if that topic is unavailable. Both are nil until findTopic has run.
	topic    *metadata.Topic
	topicErr error
}

// coordinator returns the leader of the internal topic partition that the key maps to.
func (f *coordinatorFinder) coordinator(ctx context.Context, key string) (node, error) {
	if err := authorizeKey(f.rc, f.keyType, key); err != nil {
		return noNode, err
	}
	if reason := f.handlers.unsupportedTypeMessage(f.keyType); reason != "" {
		return noNode, kafka.Errorf(kerr.InvalidRequest, "%s", reason)
	}
	if f.keyType == ShareKey && (f.rc.Version < 6 || !isValidShareKey(key)) {
		return noNode, kerr.InvalidRequest
	}
	if f.topic == nil && f.topicErr == nil {
		f.findTopic(ctx, f.handlers.CoordinatorTopics[f.keyType])
	}
	if f.topicErr != nil {
		return noNode, f.topicErr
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

// findTopic looks up the internal topic, and creates it if it does not exist.
//
// Differs from Kafka: FindCoordinator waits until the coordinator's internal topic is created, so the client need not
// retry. If creation fails, the response includes the reason.
func (f *coordinatorFinder) findTopic(ctx context.Context, name string) {
	f.image = f.handlers.Image()
	f.topic = f.image.Topic(name)
	if f.topic != nil {
		return
	}
	var err error
	f.rc.Wait(func() { err = f.handlers.CreateInternalTopic(ctx, name) })
	f.image = f.handlers.Image()
	f.topic = f.image.Topic(name)
	if f.topic != nil {
		return
	}
	f.topicErr = kerr.CoordinatorNotAvailable
	if err != nil && ctx.Err() == nil {
		f.handlers.Logger.Warn("Cannot create an internal topic; its coordinators are unavailable", "topic", name,
			"error", err,
			"hint", "fix the reported error; creation is retried on the next FindCoordinator request")
		if reason := protocol.Message(err); reason != nil {
			f.topicErr = kafka.Errorf(kerr.CoordinatorNotAvailable, "The internal topic %s could not be created: %s",
				name, *reason)
		}
	}
}

// authorizeKey checks that the client may look up the coordinator for a key. It runs first, so that unauthorized
// clients cannot trigger the creation of an internal topic.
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

// isValidShareKey reports whether key has the form "group:topic-id:partition". The group ID may contain colons.
func isValidShareKey(key string) bool {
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
