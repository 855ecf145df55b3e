package rest

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *call) clusters() ([]object, error) {
	cluster, err := c.clusterMetadata()
	if err != nil {
		return nil, err
	}
	return []object{c.resource("KafkaCluster", nil, object{
		"controller":              c.relatedBroker(cluster.ControllerID),
		"acls":                    c.related(resourcePath{"acls"}),
		"brokers":                 c.related(resourcePath{"brokers"}),
		"broker_configs":          c.related(resourcePath{"broker-configs"}),
		"consumer_groups":         c.related(resourcePath{"consumer-groups"}),
		"topics":                  c.related(resourcePath{"topics"}),
		"partition_reassignments": c.related(resourcePath{"topics", "-", "partitions", "-", "reassignment"}),
	})}, nil
}

// selectedBrokers returns the brokers that the request path selects, or a 404 error if there are none.
func (c *call) selectedBrokers() ([]kmsg.MetadataResponseBroker, error) {
	cluster, err := c.clusterMetadata()
	if err != nil {
		return nil, err
	}
	brokers := slices.DeleteFunc(cluster.Brokers, func(b kmsg.MetadataResponseBroker) bool {
		return !c.selects("broker", b.NodeID)
	})
	if len(brokers) == 0 {
		return nil, c.notFound()
	}
	return brokers, nil
}

func (c *call) brokers() ([]object, error) {
	brokers, err := c.selectedBrokers()
	return mapSlice(brokers, func(b kmsg.MetadataResponseBroker) object {
		at := resourcePath{"brokers", b.NodeID}
		return c.resource("KafkaBroker", at, object{
			"broker_id": b.NodeID, "host": b.Host, "port": b.Port, "rack": b.Rack,
			"configs": c.related(at.join("configs")), "partition_replicas": c.related(at.join("partition-replicas")),
		})
	}), err
}

func (c *call) partitions() (found []object, err error) {
	t, err := c.topicMetadata()
	if err != nil {
		return nil, err
	}
	for _, p := range t.Partitions {
		if !c.selects("partition", p.Partition) {
			continue
		}
		at := resourcePath{"topics", *t.Topic, "partitions", p.Partition}
		var leader object
		if p.Leader >= 0 {
			leader = c.related(at.join("replicas", p.Leader))
		}
		found = append(found, c.resource("KafkaPartition", at, object{
			"topic_name": t.Topic, "partition_id": p.Partition, "leader": leader,
			"replicas": c.related(at.join("replicas")), "reassignment": c.related(at.join("reassignment")),
		}))
	}
	return found, nil
}

func (c *call) offsets() (any, error) {
	id, start, end, err := c.offsetRange()
	return c.resource("KafkaPartitionWithOffsets",
		resourcePath{"topics", id.Topic, "partitions", id.Partition, "offset"}, object{
			"topic_name": id.Topic, "partition_id": id.Partition, "earliest_offset": start, "latest_offset": end,
		}), err
}

func (c *call) replicas() (found []object, err error) {
	topics, err := c.topicsMetadata(kmsg.MetadataRequest{}, kmsg.ACLOperationDescribe)
	for _, t := range topics {
		for _, p := range t.Partitions {
			for _, broker := range p.Replicas {
				if c.selects("partition", p.Partition) && c.selects("broker", broker) {
					found = append(found, c.resource("KafkaReplica",
						resourcePath{"topics", *t.Topic, "partitions", p.Partition, "replicas", broker}, object{
							"topic_name":   t.Topic,
							"partition_id": p.Partition,
							"broker_id":    broker,
							"broker":       c.relatedBroker(broker),
							"is_leader":    broker == p.Leader,
							"is_in_sync":   slices.Contains(p.ISR, broker),
						}))
				}
			}
		}
	}
	switch {
	case err != nil || found != nil:
	case c.r.PathValue("topic") == "":
		_, err = c.selectedBrokers()
	default:
		err = c.notFound()
	}
	return found, err
}

func (c *call) reassignment() (any, error) {
	if c.r.PathValue("partition") == "-" {
		return listHandler("KafkaReassignment", (*call).reassignments)(c)
	}
	return itemHandler((*call).reassignments)(c)
}

func (c *call) reassignments() (found []object, err error) {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(c.ctx, c.id.Client())
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			at := (resourcePath{"topics", t.Topic, "partitions", p.Partition})
			if c.selects("topic", t.Topic) && c.selects("partition", p.Partition) {
				found = append(found, c.resource("KafkaReassignment", at.join("reassignment"), object{
					"topic_name":        t.Topic,
					"partition_id":      p.Partition,
					"replicas":          c.related(at.join("replicas")),
					"adding_replicas":   append([]int32{}, p.AddingReplicas...),
					"removing_replicas": append([]int32{}, p.RemovingReplicas...),
				}))
			}
		}
	}
	return found, c.explainClusterError(responseError(resp.ErrorCode, resp.ErrorMessage), kmsg.ACLOperationDescribe)
}
