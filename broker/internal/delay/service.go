package delay

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"moldau.dev/moldau/broker/internal/base/wakeup"
	"moldau.dev/moldau/broker/internal/delay/steadyclock"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/streams/localstore"
)

// Options configures a Service.
type Options struct {
	NodeID      kafka.NodeID
	Replicas    *replica.Manager
	Brokers     peer.Options
	TopicConfig func(topic string) *config.Topic
	Clock       *steadyclock.Clock
	// OpenDB opens the database for the indexes.
	OpenDB func() (localstore.DB, error)
	// IsPaused reports whether a restore is running, or a backup is reading the end offsets for a restore point.
	IsPaused func() bool
	Logger   *slog.Logger
}

// Service runs the broker's replicas of delay topics. It is safe for concurrent use.
type Service struct {
	opts Options
	// Lost and Repeated count the records by which a target was found to be behind or ahead of its delay topic.
	Lost, Repeated atomic.Int64

	changed wakeup.Signal
	// indexing is a semaphore that bounds the memory and the CPUs that all indexes use for applying records.
	indexing chan struct{}
	// hasCompared is set once the clock has been compared with those of enough brokers.
	hasCompared  atomic.Bool
	rejectionLog rate.Sometimes

	mu sync.Mutex // mu guards topics and partitions.
	// topics is the set of the names of all delay topics.
	topics     map[string]bool
	partitions map[*replica.Replica]*partition

	dbMu sync.Mutex // dbMu guards db, which is nil until the first partition needs it.
	db   localstore.DB
}

// NewService returns a Service that knows no topics yet.
func NewService(o Options) *Service {
	return &Service{
		opts: o, changed: wakeup.NewSignal(), indexing: make(chan struct{}, 2),
		topics: map[string]bool{}, partitions: map[*replica.Replica]*partition{},
		rejectionLog: rate.Sometimes{Interval: 10 * time.Second},
	}
}

// Follow must be called with every change of the cluster metadata, after the replicas have applied it.
func (s *Service) Follow(delta *metadata.Delta, image *metadata.Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, change := range delta.Topics() {
		if change.New == nil && !image.IsDelayTopic(change.Old.Name) {
			delete(s.topics, change.Old.Name)
		}
	}
	for _, resource := range delta.Configs() {
		if resource.Type == metadata.ResourceTopic && image.IsDelayTopic(resource.Name) {
			s.topics[resource.Name] = true
		}
	}
	if len(s.topics)+len(s.partitions) > 0 && len(delta.Topics())+len(delta.Configs()) > 0 {
		s.changed.Notify()
	}
}

// IsInUse reports whether the cluster has a delay topic.
func (s *Service) IsInUse() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.topics) > 0
}

// Run runs the partitions until ctx is done.
func (s *Service) Run(ctx context.Context) error {
	var workers sync.WaitGroup
	startHelpers := sync.OnceFunc(func() {
		workers.Go(func() { s.compareClocks(ctx) })
		workers.Go(func() { s.maintainDB(ctx) })
	})
	for {
		select {
		case <-s.changed:
			for _, p := range s.reconcile(ctx) {
				startHelpers()
				workers.Go(p.run)
			}
		case <-ctx.Done():
			workers.Wait()
			s.useDB(localstore.DB.Close)
			return nil
		}
	}
}

// reconcile stops the partitions whose replicas are gone, wakes the others, and returns the new ones.
func (s *Service) reconcile(ctx context.Context) (added []*partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r, p := range s.partitions {
		if current, _ := s.opts.Replicas.Replica(p.name); current != r {
			p.stop()
			delete(s.partitions, r)
		}
		p.wake.Notify()
	}
	for name := range s.topics {
		for index := range s.numPartitions(name) {
			r, err := s.opts.Replicas.Replica(kafka.TopicPartition{Topic: name, Partition: index})
			if err == nil && s.partitions[r] == nil && r.Log().Config().Queue.IsDelayTopic() {
				s.partitions[r] = newPartition(ctx, s, r)
				added = append(added, s.partitions[r])
			}
		}
	}
	return added
}

// numPartitions returns 0 if the topic does not exist.
func (s *Service) numPartitions(topic string) int32 {
	if t := s.opts.Replicas.Image().Topic(topic); t != nil {
		return int32(t.NumPartitions())
	}
	return 0
}

// partitionOf returns nil unless the replica belongs to a delay topic and has been started.
func (s *Service) partitionOf(r *replica.Replica) *partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.partitions[r]
}

func (s *Service) allPartitions() []*partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sorts.SortedFunc(maps.Values(s.partitions), func(a, b *partition) int { return a.name.Compare(b.name) })
}

func (s *Service) openStore(name string) (_ localstore.Store, err error) {
	s.dbMu.Lock()
	defer s.dbMu.Unlock()
	if s.db == nil {
		if s.db, err = s.opts.OpenDB(); err != nil {
			return nil, err
		}
	}
	return s.db.Open(name)
}

func (s *Service) useDB(use func(localstore.DB) error) {
	s.dbMu.Lock()
	db := s.db
	s.dbMu.Unlock()
	if db == nil {
		return
	}
	if err := use(db); err != nil {
		s.opts.Logger.Warn("Cannot write the index of the delay topics", "error", err, "hint", indexHint)
	}
}

// maintainDB limits the records that are applied again after a crash, and deletes the indexes of removed replicas.
func (s *Service) maintainDB(ctx context.Context) {
	for pause.For(ctx, 10*time.Second) == nil {
		s.useDB(func(db localstore.DB) error {
			return errors.Join(db.RemoveUnused(time.Now().Add(-time.Minute)), db.Flush())
		})
	}
}

// ReadClock is the call with which brokers compare their clocks.
var ReadClock = rpc.Method[struct{}, steadyclock.Reading]{Name: "delay.clock"}

const (
	// maxWitnesses is the number of other brokers whose clocks are read, and clockInterval is the time between reads.
	maxWitnesses  = 4
	clockInterval = 2 * time.Second
	// majorityTimeout is the time after which a broker stops waiting for most of the clocks.
	majorityTimeout = 30 * time.Second
)

// witnesses returns the brokers whose clocks count. It includes fenced ones, because the first broker that returns
// after a power failure may have a wrong clock.
func (s *Service) witnesses() (ids []kafka.NodeID) {
	for b := range s.opts.Replicas.Image().Brokers() {
		if b.ID != s.opts.NodeID && b.Supports(extension.DelayFeature) {
			ids = append(ids, b.ID)
		}
	}
	sorts.Sort(ids)
	return ids[:min(len(ids), maxWitnesses)]
}

func (s *Service) compareClocks(ctx context.Context) {
	client, clock := s.newClient(clockInterval), s.opts.Clock
	defer client.Close()
	began, wasOff := time.Now(), false
	for retry := 0; ctx.Err() == nil; retry++ {
		ids := s.witnesses()
		checkMajority := func() {
			if 2*(clock.Retain(ids)+1) > len(ids)+1 || time.Since(began) > majorityTimeout {
				s.hasCompared.Store(true)
			}
		}
		checkMajority()
		var calls sync.WaitGroup
		for _, id := range ids {
			calls.Go(func() {
				sent := clock.Read().Steady
				if reading, err := rpc.Call(ctx, client.To(id), ReadClock, struct{}{}); err == nil {
					clock.Observe(id, sent, reading)
					checkMajority()
				}
			})
		}
		calls.Wait()
		offset := s.ClockOffset()
		if offset.Abs() > steadyclock.Tolerance && !wasOff {
			s.opts.Logger.Warn("The system clock has jumped or differs from other brokers",
				"offset", offset.Round(time.Second).String(),
				"hint", "delayed records may be late: correct the clock, or, if it is right, "+
					"restart the brokers that started with a wrong time")
		}
		wasOff = offset.Abs() > steadyclock.Tolerance
		_ = backoff.Policy{Min: 50 * time.Millisecond, Max: clockInterval}.Wait(ctx, retry) // The loop checks ctx.
	}
}

// ClockOffset returns the error of the system clock, which is positive if the clock is ahead. It compares the clock
// with this broker's steady time, which reveals a jump, and with the time of most brokers, which reveals a wrong clock
// at the start. It returns the difference with the larger magnitude.
func (s *Service) ClockOffset() time.Duration {
	r := s.opts.Clock.Read()
	jump, skew := r.System.Sub(r.Steady), r.System.Sub(s.opts.Clock.Passed())
	if jump.Abs() > skew.Abs() {
		return jump
	}
	return skew
}

// checkClock returns an error until the clock can be trusted.
func (s *Service) checkClock() error {
	if s.hasCompared.Load() || len(s.witnesses()) == 0 {
		return nil
	}
	return errors.New("this broker has not compared its clock with most other brokers yet: start them, or wait 30 s")
}

func (s *Service) newClient(timeout time.Duration) *peer.Client {
	o := s.opts.Brokers
	o.RequestTimeout = timeout
	return peer.New(o)
}
