package rest

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/service"
)

func (c *call) topics() (found []object, err error) {
	q := c.parameters()
	req := kmsg.MetadataRequest{
		IncludeTopicAuthorizedOperations: q.flag("include_authorized_operations") ||
			q.flag("includeAuthorizedOperations"),
	}
	topics, err := c.topicsMetadata(req, kmsg.ACLOperationDescribe)
	for _, t := range topics {
		if len(t.Partitions) > 0 && (!t.IsInternal || c.r.PathValue("topic") != "") {
			topic := c.topic(*t.Topic, len(t.Partitions), len(t.Partitions[0].Replicas))
			topic["is_internal"] = t.IsInternal
			topic["authorized_operations"] = mapSlice(kadm.DecodeACLOperations(t.AuthorizedOperations),
				kmsg.ACLOperation.String)
			found = append(found, topic)
		}
	}
	return found, cmp.Or(q.err, err)
}

func (c *call) topic(name string, partitions, replicationFactor int) object {
	at := resourcePath{"topics", name}
	return c.resource("KafkaTopic", at, object{
		"topic_name":              name,
		"is_internal":             false,
		"partitions_count":        partitions,
		"replication_factor":      replicationFactor,
		"authorized_operations":   []string{},
		"partitions":              c.related(at.join("partitions")),
		"configs":                 c.related(at.join("configs")),
		"partition_reassignments": c.related(at.join("partitions", "-", "reassignment")),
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
	req := admin.CreateTopicsRequest{
		Names: []string{body.Name}, Partitions: body.Partitions, ReplicationFactor: body.ReplicationFactor,
		Assignments: body.Replicas, DryRun: body.ValidateOnly,
	}
	for _, config := range body.Configs {
		req.Configs = append(req.Configs, admin.Config{Key: config.Name, Value: config.Value})
	}
	created, err := c.operations(createTimeout).CreateTopics(c.ctx, req)
	if err != nil {
		return nil, c.explainTopicError(brokerError(err), body.Name, kmsg.ACLOperationCreate)
	}
	if !body.ValidateOnly {
		c.status = http.StatusCreated
		c.w.Header().Set("Location", c.url(resourcePath{"topics", body.Name}))
	}
	return c.topic(body.Name, int(max(*created[0].Partitions, 0)), int(max(*created[0].Replicas, 0))), nil
}

func (c *call) addPartitions() (any, error) {
	var body struct {
		Partitions int32 `json:"partitions_count"`
	}
	t, err := c.topicMetadata()
	if err := cmp.Or(err, service.ReadJSON(c.r, &body)); err != nil {
		return nil, err
	}
	err = c.operations(adminTimeout).SetPartitionCount(c.ctx, *t.Topic, body.Partitions)
	return c.topic(*t.Topic, int(body.Partitions), len(t.Partitions[0].Replicas)),
		c.explainTopicError(brokerError(err), *t.Topic, kmsg.ACLOperationAlter)
}

func (c *call) deleteTopic() (any, error) {
	name := c.r.PathValue("topic")
	err := c.operations(adminTimeout).DeleteTopics(c.ctx, &admin.Plan[admin.DeletedTopic]{
		Items: []admin.DeletedTopic{{Topic: name}},
	})
	if rejected, ok := errors.AsType[*client.KafkaError](err); ok {
		// The endpoint for deleting a topic reports the standard text of the Kafka error code, not the broker's
		// message.
		err = rejected.Code
	}
	return nil, c.explainTopicError(err, name, kmsg.ACLOperationDelete)
}
