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

// patience bounds what never takes long; it ends tests that would hang.
const patience = 30 * time.Second

// Broker is a broker that runs in a test. Its methods are safe for concurrent use,
// except that those that stop and start it must not run at the same time. They
// fail the test if what they do fails, and belong on the test's own goroutine.
type Broker struct {
	clients
	id        int
	logger    *slog.Logger
	clusterID string
	overrides []string
	place     *place
	disk      *disk
	faults    faults

	mu    sync.Mutex // Guards the fields below.
	node  *broker.Node
	wires *wires
	// doomed says that the node's end is no surprise.
	doomed  bool
	watched chan struct{} // Closed when the node's end has been noticed.
}

// ID is the broker's node.id: 1, or in a cluster from 1 on.
func (b *Broker) ID() int { return b.id }

// checkConfig ends a test whose settings the broker would only warn of, such as one that is
// misspelled or has no effect: it would show something else than it says.
func (b *Broker) checkConfig() {
	b.t.Helper()
	// What is wrong altogether is told by the broker's start.
	if _, warnings, err := config.Load(config.Sources{Overrides: b.overrides}); err == nil && len(warnings) > 0 {
		b.t.Fatalf("moldautest: WithConfig: %s", warnings[0])
	}
}

// Start brings a broker back that was stopped or killed, with the data that was
// left, on the same address. It does nothing to one that runs.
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
	if err := b.stop(); err != nil { // What has ended by itself still holds its files.
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.t.Context()), patience)
	defer cancel()
	wires := newWires(b.place)
	node, err := broker.Start(ctx, broker.Config{
		Environ: []string{"CLUSTER_ID=" + b.clusterID}, Overrides: b.overrides, Logger: b.logger, Internal: nodehooks.Hooks{FS: b.disk.files()},
		Listen: wires.Listen, Dial: wires.Dial, Intercept: b.intercept,
	})
	if err != nil {
		return fmt.Errorf("start the broker: %w", err)
	}
	watched := make(chan struct{})
	b.mu.Lock()
	b.node, b.wires, b.doomed, b.watched = node, wires, false, watched
	b.mu.Unlock()
	go func() {
		defer close(watched)
		<-node.Done()
		b.over(node)
	}()
	return nil
}

// over notices the end of a node, which is a failure unless the test has asked for it.
func (b *Broker) over(node *broker.Node) {
	b.mu.Lock()
	expected := b.doomed
	b.mu.Unlock()
	if err := node.Err(); err != nil && !expected && !b.disk.broken() {
		b.t.Errorf("moldautest: the broker has ended: %v", err)
	}
}

// Stop stops the broker as SIGTERM does: others take over what it leads, requests in flight
// are answered, all is flushed. Clients are refused until Start. It does nothing to one that
// is down.
func (b *Broker) Stop() {
	b.t.Helper()
	if err := b.stop(); err != nil {
		b.t.Errorf("moldautest: %v", err)
	}
}

func (b *Broker) stop() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.t.Context()), patience)
	defer cancel()
	var failed error
	b.take(func(node *broker.Node, _ *wires) {
		if err := node.Shutdown(ctx); err != nil && !b.disk.broken() {
			failed = fmt.Errorf("stop the broker: %w", err)
		}
	})
	return failed
}

// Restart is Stop and Start.
func (b *Broker) Restart() {
	b.t.Helper()
	b.Stop()
	b.Start()
}

// Kill ends the broker as kill -9 does: connections break off without answers,
// nothing is flushed or closed properly. What it has written is still there at the
// next Start. It does nothing to one that is down.
func (b *Broker) Kill() {
	b.t.Helper()
	b.crash(b.disk.pull)
}

// PowerFailure ends the broker and its machine: of the files only that is left
// which was synced. Kafka, by default, syncs records seldom and relies on
// replication; with flush.messages=1, as a topic's or the broker's setting
// log.flush.interval.messages, it answers a producer only after that. It needs
// the data in memory. It does nothing to a broker that is down.
func (b *Broker) PowerFailure() {
	b.t.Helper()
	if b.disk.mem == nil {
		b.t.Fatal("moldautest: PowerFailure needs the data in memory, without WithTempDir")
	}
	b.crash(b.disk.lose)
}

// crash cuts the broker off from all others, then from its disk. Whatever it still
// does reaches neither.
func (b *Broker) crash(cutDisk func()) {
	b.take(func(node *broker.Node, wires *wires) {
		wires.slam()
		cutDisk()
		ctx, cancel := context.WithCancel(context.WithoutCancel(b.t.Context()))
		cancel()
		_ = node.Shutdown(ctx) // It fails: it has no disk.
		b.disk.plugIn()
	})
}

// take lets stop end the node that runs, if one does.
func (b *Broker) take(stop func(node *broker.Node, wires *wires)) {
	b.mu.Lock()
	node, wires, watched := b.node, b.wires, b.watched
	b.node, b.doomed = nil, true
	b.mu.Unlock()
	if node == nil {
		return
	}
	stop(node, wires)
	<-watched
}

// runs reports whether the broker has been started and not ended.
func (b *Broker) runs() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.node != nil && b.node.Err() == nil
}

// each does the same to several brokers at once.
func each(brokers []*Broker, do func(*Broker) error) error {
	errs := make([]error, len(brokers))
	var all sync.WaitGroup
	for i, b := range brokers {
		all.Go(func() { errs[i] = do(b) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// newLogger logs to the test.
func newLogger(t testing.TB) *slog.Logger {
	level := slog.LevelInfo
	if _, ok := t.(*testing.B); ok {
		level = slog.LevelWarn // A benchmark shows its log in any case.
	}
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: level}))
}
