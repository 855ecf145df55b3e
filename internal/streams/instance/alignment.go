package instance

import (
	"context"
	"errors"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/task"
)

// followCommits reads the progress of all tasks while a task asks for it, until ctx ends. It returns only a fatal
// error. Unlike a watermark, the result is also available during a backlog.
func (p *progressProbe) followCommits(ctx context.Context) error {
	for {
		select {
		case <-p.commitsWanted:
		case <-ctx.Done():
			return nil
		}
		if progress, err := p.readCommits(ctx); isFatal(err) {
			return err
		} else if err == nil {
			p.commits.Store(&progress)
		}
		_ = pause.For(ctx, probeInterval)
	}
}

func (p *progressProbe) readCommits(ctx context.Context) (task.Progress, error) {
	topics, err := p.cluster.metadata(ctx, p.sources)
	if err != nil {
		return nil, err
	}
	partitions := partitionsOf(topics)
	committed, err := p.cluster.fetchOffsets(ctx, allowPending, partitions)
	if err != nil {
		return nil, err
	}
	ends, err := p.listEnds(ctx, topics, partitions)
	if err != nil {
		return nil, err
	}
	progress := task.Progress{}
	for name, topic := range topics {
		for i := range topic.Leaders {
			tp := topicPartition{name, int32(i)}
			progress[name] = append(progress[name], task.NewPartitionProgress(committed[tp], ends[tp]))
		}
	}
	return progress, nil
}

// listEnds returns the end offsets of all source partitions, or fails.
func (p *progressProbe) listEnds(
	ctx context.Context, topics map[string]fetch.Metadata, partitions []topicPartition,
) (map[topicPartition]int64, error) {
	ends, err := p.cluster.listOffsets(ctx, topics, latestOffset, partitions)
	if err == nil && (len(topics) < len(p.sources) || !hasAll(ends, partitions)) {
		return nil, errors.New("a source partition is unavailable")
	}
	for tp, end := range ends {
		if limits, ok := p.limits[tp.topic]; ok {
			ends[tp] = min(end, limits[tp.partition])
		}
	}
	return ends, err
}

// align passes the progress of the other tasks to a task that waits for them.
func (t *ownedTask) align() error {
	if t.task == nil || !t.task.NeedsProgress() {
		return nil
	}
	probe := t.session.progress
	signal(probe.commitsWanted)
	latest := probe.commits.Load()
	if latest == nil {
		return nil
	}
	defer t.noteClockChanges()
	return t.task.Align(*latest)
}

// noteClockChanges makes the next commit include the task if a clock has moved, which shows in the offsets' metadata.
func (t *ownedTask) noteClockChanges() {
	in := t.task.Inputs()[0]
	t.changed = t.changed || in.Offset() != t.committed[in.Topic]
}
