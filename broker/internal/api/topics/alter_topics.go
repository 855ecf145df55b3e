package topics

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// CreateTopics has the controller create the topics that the client may create (KIP-4). Who
// may not know the configs of a topic does not learn them by creating it.
func (h *Handlers) CreateTopics(ctx context.Context, rc *request.Context, req *kmsg.CreateTopicsRequest) (*kmsg.CreateTopicsResponse, error) {
	everything := rc.Allows(kmsg.ACLOperationCreate, request.Cluster)
	allowed := *req
	var denied []kmsg.CreateTopicsRequestTopic
	allowed.Topics, denied = request.Split(req.Topics, func(t *kmsg.CreateTopicsRequestTopic) bool {
		return everything || rc.Authorize(kmsg.ACLOperationCreate, request.Topic(t.Topic)) == nil
	})
	resp := h.Forward(ctx, rc, &allowed).(*kmsg.CreateTopicsResponse)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if t.ErrorCode == 0 && !rc.Allows(kmsg.ACLOperationDescribeConfigs, request.Topic(t.Topic)) {
			t.ConfigErrorCode, t.NumPartitions, t.ReplicationFactor = kerr.TopicAuthorizationFailed.Code, -1, -1
			t.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		}
	}
	for name, err := range refusals(denied, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic }) {
		if name == kafka.ClusterMetadataTopic {
			err = kerr.InvalidRequest
		}
		resp.Topics = append(resp.Topics, kmsg.CreateTopicsResponseTopic{
			Topic: name, ErrorCode: protocol.Code(err), ErrorMessage: protocol.Message(err),
			NumPartitions: -1, ReplicationFactor: -1, Configs: []kmsg.CreateTopicsResponseTopicConfig{},
		})
	}
	return resp, nil
}

// DeleteTopics has the controller delete the topics that the client may delete, by name or id
// (KIP-516).
func (h *Handlers) DeleteTopics(ctx context.Context, rc *request.Context, req *kmsg.DeleteTopicsRequest) (*kmsg.DeleteTopicsResponse, error) {
	if rc.Allows(kmsg.ACLOperationDelete, request.Cluster) {
		return h.Forward(ctx, rc, req).(*kmsg.DeleteTopicsResponse), nil
	}
	d, allowed := deletions{rc: rc, image: h.Image(), places: map[topicKey]int{}}, *req
	allowed.TopicNames, _ = request.Split(req.TopicNames, func(name *string) bool { return d.allows(&kmsg.DeleteTopicsRequestTopic{Topic: name}) })
	allowed.Topics, _ = request.Split(req.Topics, d.allows)
	resp := h.Forward(ctx, rc, &allowed).(*kmsg.DeleteTopicsResponse)
	resp.Topics = append(resp.Topics, d.refused...)
	return resp, nil
}

// deletions answers for the topics that the client may not delete. The controller must not hear of
// them even if they seem not to exist: it may know better.
type deletions struct {
	rc      *request.Context
	image   *metadata.Image
	refused []kmsg.DeleteTopicsResponseTopic
	places  map[topicKey]int // In refused.
}

func (d *deletions) allows(t *kmsg.DeleteTopicsRequestTopic) bool {
	answer := kmsg.DeleteTopicsResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
	err := d.check(&answer)
	if err == nil {
		return true
	}
	key := topicKey{id: t.TopicID}
	if t.Topic != nil {
		key.name = *t.Topic
	}
	place, twice := d.places[key]
	if twice {
		err = errNamedTwice
	} else {
		place = len(d.refused)
		d.places[key], d.refused = place, append(d.refused, answer)
	}
	d.refused[place].ErrorCode, d.refused[place].ErrorMessage = protocol.Code(err), protocol.Message(err)
	return false
}

// check tells a topic's name, and whether it exists, only to who may describe it.
func (d *deletions) check(t *kmsg.DeleteTopicsResponseTopic) error {
	if (t.Topic == nil) == kafka.UUID(t.TopicID).IsZero() {
		return kafka.Errorf(kerr.InvalidRequest, "A topic is deleted either by its name or by its id.")
	}
	name := t.Topic
	if name == nil {
		topic := d.image.TopicByID(t.TopicID)
		if topic == nil {
			return kerr.UnknownTopicID
		}
		name = &topic.Name
	}
	if err := d.rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(*name)); err != nil {
		return err
	}
	t.Topic = name
	err := d.rc.Authorize(kmsg.ACLOperationDelete, request.Topic(*name))
	if err != nil && d.image.Topic(*name) == nil {
		return kerr.UnknownTopicOrPartition
	}
	return err
}

// CreatePartitions has the controller add partitions to the topics that the client may alter
// (KIP-195).
func (h *Handlers) CreatePartitions(ctx context.Context, rc *request.Context, req *kmsg.CreatePartitionsRequest) (*kmsg.CreatePartitionsResponse, error) {
	allowed := *req
	var denied []kmsg.CreatePartitionsRequestTopic
	allowed.Topics, denied = request.Split(req.Topics, func(t *kmsg.CreatePartitionsRequestTopic) bool {
		return rc.Authorize(kmsg.ACLOperationAlter, request.Topic(t.Topic)) == nil
	})
	resp := h.Forward(ctx, rc, &allowed).(*kmsg.CreatePartitionsResponse)
	for name, err := range refusals(denied, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic }) {
		resp.Topics = append(resp.Topics, kmsg.CreatePartitionsResponseTopic{Topic: name, ErrorCode: protocol.Code(err), ErrorMessage: protocol.Message(err)})
	}
	return resp, nil
}

var errNamedTwice = kafka.Errorf(kerr.InvalidRequest, "Duplicate topic name.")

// refusals yields each name of the topics that are denied once, with its error: that it stands
// twice in the request is said first.
func refusals[T any](denied []T, nameOf func(T) string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		errs := map[string]error{}
		for _, t := range denied {
			if name := nameOf(t); errs[name] == nil {
				errs[name] = kerr.TopicAuthorizationFailed
			} else {
				errs[name] = errNamedTwice
			}
		}
		for _, name := range slices.Sorted(maps.Keys(errs)) {
			if !yield(name, errs[name]) {
				return
			}
		}
	}
}
