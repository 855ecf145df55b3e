package txn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/histogram"
	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/txn/txnstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options configures a Service. All fields are required.
type Options struct {
	NodeID   kafka.NodeID
	Replicas *replica.Manager
	Groups   *group.Service
	// Brokers says how other brokers are reached.
	Brokers peer.Options
	// NextProducerID returns an id that nobody has had.
	NextProducerID func(context.Context) (kafka.ProducerID, error)
	// Config returns the configuration, of which parts may change while it runs.
	Config func() *config.TransactionSettings
	Logger *slog.Logger
}

// Stats is what a Service counts.
type Stats struct {
	// VerificationFailures counts the partitions that a coordinator did not confirm, VerificationTime
	// how long the question took.
	VerificationFailures atomic.Int64
	VerificationTime     histogram.Durations
	// Commits and Aborts count the transactions whose markers this coordinator has delivered.
	Commits, Aborts atomic.Int64
	// Ending is the number of transactions whose markers are on their way, Leaderless that of the
	// markers whose partition has no leader.
	Ending, Leaderless atomic.Int64
	// HangingEnded counts the transactions that this leader has ended by itself. LatePartitions is the
	// number of partitions in which one has been open for longer than any may be.
	HangingEnded, LatePartitions atomic.Int64
}

// Service is this broker's part in transactions. Its methods block until the outcome is committed,
// unless they say otherwise, and their errors are the protocol's. Safe for concurrent use; Run must
// be running.
type Service struct {
	Stats Stats

	opts      Options
	runtime   *coordinator.Runtime[*shard, txnstate.Record]
	markers   *courier[kafka.ProducerID, Markers]
	additions *courier[string, Addition]
	inquiries *peer.Client
	elected   chan struct{} // Capacity 1: see noteElections.

	mu      sync.Mutex // Guards stopped, and that nothing is added to tasks after it.
	stopped bool
	tasks   sync.WaitGroup
}

// maxLoops bounds the coordinator's event loops.
const maxLoops = 4

// NewService returns a coordinator of no partition.
func NewService(opts Options) *Service {
	s := &Service{opts: opts, elected: make(chan struct{}, 1)}
	s.runtime = coordinator.New(coordinator.Options[*shard, txnstate.Record]{
		Name: "TransactionCoordinator", Topic: kafka.TransactionStateTopic, DefaultPartitions: int32(opts.Config().TransactionStateLogNumPartitions),
		NodeID: opts.NodeID, Log: replica.CoordinatorLog{Manager: opts.Replicas}, Codec: txnstate.Codec{}, NewShard: s.newShard, Logger: opts.Logger,
		Threads:  min(runtime.GOMAXPROCS(0), maxLoops),
		Settings: func() coordinator.Settings { return coordinator.Settings{AppendLinger: coordinator.AdaptiveLinger} },
	})
	client := func(name string) *peer.Client {
		o := opts.Brokers
		o.ClientID = fmt.Sprintf(name, opts.NodeID)
		return peer.New(o)
	}
	s.markers = newCourier(client(MarkerSender), markersRequest, markersAnswers)
	s.additions = newCourier(client("AddPartitionsManager-client-%d"), additionsRequest, additionsAnswers)
	s.inquiries = client("broker-%d-txn-inquirer")
	return s
}

// Run serves until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	s.spawn(func() { s.watchOpen(ctx) })
	err := s.runtime.Run(ctx)
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	for _, c := range s.clients() {
		c.Close()
	}
	s.tasks.Wait()
	return err
}

// Follow takes over new metadata, after the replicas.
func (s *Service) Follow(delta *metadata.Delta, image *metadata.Image) {
	s.runtime.Follow(delta, image)
	s.noteElections(delta)
	for _, c := range s.clients() {
		c.Disconnect(func(node kafka.NodeID) bool { // Its partitions have other leaders, who are to be asked now.
			b := image.Broker(node)
			return b == nil || b.Fenced
		})
	}
}

// LoadTimes is coordinator.Runtime's.
func (s *Service) LoadTimes() (longest, mean time.Duration) { return s.runtime.LoadTimes() }

func (s *Service) clients() []*peer.Client {
	return []*peer.Client{s.markers.Client, s.additions.Client, s.inquiries}
}

// spawn runs f beside its caller. After the stop, when nothing waits any more, it calls it.
func (s *Service) spawn(f func()) {
	s.mu.Lock()
	stopped := s.stopped
	if !stopped {
		s.tasks.Go(f)
	}
	s.mu.Unlock()
	if stopped {
		f()
	}
}

// clientPatience is how long a client's request waits for the markers of the transaction before. They
// take a round of replication, unless a partition has no leader.
//
// Differs from Kafka: it answers CONCURRENT_TRANSACTIONS at once, and the client backs off for 20 to 100 ms.
const clientPatience = time.Second

// InitProducerID returns the producer of a transactional id its id and epoch.
func (s *Service) InitProducerID(ctx context.Context, req txnstate.Request, timeoutMs int32) (txnstate.Producer, error) {
	if most := s.opts.Config().TransactionMaxTimeout.Milliseconds(); validID(req.TransactionalID) && (timeoutMs <= 0 || int64(timeoutMs) > most) {
		return coordinator.NoProducer, kafka.Errorf(kerr.InvalidTransactionTimeout,
			"transaction.timeout.ms of the producer is %d: it must be from 1 to transaction.max.timeout.ms, %d", timeoutMs, most)
	}
	return s.decide(ctx, req, clientPatience, func(sh *shard, now time.Time, req txnstate.Request) txnstate.Decision {
		return sh.InitProducerID(now, req, timeoutMs)
	})
}

// EndTxn decides a transaction, and gives the producer of the next. The markers follow.
func (s *Service) EndTxn(ctx context.Context, req txnstate.Request, outcome txnstate.Outcome) (txnstate.Producer, error) {
	return s.decide(ctx, req, clientPatience, func(sh *shard, now time.Time, req txnstate.Request) txnstate.Decision {
		return sh.EndTxn(now, req, outcome)
	})
}

// validID reports whether the key of a record can hold a transactional id.
func validID(id string) bool { return id != "" && len(id) <= math.MaxInt16 }

// decide has the id's shard decide a request, and gets it what it lacks for that: a producer id, or
// the end of the transaction before.
func (s *Service) decide(
	ctx context.Context, req txnstate.Request, patience time.Duration, op func(*shard, time.Time, txnstate.Request) txnstate.Decision,
) (txnstate.Producer, error) {
	if !validID(req.TransactionalID) {
		return coordinator.NoProducer, kerr.InvalidRequest
	}
	var impatient <-chan time.Time
	for {
		var d txnstate.Decision
		var ended <-chan struct{}
		err := s.runtime.Write(ctx, s.runtime.PartitionOf(req.TransactionalID), func(sh *shard, now time.Time) (txnstate.Result, error) {
			if d = op(sh, now, req); errors.Is(d.Err, txnstate.ErrEnding) {
				ended = sh.ended(req.TransactionalID)
			}
			return d.Result, nil
		})
		switch {
		case err != nil:
			return coordinator.NoProducer, responseError(err)
		case errors.Is(d.Err, txnstate.ErrNeedsProducerID):
			id, err := s.opts.NextProducerID(ctx)
			if err != nil {
				return coordinator.NoProducer, err
			}
			req.FreshID = &id
			continue
		case ended == nil:
			return d.Producer, d.Err
		case impatient == nil:
			impatient = time.After(patience)
		}
		select {
		case <-ended:
			continue
		case <-impatient:
		case <-ctx.Done():
		}
		return coordinator.NoProducer, d.Err
	}
}

// responseError is what a client is told of an error of the runtime.
func responseError(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return kerr.CoordinatorNotAvailable
	}
	return coordinator.ResponseError(err)
}
