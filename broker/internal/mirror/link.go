package mirror

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/throttle"
	"moldau.dev/moldau/broker/internal/base/wakeup"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

const (
	// linkInterval is the time between two checks of a link's partitions, and minLinkInterval the least such time.
	linkInterval    = time.Second
	minLinkInterval = 100 * time.Millisecond
	// lookupInterval is the longest time for which a link relies on a list of the source's in-sync replicas.
	lookupInterval = 30 * time.Second
)

// link runs one version of a mirror's definition on this broker.
type link struct {
	*mirror
	definition *metadata.Mirror
	source     *source
	limiter    throttle.Throttle
	// wake requests a check of the partitions.
	wake wakeup.Signal
	// numBehind counts those of the workers that have a backlog.
	numWorkers, numBehind atomic.Int64
	lanes                 lanes
	syncer                *syncer

	goroutines sync.WaitGroup
	// workers and tasks hold the worker of each lane to each source broker, and its tasks. Only run uses them.
	workers map[workerID]*worker
	tasks   map[*worker][]*task
}

// run copies the partitions that this broker leads until ctx is done.
func (l *link) run(ctx context.Context) {
	defer l.goroutines.Wait()
	defer l.source.close()
	l.goroutines.Go(func() { l.syncer.run(ctx) })
	for ctx.Err() == nil {
		led := l.updatePartitions()
		l.storeDurable(ctx, led)
		l.assign(ctx, led)
		_ = pause.For(ctx, minLinkInterval)
		l.wake.Wait(ctx, linkInterval)
	}
}

// ledPartition is a partition in the state Mirroring that this broker leads.
type ledPartition struct {
	*partition
	epoch kafka.LeaderEpoch
	topic metadata.MirroredTopic
}

// updatePartitions makes the mirror's partitions match the metadata, and returns those that must be copied.
func (m *mirror) updatePartitions() (copied []ledPartition) {
	old, next, image := *m.partitions.Load(), partitions{}, m.service.image()
	for topic, state := range image.TopicsOfMirror(m.name) {
		if state.State == mirrortag.Stopped || state.State == mirrortag.Truncating {
			continue
		}
		details := lazyDetails(image, topic.Name)
		for r, epoch := range m.service.ledReplicas(topic) {
			p := old[r]
			isOutdated := p != nil && state.State == mirrortag.Mirroring && p.sinceMs != state.SinceMs
			if p == nil || isOutdated {
				p = &partition{
					mirror: m, replica: r, tp: r.TopicPartition(), sinceMs: state.SinceMs,
					sourceEnd: kafka.UnknownOffset, emptyAt: time.UnixMilli(state.EmptyAtMs),
					loadedEpoch: kafka.NoLeaderEpoch,
				}
				if slices.Contains(details().Emptied, p.tp.Partition) {
					p.emptyAt = time.UnixMilli(state.SinceMs)
				}
			}
			p.load(epoch, details)
			next[r] = p
			if state.State == mirrortag.Mirroring {
				copied = append(copied, ledPartition{p, epoch, state})
			} else {
				p.setTask(nil, nil)
			}
		}
	}
	m.partitions.Store(&next)
	return copied
}

// assign checks the source's leaders, and distributes the partitions among the workers.
func (l *link) assign(ctx context.Context, led []ledPartition) {
	if l.isCongested() {
		l.lanes.halve(time.Now())
	}
	var unsettled, asked []ledPartition
	var probes []*probe
	for _, p := range led {
		// A change of the lanes needs no lookup, for which the source may have no connection left.
		if t := p.currentTask(); t != nil && t.worker.link == l && t.worker.lane != l.lanes.of(p.tp) {
			p.setTask(&task{p.partition, l.workerFor(ctx, p.tp, t.route), t.epoch, t.route}, nil)
		}
		if question, isSettled := p.maintain(l); !isSettled {
			unsettled = append(unsettled, p)
		} else if question != nil {
			asked = append(asked, p)
			probes = append(probes, question)
		}
		l.startKeyCheck(ctx, p.partition)
	}
	l.locate(ctx, unsettled, func(p ledPartition, located *probe) {
		asked = append(asked, p)
		probes = append(probes, located)
	})
	l.source.confirmLeaders(ctx, probes)
	for i, p := range asked {
		l.route(ctx, p, probes[i])
	}
	tasks := map[*worker][]*task{}
	for _, p := range led {
		if t := p.currentTask(); t != nil && t.worker.link == l {
			tasks[t.worker] = append(tasks[t.worker], t)
		}
	}
	for id, w := range l.workers {
		if len(tasks[w]) == 0 {
			w.stop()
			delete(l.workers, id)
			w.leader.client.Disconnect(func(node kafka.NodeID) bool { return node == id.leader })
		} else if !slices.Equal(tasks[w], l.tasks[w]) {
			w.assigned.Store(new(tasks[w]))
			w.wake.Notify()
		}
	}
	l.tasks = tasks
	l.numWorkers.Store(int64(len(tasks)))
}

// isCongested reports whether most workers are silent although bytes have arrived since the last call. Their responses
// then share a slow network, and could need minutes to complete.
func (l *link) isCongested() bool {
	silent := 0
	for _, w := range l.workers {
		if w.isSilent() {
			silent++
		}
	}
	return l.source.hasReceived.Swap(false) && 2*silent > len(l.workers)
}

// maintain follows the source's log start offset, and reports whether the link is copying the partition from a leader
// that needs no lookup. It then also returns a probe, if it is time to confirm that leader again.
func (p ledPartition) maintain(l *link) (_ *probe, isSettled bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isCopying || p.task.epoch != p.epoch || p.task.worker.link != l {
		return nil, false
	}
	_ = p.replica.FollowSourceStart(p.sourceStart, p.epoch) // The next append reports the same failure.
	switch {
	case p.task.worker.isSilent():
		return nil, false
	case time.Since(time.UnixMilli(p.isLeader.AtMs)) < linkInterval:
		return nil, true
	case p.needsLookup || time.Since(p.locatedAt) > lookupInterval:
		return nil, false
	}
	return &probe{tp: p.tp, route: p.task.route, isr: p.isr}, true
}

// locate looks up the source's leaders of the partitions, and calls found for those that have one.
func (l *link) locate(ctx context.Context, partitions []ledPartition, found func(ledPartition, *probe)) {
	if len(partitions) == 0 {
		return
	}
	topics := map[string]bool{}
	for _, p := range partitions {
		topics[p.tp.Topic] = true
	}
	source, err := l.source.describe(ctx, slices.Collect(maps.Keys(topics)))
	for _, p := range partitions {
		if err != nil {
			if t := p.currentTask(); t == nil || t.epoch != p.epoch || t.worker.link != l {
				p.setTask(nil, err)
			}
			continue
		}
		located := source.locate(&probe{tp: p.tp}, p.topic.SourceID)
		err := cmp.Or(source.checkCluster(l.definition), located.err, checkOrigin(l.definition, p.topic))
		if err != nil {
			p.setTask(nil, err)
			continue
		}
		p.mu.Lock()
		p.locatedAt = time.Now()
		p.mu.Unlock()
		found(p, located)
	}
}

// route assigns a partition to the worker for the probe's leader, unless that leader has been replaced. Copying from an
// unconfirmed leader is safe, because it sends only committed records. Only the lag is unknown then.
func (l *link) route(ctx context.Context, p ledPartition, located *probe) {
	if located.isLeader.Result == verdict.Disproven {
		// If the outdated route has come from an isolated broker, the current task may be right.
		if t := p.currentTask(); t == nil || t.route == located.route || t.worker.link != l {
			p.setTask(nil, errors.New(located.isLeader.Reason))
		}
		l.wake.Notify()
		return
	}
	l.lanes.start(l.source.roundTrip(), len(*l.source.addresses.Load()), l.definition.Spec.ThrottleBytesPerSecond)
	p.setTask(&task{p.partition, l.workerFor(ctx, p.tp, located.route), p.epoch, located.route}, nil)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isr = located.isr
	p.needsLookup = located.hasDoubt
	p.doubt = located.isLeader.Reason
	if located.isLeader.IsProven() {
		p.isLeader = located.isLeader
	}
	p.watchSettings(time.Now())
}

// workerFor returns the worker for a partition's lane and leader, and starts it if necessary.
func (l *link) workerFor(ctx context.Context, tp kafka.TopicPartition, r route) *worker {
	id := workerID{r.leader, l.lanes.of(tp)}
	w := l.workers[id]
	if w == nil {
		w = newWorker(l, id)
		l.workers[id] = w
		ctx, w.stop = context.WithCancel(ctx)
		l.goroutines.Go(func() { w.run(ctx) })
	}
	return w
}

// onRefusal must be called if the source has closed a new connection without a response. It reports whether the link
// will close some of its own connections.
func (l *link) onRefusal() bool {
	if !l.lanes.collapse() {
		return false
	}
	l.logger.Warn("The mirror now fetches over one connection to each broker, because its source closes new ones",
		"hint", "if the mirror falls behind, raise the source's limits, such as max.connections.per.ip")
	l.wake.Notify()
	return true
}

func (p *partition) currentTask() *task {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.task
}

// setTask replaces the task unless it is equal to t. If t is nil, err may give the reason.
func (p *partition) setTask(t *task, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t != nil && p.task != nil && *t == *p.task {
		return
	}
	p.observe()
	p.task = t
	p.isCopying = false
	p.isLeader = verdict.Verdict{}
	if err != nil {
		p.fail(err)
	}
}

// limitFetch reduces the size of a worker's fetch to its share of the memory and of the throttle. The workers that have
// a backlog share the throttle only with each other.
func (l *link) limitFetch(size int, isBehind bool) int {
	workers := max(l.numWorkers.Load(), 1)
	limit := max(fetchMemory/workers, minFetchBytes)
	if isBehind {
		workers = max(l.numBehind.Load(), 1)
	}
	if rate := l.definition.Spec.ThrottleBytesPerSecond; rate > 0 {
		limit = min(limit, rate/workers/2+1)
	}
	return min(size, int(limit))
}
