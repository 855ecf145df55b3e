package instance

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/streams/state"
)

// ProcessConfig configures a Process. It has no defaults.
type ProcessConfig struct {
	// ClientID names the client that all applications share.
	ClientID string
	// ClientOptions has the addresses of the brokers and the credentials.
	ClientOptions []kgo.Opt
	// StateDir is the directory of the database, and StateMemory limits its caches and uncommitted changes in bytes.
	StateDir    string
	StateMemory int64
	// FS replaces the operating system's file system in tests.
	FS     vfs.FS
	Budget Budget
	Logger *slog.Logger
}

const (
	// flushInterval limits the age of the changes that a crash removes from the state directory.
	flushInterval = 30 * time.Second
	// cleanupDelay is how long the stores of a task stay on disk after it has moved away (state.cleanup.delay.ms).
	cleanupDelay = 10 * time.Minute
)

// Process holds what the instances of several applications share: the state database, a client and a Budget. Its
// methods are safe for concurrent use.
type Process struct {
	config ProcessConfig
	db     *state.DB
	budget *sharedBudget
	// cluster serves the requests that belong to no session.
	cluster *cluster
	// watcher tells the clients of all sessions about failed brokers.
	watcher client.SharedWatcher
	// connected is the context of all clients, and disconnect ends it.
	connected  context.Context
	disconnect context.CancelFunc
	// failed is closed when the database has failed. failure is set before that.
	failed     chan struct{}
	failure    error
	background sync.WaitGroup
}

// OpenProcess opens the state directory. It does not wait for the cluster.
func OpenProcess(config ProcessConfig) (_ *Process, err error) {
	p := &Process{config: config, budget: newSharedBudget(config.Budget), failed: make(chan struct{})}
	options := state.Options{Memory: config.StateMemory, FS: config.FS, Logger: config.Logger}
	if p.db, err = state.Open(config.StateDir, options); err != nil {
		return nil, p.explainStateError(err)
	}
	p.connected, p.disconnect = context.WithCancel(context.Background())
	p.cluster, err = newCluster(config.ClientID,
		append(slices.Clip(config.ClientOptions), kgo.WithContext(p.connected), client.WatchBrokers()))
	if err != nil {
		p.disconnect()
		return nil, errors.Join(err, p.db.Close())
	}
	p.background.Go(p.maintainState)
	p.background.Go(func() { p.watcher.Run(p.connected, p.cluster.client) })
	return p, nil
}

// ID returns a UUID that stays the same as long as the state directory exists.
func (p *Process) ID() string { return p.db.ProcessID() }

func (p *Process) maintainState() {
	for pause.For(p.connected, flushInterval) == nil {
		if err := cmp.Or(p.db.RemoveUnused(time.Now().Add(-cleanupDelay)), p.db.Flush()); isLasting(err) {
			p.failure = p.explainStateError(err)
			close(p.failed)
			return
		}
	}
}

// isLasting reports whether an error of the database outlasts its cause. err may be nil.
func isLasting(err error) bool { return err != nil && !errors.Is(err, state.ErrStalled) }

// awaitFailure returns the error of the database, or nil after ctx has ended.
func (p *Process) awaitFailure(ctx context.Context) error {
	select {
	case <-p.failed:
		return p.failure
	case <-ctx.Done():
		return nil
	}
}

// RemoveState deletes the local stores of the applications that match, except for the stores that are in use. If the
// disk is full, maintainState deletes them after cleanupDelay.
func (p *Process) RemoveState(matches func(application string) bool) error {
	if err := p.db.RemoveApplications(matches); isLasting(err) {
		return p.explainStateError(err)
	}
	return nil
}

// Close closes the state directory. All instances must have stopped.
func (p *Process) Close() error {
	p.disconnect()
	p.background.Wait()
	p.cluster.client.Close()
	return p.db.Close()
}
