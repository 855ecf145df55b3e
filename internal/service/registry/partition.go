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

// partition holds the metadata of _schemas-0 as reported by one broker. Its methods send requests to the leader.
type partition struct {
	client *kgo.Client
	exists bool
	// topicID distinguishes the topic from a deleted topic with the same name.
	topicID     [16]byte
	leader      int32
	leaderEpoch int32
	// witnesses lists the brokers to ask whether a newer leader has been elected for the partition. These are the
	// in-sync replicas, or all brokers if the topic does not exist.
	witnesses []int32
}

// These special timestamps make ListOffsets return the latest or the earliest offset.
const (
	latest   = -1
	earliest = -2
)

var (
	errMissingPartition = fmt.Errorf("the response does not include the partition: %w", kerr.LeaderNotAvailable)
	errDiverged         = errors.New("the topic has lost records that the registry had already read")
)

func describePartition(ctx context.Context, client *kgo.Client, broker kmsg.Requestor) (partition, error) {
	p := partition{client: client, leaderEpoch: -1}
	resp, err := (&kmsg.MetadataRequest{
		Topics: []kmsg.MetadataRequestTopic{{Topic: new(kafka.SchemasTopic)}},
	}).RequestWith(ctx, broker)
	if err != nil || len(resp.Topics) != 1 || len(resp.Brokers) == 0 {
		return p, cmp.Or(err, errMissingPartition)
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
		return p, catalog.Errorf(catalog.StoreFailed,
			"The topic %s has %d partitions and must have one: copy its records into a new one",
			kafka.SchemasTopic, len(t.Partitions))
	case t.Partitions[0].Leader < 0:
		return p, kerr.LeaderNotAvailable
	}
	first := t.Partitions[0]
	return partition{client, true, t.TopicID, first.Leader, first.LeaderEpoch, first.ISR}, nil
}

// confirmLeader returns an error if one of the brokers in witnesses is unreachable or knows a newer leader epoch. This
// check is needed because an isolated leader does not know that it has been replaced, and a broker may not yet know of
// a topic that already has records.
func (p partition) confirmLeader(ctx context.Context) error {
	var group errgroup.Group
	for _, id := range p.witnesses {
		group.Go(func() error {
			seen, err := describePartition(ctx, p.client, p.client.Broker(int(id)))
			if err == nil && seen.leaderEpoch > p.leaderEpoch {
				return kerr.FencedLeaderEpoch
			}
			return err
		})
	}
	return group.Wait()
}

// create creates the topic. It sets flush.messages=1 so that an assigned ID survives a power failure, even on a single
// node.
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

// checkCleanupPolicy returns an error if retention could delete schemas from the topic.
func (p partition) checkCleanupPolicy(ctx context.Context) error {
	resp, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{
			ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: kafka.SchemasTopic,
			ConfigNames:  []string{"cleanup.policy"},
		},
	}}).RequestWith(ctx, p.broker())
	if err != nil || len(resp.Resources) != 1 {
		return cmp.Or(err, errMissingPartition)
	}
	for _, c := range resp.Resources[0].Configs {
		if c.Value != nil && *c.Value != "compact" {
			return catalog.Errorf(catalog.StoreFailed,
				"The topic %s has cleanup.policy=%s, so retention would delete schemas: set it to compact",
				kafka.SchemasTopic, *c.Value)
		}
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// checkNoOtherRegistry returns an error while Confluent's registry or Karapace is running, because their writes cannot
// be fenced. It detects them by the group with the protocol type "sr" in which they elect their writer.
func (p partition) checkNoOtherRegistry(ctx context.Context) error {
	groups, err := kadm.NewClient(p.client).ListGroups(ctx, "Stable", "PreparingRebalance", "CompletingRebalance")
	for _, g := range groups {
		if g.ProtocolType == "sr" {
			return catalog.Errorf(catalog.StoreFailed, "Another schema registry wrote the last record of %s and is "+
				"still running (group %s), so ids could collide: stop it, or set moldau.registry.url to its address",
				kafka.SchemasTopic, g.Group)
		}
	}
	return err
}

func (p partition) broker() *kgo.Broker { return p.client.Broker(int(p.leader)) }

// listOffset returns the latest or earliest offset of the partition. Unlike the high watermark in a fetch response, the
// latest offset is never lower than an offset that an earlier leader has acknowledged (KIP-207).
func (p partition) listOffset(ctx context.Context, timestamp int64) (kafka.Offset, error) {
	req := kmsg.NewListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic:      kafka.SchemasTopic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: p.leaderEpoch, Timestamp: timestamp}},
	}}
	resp, err := req.RequestWith(ctx, p.broker())
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, cmp.Or(err, errMissingPartition)
	}
	result := resp.Topics[0].Partitions[0]
	return kafka.Offset(result.Offset), kerr.ErrorForCode(result.ErrorCode)
}

// position is the offset up to which the topic has been read, together with the leader epoch of the last batch.
type position struct {
	end       kafka.Offset
	lastEpoch kafka.LeaderEpoch
	// external is true if the last batch in _schemas was written by another registry implementation, such as
	// Confluent's.
	external bool
}

// fetch returns the records of at least one batch, up to about maxBytes. It waits up to 200 ms for data.
func (p partition) fetch(
	ctx context.Context, from position, maxBytes int32,
) (records []catalog.Record, to position, _ error) {
	req, part := kmsg.NewFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.CurrentLeaderEpoch = p.leaderEpoch
	part.FetchOffset = int64(from.end)
	part.LastFetchedEpoch = int32(from.lastEpoch)
	part.PartitionMaxBytes = maxBytes
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic:      kafka.SchemasTopic,
		TopicID:    p.topicID,
		Partitions: []kmsg.FetchRequestTopicPartition{part},
	}}
	req.MinBytes, req.MaxWaitMillis = 1, 200
	resp, err := req.RequestWith(ctx, p.broker())
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, from, cmp.Or(err, errMissingPartition)
	}
	result := resp.Topics[0].Partitions[0]
	if result.DivergingEpoch.EndOffset >= 0 || result.ErrorCode == kerr.OffsetOutOfRange.Code {
		return nil, from, errDiverged
	}
	to = from
	for batch, err := range record.Batches(result.RecordBatches) {
		if err != nil || !batch.HasValidChecksum() {
			break // The last batch of a fetch response may be truncated.
		}
		for r, err := range batch.Records(record.DefaultMaxDecompressed) {
			if err != nil {
				return nil, from, err
			}
			r = r.Clone()
			if !batch.IsControl() && batch.Offset(&r) >= from.end {
				records = append(records, catalog.Record{Key: r.Key, Value: r.Value, TimestampMs: batch.Timestamp(&r)})
			}
		}
		to = position{batch.NextOffset(), batch.LeaderEpoch(), batch.ProducerID() < fenceProducerID}
	}
	if to == from {
		return nil, from, cmp.Or(kerr.ErrorForCode(result.ErrorCode),
			fmt.Errorf("no valid batch at offset %d", from.end))
	}
	return records, to, nil
}

// fenceProducerID is the base of the producer IDs that the registry uses: the batch to be written at offset n has the
// producer ID fenceProducerID+n. Kafka never allocates IDs that high, so they cannot collide with those of real
// producers.
const fenceProducerID = 1 << 62

// produceAt appends the records at the given offset, unless the leader already has a batch for that offset. All
// registries use the same producer ID and sequence number for one offset, so the leader deduplicates their batches. The
// caller must read the log to learn whose batch was stored.
func (p partition) produceAt(ctx context.Context, at kafka.Offset, records []catalog.Record) error {
	options := record.NewOptions(0)
	options.ProducerID = fenceProducerID + kafka.ProducerID(at)
	options.ProducerEpoch = 0
	options.BaseSequence = 0
	batch, nowMs := record.NewBuilder(options), time.Now().UnixMilli()
	for _, r := range records {
		batch.Append(nowMs, r.Key, r.Value)
	}
	resp, err := (&kmsg.ProduceRequest{
		Acks:          -1,
		TimeoutMillis: int32(attemptTimeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{
			{
				Topic:      kafka.SchemasTopic,
				TopicID:    p.topicID,
				Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.Build()}},
			},
		},
	}).RequestWith(ctx, p.broker())
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return cmp.Or(err, errMissingPartition)
	}
	result := resp.Topics[0].Partitions[0]
	switch err := kerr.ErrorForCode(result.ErrorCode); {
	case errors.Is(err, kerr.OutOfOrderSequenceNumber), errors.Is(err, kerr.DuplicateSequenceNumber):
		return nil
	case errors.Is(err, kerr.MessageTooLarge), errors.Is(err, kerr.RecordListTooLarge):
		return catalog.Errorf(catalog.TooLarge,
			"The write needs %d bytes, which is too large for the topic %s: raise its max.message.bytes",
			batch.Len(), kafka.SchemasTopic)
	case err == nil && result.BaseOffset != int64(at):
		return catalog.Errorf(catalog.StoreFailed, "Another schema registry has concurrently written offset %d of "+
			"%s, so ids could collide: stop it, or set moldau.registry.url to its address", at, kafka.SchemasTopic)
	default:
		return err
	}
}
