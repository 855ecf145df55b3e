package peer

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// produceTimeoutMs is the time for which a leader waits for the replication of a batch from Produce.
const produceTimeoutMs = 5000

// Produce sends a batch with acks=all to the leader of a partition, and returns the offset of its first record. After
// an error, the batch may still be written.
func (c *Client) Produce(
	ctx context.Context, topic *metadata.Topic, partition int32, batch record.Batch,
) (kafka.Offset, error) {
	req := kmsg.NewPtrProduceRequest()
	req.Version = req.MaxVersion()
	req.Acks = -1
	req.TimeoutMillis = produceTimeoutMs
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      topic.Name,
		TopicID:    topic.ID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}},
	}}
	resp, err := c.Do(ctx, topic.Partition(partition).Leader, req)
	if err != nil {
		return kafka.UnknownOffset, err
	}
	err = kerr.UnknownServerError
	for _, t := range resp.(*kmsg.ProduceResponse).Topics {
		for _, p := range t.Partitions {
			if err = kerr.ErrorForCode(p.ErrorCode); err == nil {
				return kafka.Offset(p.BaseOffset), nil
			}
		}
	}
	return kafka.UnknownOffset, fmt.Errorf("produce to %s-%d: %w", topic.Name, partition, err)
}
