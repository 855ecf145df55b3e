package mirror

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// An offset alone does not identify a record. A restore and an unclean election use offsets again, and a recreated
// topic starts at 0. The mirror therefore stores a topic ID and a leader epoch with its offsets. One leader writes all
// records of an epoch, so two logs that have an epoch agree up to the earlier of their two ends of it (KIP-101).

// noEpoch stands for an unknown leader epoch.
const noEpoch = -1

// epochEnd is a leader epoch, and the offset after some or all of its records.
type epochEnd struct {
	Epoch int32 `json:"epoch"`
	End   int64 `json:"end"`
}

// mark is a position in one history of a partition. The zero value fits every history.
type mark struct {
	// TopicID is empty if it is unknown.
	TopicID string `json:"topicId,omitempty"`
	epochEnd
}

// lineage describes the history that a partition has now.
type lineage struct {
	// topicID is empty if the cluster is older than Kafka 2.8.
	topicID     string
	leaderEpoch int32
	// start and end are the log start offset and the high watermark.
	start, end int64
	// ends holds the leader's response for some epochs: the latest epoch of the log that is not later, and its end.
	// Both are -1 for an epoch that is later than the leader's own.
	ends map[int32]epochEnd
}

// isOtherTopic reports whether two topic IDs are known and differ.
func isOtherTopic(a, b string) bool { return a != "" && b != "" && a != b }

// reaches reports whether the log still has all offsets before a mark. The epoch of the mark may be later than that of
// the last record before it.
func (l lineage) reaches(m mark) bool {
	found, isKnown := l.ends[m.Epoch]
	return m.End == 0 || !isOtherTopic(m.TopicID, l.topicID) && (!isKnown || found.End >= m.End)
}

// has is like reaches, for a mark with the exact epoch of the last record before it.
func (l lineage) has(m mark) bool {
	found, isKnown := l.ends[m.Epoch]
	return l.reaches(m) && (m.End == 0 || !isKnown || found.Epoch == m.Epoch)
}

// lineages holds the lineage of some partitions of a cluster.
type lineages map[connect.TopicPartition]lineage

// inquiry lists partitions, each with one mark for every leader epoch whose end is needed.
type inquiry map[connect.TopicPartition][]mark

// add adds a partition, and the epoch of a mark if it has one.
func (q inquiry) add(partition connect.TopicPartition, m mark) {
	marks := q[partition]
	isEqual := func(other mark) bool { return other.TopicID == m.TopicID && other.Epoch == m.Epoch }
	if m.End > 0 && m.Epoch != noEpoch && !slices.ContainsFunc(marks, isEqual) {
		marks = append(marks, m)
	}
	q[partition] = marks
}

// trace returns the lineages of partitions. It leaves out those that do not exist or that have no leader. The error is
// the first one of any request, and the result is valid even then. Calls must not overlap.
func (c *cluster) trace(ctx context.Context, q inquiry) (lineages, error) {
	found, failure := c.describeLogs(ctx, q)
	// A request can name only one epoch of a partition.
	for round := 0; ; round++ {
		var request kadm.OffsetForLeaderEpochRequest
		isDone := true
		for partition, l := range found {
			marks := q[partition]
			isDone = isDone && round >= len(marks)
			if round < len(marks) && !isOtherTopic(marks[round].TopicID, l.topicID) {
				request.Add(partition.Topic, partition.Partition, marks[round].Epoch)
			}
		}
		if isDone {
			c.dropOutdated(found)
			return found, c.failed(failure, "look up the partitions")
		}
		if len(request) == 0 {
			continue
		}
		responses, err := c.admin.OffsetForLeaderEpoch(ctx, request)
		failure = cmp.Or(failure, err)
		maps.DeleteFunc(found, func(partition connect.TopicPartition, l lineage) bool {
			epoch, isAsked := request[partition.Topic][partition.Partition]
			response, ok := responses[partition.Topic][partition.Partition]
			if isAsked && ok && response.Err == nil {
				l.ends[epoch] = epochEnd{response.LeaderEpoch, response.EndOffset}
				return false
			}
			failure = cmp.Or(failure, response.Err)
			return isAsked
		})
	}
}

// outdatedTimeout is how long a leader that lacks a known epoch counts as one that has not learned of its successor.
// After that time, the cluster itself must have gone back, for example to a copy of its files.
const outdatedTimeout = 30 * time.Second

// dropOutdated deletes the lineages that probably come from a former leader.
func (c *cluster) dropOutdated(found lineages) {
	maps.DeleteFunc(found, func(partition connect.TopicPartition, l lineage) bool {
		for epoch := range l.ends {
			if epoch > l.leaderEpoch || l.ends[epoch].Epoch == noEpoch {
				if c.outdatedSince[partition].IsZero() {
					c.outdatedSince[partition] = time.Now()
				}
				return time.Since(c.outdatedSince[partition]) < outdatedTimeout
			}
		}
		delete(c.outdatedSince, partition)
		return false
	})
}

// describeLogs is like trace, but leaves the ends of the epochs out.
func (c *cluster) describeLogs(ctx context.Context, q inquiry) (lineages, error) {
	topics := map[string]bool{}
	for partition := range q {
		topics[partition.Topic] = true
	}
	found := lineages{}
	if len(topics) == 0 {
		return found, nil
	}
	described, err := fetch.Describe(ctx, c.client, slices.Collect(maps.Keys(topics))...)
	for _, topic := range described {
		for number, leader := range topic.Leaders {
			partition := connect.TopicPartition{Topic: topic.Name, Partition: int32(number)}
			if _, isAsked := q[partition]; isAsked && leader.Broker >= 0 {
				found[partition] = lineage{
					topicID: formatID(topic.ID), leaderEpoch: leader.Epoch, ends: map[int32]epochEnd{},
				}
			}
		}
	}
	const earliest, latest = -2, -1
	startErr := c.listOffsets(ctx, found, earliest, func(l *lineage, offset int64) { l.start = offset })
	endErr := c.listOffsets(ctx, found, latest, func(l *lineage, offset int64) { l.end = offset })
	return found, cmp.Or(err, startErr, endErr)
}

// listOffsets calls set with an offset of each partition, and deletes the partitions for which it gets none. Only the
// leader of the known epoch responds, so the offsets of a lineage belong to its leaderEpoch.
func (c *cluster) listOffsets(
	ctx context.Context, found lineages, timestamp int64, set func(*lineage, int64),
) (failure error) {
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for partition, l := range found {
		byTopic[partition.Topic] = append(byTopic[partition.Topic], kmsg.ListOffsetsRequestTopicPartition{
			Partition: partition.Partition, CurrentLeaderEpoch: l.leaderEpoch, Timestamp: timestamp,
		})
	}
	if len(byTopic) == 0 {
		return nil
	}
	request := kmsg.NewPtrListOffsetsRequest()
	for topic, partitions := range byTopic {
		request.Topics = append(request.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	listed := lineages{}
	for _, shard := range c.client.RequestSharded(ctx, request) {
		if shard.Err != nil {
			failure = cmp.Or(failure, shard.Err)
			continue
		}
		for _, topic := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range topic.Partitions {
				partition := connect.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
				failure = cmp.Or(failure, kerr.ErrorForCode(p.ErrorCode))
				if l, ok := found[partition]; ok && p.ErrorCode == 0 {
					set(&l, p.Offset)
					listed[partition] = l
				}
			}
		}
	}
	clear(found)
	maps.Copy(found, listed)
	return failure
}

func formatID(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return kadm.TopicID(id).String()
}
