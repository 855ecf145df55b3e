package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// ClusterDefault selects the cluster's default when it is the partition count or replication factor of a new topic.
const ClusterDefault = -1

// StatusCreated is the Status of a topic that CreateTopics has created.
const StatusCreated = "created"

// CreateTopicsRequest describes one or more new topics with the same settings.
type CreateTopicsRequest struct {
	Names []string
	// Partitions and ReplicationFactor are positive, or ClusterDefault.
	Partitions        int32
	ReplicationFactor int16
	// Assignments, if not empty, lists the replicas of each partition. Partitions and ReplicationFactor must then be
	// ClusterDefault.
	Assignments map[int32][]int32
	Configs     []Config
	// IfNotExists leaves an existing topic unchanged instead of reporting a failure.
	IfNotExists bool
	// DryRun makes the cluster validate the request without creating anything.
	DryRun bool
}

// ChangedTopic is the outcome of creating a topic or adding partitions to it.
type ChangedTopic struct {
	Topic      string  `json:"topic"`
	TopicID    *string `json:"topicId,omitempty"`
	Partitions *int32  `json:"partitions,omitempty"`
	Replicas   *int16  `json:"replicas,omitempty"`
	Status     string  `json:"status"`
	Error      *string `json:"error,omitempty"`
}

// CreateTopics creates topics and waits until their partitions have leaders. It returns one outcome for each distinct
// name, in the order of the request. A topic that the cluster rejects is a partial failure.
func (cl *Client) CreateTopics(ctx context.Context, req CreateTopicsRequest) (_ []ChangedTopic, err error) {
	defer convertError(&err)
	responses, err := cl.createTopics(ctx, &req)
	if err != nil {
		return nil, err
	}
	var failed failures
	topics := []ChangedTopic{}
	created := map[string]int{}
	seen := map[string]bool{}
	for _, name := range req.Names {
		if seen[name] {
			continue
		}
		seen[name] = true
		r, ok := responses[name]
		if !ok {
			return nil, fmt.Errorf("the cluster sent no response for topic %q", name)
		}
		topic := ChangedTopic{Topic: name, Status: "would be created"}
		switch err := kerr.ErrorForCode(r.ErrorCode); {
		case err == nil:
			topic.Partitions = &r.NumPartitions
			topic.Replicas = &r.ReplicationFactor
			if !req.DryRun {
				topic.Status = StatusCreated
				topic.TopicID = textOrNil(uuid(r.TopicID))
				created[name] = int(r.NumPartitions)
			}
		case req.IfNotExists && errors.Is(err, kerr.TopicAlreadyExists):
			topic.Status = "exists"
		default:
			message := orEmpty(r.ErrorMessage)
			err = addKeyHint(client.ExplainError(err, message), message, kmsg.ConfigResourceTypeTopic,
				configKeyNames(req.Configs))
			topic.Status = StatusFailed
			topic.Error = errorText(err)
			failed.add(err, "create topic %q", name)
		}
		topics = append(topics, topic)
	}
	if err := cl.awaitLeaders(ctx, created); err != nil {
		return nil, err
	}
	return topics, failed.partialError()
}

// createTopics sends the CreateTopics request and returns the responses by topic name.
func (cl *Client) createTopics(
	ctx context.Context, req *CreateTopicsRequest,
) (map[string]kmsg.CreateTopicsResponseTopic, error) {
	topic := kmsg.CreateTopicsRequestTopic{NumPartitions: req.Partitions, ReplicationFactor: req.ReplicationFactor}
	for _, p := range sorts.SortedKeys(req.Assignments) {
		assignment := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: req.Assignments[p]}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, assignment)
	}
	for _, c := range req.Configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c.Key, Value: c.Value})
	}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.TimeoutMillis = cl.timeoutMillis()
	create.ValidateOnly = req.DryRun
	for _, name := range req.Names {
		topic.Topic = name
		create.Topics = append(create.Topics, topic)
	}
	resp, err := create.RequestWith(ctx, cl.kgo)
	if err != nil {
		return nil, err
	}
	responses := map[string]kmsg.CreateTopicsResponseTopic{}
	for _, r := range resp.Topics {
		responses[r.Topic] = r
	}
	return responses, nil
}

// IneffectiveTopicSettings returns a warning for each of the given topic settings that the cluster accepts but ignores.
// It returns nil if DescribeConfigs fails, because a user who can create topics may lack the permission to describe
// them.
func (cl *Client) IneffectiveTopicSettings(ctx context.Context, topic string, configs []Config) []string {
	if len(configs) == 0 {
		return nil
	}
	r := ConfigResource{kmsg.ConfigResourceTypeTopic, topic}
	described, _, err := cl.describeConfigs(ctx, configKeyNames(configs), r)
	if err != nil {
		return nil
	}
	return IneffectiveSettings(described[r])
}
