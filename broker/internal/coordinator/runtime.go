package coordinator

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

// Options configures a Runtime. Topic, Log, Codec, NewShard and Logger are required.
type Options[S Shard[R], R any] struct {
	// Name identifies the coordinator in log lines, for example "GroupCoordinator".
	Name string
	// Topic is the internal topic. Each of its partitions is the log of one shard.
	Topic string
	// DefaultPartitions is the partition count to assume for the coordinator's internal topic until that topic exists.
	DefaultPartitions int32
	NodeID            kafka.NodeID
	Log               Log
	// Codec encodes and decodes the records of the topic. It must be safe for concurrent use.
	Codec Codec[R]
	// NewShard returns an empty state machine for a partition.
	NewShard func(tp kafka.TopicPartition, env Env) S
	Logger   *slog.Logger
	// Threads is the number of event loops (group.coordinator.threads). Zero means 1.
	Threads int
	// Settings returns the current dynamic settings. If it is nil, the defaults apply.
	Settings func() Settings
}

// Settings holds the options that may change at run time. The runtime fetches them on every use.
type Settings struct {
	// AppendLinger is how long a batch waits for more records (group.coordinator.append.linger.ms). Zero appends after
	// every write. With AdaptiveLinger, a batch collects the writes that are already queued and does not wait.
	AppendLinger time.Duration
	// WriteTimeout limits how long an operation waits to be committed (offsets.commit.timeout.ms). Zero means 5
	// seconds.
	WriteTimeout time.Duration
	// Compression is applied to the batches (offsets.topic.compression.codec).
	Compression compress.Codec
	// MaxCachedBuffer is the size in bytes of the largest buffer that a partition keeps for its next batch
	// (group.coordinator.cached.buffer.max.bytes). Zero means 1 MiB.
	MaxCachedBuffer int
}

// AdaptiveLinger is the AppendLinger value that batches already queued writes without waiting for more.
const AdaptiveLinger time.Duration = -1

// Runtime runs a coordinator's state machines (shards), one for each partition of an internal topic that this broker
// leads. It is safe for concurrent use. Operations complete only while Run is running.
//
// Runtime is an interface to keep the build fast. Go compiles the methods of a generic struct, and of the structs in
// its fields, again in every package that uses a coordinator.
type Runtime[S Shard[R], R any] interface {
	// Run runs the event loops until ctx is done. It then unloads every partition, fails pending operations with
	// COORDINATOR_NOT_AVAILABLE, and returns after all of the runtime's goroutines have exited.
	Run(ctx context.Context) error

	// Follow applies a metadata update. It loads or unloads the partitions whose leader changed, and passes the update
	// to the shards. The replica manager must have applied the update first.
	Follow(delta *metadata.Delta, image *metadata.Image)

	// PartitionOf returns the partition that a group ID or transactional ID maps to. The leader of that partition is
	// the ID's coordinator.
	PartitionOf(id string) kafka.TopicPartition

	// Partitions returns the partitions that this broker coordinates or is loading, in unspecified order.
	Partitions() []kafka.TopicPartition

	// Submit runs op on the partition's shard. It calls done exactly once, when all state that op wrote or read is
	// committed or when the operation has failed. done runs on an event loop and must not block. It receives an error
	// from op or from the log (see ResponseError), or COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR,
	// COORDINATOR_NOT_AVAILABLE or REQUEST_TIMED_OUT.
	Submit(tp kafka.TopicPartition, op func(s S, now time.Time) (Result[R], error), done func(error))

	// Write is like Submit but waits for the result. If ctx is done first, Write returns ctx.Err(). In that case op may
	// still run, so the caller must not read variables that op sets.
	Write(ctx context.Context, tp kafka.TopicPartition, op func(s S, now time.Time) (Result[R], error)) error

	// Read runs op on the committed state of the partition's shard and then calls done, without waiting for
	// replication. op must not modify the shard. For state that is never written to the log, such as heartbeat times,
	// op sees the latest value.
	Read(tp kafka.TopicPartition, op func(s S), done func(error))

	// EndTransaction appends a transaction marker after all earlier writes to the partition, and replays it. It calls
	// done as Submit does.
	EndTransaction(tp kafka.TopicPartition, m Marker, done func(error))

	// LoadTimes returns the longest and the mean time to load a partition since the runtime started, including the wait
	// for a free loader. Both are zero before the first load.
	LoadTimes() (longest, mean time.Duration)
}

// runtime implements Runtime.
type runtime[S Shard[R], R any] struct {
	opts  Options[S, R]
	loops []*loop[S, R]
	// loading is a semaphore that limits the number of concurrent loads.
	loading chan struct{}
	// image is the latest snapshot of the cluster metadata.
	image atomicptr.Of[metadata.Image]

	mu struct {
		percpu.RWMutex
		partitions map[kafka.TopicPartition]*partition[S, R]
		closed     bool
		loaders    sync.WaitGroup
		// loads is the number of successful loads, and loadTime is their total duration.
		loads                 int64
		loadTime, longestLoad time.Duration
	}
}

// New returns a Runtime that has no partitions yet.
func New[S Shard[R], R any](opts Options[S, R]) Runtime[S, R] {
	invariant.Assert(
		opts.Topic != "" && opts.Log != nil && opts.Codec != nil && opts.NewShard != nil && opts.Logger != nil,
		"runtime %q is missing a required option", opts.Name)
	opts.Threads = max(opts.Threads, 1)
	rt := &runtime[S, R]{opts: opts, loading: make(chan struct{}, opts.Threads)}
	atomicptr.Store(&rt.image, metadata.EmptyImage())
	rt.mu.partitions = make(map[kafka.TopicPartition]*partition[S, R])
	for range opts.Threads {
		rt.loops = append(rt.loops, &loop[S, R]{wake: make(chan struct{}, 1)})
	}
	return rt
}

func (rt *runtime[S, R]) settings() Settings {
	var s Settings
	if rt.opts.Settings != nil {
		s = rt.opts.Settings()
	}
	if s.WriteTimeout == 0 {
		s.WriteTimeout = 5 * time.Second
	}
	if s.MaxCachedBuffer == 0 {
		s.MaxCachedBuffer = 1 << 20
	}
	return s
}

func (rt *runtime[S, R]) Run(ctx context.Context) error {
	var g errgroup.Group
	for _, l := range rt.loops {
		g.Go(func() error {
			l.run(ctx)
			return nil
		})
	}
	<-ctx.Done()
	rt.mu.Lock()
	rt.mu.closed = true
	for _, p := range rt.mu.partitions {
		p.cancelLoad()
	}
	rt.mu.Unlock()
	rt.mu.loaders.Wait()
	return g.Wait()
}

func (rt *runtime[S, R]) Follow(delta *metadata.Delta, image *metadata.Image) {
	atomicptr.Store(&rt.image, image)
	topics := delta.Topics()
	for _, change := range topics {
		if change.New == nil && change.Old.Name == rt.opts.Topic {
			for _, id := range change.Partitions {
				rt.unload(rt.topicPartition(id), kafka.NoLeaderEpoch)
			}
		}
		if change.New != nil && change.New.Name == rt.opts.Topic {
			for _, id := range change.Partitions {
				rt.applyLeaderChange(rt.topicPartition(id), change.New.Partition(id))
			}
		}
	}
	for _, l := range rt.loops {
		l.post(func(now time.Time) {
			for _, p := range l.partitions {
				p.follow(now, topics, image)
			}
		})
	}
}

func (rt *runtime[S, R]) applyLeaderChange(tp kafka.TopicPartition, p *metadata.Partition) {
	if p.Leader == rt.opts.NodeID {
		rt.load(tp, p.LeaderEpoch)
	} else {
		rt.unload(tp, p.LeaderEpoch)
	}
}

// load makes this broker the coordinator of a partition that it leads in the given epoch. The log is read in the
// background.
func (rt *runtime[S, R]) load(tp kafka.TopicPartition, epoch kafka.LeaderEpoch) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if rt.mu.closed {
		return
	}
	p, ok := rt.mu.partitions[tp]
	if !ok {
		p = newPartition(rt, rt.loopOf(tp), tp)
		rt.mu.partitions[tp] = p
	}
	p.loadsQueued++
	if p.isResigned || epoch > p.queuedEpoch {
		p.queuedEpoch = epoch
	}
	p.isResigned = false
	p.loop.post(func(now time.Time) {
		p.load(now, epoch)
		rt.mu.Lock()
		defer rt.mu.Unlock()
		p.loadsQueued--
	})
}

// unload stops coordinating a partition because another broker leads it in the given epoch. It has no effect if the
// partition was loaded in a later epoch. With NoLeaderEpoch, which is used for a deleted partition, it always unloads.
func (rt *runtime[S, R]) unload(tp kafka.TopicPartition, epoch kafka.LeaderEpoch) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	p := rt.mu.partitions[tp]
	if p == nil {
		return
	}
	if epoch != kafka.NoLeaderEpoch && epoch < p.queuedEpoch {
		return
	}
	p.isResigned = true
	p.loop.post(func(now time.Time) {
		p.unload(now, kerr.NotCoordinator)
		rt.drop(p)
	})
}

func (rt *runtime[S, R]) PartitionOf(id string) kafka.TopicPartition {
	n := rt.opts.DefaultPartitions
	if topic := atomicptr.Load(&rt.image).Topic(rt.opts.Topic); topic != nil {
		n = int32(topic.NumPartitions())
	}
	return rt.topicPartition(kafka.CoordinatorPartition(id, n))
}

func (rt *runtime[S, R]) topicPartition(id int32) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: rt.opts.Topic, Partition: id}
}

func (rt *runtime[S, R]) Partitions() []kafka.TopicPartition {
	defer rt.mu.RLock().RUnlock()
	tps := make([]kafka.TopicPartition, 0, len(rt.mu.partitions))
	for tp, p := range rt.mu.partitions {
		if !p.isResigned {
			tps = append(tps, tp)
		}
	}
	return tps
}

func (rt *runtime[S, R]) Submit(
	tp kafka.TopicPartition, op func(s S, now time.Time) (Result[R], error), done func(error),
) {
	rt.post(tp, func(p *partition[S, R], now time.Time) { p.execute(now, op, done) }, done)
}

func (rt *runtime[S, R]) Write(
	ctx context.Context, tp kafka.TopicPartition, op func(s S, now time.Time) (Result[R], error),
) error {
	return Wait(ctx, func(done func(error)) { rt.Submit(tp, op, done) })
}

func (rt *runtime[S, R]) Read(tp kafka.TopicPartition, op func(s S), done func(error)) {
	rt.post(tp, func(p *partition[S, R], _ time.Time) { p.read(op, done) }, done)
}

func (rt *runtime[S, R]) EndTransaction(tp kafka.TopicPartition, m Marker, done func(error)) {
	rt.post(tp, func(p *partition[S, R], now time.Time) { p.endTransaction(now, m, done) }, done)
}

func (rt *runtime[S, R]) post(tp kafka.TopicPartition, event func(*partition[S, R], time.Time), done func(error)) {
	p := rt.partition(tp)
	if p == nil {
		done(kerr.NotCoordinator)
		return
	}
	if !p.loop.post(func(now time.Time) { event(p, now) }) {
		done(kerr.CoordinatorNotAvailable)
	}
}

// WaitAll starts n operations and waits until all have completed or ctx is done. It returns their errors by index, with
// context.Canceled for operations that did not complete.
func WaitAll(ctx context.Context, n int, begin func(i int, done func(error))) (errs []error) {
	type outcome struct {
		i   int
		err error
	}
	outcomes := make(chan outcome, n)
	errs = make([]error, n)
	for i := range errs {
		errs[i] = context.Canceled
		begin(i, func(err error) { outcomes <- outcome{i, err} })
	}
	for range n {
		select {
		case o := <-outcomes:
			errs[o.i] = o.err
		case <-ctx.Done():
			return errs
		}
	}
	return errs
}

// Wait starts an operation and returns its error, or ctx.Err() if ctx is done first.
func Wait(ctx context.Context, submit func(done func(error))) error {
	outcome := make(chan error, 1)
	submit(func(err error) { outcome <- err })
	select {
	case err := <-outcome:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// partition returns nil unless this broker coordinates the partition or is loading it.
func (rt *runtime[S, R]) partition(tp kafka.TopicPartition) *partition[S, R] {
	defer rt.mu.RLock().RUnlock()
	if p := rt.mu.partitions[tp]; p != nil && !p.isResigned {
		return p
	}
	return nil
}

// drop removes an unloaded partition from the runtime, unless a new load is already queued or has replaced it.
func (rt *runtime[S, R]) drop(p *partition[S, R]) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if p.loadsQueued == 0 && rt.mu.partitions[p.tp] == p {
		delete(rt.mu.partitions, p.tp)
	}
}

func (rt *runtime[S, R]) loopOf(tp kafka.TopicPartition) *loop[S, R] {
	return rt.loops[int(uint32(tp.Partition))%len(rt.loops)]
}
