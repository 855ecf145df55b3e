package moldautest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/nodehooks"
)

// operationTimeout limits operations that are normally fast, so that a test fails instead of hanging.
const operationTimeout = 30 * time.Second

// Broker is a Kafka broker that runs inside a test. Its methods are safe for concurrent use, except that the methods
// that stop and start it must not overlap. A method that fails also fails the test, possibly with t.Fatal, so call the
// methods from the test's goroutine.
type Broker struct {
	clients
	id        int
	logger    *slog.Logger
	clusterID string
	overrides []string
	endpoint  *endpoint
	disk      *disk
	faults    faults

	mu      sync.Mutex // mu guards the fields below.
	node    *broker.Node
	tracker *connTracker
	// stopExpected is set when the test has stopped or killed the node.
	stopExpected bool
	exitHandled  chan struct{} // exitHandled is closed after the node has exited and its error has been checked.
}

// ID returns the broker's node.id. The brokers of a cluster are numbered from 1.
func (b *Broker) ID() int { return b.id }

// checkConfig fails the test if the broker would log a warning about a setting, for example because the setting is
// misspelled or has no effect. Otherwise the test would silently run without that setting.
func (b *Broker) checkConfig() {
	b.t.Helper()
	// Ignore an error from loading the configuration here, because starting the broker reports it.
	if _, warnings, err := config.Load(config.Sources{Overrides: b.overrides}); err == nil && len(warnings) > 0 {
		b.t.Fatalf("moldautest: WithConfig: %s", warnings[0])
	}
}

// Start restarts a broker that was stopped or killed. The broker keeps its address and the data that survived. Start
// does nothing if the broker is running.
func (b *Broker) Start() {
	b.t.Helper()
	if err := b.start(); err != nil {
		b.t.Fatalf("moldautest: %v", err)
	}
}

func (b *Broker) start() error {
	b.mu.Lock()
	node := b.node
	b.mu.Unlock()
	if node != nil && node.Err() == nil {
		return nil
	}
	if err := b.stop(); err != nil {
		// Stop a node that has failed before restarting it, because it still holds its files open.
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.t.Context()), operationTimeout)
	defer cancel()
	tracker := newConnTracker(b.endpoint)
	node, err := broker.Start(ctx, nodehooks.With(broker.Config{
		Environ:   []string{"CLUSTER_ID=" + b.clusterID},
		Overrides: b.overrides,
		Logger:    b.logger,
		Listen:    tracker.Listen,
		Dial:      tracker.Dial,
		Intercept: b.intercept,
	}, nodehooks.Hooks{FS: b.disk.fileSystem(), FirstElectionTimeout: 200 * time.Millisecond}))
	if err != nil {
		return fmt.Errorf("start the broker: %w", err)
	}
	watched := make(chan struct{})
	b.mu.Lock()
	b.node = node
	b.tracker = tracker
	b.stopExpected = false
	b.exitHandled = watched
	b.mu.Unlock()
	go func() {
		defer close(watched)
		<-node.Done()
		b.handleExit(node)
	}()
	return nil
}

// handleExit fails the test if the node has exited with an error that the test did not cause.
func (b *Broker) handleExit(node *broker.Node) {
	b.mu.Lock()
	expected := b.stopExpected
	b.mu.Unlock()
	if err := node.Err(); err != nil && !expected && !b.disk.hasSyncFailed() {
		b.t.Errorf("moldautest: the broker stopped unexpectedly: %v", err)
	}
}

// Stop shuts the broker down gracefully, as SIGTERM does. The broker transfers leadership to other brokers, responds to
// requests in flight and flushes its logs. Connections are refused until [Broker.Start] is called. Stop does nothing if
// the broker is down.
func (b *Broker) Stop() {
	b.t.Helper()
	if err := b.stop(); err != nil {
		b.t.Errorf("moldautest: %v", err)
	}
}

func (b *Broker) stop() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.t.Context()), operationTimeout)
	defer cancel()
	var failed error
	b.stopWith(func(node *broker.Node, _ *connTracker) {
		if err := node.Shutdown(ctx); err != nil && !b.disk.hasSyncFailed() {
			failed = fmt.Errorf("stop the broker: %w", err)
		}
	})
	return failed
}

// Restart calls [Broker.Stop] and then [Broker.Start].
func (b *Broker) Restart() {
	b.t.Helper()
	b.Stop()
	b.Start()
}

// Kill terminates the broker as kill -9 does. Connections are reset without responses, and no file is flushed or closed
// cleanly. Data that the broker has written is still there after [Broker.Start]. Kill does nothing if the broker is
// down.
func (b *Broker) Kill() {
	b.t.Helper()
	b.crash(false)
}

// PowerFailure terminates the broker and discards all data that was not synced to disk. By default, Kafka rarely syncs
// records and relies on replication. To sync each record before it is acknowledged, set flush.messages=1 for the topic
// or log.flush.interval.messages=1 for the broker.
//
// PowerFailure fails the test if the broker was started with [WithTempDir]. It does nothing if the broker is down.
func (b *Broker) PowerFailure() {
	b.t.Helper()
	if b.disk.mem == nil {
		b.t.Fatal("moldautest: PowerFailure needs the data in memory; remove WithTempDir")
	}
	b.crash(true)
}

// crash simulates a crash. It cuts the broker off from its disk and from the network, so that the shutdown that follows
// cannot respond to clients or write files. If losePower is set, it also discards the data that was not synced.
//
// New file operations block while the connections are being reset, and fail afterwards. The broker therefore cannot
// write state changes that a disconnect causes, such as released record locks. It also cannot send a disk error to a
// client.
func (b *Broker) crash(losePower bool) {
	b.stopWith(func(node *broker.Node, tracker *connTracker) {
		releaseDisk := b.disk.detach()
		tracker.resetAll()
		if losePower {
			b.disk.dropUnsynced()
		}
		releaseDisk()
		ctx, cancel := context.WithCancel(context.WithoutCancel(b.t.Context()))
		cancel()
		// Ignore the shutdown error, which is expected because the simulated crash has cut off the disk.
		_ = node.Shutdown(ctx)
		b.disk.attach()
	})
}

// stopWith calls stop with the running node, if there is one, and waits until the node has exited.
func (b *Broker) stopWith(stop func(node *broker.Node, tracker *connTracker)) {
	b.mu.Lock()
	node := b.node
	tracker := b.tracker
	watched := b.exitHandled
	b.node, b.stopExpected = nil, true
	b.mu.Unlock()
	if node == nil {
		return
	}
	stop(node, tracker)
	<-watched
}

// isRunning reports whether the broker has been started and has neither stopped nor failed.
func (b *Broker) isRunning() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.node != nil && b.node.Err() == nil
}

// forEachBroker calls do for all brokers concurrently, and returns the joined errors.
func forEachBroker(brokers []*Broker, do func(*Broker) error) error {
	errs := make([]error, len(brokers))
	var all sync.WaitGroup
	for i, b := range brokers {
		all.Go(func() { errs[i] = do(b) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// newLogger returns a logger that writes to the test's output.
func newLogger(t testing.TB) *slog.Logger {
	level := slog.LevelInfo
	if _, ok := t.(*testing.B); ok {
		// Log only warnings and errors in a benchmark, because go test always prints a benchmark's output.
		level = slog.LevelWarn
	}
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: level}))
}
