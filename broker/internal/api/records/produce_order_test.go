package records

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/order"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// wantProduce sends an idempotent batch to the topic events, and checks the error.
func (w *fixture) wantProduce(c *client, producer kafka.ProducerID, sequence int32, want error, value ...byte) {
	w.t.Helper()
	options := record.NewOptions(0)
	options.ProducerID, options.ProducerEpoch, options.BaseSequence = producer, 0, sequence
	b := record.NewBuilder(options)
	b.Append(time.Now().UnixMilli(), nil, value)
	resp := call[*kmsg.ProduceResponse](c, w.produce(produceTopicIDs-1, 1, "events", b.Build(), 0))
	if got := resp.Topics[0].Partitions[0].ErrorCode; got != protocol.Code(want) {
		w.t.Fatalf("producer %d, sequence %d: got %v, want %v", producer, sequence, kerr.ErrorForCode(got), want)
	}
}

func TestBatchDoesNotOvertakeRejectedFirstBatch(t *testing.T) {
	withFixture(t, "new topic", func(_ *testing.T, w *fixture) {
		c := w.dial()
		w.wantProduce(c, 7, 0, kerr.UnknownTopicOrPartition)
		w.create("events", []kafka.NodeID{1})
		w.wantProduce(c, 7, 1, kerr.NotEnoughReplicas)
		w.wantProduce(c, 7, 2, kerr.NotEnoughReplicas)
		w.wantProduce(c, 8, 5, nil) // The state of this producer may have expired.
		for sequence := range int32(3) {
			w.wantProduce(c, 7, sequence, nil)
		}
	})
	withFixture(t, "new leader and expired producer", func(_ *testing.T, w *fixture) {
		c := w.dial()
		w.create("events", []kafka.NodeID{2, 1})
		w.wantProduce(c, 7, 5, kerr.NotLeaderForPartition)
		w.wantProduce(c, 7, 6, kerr.NotLeaderForPartition)
		w.apply(&metadata.PartitionChangeRecord{
			TopicID: w.ids["events"], Leader: 1, LeaderRecoveryState: metadata.RecoveryUnchanged,
		})
		w.wantProduce(c, 7, 6, kerr.NotEnoughReplicas)
		w.wantProduce(c, 7, 5, nil)
	})
	withFixture(t, "batch that must be split", func(_ *testing.T, w *fixture) {
		c := w.dial()
		w.create("events", []kafka.NodeID{1})
		w.wantProduce(c, 7, 0, kerr.MessageTooLarge, make([]byte, w.config.MaxMessageBytes)...)
		w.wantProduce(c, 7, 1, kerr.NotEnoughReplicas)
	})
	withFixture(t, "retry on another connection", func(_ *testing.T, w *fixture) {
		c := w.dial()
		w.wantProduce(c, 7, 0, kerr.UnknownTopicOrPartition)
		w.create("events", []kafka.NodeID{1})
		w.wantProduce(w.dial(), 7, 0, nil)
		w.wantProduce(c, 7, 2, kerr.OutOfOrderSequenceNumber)
		w.wantProduce(c, 7, 1, nil)
	})
	withFixture(t, "too many rejections and no retry", func(_ *testing.T, w *fixture) {
		c := w.dial()
		for producer := range kafka.ProducerID(order.MaxRejected + 1) {
			w.wantProduce(c, producer, 0, kerr.UnknownTopicOrPartition)
		}
		w.create("events", []kafka.NodeID{1})
		w.wantProduce(c, order.MaxRejected, 1, kerr.NotEnoughReplicas)
		w.wantProduce(c, order.MaxRejected, 0, nil)
		w.wantProduce(c, order.MaxRejected, 1, nil)
		w.wantProduce(c, 8, 0, nil) // This makes room for a producer whose state has expired.
		w.wantProduce(c, 2*order.MaxRejected, 5, kerr.NotEnoughReplicas)
		w.wantProduce(c, 2*order.MaxRejected, 5, nil)
		w.wantProduce(c, 7, 1, kerr.NotEnoughReplicas)
		time.Sleep(order.RejectedTTL) // The time is virtual.
		w.wantProduce(c, 7, 1, nil)
	})
}
