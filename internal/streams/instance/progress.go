package instance

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/task"
)

const (
	// probeInterval is the pause between two probes while a task is waiting for them.
	probeInterval = 500 * time.Millisecond
	// quietProbeInterval applies otherwise. These probes find the writers that do not use transactions.
	quietProbeInterval = time.Minute
	// failureTimeout is how long the probes must fail before the waiting tasks report the reason.
	failureTimeout = 10 * time.Second
	// maxKnownProducers limits the memory for producer IDs. Forgetting one only costs a request.
	maxKnownProducers = 1024
)

// progressProbe reads how far an application and the applications before it are, and passes that to its tasks.
type progressProbe struct {
	cluster  *cluster
	upstream Upstream
	// sources holds the application's source topics, and own holds its flows. hasGroup is false for a Reader.
	sources  []string
	own      []task.Flow
	hasGroup bool
	// endOffsets and endTime are those of the Config.
	endOffsets map[string]map[int32]int64
	endTime    int64
	// isUsed indicates that the topology can wait for other tasks. Otherwise the probe sends no requests.
	isUsed bool

	// wanted is signaled by the tasks, and updated after each successful probe. tried is closed after the first probe.
	wanted, updated, tried chan struct{}
	latest                 atomic.Pointer[probeResult]
	// failure is the error of the last probe if the probes have been failing for failureTimeout, and otherwise nil.
	failure atomic.Pointer[error]

	// topologies caches the source topics of other applications since topologiesAt. Only the method run uses the two.
	topologies   map[string]map[string]bool
	topologiesAt time.Time

	mu sync.Mutex
	// producers holds the IDs of the transactional producers of the input. The last one was added at newProducerAt.
	producers     map[int64]bool
	newProducerAt time.Time
}

type probeResult struct {
	*task.Progress
	// outages counts the probes that have failed before this one.
	outages int
}

func newProgressProbe(topology *task.Topology, c *cluster, upstream Upstream, logger *slog.Logger) *progressProbe {
	upstream.Directory = cmp.Or(upstream.Directory, NewDirectory(c.client, nil, logger))
	p := &progressProbe{
		cluster: c, upstream: upstream, own: topology.Flows(), isUsed: topology.UsesProgress(),
		wanted: make(chan struct{}, 1), updated: make(chan struct{}, 1), tried: make(chan struct{}),
		producers: map[int64]bool{},
	}
	for _, sub := range topology.Plan.Subtopologies {
		p.sources = append(p.sources, topicNames(sub.Topics(plan.Source))...)
	}
	return p
}

func topicNames(topics []plan.Topic) []string {
	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
	}
	return names
}

// run probes until ctx ends. While the probes fail, the clocks that depend on them stand still.
func (p *progressProbe) run(ctx context.Context) {
	markTried := sync.OnceFunc(func() { close(p.tried) })
	defer markTried()
	var failingSince time.Time
	for outages := 0; p.isUsed && ctx.Err() == nil; {
		if snapshot, err := p.probe(ctx); err == nil {
			failingSince = time.Time{}
			p.failure.Store(nil)
			p.latest.Store(&probeResult{task.NewProgress(snapshot), outages})
			signal(p.updated)
		} else {
			outages++
			failingSince = cmp.Or(failingSince, time.Now())
			if time.Since(failingSince) >= failureTimeout {
				p.failure.Store(&err)
			}
		}
		markTried()
		_ = pause.For(ctx, probeInterval)
		select {
		case <-p.wanted:
		case <-time.After(quietProbeInterval):
		case <-ctx.Done():
		}
	}
}

// noteProducers makes the next probe look for new applications if the records have a new transactional producer. An
// application announces its flows before it writes a record, so that probe finds it.
func (p *progressProbe) noteProducers(records []*kgo.Record) {
	if !p.isUsed {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	previous := int64(-1)
	for _, r := range records {
		if r.ProducerID != previous && r.Attrs.IsTransactional() && !p.producers[r.ProducerID] {
			if len(p.producers) == maxKnownProducers {
				clear(p.producers)
			}
			p.producers[r.ProducerID], p.newProducerAt = true, time.Now()
			signal(p.wanted)
		}
		previous = r.ProducerID
	}
}

// findFlows returns the flows that lead to the application's source topics.
func (p *progressProbe) findFlows(ctx context.Context) ([]task.Flow, error) {
	p.mu.Lock()
	notBefore := p.newProducerAt
	p.mu.Unlock()
	if !p.topologiesAt.After(notBefore) || time.Since(p.topologiesAt) >= directoryMaxAge {
		p.topologies, p.topologiesAt = map[string]map[string]bool{}, time.Now()
	}
	directory := p.upstream.Directory
	others, err := directory.flows(ctx, notBefore)
	others = slices.DeleteFunc(slices.Clone(others), func(f task.Flow) bool {
		return f.Application == p.cluster.group
	})
	flows := slices.Concat(p.own, others)
	for i := range flows {
		flows[i].IsManaged = directory.manages(flows[i].Application)
	}
	return task.Upstream(flows, p.sources, func(f task.Flow) bool {
		if f.Application == p.cluster.group || f.IsManaged {
			return true
		}
		return (p.upstream.Trusts == nil || p.upstream.Trusts(ctx, f.Application)) && p.isCurrent(ctx, f)
	}), err
}

// isCurrent reports whether another application may still read the input of a flow. An offset outlasts the version of
// the topology that has committed it.
func (p *progressProbe) isCurrent(ctx context.Context, f task.Flow) bool {
	sources, isCached := p.topologies[f.Application]
	if !isCached {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		if group, err := describeGroup(ctx, p.cluster.forGroup(f.Application)); err == nil && group.Topology != nil {
			names := internalTopics(group.Topology)
			for _, sub := range group.Topology.Subtopologies {
				names = append(names, sub.SourceTopics...)
			}
			sources = map[string]bool{}
			for _, name := range names {
				sources[name] = true
			}
		}
		p.topologies[f.Application] = sources
	}
	return len(sources) == 0 || sources[f.Input]
}

// probe fails only if it learns nothing. An unavailable partition or coordinator delays only the tasks that need it.
func (p *progressProbe) probe(ctx context.Context) (s task.Snapshot, err error) {
	s = task.Snapshot{Time: time.Now(), Committed: map[task.Subscription][]task.Offset{}, Ends: map[string][]int64{}}
	if p.endOffsets != nil {
		s.Limit, s.CutTopics = &p.endTime, slices.Collect(maps.Keys(p.endOffsets))
	}
	if s.Flows, err = p.findFlows(ctx); err != nil {
		return s, err
	}
	names, inputs := slices.Clone(p.sources), map[string][]string{}
	if p.hasGroup {
		inputs[p.cluster.group] = slices.Clone(p.sources)
	}
	for _, flow := range s.Flows {
		names, inputs[flow.Application] = append(names, flow.Input), append(inputs[flow.Application], flow.Input)
	}
	topics, err := p.cluster.metadata(ctx, slices.Compact(sorts.Sorted(slices.Values(names))))
	if err != nil {
		return s, err
	}
	for _, application := range sorts.SortedKeys(inputs) {
		ofApplication := map[string]fetch.Metadata{}
		for _, name := range inputs[application] {
			ofApplication[name] = topics[name]
		}
		read := partitionsOf(ofApplication) // The partitions of each topic are in ascending order.
		// Without its offsets, an application counts as one that has not started.
		committed, _ := p.cluster.forGroup(application).fetchOffsets(ctx, allowPending, read)
		for _, tp := range read {
			subscription := task.Subscription{Application: application, Topic: tp.topic}
			s.Committed[subscription] = append(s.Committed[subscription], committed[tp])
		}
	}
	partitions := partitionsOf(topics)
	online := slices.DeleteFunc(slices.Clone(partitions), func(tp topicPartition) bool {
		return topics[tp.topic].Leaders[tp.partition].Broker < 0
	})
	ends, err := p.cluster.listOffsets(ctx, topics, latestOffset, online)
	if err != nil {
		return s, err
	}
	for _, tp := range partitions {
		end, ok := ends[tp]
		if !ok {
			end = task.Unavailable
		}
		if limits, ok := p.endOffsets[tp.topic]; ok {
			end = min(end, limits[tp.partition])
		}
		s.Ends[tp.topic] = append(s.Ends[tp.topic], end)
	}
	return s, nil
}

// obstacleOf returns what has been holding a task back for some time. The result may be zero.
func (p *progressProbe) obstacleOf(t *task.Task) task.Obstacle {
	if err := p.failure.Load(); err != nil && (t.NeedsProgress() || t.NeedsTicks()) {
		return task.Obstacle{Error: (*err).Error()}
	}
	return t.WaitingFor()
}

// align passes the latest result to a task that waits for it or has not seen it. It returns the result that the task
// has now, and reports whether it has called the task. previous may be nil.
func (p *progressProbe) align(t *task.Task, previous *probeResult) (_ *probeResult, isCalled bool, _ error) {
	isWaiting, latest := t.NeedsProgress() || t.NeedsTicks(), p.latest.Load()
	if isWaiting {
		signal(p.wanted)
	}
	if latest == nil || latest == previous && !isWaiting {
		return previous, false, nil
	}
	if previous != nil && previous.outages != latest.outages {
		t.ResetIdleTime()
	}
	return latest, true, t.Align(time.Now(), latest.Progress)
}
