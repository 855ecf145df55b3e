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
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// GroupCoordinator is the part of group.Service that commits or aborts the offsets of a transaction.
type GroupCoordinator interface {
	EndTransaction(partition int32, m coordinator.Marker, done func(error))
}

// Options configures a Service. All fields are required.
type Options struct {
	NodeID   kafka.NodeID
	Replicas *replica.Manager
	Groups   GroupCoordinator
	// Brokers configures the connections to other brokers.
	Brokers peer.Options
	// NextProducerID allocates an unused producer ID.
	NextProducerID func(context.Context) (kafka.ProducerID, error)
	// Config returns the current configuration, parts of which are dynamic.
	Config func() *config.TransactionSettings
	Logger *slog.Logger
}

// Stats holds the metrics of a Service.
type Stats struct {
	// VerificationFailures counts the partitions that a coordinator did not confirm. VerificationTime records the
	// latency of verification requests.
	VerificationFailures atomic.Int64
	VerificationTime     histogram.Durations
	// Commits and Aborts count the transactions whose markers this coordinator has delivered.
	Commits, Aborts atomic.Int64
	// Ending is the number of transactions whose commit or abort markers are being delivered. Leaderless is the number
	// of markers whose partition has no leader.
	Ending, Leaderless atomic.Int64
	// HangingEnded counts the hanging transactions that this broker has ended. LatePartitions is the number of
	// partitions with a transaction that has been open for longer than the maximum timeout.
	HangingEnded, LatePartitions atomic.Int64
}

// Service implements transactions on this broker. Unless documented otherwise, its methods block until the outcome is
// committed and return Kafka protocol errors. It is safe for concurrent use, and Run must be running.
type Service struct {
	Stats Stats

	opts         Options
	runtime      coordinator.Runtime[*shard, txnstate.Record]
	sendMarkers  batchSender[kafka.ProducerID, Markers]
	sendAddition batchSender[string, Addition]
	listClient   *peer.Client
	// clients holds listClient and the clients of the two senders.
	clients []*peer.Client
	// elected is signaled when a partition leader may have changed, so that the scan for hanging transactions runs
	// sooner. It has capacity 1.
	elected chan struct{}
	// hold is the latest hold of commits. It is nil before the first backup.
	hold atomicptr.Of[CommitHold]
	// awaitingCommit holds the results of AwaitsSecondPhase. It may be nil.
	awaitingCommit atomicptr.Of[map[kafka.TopicPartition]bool]

	mu      sync.Mutex // mu guards stopped, and ensures that no task starts after stopped is set.
	stopped bool
	tasks   sync.WaitGroup
}

// maxLoops is the maximum number of event loops of the coordinator.
const maxLoops = 4

// NewService returns a Service that coordinates no partitions yet.
func NewService(opts Options) *Service {
	s := &Service{opts: opts, elected: make(chan struct{}, 1)}
	s.runtime = coordinator.New(coordinator.Options[*shard, txnstate.Record]{
		Name:              "TransactionCoordinator",
		Topic:             kafka.TransactionStateTopic,
		DefaultPartitions: int32(opts.Config().TransactionStateLogNumPartitions),
		NodeID:            opts.NodeID,
		Log:               replica.CoordinatorLog{Replicas: opts.Replicas},
		Codec:             txnstate.Codec{},
		NewShard:          s.newShard,
		Logger:            opts.Logger,
		Threads:           min(runtime.GOMAXPROCS(0), maxLoops),
		Settings: func() coordinator.Settings {
			return coordinator.Settings{AppendLinger: coordinator.AdaptiveLinger}
		},
	})
	client := func(name string) *peer.Client {
		o := opts.Brokers
		o.ClientID = fmt.Sprintf(name, opts.NodeID)
		c := peer.New(o)
		s.clients = append(s.clients, c)
		return c
	}
	s.sendMarkers = newBatchSender(client(MarkerClientIDFormat), markersRequest, parseMarkersResponse)
	s.sendAddition = newBatchSender(client("AddPartitionsManager-client-%d"), additionsRequest, parseAdditionsResponse)
	s.listClient = client("broker-%d-txn-inquirer")
	return s
}

// Run runs the transaction coordinator and the background tasks until ctx is done.
func (s *Service) Run(ctx context.Context) error {
	s.spawn(func() { s.scanOpenTransactions(ctx) })
	err := s.runtime.Run(ctx)
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	for _, c := range s.clients {
		c.Close()
	}
	s.tasks.Wait()
	return err
}

// Follow applies a metadata update. The replica manager must have applied it first.
func (s *Service) Follow(delta *metadata.Delta, image *metadata.Image) {
	s.runtime.Follow(delta, image)
	s.signalElections(delta)
	for _, c := range s.clients {
		// Disconnect from fenced brokers, so that requests go to the new partition leaders.
		c.Disconnect(func(node kafka.NodeID) bool {
			b := image.Broker(node)
			return b == nil || b.Fenced
		})
	}
}

// LoadTimes returns the longest and the mean time to load a partition of __transaction_state.
func (s *Service) LoadTimes() (longest, mean time.Duration) { return s.runtime.LoadTimes() }

// spawn runs f as a background task of the service. After the service has stopped, it calls f synchronously instead,
// which is safe because tasks then return without blocking.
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

// clientWaitTimeout is how long a client's request waits for the markers of the previous transaction. Markers take one
// round of replication, unless a partition has no leader.
//
// Differs from Kafka: a request that arrives while the producer's previous transaction is completing waits for it.
// Kafka responds with CONCURRENT_TRANSACTIONS immediately, and the client backs off for 20 to 100 ms.
const clientWaitTimeout = time.Second

// InitOptions holds the fields of an InitProducerId request that configure the producer's transactions.
type InitOptions struct {
	TimeoutMs int32
	// TwoPhaseCommit disables the timeout. KeepPrepared keeps an open transaction instead of aborting it (KIP-939).
	TwoPhaseCommit, KeepPrepared bool
}

// InitProducerID assigns a producer ID and epoch to the producer of a transactional ID. It also returns the producer ID
// and epoch of the transaction that it has kept, or coordinator.NoProducer.
func (s *Service) InitProducerID(
	ctx context.Context, req txnstate.Request, opts InitOptions,
) (assigned, kept txnstate.Producer, err error) {
	kept = coordinator.NoProducer
	if err := s.checkInit(req.TransactionalID, opts); err != nil {
		return coordinator.NoProducer, kept, err
	}
	if opts.TwoPhaseCommit {
		opts.TimeoutMs = protocol.TwoPhaseCommitTimeoutMs
	}
	d := s.decide(ctx, req, clientWaitTimeout, func(sh *shard, now time.Time, req txnstate.Request) txnstate.Decision {
		if opts.KeepPrepared {
			return sh.KeepPrepared(now, req, opts.TimeoutMs)
		}
		return sh.InitProducerID(now, req, opts.TimeoutMs)
	})
	if d.Kept != nil {
		kept = *d.Kept
	}
	return d.Producer, kept, d.Err
}

// checkInit checks an InitProducerId request against the configuration. The errors and their order are Kafka's.
func (s *Service) checkInit(id string, opts InitOptions) error {
	c := s.opts.Config()
	switch maxTimeoutMs := c.TransactionMaxTimeout.Milliseconds(); {
	case !isValidID(id):
		return kerr.InvalidRequest
	case opts.TwoPhaseCommit && !c.TransactionTwoPhaseCommitEnable:
		return kerr.TransactionalIDAuthorizationFailed
	case opts.KeepPrepared && !c.TransactionTwoPhaseCommitEnable:
		return kerr.UnsupportedVersion
	case !opts.TwoPhaseCommit && (opts.TimeoutMs <= 0 || int64(opts.TimeoutMs) > maxTimeoutMs):
		return kafka.Errorf(kerr.InvalidTransactionTimeout,
			"the producer's transaction.timeout.ms is %d, but must be between 1 and transaction.max.timeout.ms (%d)",
			opts.TimeoutMs, maxTimeoutMs)
	}
	return nil
}

// EndTxn commits or aborts a transaction, and returns the producer ID and epoch for the next transaction. The markers
// are written asynchronously. A commit first waits for the end of any CommitHold.
func (s *Service) EndTxn(
	ctx context.Context, req txnstate.Request, outcome txnstate.Outcome,
) (txnstate.Producer, error) {
	for {
		d := s.decide(ctx, req, clientWaitTimeout,
			func(sh *shard, now time.Time, req txnstate.Request) txnstate.Decision {
				if outcome == txnstate.Commit && atomicptr.Load(&s.hold).isActive() {
					return txnstate.Decision{Result: txnstate.Result{Soft: true}, Err: errHeld}
				}
				return sh.EndTxn(now, req, outcome)
			})
		if !errors.Is(d.Err, errHeld) {
			return d.Producer, d.Err
		}
		select {
		case <-atomicptr.Load(&s.hold).ended:
		case <-ctx.Done():
			return coordinator.NoProducer, responseError(ctx.Err())
		}
	}
}

// isValidID reports whether a transactional ID is non-empty and fits in a record key.
func isValidID(id string) bool { return id != "" && len(id) <= math.MaxInt16 }

// decide runs op on the shard of the request's transactional ID. If op needs a new producer ID, decide allocates one
// and retries. If the previous transaction is still ending, it waits up to timeout and retries.
func (s *Service) decide(
	ctx context.Context,
	req txnstate.Request,
	timeout time.Duration,
	op func(*shard, time.Time, txnstate.Request) txnstate.Decision,
) txnstate.Decision {
	failed := func(err error) txnstate.Decision {
		return txnstate.Decision{Producer: coordinator.NoProducer, Err: err}
	}
	if !isValidID(req.TransactionalID) {
		return failed(kerr.InvalidRequest)
	}
	var deadline <-chan time.Time
	for {
		var d txnstate.Decision
		var ended <-chan struct{}
		err := s.runtime.Write(ctx, s.runtime.PartitionOf(req.TransactionalID),
			func(sh *shard, now time.Time) (txnstate.Result, error) {
				d = op(sh, now, req)
				if errors.Is(d.Err, txnstate.ErrEnding) {
					ended = sh.markersWrittenChan(req.TransactionalID)
				}
				return d.Result, nil
			})
		switch {
		case err != nil:
			return failed(responseError(err))
		case errors.Is(d.Err, txnstate.ErrNeedsProducerID):
			id, err := s.opts.NextProducerID(ctx)
			if err != nil {
				return failed(err)
			}
			req.NewProducerID = &id
			continue
		case ended == nil:
			return d
		case deadline == nil:
			deadline = time.After(timeout)
		}
		select {
		case <-ended:
			continue
		case <-deadline:
		case <-ctx.Done():
		}
		return failed(d.Err)
	}
}

// responseError maps a runtime error to the error that the client receives.
func responseError(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return kerr.CoordinatorNotAvailable
	}
	return coordinator.ResponseError(err)
}
