package topics

import (
	"context"
	"iter"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// CreateTopics forwards the topics that the client may create to the controller (KIP-4). The response includes a
// topic's configs only if the client has the DESCRIBE_CONFIGS permission on it.
//
// Differs from Kafka: a broker checks the ACLs itself before it forwards a request to create, delete or extend topics.
// Kafka leaves the check to the controller, so any client may change topics if only the brokers have an authorizer.
func (h *Handlers) CreateTopics(
	ctx context.Context, rc *request.Context, req *kmsg.CreateTopicsRequest,
) (*kmsg.CreateTopicsResponse, error) {
	everything := rc.Allows(kmsg.ACLOperationCreate, request.Cluster)
	allowed := *req
	var denied []kmsg.CreateTopicsRequestTopic
	deniedSettings := map[string]error{}
	allowed.Topics, denied = request.Split(req.Topics, func(t *kmsg.CreateTopicsRequestTopic) bool {
		if !everything && rc.Authorize(kmsg.ACLOperationCreate, request.Topic(t.Topic)) != nil {
			return false
		}
		for _, c := range t.Configs {
			if err := rc.AuthorizeTopicSetting(t.Topic, c.Name, c.Value); err != nil {
				deniedSettings[t.Topic] = err
				return false
			}
		}
		return true
	})
	resp := h.Forward(ctx, rc, &allowed).(*kmsg.CreateTopicsResponse)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if t.ErrorCode == 0 && !rc.Allows(kmsg.ACLOperationDescribeConfigs, request.Topic(t.Topic)) {
			t.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code
			t.NumPartitions = -1
			t.ReplicationFactor = -1
			t.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		}
	}
	for name, err := range deniedErrors(denied, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic }) {
		if name == kafka.ClusterMetadataTopic {
			err = kerr.InvalidRequest
		} else if deniedSettings[name] != nil {
			err = deniedSettings[name]
		}
		resp.Topics = append(resp.Topics, kmsg.CreateTopicsResponseTopic{
			Topic: name, ErrorCode: protocol.Code(err), ErrorMessage: protocol.Message(err),
			NumPartitions: -1, ReplicationFactor: -1, Configs: []kmsg.CreateTopicsResponseTopicConfig{},
		})
	}
	return resp, nil
}

// DeleteTopics forwards the topics that the client may delete to the controller. Topics are identified by name or by ID
// (KIP-516).
func (h *Handlers) DeleteTopics(
	ctx context.Context, rc *request.Context, req *kmsg.DeleteTopicsRequest,
) (*kmsg.DeleteTopicsResponse, error) {
	if rc.Allows(kmsg.ACLOperationDelete, request.Cluster) {
		return h.Forward(ctx, rc, req).(*kmsg.DeleteTopicsResponse), nil
	}
	d := deleteFilter{rc: rc, image: h.Image(), indexes: map[topicKey]int{}}
	allowed := *req
	allowed.TopicNames, _ = request.Split(req.TopicNames, func(name *string) bool {
		return d.allows(&kmsg.DeleteTopicsRequestTopic{Topic: name})
	})
	allowed.Topics, _ = request.Split(req.Topics, d.allows)
	resp := h.Forward(ctx, rc, &allowed).(*kmsg.DeleteTopicsResponse)
	resp.Topics = append(resp.Topics, d.rejected...)
	return resp, nil
}

// deleteFilter collects the error results for the topics that the client may not delete. These topics must not be
// forwarded to the controller, even if this node does not know them. The controller may have newer metadata and would
// delete them.
type deleteFilter struct {
	rc       *request.Context
	image    *metadata.Image
	rejected []kmsg.DeleteTopicsResponseTopic
	indexes  map[topicKey]int // indexes maps each rejected topic to its index in rejected.
}

func (d *deleteFilter) allows(t *kmsg.DeleteTopicsRequestTopic) bool {
	result := kmsg.DeleteTopicsResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
	err := d.check(&result)
	if err == nil {
		return true
	}
	key := topicKey{id: t.TopicID}
	if t.Topic != nil {
		key.name = *t.Topic
	}
	index, twice := d.indexes[key]
	if twice {
		err = errDuplicateTopic
	} else {
		index = len(d.rejected)
		d.indexes[key] = index
		d.rejected = append(d.rejected, result)
	}
	d.rejected[index].ErrorCode = protocol.Code(err)
	d.rejected[index].ErrorMessage = protocol.Message(err)
	return false
}

// check returns an error if the client may not delete the topic. It reveals the topic's name and existence only to a
// client that may describe the topic.
func (d *deleteFilter) check(t *kmsg.DeleteTopicsResponseTopic) error {
	if (t.Topic == nil) == kafka.UUID(t.TopicID).IsZero() {
		return kafka.Errorf(kerr.InvalidRequest, "Exactly one of the topic name and the topic ID must be specified.")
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

// CreatePartitions asks the controller to add partitions to the topics that the client may alter (KIP-195).
func (h *Handlers) CreatePartitions(
	ctx context.Context, rc *request.Context, req *kmsg.CreatePartitionsRequest,
) (*kmsg.CreatePartitionsResponse, error) {
	allowed := *req
	var denied []kmsg.CreatePartitionsRequestTopic
	allowed.Topics, denied = request.Split(req.Topics, func(t *kmsg.CreatePartitionsRequestTopic) bool {
		return rc.Authorize(kmsg.ACLOperationAlter, request.Topic(t.Topic)) == nil
	})
	resp := h.Forward(ctx, rc, &allowed).(*kmsg.CreatePartitionsResponse)
	for name, err := range deniedErrors(denied, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic }) {
		resp.Topics = append(resp.Topics, kmsg.CreatePartitionsResponseTopic{
			Topic:        name,
			ErrorCode:    protocol.Code(err),
			ErrorMessage: protocol.Message(err),
		})
	}
	return resp, nil
}

var errDuplicateTopic = kafka.Errorf(kerr.InvalidRequest, "Duplicate topic name.")

// deniedErrors yields the name and error of each topic that the client is not authorized for. The error is
// TOPIC_AUTHORIZATION_FAILED, or errDuplicateTopic if the request lists the topic more than once.
func deniedErrors[T any](denied []T, nameOf func(T) string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		errs := map[string]error{}
		for _, t := range denied {
			if name := nameOf(t); errs[name] == nil {
				errs[name] = kerr.TopicAuthorizationFailed
			} else {
				errs[name] = errDuplicateTopic
			}
		}
		for _, name := range sorts.SortedKeys(errs) {
			if !yield(name, errs[name]) {
				return
			}
		}
	}
}
