package share

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

// Coordinator runs the shards of __share_group_state that this broker leads. It is safe for concurrent use.
type Coordinator struct {
	opts    *Options
	stats   *Stats
	runtime coordinator.Runtime[*sharestate.Shard, sharestate.Record]
}

func newCoordinator(opts *Options, stats *Stats) *Coordinator {
	b := opts.Config()
	return &Coordinator{opts, stats, coordinator.New(coordinator.Options[*sharestate.Shard, sharestate.Record]{
		Name:              "ShareCoordinator",
		Topic:             kafka.ShareGroupStateTopic,
		DefaultPartitions: int32(b.ShareCoordinatorStateTopicNumPartitions),
		NodeID:            opts.NodeID,
		Log:               replica.CoordinatorLog{Replicas: opts.Replicas},
		Codec:             sharestate.Codec{},
		Logger:            opts.Logger,
		Threads:           b.ShareCoordinatorThreads,
		NewShard: func(_ kafka.TopicPartition, env coordinator.Env) *sharestate.Shard {
			return sharestate.NewShard(sharestate.Options{
				Env: env, UpdatesPerSnapshot: b.ShareCoordinatorSnapshotUpdateRecordsPerSnapshot,
				ColdSnapshotInterval: b.ShareCoordinatorColdPartitionSnapshotInterval,
			})
		},
		Settings: func() coordinator.Settings {
			return coordinator.Settings{
				AppendLinger:    max(b.ShareCoordinatorAppendLinger, coordinator.AdaptiveLinger),
				WriteTimeout:    b.ShareCoordinatorWriteTimeout,
				Compression:     compress.Codec(b.ShareCoordinatorStateTopicCompressionCodec),
				MaxCachedBuffer: opts.Config().ShareCoordinatorCachedBufferMaxBytes,
			}
		},
	})}
}

// Serve handles InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and
// ReadShareGroupStateSummary. It returns once the state that the response depends on is committed.
func (c *Coordinator) Serve(ctx context.Context, req kmsg.Request) kmsg.Response {
	m := messageOf(req)
	if m.GroupID == "" || slices.ContainsFunc(m.Topics, func(t messageTopic) bool { return len(t.Partitions) == 0 }) {
		// Like Kafka, return an empty response if the group ID is empty or a topic lists no partitions.
		return req.ResponseKind()
	}
	return respond(req, func(all []sharestate.Request) []stateResult { return runAll(ctx, all, c.submit) })
}

func (c *Coordinator) submit(req sharestate.Request, done func(stateResult)) {
	var a stateResult
	c.runtime.Submit(c.runtime.PartitionOf(req.Key.String()),
		func(s *sharestate.Shard, now time.Time) (r sharestate.Result, _ error) {
			// If the request is rejected, store the error in a.err instead of returning it. The coordinator runtime
			// then delays the response until the state that caused the rejection is committed.
			a.State, r, a.err = s.Decide(now, req)
			c.stats.StateWrites.Add(int64(len(r.Records)))
			return r, nil
		}, func(err error) {
			if err != nil {
				a.err = coordinator.ResponseError(err)
			}
			done(a)
		})
}

// runAll starts all requests and waits until they complete or ctx is done.
func runAll(
	ctx context.Context, all []sharestate.Request, begin func(sharestate.Request, func(stateResult)),
) []stateResult {
	arriving := make([]stateResult, len(all))
	results := make([]stateResult, len(all))
	for i, err := range coordinator.WaitAll(ctx, len(all), func(i int, done func(error)) {
		begin(all[i], func(a stateResult) {
			arriving[i] = a
			done(nil)
		})
	}) {
		results[i].err = kerr.CoordinatorNotAvailable
		if err == nil {
			results[i] = arriving[i]
		}
	}
	return results
}

// pruneLoop periodically deletes obsolete records from __share_group_state until ctx is done.
func (c *Coordinator) pruneLoop(ctx context.Context) {
	for pause.For(ctx, c.opts.Config().ShareCoordinatorStateTopicPruneInterval) == nil {
		for _, tp := range c.runtime.Partitions() {
			if err := c.prune(ctx, tp); err != nil && ctx.Err() == nil && !kerr.IsRetriable(err) {
				c.opts.Logger.Warn("Could not prune the share state log, so it keeps growing",
					"partition", tp.String(), "error", err,
					"hint", "set cleanup.policy=delete on the topic")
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
		needed = s.OldestNeededOffset(needed)
		return sharestate.Result{}, nil
	}); err != nil || needed <= r.Log().LogStartOffset() {
		return err
	}
	// Flush the log before deleting its old records. Otherwise a power failure could lose the new snapshots after the
	// old ones were deleted.
	if err := r.Log().Flush(ctx, r.Log().LogEndOffset()); err != nil {
		return err
	}
	deletions := []replica.Deletion{{TopicPartition: tp, Offset: needed}}
	c.opts.Replicas.DeleteRecords(ctx, c.opts.Config().ShareCoordinatorWriteTimeout, deletions)
	return deletions[0].Err
}
