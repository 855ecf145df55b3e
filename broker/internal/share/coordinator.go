package share

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

// Coordinator runs the shards of __share_group_state that this broker leads. Safe for concurrent use.
type Coordinator struct {
	opts    *Options
	stats   *Stats
	runtime *coordinator.Runtime[*sharestate.Shard, sharestate.Record]
}

func newCoordinator(opts *Options, stats *Stats) *Coordinator {
	b := opts.Config()
	return &Coordinator{opts, stats, coordinator.New(coordinator.Options[*sharestate.Shard, sharestate.Record]{
		Name: "ShareCoordinator", Topic: kafka.ShareGroupStateTopic, DefaultPartitions: int32(b.ShareCoordinatorStateTopicNumPartitions),
		NodeID: opts.NodeID, Log: replica.CoordinatorLog{Manager: opts.Replicas}, Codec: sharestate.Codec{}, Logger: opts.Logger,
		Threads: b.ShareCoordinatorThreads,
		NewShard: func(_ kafka.TopicPartition, env coordinator.Env) *sharestate.Shard {
			return sharestate.NewShard(sharestate.Options{
				Env: env, UpdatesPerSnapshot: b.ShareCoordinatorSnapshotUpdateRecordsPerSnapshot,
				ColdSnapshotInterval: b.ShareCoordinatorColdPartitionSnapshotInterval,
			})
		},
		Settings: func() coordinator.Settings {
			return coordinator.Settings{
				AppendLinger: max(b.ShareCoordinatorAppendLinger, coordinator.AdaptiveLinger), WriteTimeout: b.ShareCoordinatorWriteTimeout,
				Compression: compress.Codec(b.ShareCoordinatorStateTopicCompressionCodec), MaxCachedBuffer: opts.Config().ShareCoordinatorCachedBufferMaxBytes,
			}
		},
	})}
}

// Serve answers InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState,
// DeleteShareGroupState or ReadShareGroupStateSummary, when all that the answer rests on is committed.
func (c *Coordinator) Serve(ctx context.Context, req kmsg.Request) kmsg.Response {
	if m := messageOf(req); m.GroupID == "" || slices.ContainsFunc(m.Topics, func(t messageTopic) bool { return len(t.Partitions) == 0 }) {
		return req.ResponseKind() // As Kafka does.
	}
	return respond(req, func(all []sharestate.Request) []answer { return gather(ctx, all, c.submit) })
}

func (c *Coordinator) submit(req sharestate.Request, done func(answer)) {
	var a answer
	c.runtime.Submit(c.runtime.PartitionOf(req.Key.String()), func(s *sharestate.Shard, now time.Time) (r sharestate.Result, _ error) {
		a.State, r, a.err = s.Decide(now, req) // A refusal waits for what it rests on, too.
		c.stats.StateWrites.Add(int64(len(r.Records)))
		return r, nil
	}, func(err error) {
		if err != nil {
			a.err = coordinator.ResponseError(err)
		}
		done(a)
	})
}

// gather begins all requests, and waits for their answers or the end of ctx.
func gather(ctx context.Context, all []sharestate.Request, begin func(sharestate.Request, func(answer))) []answer {
	arriving, answers := make([]answer, len(all)), make([]answer, len(all))
	for i, err := range coordinator.Each(ctx, len(all), func(i int, done func(error)) {
		begin(all[i], func(a answer) {
			arriving[i] = a
			done(nil)
		})
	}) {
		if answers[i].err = kerr.CoordinatorNotAvailable; err == nil {
			answers[i] = arriving[i]
		}
	}
	return answers
}

// keepPruned deletes the records that no state needs, until ctx ends.
func (c *Coordinator) keepPruned(ctx context.Context) {
	for pause.For(ctx, c.opts.Config().ShareCoordinatorStateTopicPruneInterval) == nil {
		for _, tp := range c.runtime.Partitions() {
			if err := c.prune(ctx, tp); err != nil && ctx.Err() == nil && !kerr.IsRetriable(err) {
				c.opts.Logger.Warn("Share state is not pruned, and its log grows", "partition", tp.String(), "error", err,
					"hint", "the topic must have cleanup.policy=delete")
			}
		}
	}
}

func (c *Coordinator) prune(ctx context.Context, tp kafka.TopicPartition) error {
	r, err := c.opts.Replicas.Replica(tp)
	if err != nil {
		return err
	}
	needed := r.Log().HighWatermark()
	if err := c.runtime.Write(ctx, tp, func(s *sharestate.Shard, _ time.Time) (sharestate.Result, error) {
		needed = s.OldestNeeded(needed)
		return sharestate.Result{}, nil
	}); err != nil || needed <= r.Log().LogStartOffset() {
		return err
	}
	// Else a power failure could take the new snapshots when the old ones are gone.
	if err := r.Log().Flush(ctx, r.Log().LogEndOffset()); err != nil {
		return err
	}
	deletions := []replica.Deletion{{TopicPartition: tp, Offset: needed}}
	c.opts.Replicas.DeleteRecords(ctx, c.opts.Config().ShareCoordinatorWriteTimeout, deletions)
	return deletions[0].Err
}
