package groups

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// endOffset is the high watermark of a partition, or the error from looking it up.
type endOffset struct {
	highWatermark kafka.Offset
	err           error
}

// endOffsetsTimeout is the maximum time to wait for end offsets from partition leaders. It prevents one unresponsive
// leader from using up the client's whole request timeout.
const endOffsetsTimeout = 10 * time.Second

// fetchEndOffsets fetches the high watermarks of partitions from their leaders in parallel. It sorts partitions in
// place.
func (h *Handlers) fetchEndOffsets(
	ctx context.Context, partitions []kafka.TopicPartition,
) map[kafka.TopicPartition]endOffset {
	sorts.SortFunc(partitions, kafka.TopicPartition.Compare)
	ends := map[kafka.TopicPartition]endOffset{}
	byLeader := map[kafka.NodeID][]kafka.TopicPartition{}
	for _, tp := range partitions {
		switch p := h.Image().Partition(tp); {
		case p != nil && p.Leader == h.NodeID:
			result, err := h.Replicas.ListOffset(tp, replica.OffsetQuery{
				Timestamp:          replica.LatestTimestamp,
				CurrentLeaderEpoch: kafka.NoLeaderEpoch,
				Replica:            kafka.NoNode,
			})
			ends[tp] = endOffset{result.Offset, err}
			continue
		case p != nil && p.Leader != kafka.NoNode:
			byLeader[p.Leader] = append(byLeader[p.Leader], tp)
		}
		ends[tp] = endOffset{err: kerr.LeaderNotAvailable}
	}
	ctx, cancel := context.WithTimeout(ctx, endOffsetsTimeout)
	defer cancel()
	var (
		wg sync.WaitGroup
		mu sync.Mutex // mu guards the result map, ends.
	)
	for leader, led := range byLeader {
		wg.Go(func() {
			resp, err := h.Brokers.Do(ctx, leader, latestOffsetsRequest(led))
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
				for _, p := range t.Partitions {
					ends[kafka.TopicPartition{
						Topic:     t.Topic,
						Partition: p.Partition,
					}] = endOffset{kafka.Offset(p.Offset), kerr.ErrorForCode(p.ErrorCode)}
				}
			}
		})
	}
	wg.Wait()
	return ends
}

func latestOffsetsRequest(sorted []kafka.TopicPartition) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = req.MaxVersion()
	for i, tp := range sorted {
		if i == 0 || tp.Topic != sorted[i-1].Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = tp.Partition
		p.Timestamp = replica.LatestTimestamp
		t.Partitions = append(t.Partitions, p)
	}
	return req
}
