package groups

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
)

// end is where a partition ends for consumers, or why that is not known.
type end struct {
	highWatermark kafka.Offset
	err           error
}

// endsTimeout keeps one silent leader from using up the time that a client gives its whole request.
const endsTimeout = 10 * time.Second

// ends asks the leaders of partitions, all at once. It sorts the slice.
func (h *Handlers) ends(ctx context.Context, partitions []kafka.TopicPartition) map[kafka.TopicPartition]end {
	slices.SortFunc(partitions, kafka.TopicPartition.Compare)
	ends, elsewhere := map[kafka.TopicPartition]end{}, map[kafka.NodeID][]kafka.TopicPartition{}
	for _, tp := range partitions {
		switch p := h.Image().Partition(tp); {
		case p != nil && p.Leader == h.NodeID:
			answer, err := h.Replicas.ListOffset(tp, replica.OffsetQuery{Timestamp: replica.LatestTimestamp, CurrentLeaderEpoch: kafka.NoLeaderEpoch, Replica: kafka.NoNode})
			ends[tp] = end{answer.Offset, err}
			continue
		case p != nil && p.Leader != kafka.NoNode:
			elsewhere[p.Leader] = append(elsewhere[p.Leader], tp)
		}
		ends[tp] = end{err: kerr.LeaderNotAvailable}
	}
	ctx, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	var (
		asking sync.WaitGroup
		mu     sync.Mutex // Guards ends.
	)
	for leader, led := range elsewhere {
		asking.Go(func() {
			resp, err := h.Brokers.Do(ctx, leader, latestOffsets(led))
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
				for _, p := range t.Partitions {
					ends[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = end{kafka.Offset(p.Offset), kerr.ErrorForCode(p.ErrorCode)}
				}
			}
		})
	}
	asking.Wait()
	return ends
}

func latestOffsets(sorted []kafka.TopicPartition) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = req.MaxVersion()
	for i, tp := range sorted {
		if i == 0 || tp.Topic != sorted[i-1].Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.Topic})
		}
		t, p := &req.Topics[len(req.Topics)-1], kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = tp.Partition, replica.LatestTimestamp
		t.Partitions = append(t.Partitions, p)
	}
	return req
}
