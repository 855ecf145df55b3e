package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/kafka/schemastopic"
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

var (
	errMissingPartition = fmt.Errorf("the response does not include the partition: %w", kerr.LeaderNotAvailable)
	errDeleted          = errors.New("records were deleted before the registry had read them")
)

func describePartition(ctx context.Context, cl *kgo.Client, broker kmsg.Requestor) (partition, error) {
	p := partition{client: cl, leaderEpoch: -1}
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
	return partition{cl, true, t.TopicID, first.Leader, first.LeaderEpoch, first.ISR}, nil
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
	replicas, configs := schemastopic.Settings(len(p.witnesses))
	return client.CreateTopic(ctx, p.client, client.TopicSpec{
		Name: kafka.SchemasTopic, Partitions: 1, Replicas: int16(replicas), Configs: configs,
	})
}

// checkCleanupPolicy returns an error if retention could delete schemas from the topic.
func (p partition) checkCleanupPolicy(ctx context.Context) error {
	policy, err := client.CleanupPolicy(ctx, p.broker(), kafka.SchemasTopic)
	if err == nil && policy != "compact" {
		return catalog.Errorf(catalog.StoreFailed,
			"The topic %s has cleanup.policy=%s, so retention would delete schemas: set it to compact",
			kafka.SchemasTopic, policy)
	}
	return err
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

// reader returns a reader whose fetches have at least one batch, and up to about fetchSize bytes. It does not retry,
// because the store decides which broker to ask for the leader.
func (p partition) reader(fetchSize int32) *fetch.Topic {
	metadata := fetch.Metadata{
		Name: kafka.SchemasTopic, ID: p.topicID, Leaders: []fetch.Leader{{Broker: p.leader, Epoch: p.leaderEpoch}},
	}
	return fetch.NewTopic(p.client, metadata,
		fetch.Options{Uncommitted: true, FetchSize: fetchSize, MaxBatchSize: record.DefaultMaxDecompressed})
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
	case errors.Is(err, kerr.PolicyViolation): // The broker's message names the mirror that owns the topic.
		return catalog.Errorf(catalog.NotPermitted, "The registry cannot store the change: %s",
			*cmp.Or(result.ErrorMessage, new(err.Error())))
	case err == nil && result.BaseOffset != int64(at):
		return catalog.Errorf(catalog.StoreFailed, "Another schema registry has concurrently written offset %d of "+
			"%s, so ids could collide: stop it, or set moldau.registry.url to its address", at, kafka.SchemasTopic)
	default:
		return err
	}
}
