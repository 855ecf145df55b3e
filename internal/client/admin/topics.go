package admin

import (
	"context"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/cleanertag"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// selectTopics returns the names of the selected topics, the failures of the selection, and the metadata of all topics.
// Regular expressions never match internal topics.
func (cl *Client) selectTopics(ctx context.Context, sel Selection) ([]string, failures, kadm.TopicDetails, error) {
	details, err := cl.kadm.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	names, failed, err := sel.resolve(topicNames(details, !sel.Regex), "topic")
	return names, failed, details, err
}

// topicNames returns the sorted topic names. It includes internal topics only if internal is true.
func topicNames(details kadm.TopicDetails, internal bool) []string {
	var names []string
	for _, d := range details.Sorted() {
		if internal || !d.IsInternal {
			names = append(names, d.Topic)
		}
	}
	return names
}

// filterTopics returns the details of the named topics.
func filterTopics(details kadm.TopicDetails, names []string) kadm.TopicDetails {
	kept := kadm.TopicDetails{}
	for _, topic := range names {
		if d, ok := details[topic]; ok {
			kept[topic] = d
		}
	}
	return kept
}

// partitionLogs holds the offsets and sizes of partitions. Values that could not be read are missing.
type partitionLogs struct {
	starts, ends kadm.ListedOffsets
	// leaders maps each partition to the size and compaction status of its leader replica. A partition is missing if
	// its leader did not report this information.
	leaders map[kafka.TopicPartition]leaderLog
}

// leaderLog is the state of a partition's log on its leader.
type leaderLog struct {
	size int64
	// cleaner is the compaction status of the log. It is nil unless the topic is compacted and the leader is a Moldau
	// broker.
	cleaner *cleanertag.Status
	// tier is nil unless the topic uses tiered storage and the leader is a Moldau broker.
	tier *storetag.PartitionStatus
}

// readLogs reads the offsets and sizes of the topics' partitions.
func (cl *Client) readLogs(ctx context.Context, details kadm.TopicDetails) (*partitionLogs, error) {
	names, led := details.Names(), false
	details.EachPartition(func(p kadm.PartitionDetail) { led = led || p.Leader >= 0 })
	if !led {
		// If no partition has a leader, ListOffsets would fail. Return no offsets instead of an error, so that the
		// caller can show the partitions as offline.
		return &partitionLogs{}, nil
	}
	starts, err := cl.kadm.ListStartOffsets(ctx, names...)
	if err := ignorePartial(err); err != nil {
		return nil, err
	}
	ends, err := cl.kadm.ListEndOffsets(ctx, names...)
	if err := ignorePartial(err); err != nil {
		return nil, err
	}
	return &partitionLogs{starts: starts, ends: ends, leaders: cl.readLeaders(ctx, details)}, nil
}

// readOffsets reads the start and end offsets of the topics' partitions.
func (cl *Client) readOffsets(ctx context.Context, names []string) (*partitionLogs, error) {
	starts, err := cl.kadm.ListStartOffsets(ctx, names...)
	if err := ignorePartial(err); err != nil {
		return nil, err
	}
	ends, err := cl.kadm.ListEndOffsets(ctx, names...)
	return &partitionLogs{starts: starts, ends: ends}, ignorePartial(err)
}

// readLeaders requests the size, compaction status and tier of each partition from its leader with DescribeLogDirs. It
// skips leaders that are down, deny the request or do not support it.
func (cl *Client) readLeaders(ctx context.Context, details kadm.TopicDetails) map[kafka.TopicPartition]leaderLog {
	if !cl.mayDescribeCluster(ctx) {
		return nil
	}
	byLeader := map[int32]kadm.TopicsSet{}
	details.EachPartition(func(p kadm.PartitionDetail) {
		if set := byLeader[p.Leader]; p.Leader >= 0 {
			set.Add(p.Topic, p.Partition)
			byLeader[p.Leader] = set
		}
	})
	leaders := map[kafka.TopicPartition]leaderLog{}
	var mu sync.Mutex // mu guards leaders.
	var wg sync.WaitGroup
	for leader, set := range byLeader {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		cleanertag.RequestStatus(req)
		storetag.RequestPartitionStatus(req)
		for _, t := range set.Sorted() {
			req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: t.Topic, Partitions: t.Partitions})
		}
		wg.Go(func() {
			resp, err := req.RequestWith(ctx, cl.kgo.Broker(int(leader)))
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, dir := range resp.Dirs {
				for _, t := range dir.Topics {
					for _, p := range t.Partitions {
						if !p.IsFuture {
							leaders[kafka.TopicPartition{
								Topic:     t.Topic,
								Partition: p.Partition,
							}] = leaderLog{p.Size, cleanertag.StatusOf(&p), storetag.PartitionStatusOf(&p)}
						}
					}
				}
			}
		})
	}
	wg.Wait()
	return leaders
}

// listedOffset returns the offset of a partition, or -1 if it is unknown.
func listedOffset(listed kadm.ListedOffsets, topic string, partition int32) int64 {
	l, ok := listed.Lookup(topic, partition)
	if !ok || l.Err != nil {
		return -1
	}
	return l.Offset
}

// size returns the size of a partition in bytes, including its offloaded records, or -1 if it is unknown.
func (l *partitionLogs) size(topic string, partition int32) int64 {
	switch leader, ok := l.leaders[kafka.TopicPartition{Topic: topic, Partition: partition}]; {
	case !ok:
		return -1
	case leader.tier != nil:
		return max(leader.size, leader.tier.SizeBytes)
	default:
		return leader.size
	}
}

// offsetCount returns a partition's end offset minus its start offset, or -1 if they are unknown. It is not a number of
// records: it includes transaction markers, aborted records and the records that compaction has removed.
func (l *partitionLogs) offsetCount(topic string, partition int32) int64 {
	start := listedOffset(l.starts, topic, partition)
	end := listedOffset(l.ends, topic, partition)
	if start < 0 || end < 0 {
		return -1
	}
	return end - start
}

// sumPartitions returns the sum of a value over the partitions of a topic, or -1 if any value is unknown.
func sumPartitions(d kadm.TopicDetail, of func(topic string, partition int32) int64) int64 {
	total := int64(0)
	for _, p := range d.Partitions {
		n := of(d.Topic, p.Partition)
		if n < 0 {
			return -1
		}
		total += n
	}
	return total
}

// TopicHealth counts the unhealthy partitions of one or more topics.
type TopicHealth struct {
	Offline         int `json:"offline"`
	UnderReplicated int `json:"underReplicated"`
}

func healthOf(d kadm.TopicDetail) TopicHealth {
	var h TopicHealth
	for _, p := range d.Partitions {
		switch {
		case isOffline(p):
			h.Offline++
		case isUnderReplicated(p):
			h.UnderReplicated++
		}
	}
	return h
}

// OK reports whether no partition is offline or under-replicated.
func (h TopicHealth) OK() bool { return h == TopicHealth{} }

// isOffline reports whether a partition has no leader that serves requests. A leader that is still recovering its log
// is among the offline replicas.
func isOffline(p kadm.PartitionDetail) bool {
	return p.Leader < 0 || slices.Contains(p.OfflineReplicas, p.Leader)
}

// isUnderReplicated reports whether a replica is missing from the ISR. Callers check for offline partitions first.
func isUnderReplicated(p kadm.PartitionDetail) bool { return len(p.ISR) < len(p.Replicas) }

// preferredLeader returns the first replica of the partition, or -1 if it has no replicas.
func preferredLeader(p kadm.PartitionDetail) int32 {
	if len(p.Replicas) == 0 {
		return -1
	}
	return p.Replicas[0]
}
