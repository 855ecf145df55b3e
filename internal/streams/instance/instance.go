package instance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

// Config configures an Instance. It has no defaults: package streams documents the fields, fills them and checks them.
type Config struct {
	Task task.Config
	// ClientOptions has the addresses of the brokers and the credentials.
	ClientOptions []kgo.Opt
	// StateDir is the directory of this instance's database.
	StateDir    string
	StateMemory int64
	// FS replaces the operating system's file system in tests.
	FS vfs.FS

	Threads            int
	AtLeastOnce        bool
	CommitInterval     time.Duration
	TransactionTimeout time.Duration
	StartAtEnd         bool

	StandbyReplicas   int
	ReplicationFactor int16
	AllowStateLoss    bool

	Queries QueryConfig
	Logger  *slog.Logger
}

const (
	// startTimeout is how long Start retries while the cluster is unavailable.
	startTimeout = 30 * time.Second
	// shutdownTimeout limits the last commit of a thread.
	shutdownTimeout = 10 * time.Second
	// disconnectDelay limits a whole shutdown: the last commit, an abort, and leaving the group.
	disconnectDelay = shutdownTimeout + 2*abortTimeout
	// flushInterval limits the age of the changes that a crash removes from the state directory.
	flushInterval = 30 * time.Second
	// cleanupDelay is how long the stores of a task stay on disk after it has moved away (state.cleanup.delay.ms).
	cleanupDelay = 10 * time.Minute
)

var retryPolicy = backoff.Policy{Min: 50 * time.Millisecond, Max: 5 * time.Second}

// Instance is a running application in one process. Its methods are safe for concurrent use.
type Instance struct {
	topology *task.Topology
	config   Config
	logger   *slog.Logger
	db       *state.DB
	// cluster serves the requests that belong to no session.
	cluster    *cluster
	deployment *deployment
	globals    *globals
	progress   *progressProbe
	queries    *queryService
	metrics    *metrics
	// disconnect fails all requests of all clients. The context of a request is not enough, because franz-go ignores
	// it during the handshake with a broker that accepts connections but does not respond.
	disconnect context.CancelFunc

	done chan struct{}
	err  error
}

// Start opens the state directory, checks the topology against the running version, and starts the threads. The
// instance runs until ctx ends or a thread fails.
func Start(ctx context.Context, topology *task.Topology, config Config) (*Instance, error) {
	connected, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	config.ClientOptions = append(slices.Clip(config.ClientOptions), kgo.WithContext(connected))
	in := &Instance{
		topology:   topology,
		config:     config,
		logger:     config.Logger.With("application", topology.Plan.Application),
		disconnect: disconnect,
		done:       make(chan struct{}),
	}
	if err := in.open(ctx); err != nil {
		return nil, in.closeAfter(err)
	}
	go func() {
		defer close(in.done)
		in.err = in.closeAfter(in.run(ctx))
	}()
	return in, nil
}

func (in *Instance) open(ctx context.Context) (err error) {
	in.db, err = state.Open(in.config.StateDir, state.Options{
		Memory: in.config.StateMemory, Buffers: in.config.Threads, FS: in.config.FS, Logger: in.logger,
	})
	if err != nil {
		return explainStateError(in.config.StateDir, err)
	}
	if in.cluster, err = newCluster(in.application(), in.config.ClientOptions); err != nil {
		return err
	}
	in.metrics = newMetrics(in.application(), in.db.DiskUsage)
	in.progress = newProgressProbe(in.topology.Plan, in.cluster)
	in.globals = newGlobals(in)
	if in.queries, err = newQueryService(ctx, in); err != nil {
		return err
	}
	return in.connect(ctx)
}

// connect prepares the deployment. It retries for startTimeout while the cluster is unavailable.
func (in *Instance) connect(ctx context.Context) error {
	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	stayConnected := context.AfterFunc(starting, in.disconnect)
	cause := fmt.Errorf("no broker has responded within %v", startTimeout)
	err := in.retry(starting, in.logger, func() (err error) {
		if in.deployment, err = prepareDeployment(starting, in); err != nil && starting.Err() == nil {
			cause = err
		}
		return err
	})
	switch {
	case stayConnected() && starting.Err() == nil:
		return err
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return client.WithHint(fmt.Errorf("contact the cluster: %w", cause),
		"check that the brokers are running, and that the addresses and the TLS settings are correct")
}

func (in *Instance) run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, func() { time.AfterFunc(disconnectDelay, in.disconnect) })
	group.Go(func() error { return in.retry(ctx, in.logger, func() error { return in.globals.follow(ctx) }) })
	group.Go(func() error { return in.progress.run(ctx) })
	group.Go(func() error { return in.progress.followCommits(ctx) })
	group.Go(func() error { return in.queries.serve(ctx) })
	group.Go(func() error { return in.maintainState(ctx) })
	for number := 1; number <= in.config.Threads; number++ {
		group.Go(func() error {
			select {
			case <-in.globals.loaded:
				return newThread(in, number).run(ctx)
			case <-ctx.Done():
				return nil
			}
		})
	}
	return group.Wait()
}

// retry calls attempt until it succeeds, fails with a fatal error, or ctx ends. It returns only a fatal error.
func (in *Instance) retry(ctx context.Context, logger *slog.Logger, attempt func() error) error {
	var failures backoff.Counter
	for {
		began := time.Now()
		err := attempt()
		if err == nil || isFatal(err) {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		if time.Since(began) > retryPolicy.Max {
			failures.Reset()
		}
		delay := failures.Next(retryPolicy)
		logger.Warn("The application will retry from its last commit", "error", err, "delay", delay)
		if pause.For(ctx, delay) != nil {
			return nil
		}
	}
}

func (in *Instance) maintainState(ctx context.Context) error {
	for pause.For(ctx, flushInterval) == nil {
		if err := errors.Join(in.db.RemoveUnused(time.Now().Add(-cleanupDelay)), in.db.Flush()); err != nil {
			return explainStateError(in.config.StateDir, err)
		}
	}
	return nil
}

// closeAfter closes the instance, and returns the error for the user. err may be nil.
func (in *Instance) closeAfter(err error) error {
	return withHintInText(errors.Join(withPermissionHint(in.application(), err), in.close()))
}

// close releases what open has created, which may be only a part.
func (in *Instance) close() error {
	in.disconnect()
	if in.queries != nil {
		in.queries.close()
	}
	if in.metrics != nil {
		in.metrics.close()
	}
	if in.cluster != nil {
		in.cluster.Close()
	}
	if in.db != nil {
		return in.db.Close()
	}
	return nil
}

func (in *Instance) application() string { return in.topology.Plan.Application }

// clientOptions returns the user's options between the defaults, which they may override, and the required options.
func clientOptions(defaults, user []kgo.Opt, required ...kgo.Opt) []kgo.Opt {
	common := []kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond), kgo.RetryBackoffFn(retryPolicy.Delay)}
	return slices.Concat(common, defaults, user, required)
}

// Wait blocks until the instance has stopped and has closed its state directory. It returns nil after the context of
// Start has ended, and otherwise the error that stopped the instance.
func (in *Instance) Wait() error {
	<-in.done
	return in.err
}

// Metrics returns a handler that serves the instance's metrics in the Prometheus format.
func (in *Instance) Metrics() http.Handler { return in.metrics.handler() }
