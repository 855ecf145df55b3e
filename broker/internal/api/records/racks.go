package records

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/broker/internal/coordinator/share"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// confirmTimeout limits how long confirmOutOfRange delays the other partitions of a Fetch request.
const confirmTimeout = 500 * time.Millisecond

// setRackParams sets the parameters that keep a consumer in its rack.
func (f *fetchRequest) setRackParams(p *replica.FetchParams) {
	p.IsRouted = f.rc.IsSameRack()
	if f.req.Version < fetchFromFollower {
		return
	}
	if f.handlers.RackAware {
		p.Rack = f.req.Rack
	}
	// Metadata already directs a client that also states its rack in another way.
	if f.req.Rack != "" && f.rc.Rack() == "" {
		p.RoutedRack = f.req.Rack
	}
}

// confirmOutOfRange asks the leaders about the offsets that are outside this follower's logs. It returns
// OFFSET_OUT_OF_RANGE for those that are also outside the leader's log. The other results remain retriable.
func (f *fetchRequest) confirmOutOfRange(ctx context.Context) {
	var indexes []int
	for i := range f.fetch.Results {
		if errors.Is(f.fetch.Results[i].Err, replica.ErrOutsideFollowerLog) {
			indexes = append(indexes, i)
		}
	}
	if len(indexes) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	starts := f.leaderOffsets(ctx, indexes, replica.EarliestTimestamp)
	ends := f.leaderOffsets(ctx, indexes, replica.LatestTimestamp)
	for _, i := range indexes {
		w := &f.fetch.Partitions[i]
		start, hasStart := starts[w.TopicPartition]
		end, hasEnd := ends[w.TopicPartition]
		isBeforeStart := hasStart && w.Offset < start
		isAfterEnd := hasEnd && w.Offset > end
		if isBeforeStart || isAfterEnd {
			f.fetch.Results[i].Err = kerr.OffsetOutOfRange
		}
	}
}

// leaderOffsets returns the leaders' log start offsets or log end offsets of some partitions of the fetch. It omits the
// partitions whose lookup has failed.
func (f *fetchRequest) leaderOffsets(
	ctx context.Context, indexes []int, timestamp int64,
) map[kafka.TopicPartition]kafka.Offset {
	req := kmsg.NewPtrListOffsetsRequest()
	// A replica gets the log end offset instead of the high watermark. Version 4 is the first one with leader epochs.
	req.Version = 4
	req.ReplicaID = int32(f.rc.Node.ID)
	for _, i := range indexes {
		w := &f.fetch.Partitions[i]
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{
			Topic: w.TopicPartition.Topic,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{
				Partition: w.TopicPartition.Partition, CurrentLeaderEpoch: int32(w.CurrentLeaderEpoch),
				Timestamp: timestamp,
			}},
		})
	}
	resp := protocol.ErrorResponse(req, kerr.NotLeaderForPartition).(*kmsg.ListOffsetsResponse)
	routing.ListOffsets.Complete(ctx, f.handlers.Router, &f.rc, req, resp)
	offsets := map[kafka.TopicPartition]kafka.Offset{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				offsets[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = kafka.Offset(p.Offset)
			}
		}
	}
	return offsets
}

// exemptShareConsumer makes Metadata name the real leaders for a share consumer that has stated its rack.
func (h *Handlers) exemptShareConsumer(ctx context.Context, rc *request.Context, got *share.Response) {
	began := time.Now()
	for i := range got.Outcomes {
		o := &got.Outcomes[i]
		if errors.Is(o.FetchErr, kerr.NotLeaderForPartition) && h.Router.ExemptShareConsumer(ctx, rc, o.Name.Topic) {
			got.Waited += time.Since(began)
			return
		}
	}
	h.Router.RenewExemption(rc)
}
