package kafkascripts

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// execute sends a request whose response matters only for its errors, and returns the first of them.
func execute(ctx context.Context, to kmsg.Requestor, req kmsg.Request) error {
	resp, err := to.Request(ctx, req)
	if err != nil {
		return err
	}
	return firstError(resp)
}

// awaitMetadata waits until the brokers have applied a change. Shell scripts rely on this without knowing it, because
// Kafka's next tool takes a second to start. It does nothing on a connection to a controller.
func (c *cluster) awaitMetadata(ctx context.Context) {
	if c.admin != nil {
		c.admin.AwaitMetadata(ctx)
	}
}

// describe returns the cluster ID and the brokers, or the controllers with --bootstrap-controller. The nodes are sorted
// by ID.
func (c *cluster) describe(ctx context.Context, includeFenced bool) (id string, nodes []clusterNode, _ error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = includeFenced
	if c.kgo == nil {
		req.EndpointType = kafka.EndpointController
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return "", nil, err
	}
	for _, n := range resp.Brokers {
		nodes = append(nodes, clusterNode(n))
	}
	sorts.SortFunc(nodes, func(a, b clusterNode) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return resp.ClusterID, nodes, client.ExplainCode(resp.ErrorCode, resp.ErrorMessage)
}

// nodes returns the running brokers, or the controllers with --bootstrap-controller, sorted by ID.
func (c *cluster) nodes(ctx context.Context) ([]clusterNode, error) {
	_, nodes, err := c.describe(ctx, false)
	return nodes, err
}

// nodeIDs returns the IDs of c.nodes.
func (c *cluster) nodeIDs(ctx context.Context) ([]int32, error) {
	nodes, err := c.nodes(ctx)
	var ids []int32
	for _, node := range nodes {
		ids = append(ids, node.NodeID)
	}
	return ids, err
}

// connectToNode returns a connection to one of c.nodes.
func (in *invocation) connectToNode(ctx context.Context, c *cluster, id int32) (kmsg.Requestor, error) {
	nodes, err := c.nodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, node := range nodes {
		if node.NodeID != id {
			continue
		}
		direct, err := in.conn.DirectClient(node.address())
		if err != nil {
			return nil, err
		}
		in.cleanups = append(in.cleanups, direct.Close)
		return direct.SeedBrokers()[0], nil
	}
	return nil, failf("Node %d is not running or does not exist.", id)
}

// partitionMetadata is the state of a partition in a Metadata response.
type partitionMetadata = kmsg.MetadataResponseTopicPartition

// describePartitions returns the partitions of the topics, and the error of each topic that cannot be described.
func (c *cluster) describePartitions(
	ctx context.Context, topics []string,
) (_ map[kafka.TopicPartition]partitionMetadata, failed map[string]error, _ error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // A nil list would request all topics.
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	partitions := map[kafka.TopicPartition]partitionMetadata{}
	failed = map[string]error{}
	for _, t := range resp.Topics {
		topic := *cmp.Or(t.Topic, new(""))
		if err := client.ExplainCode(t.ErrorCode, nil); err != nil {
			failed[topic] = err
		}
		for _, p := range t.Partitions {
			partitions[kafka.TopicPartition{Topic: topic, Partition: p.Partition}] = p
		}
	}
	return partitions, failed, nil
}

// listOffsets asks the leaders for the offset of each partition at its timestamp, with the client's isolation level.
// It returns the error of each partition that fails, and omits a partition that has no such offset.
func listOffsets(
	ctx context.Context, kafkaClient *kgo.Client, timestamps map[kafka.TopicPartition]int64,
) (offsets map[kafka.TopicPartition]int64, failed map[kafka.TopicPartition]error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel, _ = kafkaClient.OptValue(kgo.FetchIsolationLevel).(int8)
	for _, tp := range sortedPartitions(timestamps) {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != tp.Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.Topic})
		}
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = tp.Partition
		p.Timestamp = timestamps[tp]
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	offsets = map[kafka.TopicPartition]int64{}
	failed = map[kafka.TopicPartition]error{}
	if len(timestamps) == 0 {
		return offsets, failed
	}
	for _, shard := range kafkaClient.RequestSharded(ctx, req) {
		if shard.Err != nil {
			for _, t := range shard.Req.(*kmsg.ListOffsetsRequest).Topics {
				for _, p := range t.Partitions {
					failed[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = shard.Err
				}
			}
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				if err := client.ExplainCode(p.ErrorCode, nil); err != nil {
					failed[tp] = err
				} else if p.Offset >= 0 {
					offsets[tp] = p.Offset
				}
			}
		}
	}
	return offsets, failed
}
