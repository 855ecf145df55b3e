package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/task"
)

// requestTimeout limits a request that a thread waits for, including its retries.
const requestTimeout = 5 * time.Second

type topicPartition struct {
	topic     string
	partition int32
}

func (tp topicPartition) String() string { return tp.topic + "-" + strconv.Itoa(int(tp.partition)) }

// cluster is a client without transactions, with the requests that the runtime sends by hand.
type cluster struct {
	client *kgo.Client
	admin  *kadm.Client
	group  string
}

func newCluster(application string, options []kgo.Opt) (*cluster, error) {
	// Later versions of these requests identify topics only by ID.
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.OffsetFetch.Int16(), 9)
	versions.SetMaxKeyVersion(kmsg.OffsetCommit.Int16(), 9)
	versions.SetMaxKeyVersion(kmsg.TxnOffsetCommit.Int16(), 5)
	versions.SetMaxKeyVersion(kmsg.StreamsGroupHeartbeat.Int16(), 1)
	versions.SetMaxKeyVersion(kmsg.StreamsGroupDescribe.Int16(), 0)
	versions.SetMaxKeyVersion(kmsg.StreamsGroupTopologyDescriptionUpdate.Int16(), 0)
	cl, err := kgo.NewClient(clientOptions([]kgo.Opt{kgo.ClientID(application)}, options,
		kgo.MaxVersions(versions), kgo.RecordPartitioner(client.NewPartitioner()))...)
	if err != nil {
		return nil, fatal(fmt.Errorf("the client options are invalid: %w", err))
	}
	return &cluster{client: cl, admin: kadm.NewClient(cl), group: application}, nil
}

// forGroup returns a cluster for another group that uses the same client. It must not be closed.
func (c *cluster) forGroup(group string) *cluster {
	return &cluster{client: c.client, admin: c.admin, group: group}
}

// id returns the ID of the cluster.
func (c *cluster) id(ctx context.Context) (string, error) {
	metadata, err := c.admin.BrokerMetadata(ctx)
	if err != nil {
		return "", fmt.Errorf("fetch metadata: %w", err)
	}
	return metadata.Cluster, nil
}

// metadata returns the current metadata of those topics that exist.
func (c *cluster) metadata(ctx context.Context, topics []string) (map[string]fetch.Metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	described, err := fetch.Describe(ctx, c.client, topics...)
	if err != nil {
		return nil, fmt.Errorf("fetch metadata: %w", err)
	}
	found := map[string]fetch.Metadata{}
	for _, t := range described {
		if isFatal(t.Err) {
			return nil, fmt.Errorf("describe topic %s: %w", t.Name, client.ExplainError(t.Err, ""))
		} else if t.Err == nil {
			found[t.Name] = t.Metadata
		}
	}
	return found, nil
}

// These timestamps make ListOffsets return the high watermark and the log start offset.
const (
	latestOffset   = -1
	earliestOffset = -2
)

// listOffsets returns the latestOffset or the earliestOffset of partitions. It leaves out those that are unavailable
// or that topics lacks, and returns only a fatal error. The leader epochs in topics keep a former leader from
// responding with an end offset that is too low.
//
// It addresses the leaders itself, because franz-go would first send a Metadata request.
func (c *cluster) listOffsets(
	ctx context.Context, topics map[string]fetch.Metadata, which int64, partitions []topicPartition,
) (map[topicPartition]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	byLeader := map[int32][]topicPartition{}
	for _, tp := range partitions {
		if leaders := topics[tp.topic].Leaders; int(tp.partition) < len(leaders) && leaders[tp.partition].Broker >= 0 {
			byLeader[leaders[tp.partition].Broker] = append(byLeader[leaders[tp.partition].Broker], tp)
		}
	}
	shards := make(chan kgo.ResponseShard, len(byLeader))
	for broker, led := range byLeader {
		req := kmsg.NewPtrListOffsetsRequest()
		for topic, numbers := range byTopic(led) {
			t := kmsg.ListOffsetsRequestTopic{Topic: topic}
			for _, number := range numbers {
				p := kmsg.NewListOffsetsRequestTopicPartition()
				p.Partition, p.Timestamp, p.CurrentLeaderEpoch = number, which, topics[topic].Leaders[number].Epoch
				t.Partitions = append(t.Partitions, p)
			}
			req.Topics = append(req.Topics, t)
		}
		go func() {
			resp, err := c.client.Broker(int(broker)).Request(ctx, req)
			shards <- kgo.ResponseShard{Resp: resp, Err: err}
		}()
	}
	offsets := map[topicPartition]int64{}
	for range byLeader {
		shard := <-shards
		if isFatal(shard.Err) {
			return nil, fmt.Errorf("list offsets: %w", shard.Err)
		} else if shard.Err != nil {
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				if err := client.ExplainCode(p.ErrorCode, nil); isFatal(err) {
					return nil, fmt.Errorf("list the offsets of %s: %w", t.Topic, err)
				} else if err == nil {
					offsets[topicPartition{t.Topic, p.Partition}] = p.Offset
				}
			}
		}
	}
	return offsets, nil
}

// offsetRange is the range of offsets that a partition has. Its end is the high watermark.
type offsetRange struct{ start, end int64 }

// listRanges is like listOffsets, but returns both ends.
func (c *cluster) listRanges(
	ctx context.Context, topics map[string]fetch.Metadata, partitions []topicPartition,
) (map[topicPartition]offsetRange, error) {
	starts, startErr := c.listOffsets(ctx, topics, earliestOffset, partitions)
	ends, endErr := c.listOffsets(ctx, topics, latestOffset, partitions)
	ranges := map[topicPartition]offsetRange{}
	for tp, end := range ends {
		if start, ok := starts[tp]; ok {
			ranges[tp] = offsetRange{start, end}
		}
	}
	return ranges, errors.Join(startErr, endErr)
}

// stability says how fetchOffsets treats a partition with offsets in an open transaction.
type stability bool

const (
	// requireStable leaves the partition out.
	requireStable stability = true
	// allowPending returns the last committed offset.
	allowPending stability = false
)

// fetchOffsets returns the group's committed offsets. Next is negative for a partition without one.
func (c *cluster) fetchOffsets(
	ctx context.Context, stable stability, partitions []topicPartition,
) (map[topicPartition]task.Offset, error) {
	offsets := map[topicPartition]task.Offset{}
	if len(partitions) == 0 {
		return offsets, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	group := kmsg.NewOffsetFetchRequestGroup()
	group.Group = c.group
	for topic, numbers := range byTopic(partitions) {
		group.Topics = append(group.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: topic, Partitions: numbers})
	}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.RequireStable, req.Groups = bool(stable), []kmsg.OffsetFetchRequestGroup{group}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, fmt.Errorf("fetch the committed offsets: %w", err)
	}
	for _, g := range resp.Groups {
		if err := client.ExplainCode(g.ErrorCode, nil); err != nil {
			return nil, fmt.Errorf("fetch the committed offsets: %w", err)
		}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				if err := client.ExplainCode(p.ErrorCode, nil); isFatal(err) {
					return nil, fmt.Errorf("fetch the committed offsets of %s: %w", t.Topic, err)
				} else if err != nil {
					continue
				}
				offset := task.Offset{Next: p.Offset}
				if p.Metadata != nil {
					offset.Metadata = *p.Metadata
				}
				offsets[topicPartition{t.Topic, p.Partition}] = offset
			}
		}
	}
	return offsets, nil
}

// findCoordinator returns the group's coordinator. franz-go does not route the requests of streams groups itself.
func (c *cluster) findCoordinator(ctx context.Context) (*kgo.Broker, error) {
	found := c.admin.FindGroupCoordinators(ctx, c.group)[c.group]
	if found.Err != nil {
		return nil, fmt.Errorf("find the coordinator of group %s: %w", c.group, client.ExplainError(found.Err, ""))
	}
	return c.client.Broker(int(found.NodeID)), nil
}

// tombstoneRetention returns the delete.retention.ms of a topic, or Kafka's default if it cannot be read.
func (c *cluster) tombstoneRetention(ctx context.Context, topic string) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	described, _ := c.admin.DescribeTopicConfigs(ctx, topic) // Reading a topic does not need this permission.
	for _, resource := range described {
		for _, config := range resource.Configs {
			ms, err := strconv.ParseInt(config.MaybeValue(), 10, 64)
			if config.Key == "delete.retention.ms" && err == nil {
				return time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
			}
		}
	}
	return 24 * time.Hour
}

func byTopic(partitions []topicPartition) map[string][]int32 {
	topics := map[string][]int32{}
	for _, tp := range partitions {
		topics[tp.topic] = append(topics[tp.topic], tp.partition)
	}
	return topics
}

func topicsOf(partitions []topicPartition) []string {
	return slices.Collect(maps.Keys(byTopic(partitions)))
}

// partitionsOf returns all partitions of the topics.
func partitionsOf(topics map[string]fetch.Metadata) []topicPartition {
	var partitions []topicPartition
	for topic, m := range topics {
		for partition := range m.Leaders {
			partitions = append(partitions, topicPartition{topic, int32(partition)})
		}
	}
	return partitions
}

// isTransient reports whether a broker's error code means that the same request may succeed soon.
func isTransient(err error) bool {
	return kerr.IsRetriable(err) || errors.Is(err, kerr.ConcurrentTransactions)
}
