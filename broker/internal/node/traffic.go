package node

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// describeTraffic implements storetag.Traffic.
func (b *brokerServer) describeTraffic(
	_ context.Context, rc *request.Context, _ struct{},
) ([]storetag.TopicTraffic, error) {
	byName, _ := b.replicas.TopicStats()
	traffic := []storetag.TopicTraffic{}
	for _, name := range sorts.SortedKeys(byName) {
		if s := byName[name]; rc.Allows(kmsg.ACLOperationDescribe, request.Topic(name)) {
			traffic = append(traffic, storetag.TopicTraffic{
				Topic: name, PeriodMs: time.Since(s.Since).Milliseconds(),
				BytesIn: s.BytesIn.Load(), BytesOut: s.BytesOut.Load(), Batches: s.Produces.Load(),
			})
		}
	}
	return traffic, nil
}
