package mirror

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/throttle"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

const (
	// linkInterval is the time between two checks of a link's partitions, and minLinkInterval the least such time.
	linkInterval    = time.Second
	minLinkInterval = 100 * time.Millisecond
)

// link runs one version of a mirror's definition on this broker.
type link struct {
	*mirror
	definition *metadata.Mirror
	source     *source
	limiter    throttle.Throttle
	// wake requests a check of the partitions.
	wake       signal
	numWorkers atomic.Int64
	syncer     *syncer

	goroutines sync.WaitGroup
	// workers and tasks hold the worker of each source broker and its tasks. Only run uses them.
	workers map[kafka.NodeID]*worker
	tasks   map[*worker][]*task
}

// run copies the partitions that this broker leads until ctx is done.
func (l *link) run(ctx context.Context) {
	defer l.goroutines.Wait()
	defer l.source.close()
	l.goroutines.Go(func() { l.syncer.run(ctx) })
	for ctx.Err() == nil {
		l.assign(ctx, l.updatePartitions())
		_ = pause.For(ctx, minLinkInterval)
		l.wake.wait(ctx, linkInterval)
	}
}

// ledPartition is a partition in the state Mirroring that this broker leads.
type ledPartition struct {
	*partition
	epoch    kafka.LeaderEpoch
	sourceID string
}

// updatePartitions makes the mirror's partitions match the metadata, and returns those that must be copied.
func (m *mirror) updatePartitions() (copied []ledPartition) {
	old, next := *m.partitions.Load(), partitions{}
	for topic, state := range m.service.image().TopicsOfMirror(m.name) {
		if state.State == mirrortag.Stopped || state.State == mirrortag.Truncating {
			continue
		}
		for r, epoch := range m.service.ledReplicas(topic) {
			p := old[r]
			if p == nil || state.State == mirrortag.Mirroring && p.sinceMs != state.SinceMs {
				p = &partition{
					mirror: m, replica: r, tp: r.TopicPartition(), sinceMs: state.SinceMs,
					sourceEnd: kafka.UnknownOffset, emptyAt: time.UnixMilli(state.EmptyAtMs),
				}
				if slices.Contains(m.service.image().MirrorDetails(topic.Name).Emptied, p.tp.Partition) {
					p.emptyAt = time.UnixMilli(state.SinceMs)
				}
			}
			next[r] = p
			if state.State == mirrortag.Mirroring {
				copied = append(copied, ledPartition{p, epoch, state.SourceID})
			} else {
				p.setTask(nil, nil)
			}
		}
	}
	m.partitions.Store(&next)
	return copied
}

// assign distributes the partitions among the workers. It asks the source only about those that are not being copied.
func (l *link) assign(ctx context.Context, led []ledPartition) {
	var unsettled []ledPartition
	topics := map[string]bool{}
	for _, p := range led {
		if !p.maintain(l) {
			unsettled, topics[p.tp.Topic] = append(unsettled, p), true
		}
	}
	if len(unsettled) > 0 {
		l.reroute(ctx, unsettled, slices.Collect(maps.Keys(topics)))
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
			l.source.fetches.Disconnect(func(node kafka.NodeID) bool { return node == id })
		} else if !slices.Equal(tasks[w], l.tasks[w]) {
			w.assigned.Store(new(tasks[w]))
			w.wake.notify()
		}
	}
	l.tasks = tasks
	l.numWorkers.Store(int64(len(tasks)))
}

// maintain follows the source's log start offset, and reports whether the link is copying the partition.
func (p ledPartition) maintain(l *link) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isCopying || p.task.epoch != p.epoch || p.task.worker.link != l {
		return false
	}
	_ = p.replica.FollowSourceStart(p.sourceStart, p.epoch) // The next append reports the same failure.
	return !p.task.worker.isSilent()
}

// reroute looks up the source's leaders of the partitions.
func (l *link) reroute(ctx context.Context, partitions []ledPartition, topics []string) {
	source, err := l.source.describe(ctx, topics)
	for _, p := range partitions {
		if err != nil {
			if t := p.currentTask(); t == nil || t.epoch != p.epoch || t.worker.link != l {
				p.setTask(nil, err)
			}
			continue
		}
		r, err := source.route(p.tp, p.sourceID)
		if err = cmp.Or(source.checkCluster(l.definition), err); err != nil {
			p.setTask(nil, err)
			continue
		}
		w := l.workers[r.leader]
		if w == nil {
			w = newWorker(l, r.leader)
			l.workers[r.leader] = w
			var workerCtx context.Context
			workerCtx, w.stop = context.WithCancel(ctx)
			l.goroutines.Go(func() { w.run(workerCtx) })
		}
		p.setTask(&task{p.partition, w, p.epoch, r}, nil)
	}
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
	p.task, p.isCopying = t, false
	if err != nil {
		p.fail(err)
	}
}

// limitFetch reduces the size of a worker's fetch to its share of the memory and of the throttle.
func (l *link) limitFetch(size int) int {
	workers := max(l.numWorkers.Load(), 1)
	limit := max(fetchMemory/workers, minFetchBytes)
	if rate := l.definition.Spec.ThrottleBytesPerSecond; rate > 0 {
		limit = min(limit, rate/workers/2+1)
	}
	return min(size, int(limit))
}
