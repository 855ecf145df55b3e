package audit

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// ClientID is the client ID that brokers use to write to the audit topic.
const ClientID = "moldau-audit"

// Topic is a Sink that produces to a topic with acks=all, using the node's own credentials. The record key is the node
// ID, and each node always writes to the same partition. If a response is lost, the retry duplicates the lines.
type Topic struct {
	Name   string
	NodeID kafka.NodeID
	Image  func() *metadata.Image
	// Create creates the audit topic if it does not exist.
	Create  func(ctx context.Context) error
	Brokers *peer.Client
}

// Write implements Sink.
func (t Topic) Write(ctx context.Context, lines [][]byte) error {
	if t.Image().Topic(t.Name) == nil {
		if err := t.Create(ctx); err != nil {
			return err
		}
	}
	topic := t.Image().Topic(t.Name)
	if topic == nil {
		return kerr.UnknownTopicOrPartition
	}
	batch := record.NewBuilder(record.NewOptions(0))
	key := []byte(strconv.Itoa(int(t.NodeID)))
	now := time.Now().UnixMilli()
	for _, line := range lines {
		batch.Append(now, key, line)
	}
	partition := int32(t.NodeID) % int32(topic.NumPartitions())
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks = req.MaxVersion(), -1
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      t.Name,
		TopicID:    topic.ID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch.Build()}},
	}}
	resp, err := t.Brokers.Do(ctx, topic.Partition(partition).Leader, req)
	if err != nil {
		return err
	}
	for _, topicResp := range resp.(*kmsg.ProduceResponse).Topics {
		for _, p := range topicResp.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return fmt.Errorf("produce to %s-%d: %w", t.Name, partition, err)
			}
		}
	}
	return nil
}
