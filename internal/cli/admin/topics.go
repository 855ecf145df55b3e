package admin

import (
	"context"
	"errors"
	"sync"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/cleanertag"
)

func newTopics(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "topics",
		Aliases: []string{"topic", "t"},
		Short:   "Create, list, describe, change and delete topics",
		Long: `Create, list, describe, change and delete the topics of a Kafka cluster.

A command takes several topics; if some of them fail it does the others, tells
each failure, and exits with 1.`,
		Example: `  moldau topics create orders payments -p 6
  moldau topics list
  moldau topics describe orders
  moldau topics alter orders -c retention.ms=604800000
  moldau topics delete -r 'test-.*' --dry-run`,
	}
	t := newNoun(env, cmd)
	cmd.AddCommand(
		t.newTopicsList(), t.newTopicsCreate(), t.newTopicsDescribe(), t.newTopicsAlter(), t.newTopicsAddPartitions(),
		t.newTopicsDelete(), t.newTopicsDeleteRecords(), t.newTopicsOffsets(),
	)
	namedBy(cmd, "topic")
	return cmd
}

// topicSet asks for the topics that arguments mean. Internal topics are not
// matched by regular expressions, only named.
func (s *session) pickTopics(ctx context.Context, sel *selection, args []string) ([]string, failures, kadm.TopicDetails, error) {
	details, err := s.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	names, failed, err := sel.pick(args, topicNames(details, !sel.regex), "topic")
	return names, failed, details, err
}

// logs are the offsets and sizes of partitions, as far as they can be known.
type logs struct {
	starts, ends kadm.ListedOffsets
	// leaders lacks those of brokers that do not tell.
	leaders map[kafka.TopicPartition]leaderLog
}

// leaderLog is what the leader of a partition tells of its replica.
type leaderLog struct {
	size int64
	// cleaner is nil unless the topic is compacted, and the broker one of Moldau.
	cleaner *cleanertag.Status
}

// readLogs asks for the offsets and sizes of topics' partitions.
func (s *session) readLogs(ctx context.Context, details kadm.TopicDetails) (*logs, error) {
	names, led := details.Names(), false
	details.EachPartition(func(p kadm.PartitionDetail) { led = led || p.Leader >= 0 })
	if !led { // Nobody could answer, and what else is known of them is needed most now.
		return &logs{}, nil
	}
	starts, err := s.admin.ListStartOffsets(ctx, names...)
	if err := partial(err); err != nil {
		return nil, err
	}
	ends, err := s.admin.ListEndOffsets(ctx, names...)
	if err := partial(err); err != nil {
		return nil, err
	}
	return &logs{starts: starts, ends: ends, leaders: s.readLeaders(ctx, details)}, nil
}

// readLeaders asks the leaders for their replicas. They are an extra: a broker may be too old,
// down, or not allow it, and then they are left out.
func (s *session) readLeaders(ctx context.Context, details kadm.TopicDetails) map[kafka.TopicPartition]leaderLog {
	if !s.mayDescribeCluster(ctx) {
		return nil
	}
	asked := map[int32]kadm.TopicsSet{}
	details.EachPartition(func(p kadm.PartitionDetail) {
		if set := asked[p.Leader]; p.Leader >= 0 {
			set.Add(p.Topic, p.Partition)
			asked[p.Leader] = set
		}
	})
	leaders := map[kafka.TopicPartition]leaderLog{}
	var mu sync.Mutex // Guards leaders.
	var wg sync.WaitGroup
	for leader, set := range asked {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		cleanertag.Ask(req)
		for _, t := range set.Sorted() {
			req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: t.Topic, Partitions: t.Partitions})
		}
		wg.Go(func() {
			resp, err := req.RequestWith(ctx, s.client.Broker(int(leader)))
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, dir := range resp.Dirs {
				for _, t := range dir.Topics {
					for _, p := range t.Partitions {
						if !p.IsFuture {
							leaders[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = leaderLog{p.Size, cleanertag.Of(&p)}
						}
					}
				}
			}
		})
	}
	wg.Wait()
	return leaders
}

// partial is the error of a request to many brokers of which none answered; if
// some did, what they said is worth showing.
func partial(err error) error {
	var shards *kadm.ShardErrors
	if errors.As(err, &shards) && !shards.AllFailed {
		return nil
	}
	return err
}

// offset returns the offset of a partition, -1 if it is not known.
func offset(listed kadm.ListedOffsets, topic string, partition int32) int64 {
	l, ok := listed.Lookup(topic, partition)
	if !ok || l.Err != nil {
		return -1
	}
	return l.Offset
}

// size returns the size of a partition, -1 if it is not known.
func (l *logs) size(topic string, partition int32) int64 {
	if leader, ok := l.leaders[kafka.TopicPartition{Topic: topic, Partition: partition}]; ok {
		return leader.size
	}
	return -1
}

// records returns how many offsets a partition has, -1 if it is not known. A
// compacted topic has fewer records, and a transactional one some that are marks.
func (l *logs) records(topic string, partition int32) int64 {
	start, end := offset(l.starts, topic, partition), offset(l.ends, topic, partition)
	if start < 0 || end < 0 {
		return -1
	}
	return end - start
}

// sum adds up over the partitions of a topic, -1 if one is not known.
func sum(d kadm.TopicDetail, of func(topic string, partition int32) int64) int64 {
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

// known writes a number that may be unknown.
func known(n int64) string {
	if n < 0 {
		return ""
	}
	return human.Number(n)
}

// knownSize writes a size that may be unknown.
func knownSize(n int64) string {
	if n < 0 {
		return ""
	}
	return human.Bytes(n)
}

// health says what is wrong with a topic's partitions.
type health struct {
	Offline         int `json:"offline"`
	UnderReplicated int `json:"underReplicated"`
}

func healthOf(d kadm.TopicDetail) health {
	var h health
	for _, p := range d.Partitions {
		switch {
		case offline(p):
			h.Offline++
		case underReplicated(p):
			h.UnderReplicated++
		}
	}
	return h
}

func offline(p kadm.PartitionDetail) bool { return p.Leader < 0 }

// underReplicated is for partitions that are not offline.
func underReplicated(p kadm.PartitionDetail) bool { return len(p.ISR) < len(p.Replicas) }

// preferred is the broker that leads the partition if all are up; -1 if there is none.
func preferred(p kadm.PartitionDetail) int32 {
	if len(p.Replicas) == 0 {
		return -1
	}
	return p.Replicas[0]
}

func (h health) ok() bool { return h == health{} }

// paint writes the health for a table.
func (h health) paint(env *cmdline.Env) string {
	switch {
	case h.ok():
		return env.Good("ok")
	case h.Offline == 0:
		return env.Warn(human.Count(h.UnderReplicated, "partition") + " under-replicated")
	case h.UnderReplicated == 0:
		return env.Bad(human.Count(h.Offline, "partition") + " offline")
	default:
		return env.Bad(human.Count(h.Offline, "partition")+" offline") + ", " + env.Warn(human.Number(int64(h.UnderReplicated))+" under-replicated")
	}
}
