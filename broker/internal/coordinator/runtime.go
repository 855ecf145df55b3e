package coordinator

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

// Options configures a Runtime. Topic, Log, Codec, NewShard and Logger are required.
type Options[S Shard[R], R any] struct {
	// Name stands in log lines: GroupCoordinator.
	Name string
	// Topic is the internal topic, whose partitions are the shards' logs.
	Topic string
	// DefaultPartitions is the number of partitions that the topic will have.
	DefaultPartitions int32
	NodeID            kafka.NodeID
	Log               Log
	// Codec is used from several goroutines.
	Codec Codec[R]
	// NewShard makes the empty state machine of a partition.
	NewShard func(tp kafka.TopicPartition, env Env) S
	Logger   *slog.Logger
	// Threads is the number of event loops (group.coordinator.threads); 0 is 1.
	Threads int
	// Settings gives what may change while the runtime runs; nil is the zero value.
	Settings func() Settings
}

// Settings are asked for whenever they matter.
type Settings struct {
	// AppendLinger is how long a batch waits for more records, in full: 0 appends
	// after every write. With AdaptiveLinger all that is queued when a batch is
	// begun goes into it, and nothing waits (group.coordinator.append.linger.ms).
	AppendLinger time.Duration
	// WriteTimeout bounds how long an operation waits to be committed
	// (offsets.commit.timeout.ms); 0 is 5 seconds.
	WriteTimeout time.Duration
	// Compression is applied to the batches (offsets.topic.compression.codec).
	Compression compress.Codec
	// MaxCachedBuffer bounds the buffer kept per partition for the next batch, in
	// bytes (group.coordinator.cached.buffer.max.bytes); 0 is 1 MiB.
	MaxCachedBuffer int
}

// AdaptiveLinger is the AppendLinger that batches what is queued.
const AdaptiveLinger time.Duration = -1

// Runtime runs the shards of one internal topic. Safe for concurrent use; Run
// must be running for anything to be answered.
type Runtime[S Shard[R], R any] struct {
	opts  Options[S, R]
	loops []*loop[S, R]
	// loading bounds the number of logs read at once.
	loading chan struct{}
	// image is the newest metadata.
	image atomic.Pointer[metadata.Image]

	mu struct {
		sync.Mutex
		partitions map[kafka.TopicPartition]*partition[S, R]
		closed     bool
		loaders    sync.WaitGroup
		// So many loads have succeeded, in loadTime together.
		loads                 int64
		loadTime, longestLoad time.Duration
	}
}

// New returns a Runtime without any partition.
func New[S Shard[R], R any](opts Options[S, R]) *Runtime[S, R] {
	invariant.Assert(opts.Topic != "" && opts.Log != nil && opts.Codec != nil && opts.NewShard != nil && opts.Logger != nil,
		"runtime %q lacks a part", opts.Name)
	opts.Threads = max(opts.Threads, 1)
	rt := &Runtime[S, R]{opts: opts, loading: make(chan struct{}, opts.Threads)}
	rt.image.Store(metadata.EmptyImage())
	rt.mu.partitions = make(map[kafka.TopicPartition]*partition[S, R])
	for range opts.Threads {
		rt.loops = append(rt.loops, &loop[S, R]{wake: make(chan struct{}, 1)})
	}
	return rt
}

func (rt *Runtime[S, R]) settings() Settings {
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

// Run runs the event loops until ctx ends; then every partition is unloaded
// and everything that waits fails with COORDINATOR_NOT_AVAILABLE. It returns
// when no goroutine of the runtime is left.
func (rt *Runtime[S, R]) Run(ctx context.Context) error {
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

// Follow takes over new metadata: which partitions this broker leads, and what
// the shards have to know. The replicas must have followed it before.
func (rt *Runtime[S, R]) Follow(delta *metadata.Delta, image *metadata.Image) {
	rt.image.Store(image)
	topics := delta.Topics()
	for _, change := range topics {
		if change.New == nil && change.Old.Name == rt.opts.Topic {
			for _, id := range change.Partitions {
				rt.unload(rt.topicPartition(id), kafka.NoLeaderEpoch)
			}
		}
		if change.New != nil && change.New.Name == rt.opts.Topic {
			for _, id := range change.Partitions {
				rt.elect(rt.topicPartition(id), change.New.Partition(id))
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

func (rt *Runtime[S, R]) elect(tp kafka.TopicPartition, p *metadata.Partition) {
	if p.Leader == rt.opts.NodeID {
		rt.load(tp, p.LeaderEpoch)
	} else {
		rt.unload(tp, p.LeaderEpoch)
	}
}

// load makes this broker the coordinator of a partition, as its leader since
// that leader epoch. The log is read in the background.
func (rt *Runtime[S, R]) load(tp kafka.TopicPartition, epoch kafka.LeaderEpoch) {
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
	p.loop.post(func(now time.Time) {
		p.load(now, epoch)
		rt.mu.Lock()
		defer rt.mu.Unlock()
		p.loadsQueued--
	})
}

// unload ends being the coordinator of a partition, because another broker
// leads it since that epoch, or with NoLeaderEpoch unconditionally (the
// partition was deleted). A load of a later epoch is not undone by it.
func (rt *Runtime[S, R]) unload(tp kafka.TopicPartition, epoch kafka.LeaderEpoch) {
	if p := rt.partition(tp); p != nil {
		p.loop.post(func(now time.Time) {
			if epoch == kafka.NoLeaderEpoch || epoch >= p.epoch {
				p.unload(now, kerr.NotCoordinator)
				rt.drop(p)
			}
		})
	}
}

// PartitionOf is the partition that an id (of a group, of a transaction) belongs
// to: its leader is the id's coordinator.
func (rt *Runtime[S, R]) PartitionOf(id string) kafka.TopicPartition {
	n := rt.opts.DefaultPartitions
	if topic := rt.image.Load().Topic(rt.opts.Topic); topic != nil {
		n = int32(topic.NumPartitions())
	}
	return rt.topicPartition(kafka.CoordinatorPartition(id, n))
}

func (rt *Runtime[S, R]) topicPartition(id int32) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: rt.opts.Topic, Partition: id}
}

// Partitions lists the partitions this broker is, or is becoming, the
// coordinator of, in no order.
func (rt *Runtime[S, R]) Partitions() []kafka.TopicPartition {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	tps := make([]kafka.TopicPartition, 0, len(rt.mu.partitions))
	for tp := range rt.mu.partitions {
		tps = append(tps, tp)
	}
	return tps
}

// Submit runs op on the partition's shard and calls done once, on an event
// loop, when all that op has decided or seen is committed, or has failed; done
// must not block. The errors are those of op and of the log (see ResponseError),
// and COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR, COORDINATOR_NOT_AVAILABLE,
// REQUEST_TIMED_OUT.
func (rt *Runtime[S, R]) Submit(tp kafka.TopicPartition, op func(s S, now time.Time) (Result[R], error), done func(error)) {
	rt.post(tp, func(p *partition[S, R], now time.Time) { p.execute(now, op, done) }, done)
}

// Write is Submit for a caller that waits. If ctx ends first its error is
// returned, op may still run, and whatever op set must not be looked at.
func (rt *Runtime[S, R]) Write(ctx context.Context, tp kafka.TopicPartition, op func(s S, now time.Time) (Result[R], error)) error {
	return Wait(ctx, func(done func(error)) { rt.Submit(tp, op, done) })
}

// Read runs op on the partition's shard as far as it is committed, and calls
// done at once, whether or not more can be committed now. op must not change the
// shard. Soft state has no such past: op sees it as it is.
func (rt *Runtime[S, R]) Read(tp kafka.TopicPartition, op func(s S), done func(error)) {
	rt.post(tp, func(p *partition[S, R], _ time.Time) { p.read(op, done) }, done)
}

// EndTransaction appends a transaction marker to the partition, after all that
// was written before, and replays it. done is called as by Submit.
func (rt *Runtime[S, R]) EndTransaction(tp kafka.TopicPartition, m Marker, done func(error)) {
	rt.post(tp, func(p *partition[S, R], now time.Time) { p.endTransaction(now, m, done) }, done)
}

func (rt *Runtime[S, R]) post(tp kafka.TopicPartition, event func(*partition[S, R], time.Time), done func(error)) {
	p := rt.partition(tp)
	if p == nil {
		done(kerr.NotCoordinator)
		return
	}
	if !p.loop.post(func(now time.Time) { event(p, now) }) {
		done(kerr.CoordinatorNotAvailable)
	}
}

// Each begins n operations at once and waits for all, or until ctx ends: those that are not
// done by then have context.Canceled.
func Each(ctx context.Context, n int, begin func(i int, done func(error))) (errs []error) {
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

// Wait begins an operation and waits for it, or gives the error of ctx.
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

func (rt *Runtime[S, R]) partition(tp kafka.TopicPartition) *partition[S, R] {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	return rt.mu.partitions[tp]
}

// drop forgets an unloaded partition, unless a load is queued behind.
func (rt *Runtime[S, R]) drop(p *partition[S, R]) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if p.loadsQueued == 0 {
		delete(rt.mu.partitions, p.tp)
	}
}

func (rt *Runtime[S, R]) loopOf(tp kafka.TopicPartition) *loop[S, R] {
	return rt.loops[int(uint32(tp.Partition))%len(rt.loops)]
}
