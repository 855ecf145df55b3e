package rest

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file implements the cluster metadata endpoints of API v2.

func (c *call) brokerIDs() (any, error) {
	cluster, err := c.clusterMetadata()
	if err != nil {
		return nil, err
	}
	return object{
		"brokers": mapSlice(cluster.Brokers, func(b kmsg.MetadataResponseBroker) int32 { return b.NodeID }),
	}, nil
}

func (c *call) topicNames() (any, error) { return c.nonInternalTopics() }

func (c *call) nonInternalTopics() ([]string, error) {
	all, err := c.metadata(kmsg.MetadataRequest{})
	if err != nil {
		return nil, err
	}
	return mapSlice(slices.DeleteFunc(all.Topics, func(t topicMetadata) bool { return t.IsInternal }),
		func(t topicMetadata) string { return *t.Topic }), nil
}

func (c *call) topicSummary() (any, error) {
	t, err := c.topicMetadata()
	if err != nil {
		return nil, err
	}
	described, err := c.describeConfigs(kmsg.ConfigResourceTypeTopic, []string{*t.Topic})
	configs := object{}
	for _, resource := range described {
		for _, config := range resource.Entries {
			configs[config.Key] = config.Value
		}
	}
	return object{"name": t.Topic, "configs": configs, "partitions": mapSlice(t.Partitions, summarize)}, err
}

func (c *call) partitionSummaries() (any, error) {
	t, err := c.topicMetadata()
	if err != nil {
		return nil, err
	}
	return mapSlice(t.Partitions, summarize), nil
}

func (c *call) partitionSummary() (any, error) {
	p, err := c.partitionMetadata()
	if err != nil {
		return nil, err
	}
	return summarize(*p), nil
}

func summarize(p partitionMetadata) object {
	return object{
		"partition": p.Partition,
		"leader":    p.Leader,
		"replicas": mapSlice(p.Replicas, func(broker int32) object {
			return object{"broker": broker, "leader": broker == p.Leader, "in_sync": slices.Contains(p.ISR, broker)}
		}),
	}
}

func (c *call) offsetSummary() (any, error) {
	_, start, end, err := c.offsetRange()
	return object{"beginning_offset": start, "end_offset": end}, err
}
