package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// partition is _schemas-0 as one broker has described it, and the requests to its leader.
type partition struct {
	client *kgo.Client
	exists bool
	// topicID tells a topic from an earlier one of its name.
	topicID     [16]byte
	leader      int32
	leaderEpoch int32
	// witnesses would know of a later leader: the in-sync replicas, or all brokers if there is no topic.
	witnesses []int32
}

// What ListOffsets takes for a time.
const (
	latest   = -1
	earliest = -2
)

var (
	errNoAnswer = fmt.Errorf("the answer leaves the partition out: %w", kerr.LeaderNotAvailable)
	errDiverged = errors.New("the topic has lost records that were read")
)

func describe(ctx context.Context, client *kgo.Client, broker kmsg.Requestor) (partition, error) {
	p := partition{client: client, leaderEpoch: -1}
	resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(kafka.SchemasTopic)}}}).RequestWith(ctx, broker)
	if err != nil || len(resp.Topics) != 1 || len(resp.Brokers) == 0 {
		return p, cmp.Or(err, errNoAnswer)
	}
	t := resp.Topics[0]
	switch err := kerr.ErrorForCode(t.ErrorCode); {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		for _, b := range resp.Brokers {
			p.witnesses = append(p.witnesses, b.NodeID)
		}
		return p, nil
	case err != nil:
		return p, err
	case len(t.Partitions) != 1:
		return p, catalog.Errorf(catalog.StoreFailed, "The topic %s has %d partitions and must have one: copy its records into a new one", kafka.SchemasTopic, len(t.Partitions))
	case t.Partitions[0].Leader < 0:
		return p, kerr.LeaderNotAvailable
	}
	first := t.Partitions[0]
	return partition{client, true, t.TopicID, first.Leader, first.LeaderEpoch, first.ISR}, nil
}

// confirm fails unless all witnesses agree. A leader that has been cut off does not know that it is
// none any more, and a broker may not yet know of a topic that has records already.
func (p partition) confirm(ctx context.Context) error {
	var asking errgroup.Group
	for _, id := range p.witnesses {
		asking.Go(func() error {
			seen, err := describe(ctx, p.client, p.client.Broker(int(id)))
			if err == nil && seen.leaderEpoch > p.leaderEpoch {
				return kerr.FencedLeaderEpoch
			}
			return err
		})
	}
	return asking.Wait()
}

// create makes the topic. An id must outlast a power failure, also on a single node.
func (p partition) create(ctx context.Context) error {
	replicas := min(3, len(p.witnesses))
	_, err := kadm.NewClient(p.client).CreateTopic(ctx, 1, int16(replicas), map[string]*string{
		"cleanup.policy": new("compact"), "flush.messages": new("1"), "unclean.leader.election.enable": new("false"),
		"min.insync.replicas": new(strconv.Itoa(max(1, replicas-1))),
	}, kafka.SchemasTopic)
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return err
}

// checkPolicy refuses a topic from which retention would delete schemas.
func (p partition) checkPolicy(ctx context.Context) error {
	resp, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: kafka.SchemasTopic, ConfigNames: []string{"cleanup.policy"}},
	}}).RequestWith(ctx, p.broker())
	if err != nil || len(resp.Resources) != 1 {
		return cmp.Or(err, errNoAnswer)
	}
	for _, c := range resp.Resources[0].Configs {
		if c.Value != nil && *c.Value != "compact" {
			return catalog.Errorf(catalog.StoreFailed, "The topic %s has cleanup.policy=%s, so retention would delete schemas: set it to compact", kafka.SchemasTopic, *c.Value)
		}
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// checkAlone refuses while Confluent's registry or Karapace runs, which nothing fences. They elect
// their writer in a group of the protocol type sr.
func (p partition) checkAlone(ctx context.Context) error {
	groups, err := kadm.NewClient(p.client).ListGroups(ctx, "Stable", "PreparingRebalance", "CompletingRebalance")
	for _, g := range groups {
		if g.ProtocolType == "sr" {
			return catalog.Errorf(catalog.StoreFailed, "Another kind of registry has written %s last and still runs (group %s), so ids might clash: stop it, or name it in moldau.registry.url", kafka.SchemasTopic, g.Group)
		}
	}
	return err
}

func (p partition) broker() *kgo.Broker { return p.client.Broker(int(p.leader)) }

// offset asks for the latest or earliest one. Unlike the high watermark in a fetch, the latest never
// falls behind what an earlier leader has acknowledged (KIP-207).
func (p partition) offset(ctx context.Context, which int64) (kafka.Offset, error) {
	req := kmsg.NewListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: kafka.SchemasTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: p.leaderEpoch, Timestamp: which}}}}
	resp, err := req.RequestWith(ctx, p.broker())
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, cmp.Or(err, errNoAnswer)
	}
	answer := resp.Topics[0].Partitions[0]
	return kafka.Offset(answer.Offset), kerr.ErrorForCode(answer.ErrorCode)
}

// position is how far the topic has been read, and the leader epoch of the last batch.
type position struct {
	end       kafka.Offset
	lastEpoch kafka.LeaderEpoch
	// foreign says that no registry of this kind has written that batch.
	foreign bool
}

// fetch returns the records of at least one batch, for which it waits a moment, and of about maxBytes at most.
func (p partition) fetch(ctx context.Context, from position, maxBytes int32) (records []catalog.Record, to position, _ error) {
	req, part := kmsg.NewFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.CurrentLeaderEpoch, part.FetchOffset, part.LastFetchedEpoch, part.PartitionMaxBytes = p.leaderEpoch, int64(from.end), int32(from.lastEpoch), maxBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: kafka.SchemasTopic, TopicID: p.topicID, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	req.MinBytes, req.MaxWaitMillis = 1, 200
	resp, err := req.RequestWith(ctx, p.broker())
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, from, cmp.Or(err, errNoAnswer)
	}
	answer := resp.Topics[0].Partitions[0]
	if answer.DivergingEpoch.EndOffset >= 0 || answer.ErrorCode == kerr.OffsetOutOfRange.Code {
		return nil, from, errDiverged
	}
	to = from
	for batch, err := range record.Batches(answer.RecordBatches) {
		if err != nil || !batch.ChecksumHolds() {
			break // The last one may be cut off.
		}
		for r, err := range batch.Records(record.DefaultMaxDecompressed) {
			if err != nil {
				return nil, from, err
			}
			if r = r.Clone(); !batch.IsControl() && batch.Offset(&r) >= from.end {
				records = append(records, catalog.Record{Key: r.Key, Value: r.Value, TimestampMs: batch.Timestamp(&r)})
			}
		}
		to = position{batch.NextOffset(), batch.LeaderEpoch(), batch.ProducerID() < fenceProducerID}
	}
	if to == from {
		return nil, from, cmp.Or(kerr.ErrorForCode(answer.ErrorCode), fmt.Errorf("no sound batch at offset %d", from.end))
	}
	return records, to, nil
}

// fenceProducerID plus an offset is the producer of the batch for that offset. No cluster counts that far.
const fenceProducerID = 1 << 62

// offer has the leader append the records unless it has a batch for that offset: all who have read
// up to there are the same producer with the same sequence to it. Only the log tells whose it is.
func (p partition) offer(ctx context.Context, at kafka.Offset, records []catalog.Record) error {
	options := record.NewOptions(0)
	options.ProducerID, options.ProducerEpoch, options.BaseSequence = fenceProducerID+kafka.ProducerID(at), 0, 0
	batch, nowMs := record.NewBuilder(options), time.Now().UnixMilli()
	for _, r := range records {
		batch.Append(nowMs, r.Key, r.Value)
	}
	resp, err := (&kmsg.ProduceRequest{Acks: -1, TimeoutMillis: int32(attemptTimeout.Milliseconds()), Topics: []kmsg.ProduceRequestTopic{
		{Topic: kafka.SchemasTopic, TopicID: p.topicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.Build()}}},
	}}).RequestWith(ctx, p.broker())
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return cmp.Or(err, errNoAnswer)
	}
	answer := resp.Topics[0].Partitions[0]
	switch err := kerr.ErrorForCode(answer.ErrorCode); {
	case errors.Is(err, kerr.OutOfOrderSequenceNumber), errors.Is(err, kerr.DuplicateSequenceNumber):
		return nil
	case errors.Is(err, kerr.MessageTooLarge), errors.Is(err, kerr.RecordListTooLarge):
		return catalog.Errorf(catalog.TooLarge, "This takes %d bytes in the topic %s, which is too large: raise its max.message.bytes", batch.Len(), kafka.SchemasTopic)
	case err == nil && answer.BaseOffset != int64(at):
		return catalog.Errorf(catalog.StoreFailed, "Another kind of registry has written offset %d of %s meanwhile, and ids may clash: stop it, or name it in moldau.registry.url", at, kafka.SchemasTopic)
	default:
		return err
	}
}
