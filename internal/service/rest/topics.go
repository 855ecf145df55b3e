package rest

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/service"
)

func (c *call) topics() (found []object, err error) {
	q := c.parameters()
	req := kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: q.flag("include_authorized_operations") || q.flag("includeAuthorizedOperations")}
	topics, err := c.topicsMetadata(req, kmsg.ACLOperationDescribe)
	for _, t := range topics {
		if len(t.Partitions) > 0 && (!t.IsInternal || c.r.PathValue("topic") != "") {
			topic := c.topic(*t.Topic, len(t.Partitions), len(t.Partitions[0].Replicas))
			topic["is_internal"], topic["authorized_operations"] = t.IsInternal, each(kadm.DecodeACLOperations(t.AuthorizedOperations), kmsg.ACLOperation.String)
			found = append(found, topic)
		}
	}
	return found, cmp.Or(q.err, err)
}

func (c *call) topic(name string, partitions, replicationFactor int) object {
	at := place{"topics", name}
	return c.resource("KafkaTopic", at, object{
		"topic_name": name, "is_internal": false, "partitions_count": partitions, "replication_factor": replicationFactor, "authorized_operations": []string{},
		"partitions": c.related(at.and("partitions")), "configs": c.related(at.and("configs")),
		"partition_reassignments": c.related(at.and("partitions", "-", "reassignment")),
	})
}

func (c *call) createTopic() (any, error) {
	body := struct {
		Name              string            `json:"topic_name"`
		Partitions        int32             `json:"partitions_count"`
		ReplicationFactor int16             `json:"replication_factor"`
		Replicas          map[int32][]int32 `json:"replicas_assignments"`
		Configs           []configChange    `json:"configs"`
		ValidateOnly      bool              `json:"validate_only"`
	}{Partitions: -1, ReplicationFactor: -1}
	if err := service.ReadJSON(c.r, &body); err != nil {
		return nil, err
	}
	topic := kmsg.CreateTopicsRequestTopic{Topic: body.Name, NumPartitions: body.Partitions, ReplicationFactor: body.ReplicationFactor}
	for _, p := range slices.Sorted(maps.Keys(body.Replicas)) {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: body.Replicas[p]})
	}
	for _, config := range body.Configs {
		topic.Configs = append(topic.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: config.Name, Value: config.Value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics, req.ValidateOnly = append(req.Topics, topic), body.ValidateOnly
	resp, err := req.RequestWith(c.ctx, c.id.Client())
	if err != nil {
		return nil, err
	}
	made := resp.Topics[0]
	if made.ErrorCode == 0 && !body.ValidateOnly {
		c.status = http.StatusCreated
		c.w.Header().Set("Location", c.url(place{"topics", body.Name}))
	}
	return c.topic(body.Name, int(max(made.NumPartitions, 0)), int(max(made.ReplicationFactor, 0))),
		c.onTopic(refusal(made.ErrorCode, made.ErrorMessage), body.Name, kmsg.ACLOperationCreate)
}

func (c *call) addPartitions() (any, error) {
	var body struct {
		Partitions int32 `json:"partitions_count"`
	}
	t, err := c.topicMetadata()
	if err := cmp.Or(err, service.ReadJSON(c.r, &body)); err != nil {
		return nil, err
	}
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: *t.Topic, Count: body.Partitions})
	resp, err := req.RequestWith(c.ctx, c.id.Client())
	if err != nil {
		return nil, err
	}
	return c.topic(*t.Topic, int(body.Partitions), len(t.Partitions[0].Replicas)),
		c.onTopic(refusal(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage), *t.Topic, kmsg.ACLOperationAlter)
}

func (c *call) deleteTopic() (any, error) {
	_, err := c.admin().DeleteTopic(c.ctx, c.r.PathValue("topic"))
	return nil, c.onTopic(err, c.r.PathValue("topic"), kmsg.ACLOperationDelete)
}
