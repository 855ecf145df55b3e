package audit

import (
	"context"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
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
	_, err := t.Brokers.Produce(ctx, topic, partition, batch.Build())
	return err
}
