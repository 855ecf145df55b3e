package controller

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

func TestFirstReportedStoreIsClaimed(t *testing.T) {
	b := newHarness(t)
	b.start(2)
	for i, step := range []struct {
		broker    kafka.NodeID
		owner, id string
		claimed   string
		brokers   []kafka.NodeID
	}{
		{1, "original", "", "", nil},
		{2, "original", "b", "b", []kafka.NodeID{2}},
		{1, "original", "a", "b", []kafka.NodeID{2}},
		{1, "original", "b", "b", []kafka.NodeID{2, 1}},
		{2, "original", "", "b", []kafka.NodeID{1}},
		{2, "copy", "c", "c", []kafka.NodeID{2}},
	} {
		req := &kmsg.AllocateProducerIDsRequest{
			BrokerID: int32(step.broker), BrokerEpoch: int64(b.image.Broker(step.broker).Epoch),
		}
		extension.PutJSON(&req.UnknownTags, extension.StoreViewTag, metadata.StoreView{Owner: step.owner, ID: step.id})
		b.do(func() Result { return b.core.AllocateProducerIDs(b.now, req) })
		if got := b.image.StoreClaim(); got.ID != step.claimed || !slices.Equal(got.Brokers, step.brokers) {
			t.Errorf("step %d: the claim is %+v", i, got)
		}
	}
}
