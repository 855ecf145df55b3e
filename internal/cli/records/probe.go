package records

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// probeAfter is how long a consumer with end offsets waits for records before it checks whether any are left. The check
// is a separate Fetch request, which detects that only transaction markers and aborted records remain.
const probeAfter = 500 * time.Millisecond

// probeBytes is the size limit of the Fetch request that checks whether a partition has any visible records left. The
// broker always returns the first batch, even if it exceeds this limit.
const probeBytes = 1 << 20

// prober advances read positions past offsets that have no visible record, such as aborted transactions and batches
// emptied by compaction. It finds them with its own Fetch requests. The Kafka client skips these offsets silently, so
// the command would otherwise never notice that it has reached its end offset.
type prober struct {
	client    *kgo.Client
	topicIDs  map[string][16]byte
	isolation int8
}

// advance moves a partition's read position past transaction markers and aborted records, up to the next record or the
// end offset. It ignores fetch errors, because the main consumer gets the same errors and reports or retries them.
func (p *prober) advance(ctx context.Context, cursors *cursors, cur *cursor) {
	for !cur.done {
		leader, _, err := p.client.PartitionLeader(cur.id.Topic, cur.id.Partition)
		if err != nil || leader < 0 {
			return
		}
		resp, err := p.client.Broker(int(leader)).RetriableRequest(ctx, p.request(cur))
		if err != nil {
			return
		}
		partition, ok := partitionResponse(resp)
		if !ok {
			return
		}
		level := kgo.ReadUncommitted()
		if p.isolation == 1 {
			level = kgo.ReadCommitted()
		}
		fetched, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
			Offset: cur.next, IsolationLevel: level, Topic: cur.id.Topic, Partition: cur.id.Partition,
		}, partition, decompressor{kgo.DefaultDecompressor()}, nil)
		if fetched.Err != nil || len(fetched.Records) > 0 || next <= cur.next {
			return
		}
		cursors.advance(cur, next)
	}
}

func (p *prober) request(cur *cursor) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes, req.MaxBytes = 1, probeBytes
	req.IsolationLevel = p.isolation
	req.SessionEpoch = -1 // Epoch -1 requests a fetch without a fetch session.
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic, topic.TopicID = cur.id.Topic, p.topicIDs[cur.id.Topic]
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition = cur.id.Partition
	partition.FetchOffset = cur.next
	partition.PartitionMaxBytes = probeBytes
	topic.Partitions = append(topic.Partitions, partition)
	req.Topics = append(req.Topics, topic)
	return req
}

func partitionResponse(resp kmsg.Response) (*kmsg.FetchResponseTopicPartition, bool) {
	fetch, ok := resp.(*kmsg.FetchResponse)
	if !ok || kerr.ErrorForCode(fetch.ErrorCode) != nil || len(fetch.Topics) != 1 ||
		len(fetch.Topics[0].Partitions) != 1 {
		return nil, false
	}
	return &fetch.Topics[0].Partitions[0], true
}
