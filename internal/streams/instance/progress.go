package instance

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/task"
)

// probeInterval is the pause between two probes, and so the precision of the idle timeout.
const probeInterval = 500 * time.Millisecond

// watermark tells a task how far it must read to have seen the effects of all input from before a wall time.
type watermark struct {
	time time.Time
	ends map[topicPartition]int64
	// outages counts the probes that have failed before this one.
	outages int
}

// progressProbe computes watermarks, which allow idle tasks to advance their stream time.
//
// A task with an empty input is not necessarily idle. If it reads a repartition topic, the task that writes the topic
// may be restoring, or its instance may have crashed. Advancing stream time would then make that task's records late.
// The probe therefore follows the input through the topology. It lists the end offsets, waits until the group has
// committed them, and lists them again to include the records that this has produced. It repeats that once for each
// topic that connects two subtopologies, which is enough for the longest chain.
type progressProbe struct {
	cluster *cluster
	// sources holds all source topics, and upstream those of the subtopologies that write to another source topic.
	sources, upstream []string
	rounds            int
	// limits is Config.EndOffsets.
	limits map[string]map[int32]int64
	// wanted is signaled by threads that have windows or timers. Without them, the probe sends no requests.
	wanted chan struct{}
	latest atomic.Pointer[watermark]
	// commitsWanted and commits are the request and the result of followCommits.
	commitsWanted chan struct{}
	commits       atomic.Pointer[task.Progress]
}

func newProgressProbe(p *plan.Plan, c *cluster, limits map[string]map[int32]int64) *progressProbe {
	probe := &progressProbe{
		cluster: c, limits: limits, wanted: make(chan struct{}, 1), commitsWanted: make(chan struct{}, 1),
	}
	for _, sub := range p.Subtopologies {
		probe.sources = append(probe.sources, topicNames(sub.Topics(plan.Source))...)
	}
	for _, sub := range p.Subtopologies {
		links := slices.DeleteFunc(topicNames(sub.Topics(plan.Sink)), func(topic string) bool {
			return !slices.Contains(probe.sources, topic)
		})
		if len(links) > 0 {
			probe.upstream = append(probe.upstream, topicNames(sub.Topics(plan.Source))...)
			probe.rounds += len(links)
		}
	}
	return probe
}

func topicNames(topics []plan.Topic) []string {
	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
	}
	return names
}

// run probes until ctx ends. It returns only a fatal error.
func (p *progressProbe) run(ctx context.Context) error {
	outages := 0
	for pause.For(ctx, probeInterval) == nil {
		select {
		case <-p.wanted:
		case <-ctx.Done():
			return nil
		}
		began := time.Now()
		switch ends, err := p.probe(ctx); {
		case isFatal(err):
			return err
		case err != nil:
			outages++ // The threads log the problem if it lasts.
		default:
			p.latest.Store(&watermark{time: began, ends: ends, outages: outages})
		}
	}
	return nil
}

func (p *progressProbe) probe(ctx context.Context) (map[topicPartition]int64, error) {
	topics, err := p.cluster.metadata(ctx, p.sources)
	if err != nil {
		return nil, err
	}
	partitions := partitionsOf(topics)
	upstream := slices.DeleteFunc(slices.Clone(partitions), func(tp topicPartition) bool {
		return !slices.Contains(p.upstream, tp.topic)
	})
	for round := 0; ; round++ {
		ends, err := p.listEnds(ctx, topics, partitions)
		if err != nil {
			return nil, err
		}
		if round == p.rounds {
			return ends, nil
		}
		if err := p.awaitCommits(ctx, upstream, ends); err != nil {
			return nil, err
		}
	}
}

// maxProbeWait limits the wait for one round. The offsets may never be reached if a topic has been re-created.
const maxProbeWait = 5 * time.Minute

func (p *progressProbe) awaitCommits(
	ctx context.Context, partitions []topicPartition, ends map[topicPartition]int64,
) error {
	ctx, cancel := context.WithTimeout(ctx, maxProbeWait)
	defer cancel()
	policy := backoff.Policy{Min: retryPolicy.Min, Max: min(retryPolicy.Max, probeInterval)}
	for attempt := 0; ; attempt++ {
		committed, err := p.cluster.fetchOffsets(ctx, allowPending, partitions)
		if err != nil {
			return err
		}
		isBehind := func(tp topicPartition) bool { return max(committed[tp].Next, 0) < ends[tp] }
		if !slices.ContainsFunc(partitions, isBehind) {
			return nil
		}
		if err := policy.Wait(ctx, attempt); err != nil {
			return err
		}
	}
}
