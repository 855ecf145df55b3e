//go:build e2e

package compat

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// createTopic creates a topic, waits until its partitions have leaders, and returns its ID. Later steps record the ID
// as "id of <topic>".
func (c *client) createTopic(topic string, partitions int32, configs ...string) [16]byte {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(7)
	req.TimeoutMillis = 10_000
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = topic
	t.NumPartitions = partitions
	t.ReplicationFactor = 1
	for i := 0; i < len(configs); i += 2 {
		config := kmsg.NewCreateTopicsRequestTopicConfig()
		config.Name, config.Value = configs[i], &configs[i+1]
		t.Configs = append(t.Configs, config)
	}
	req.Topics = append(req.Topics, t)
	created := c.callUnrecorded(req).(*kmsg.CreateTopicsResponse).Topics[0]
	if err := kerr.ErrorForCode(created.ErrorCode); err != nil {
		c.fail("create %s: %v %s", topic, err, *created.ErrorMessage)
	}
	c.script.names.topics[created.TopicID] = "id of " + topic
	c.awaitTopic(topic, partitions)
	return created.TopicID
}

// awaitTopic waits until ListOffsets succeeds for every partition of a topic.
func (c *client) awaitTopic(topic string, partitions int32) {
	req := listOffsets(topic, map[int32]int64{})
	req.SetVersion(4)
	for p := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, listOffsetsPartition(p, -1))
	}
	c.retryUntil("every partition of "+topic+" is available", req, func(resp kmsg.Response) bool {
		for _, p := range resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 {
				return false
			}
		}
		return true
	})
}

func listOffsets(topic string, timestamps map[int32]int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	t := kmsg.NewListOffsetsRequestTopic()
	t.Topic = topic
	for _, p := range slices.Sorted(maps.Keys(timestamps)) {
		t.Partitions = append(t.Partitions, listOffsetsPartition(p, timestamps[p]))
	}
	req.Topics = append(req.Topics, t)
	req.ReplicaID = -1
	return req
}

func listOffsetsPartition(partition int32, timestamp int64) kmsg.ListOffsetsRequestTopicPartition {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = partition, timestamp
	return p
}
