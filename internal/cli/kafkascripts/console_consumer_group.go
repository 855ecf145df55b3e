package kafkascripts

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// finalCommitTimeout limits the commit for revoked partitions, which also happens when the consumer exits.
const finalCommitTimeout = 10 * time.Second

// minCommitInterval leaves time to poll between two commits. A poll without any time returns no records.
const minCommitInterval = 10 * time.Millisecond

// groupPositions tracks and commits the position of a console consumer in each assigned partition.
//
// It replaces franz-go's automatic commits, which cover only partitions that have returned a record. Kafka's consumer
// also commits the position at which it started, and scripts use that to create a group at the end of a topic.
type groupPositions struct {
	in       *invocation
	interval time.Duration
	// nextCommit belongs to the goroutine that polls.
	nextCommit time.Time
	// client is set when the group assigns partitions, which happens before resolveStart is called.
	client atomic.Pointer[kgo.Client]

	mu      sync.Mutex
	offsets map[string]map[int32]kgo.EpochOffset
}

func newGroupPositions(in *invocation, interval time.Duration) *groupPositions {
	interval = max(interval, minCommitInterval)
	return &groupPositions{in: in, interval: interval, offsets: map[string]map[int32]kgo.EpochOffset{}}
}

// options returns the client options that report changes of the assignment to g.
func (g *groupPositions) options() []kgo.Opt {
	return []kgo.Opt{
		kgo.OnPartitionsAssigned(func(_ context.Context, client *kgo.Client, _ map[string][]int32) {
			g.client.Store(client)
		}),
		kgo.AdjustFetchOffsetsFn(g.resolveStart),
		kgo.OnPartitionsRevoked(func(ctx context.Context, client *kgo.Client, revoked map[string][]int32) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalCommitTimeout)
			defer cancel()
			g.commit(ctx, client)
			g.forget(revoked)
		}),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, lost map[string][]int32) { g.forget(lost) }),
	}
}

// resolveStart replaces "earliest" and "latest" with offsets for the partitions that have no committed offset, and
// records them as positions. If a lookup fails, the client resolves that offset itself.
func (g *groupPositions) resolveStart(
	ctx context.Context, offsets map[string]map[int32]kgo.Offset,
) (map[string]map[int32]kgo.Offset, error) {
	timestamps := map[kafka.TopicPartition]int64{}
	for topic, partitions := range offsets {
		for partition, offset := range partitions {
			// franz-go represents "earliest" and "latest" by the special timestamps of ListOffsets.
			if at := offset.EpochOffset().Offset; at < 0 {
				timestamps[kafka.TopicPartition{Topic: topic, Partition: partition}] = at
			}
		}
	}
	resolved, _ := listOffsets(ctx, g.client.Load(), timestamps)
	for tp := range timestamps {
		if offset, ok := resolved[tp]; ok {
			offsets[tp.Topic][tp.Partition] = kgo.NewOffset().At(offset)
			g.set(tp.Topic, tp.Partition, kgo.EpochOffset{Epoch: -1, Offset: offset})
		}
	}
	return offsets, nil
}

func (g *groupPositions) set(topic string, partition int32, position kgo.EpochOffset) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.offsets[topic] == nil {
		g.offsets[topic] = map[int32]kgo.EpochOffset{}
	}
	g.offsets[topic][partition] = position
}

func (g *groupPositions) forget(assignment map[string][]int32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for topic, partitions := range assignment {
		for _, partition := range partitions {
			delete(g.offsets[topic], partition)
		}
	}
}

func (g *groupPositions) forgetTopic(topic string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.offsets, topic)
}

// commitIfDue commits the positions once per interval, and returns the time until the next commit.
func (g *groupPositions) commitIfDue(ctx context.Context, client *kgo.Client) time.Duration {
	if !time.Now().Before(g.nextCommit) {
		g.commit(ctx, client)
		g.nextCommit = time.Now().Add(g.interval)
	}
	return time.Until(g.nextCommit)
}

// commit commits the positions. A failure only causes a warning, because the next commit includes them again.
func (g *groupPositions) commit(ctx context.Context, client *kgo.Client) {
	snapshot := map[string]map[int32]kgo.EpochOffset{}
	g.mu.Lock()
	for topic, partitions := range g.offsets {
		if len(partitions) > 0 {
			snapshot[topic] = maps.Clone(partitions)
		}
	}
	g.mu.Unlock()
	client.CommitOffsetsSync(ctx, snapshot,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
			if err == nil {
				err = firstError(resp)
			}
			if err != nil && !errors.Is(err, context.Canceled) {
				g.in.warnf("WARN Offset commit failed: %s", javaString(err))
			}
		})
}
