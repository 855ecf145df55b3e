package instance

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/streams/task"
)

// Reader fetches committed records for a task that belongs to no group. It is not safe for concurrent use.
type Reader struct {
	ctx     context.Context
	cancel  context.CancelFunc
	fetcher *fetcher
	probe   *progressProbe
	probing sync.WaitGroup
	// progress is the last result of the probe that the task has received. It may be nil.
	progress *probeResult
}

// Range is the offsets from Start up to End in one partition.
type Range struct {
	Topic      string
	Partition  int32
	Start, End int64
	// LeaderEpoch belongs to the leader that has reported the offsets.
	LeaderEpoch int32
}

// NewReader returns a Reader for the sources of a topology. It works until ctx ends. The caller must close it.
func NewReader(ctx context.Context, topology *task.Topology, options []kgo.Opt, upstream Upstream) (*Reader, error) {
	ctx, cancel := context.WithCancel(ctx)
	options = append(slices.Clip(options), kgo.WithContext(ctx), client.WatchBrokers())
	c, err := newCluster(topology.Plan.Application, options)
	if err != nil {
		cancel()
		return nil, err
	}
	r := &Reader{
		ctx: ctx, cancel: cancel, fetcher: newFetcher(c, newScheduler(Budget{})),
		probe: newProgressProbe(topology, c, upstream, slog.Default()),
	}
	r.probing.Go(func() { r.probe.run(ctx) })
	return r, nil
}

// Align passes the time and the progress of the applications that write the input to the task. The caller must call it
// after each Poll.
func (r *Reader) Align(t *task.Task) (err error) {
	r.progress, _, err = r.probe.align(t, r.progress)
	return err
}

// IsWaiting reports whether the task has been held back for some time.
func (r *Reader) IsWaiting(t *task.Task) bool { return r.probe.obstacleOf(t).Exists() }

// Ranges returns the offsets that each partition of the topics has, up to the high watermark. It retries for a few
// seconds, and then fails with task.ErrUnavailable.
func (r *Reader) Ranges(topics ...string) ([]Range, error) {
	f := r.fetcher
	for deadline := time.Now().Add(requestTimeout); time.Now().Before(deadline); {
		if err := f.loadTopics(r.ctx, topics...); err != nil {
			return nil, err
		}
		partitions := partitionsOf(f.topics)
		listed, err := f.cluster.listRanges(r.ctx, f.topics, partitions)
		if err != nil {
			return nil, err
		}
		if len(f.topics) >= len(topics) && hasAll(listed, partitions) {
			ranges := make([]Range, len(partitions))
			for i, tp := range partitions {
				ranges[i] = Range{tp.topic, tp.partition, listed[tp].start, listed[tp].end, f.leaderEpoch(tp)}
			}
			return ranges, nil
		}
		if err := pause.For(r.ctx, retryDelay); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("list the offsets of %s: a topic is missing or has an offline partition: %w",
		strings.Join(topics, ", "), task.ErrUnavailable)
}

// Follow makes Poll pass the result of each fetch from a partition to deliver, until stop is called. Ranges must have
// returned the partition. No fetch starts while isFull is true. The results end at from.End.
func (r *Reader) Follow(from Range, isFull func() bool, deliver func(task.Fetched) error) (stop func()) {
	c := &cursor{topicPartition: topicPartition{from.Topic, from.Partition}, isFull: isFull}
	c.startAt(from.Start, from.LeaderEpoch)
	c.deliver = func(f task.Fetched) error {
		r.probe.noteProducers(f.Records)
		return deliver(f.Before(from.End))
	}
	r.fetcher.add(c)
	return func() { c.closed = true }
}

// Poll waits briefly for one response, and delivers it. After an error, the Reader can only be closed.
func (r *Reader) Poll() error {
	if err := r.fetcher.send(r.ctx); err != nil {
		return err
	}
	select {
	case result := <-r.fetcher.results:
		return r.fetcher.handle(result)
	case <-r.probe.updated:
		return nil
	case <-time.After(min(time.Second, r.fetcher.untilNextSend())):
		return nil
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
}

// Close ends all requests and closes the connections.
func (r *Reader) Close() {
	r.cancel()
	r.probing.Wait()
	r.fetcher.close()
	r.fetcher.cluster.client.Close()
}
