package broker

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/base/loglimit"
	"moldau.dev/moldau/broker/internal/metrics/health"
)

// This package only connects the subsystems in broker/internal. It corresponds to Apache Kafka's KafkaRaftServer,
// SharedServer, ControllerServer, BrokerServer and StorageTool. A node starts in three steps:
//
//  1. The node locks its log directories, opens its ports, and formats new directories (shared_server.go). It rejects
//     a start that would create a new cluster next to existing partitions, before it has written anything.
//  2. A controller replays the metadata log and waits for the quorum to elect a leader (controller_server.go). A node
//     without the controller role fetches the metadata from the controllers (observer.go). On both, the components in
//     metadata_layer.go follow the metadata.
//  3. A broker registers with the active controller, recovers its logs, starts its coordinators, is unfenced, and
//     serves clients (broker_server.go). Clients that connect earlier wait in the listen backlog.
//
// Shutdown runs these steps in reverse.

// Node is a running node. Its methods are safe for concurrent use.
type Node struct {
	shared *sharedServer
	meta   *metadataLayer
	// controller is nil on a node without the controller role.
	controller *controllerServer
	// broker is nil on a node without the broker role.
	broker *brokerServer

	stopWait    sync.Once
	shutdown    sync.Once
	shutdownErr error
}

// Start starts a node and returns when the node serves clients. Canceling ctx aborts a start that is in progress, but
// has no effect after Start has returned. The caller must call [Node.Shutdown] on the result.
//
// A node waits without a time limit for a majority of the controllers, because the nodes of a cluster may start in any
// order. Only if initial.broker.registration.timeout.ms is set does a broker fail after that time.
//
// After an error, everything that Start has opened is closed again. The error matches [ErrInvalidConfig] if the
// settings are invalid, [ErrLogDirLocked] if a log directory is in use, and syscall.EADDRINUSE if a configured port is
// in use.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	began := time.Now()
	logLimiter := loglimit.New(cfg.logger().Handler())
	cfg.Logger = slog.New(logLimiter)
	resolved, err := cfg.resolve()
	if err != nil {
		return nil, err
	}
	s := newSharedServer(resolved)
	n := &Node{shared: s}
	starting, cancel := s.tasks.CancelOnFailure(ctx)
	defer cancel()
	if err := n.start(starting); err != nil {
		if n.Err() != nil {
			// A component has failed and canceled the startup. Drop the cancellation error, because Shutdown returns
			// the actual cause.
			err = nil
		}
		return nil, errors.Join(err, n.Shutdown(context.WithoutCancel(ctx)))
	}
	logLimiter.Start()
	s.logger.Info("Node is ready", "node.id", int(s.nodeID()), "cluster.id", s.dirs.ClusterID,
		"listeners", s.sockets().URLs(), "log.dirs", s.static.Broker.LogDirs,
		"took", time.Since(began).Round(time.Millisecond).String())
	if onReady := resolved.hooks.OnReady; onReady != nil {
		onReady(s.probe())
	}
	return n, nil
}

// start starts the controller and broker components according to process.roles. Each component registers its own
// shutdown step with the supervisor.
func (n *Node) start(ctx context.Context) (err error) {
	s := n.shared
	if err := s.start(ctx); err != nil {
		return err
	}
	if s.static.Broker.IsController {
		n.controller, n.meta, err = startControllerServer(ctx, s)
	} else {
		n.meta, err = startObserver(ctx, s)
	}
	if err != nil {
		return err
	}
	m := n.meta
	components := health.Components{NoControllerReason: m.role.noControllerReason, StallError: m.role.stallReason}
	if s.static.Broker.IsBroker {
		if n.broker, err = startBrokerServer(ctx, s, m); err != nil {
			return err
		}
		components.Lifecycle = n.broker.lifecycle
		components.Logs = n.broker.logs
	}
	n.startPoller()
	components.CatchUpError = n.enableSafeRestart().Check
	components.IsDecommissioned = func() bool {
		d := m.metadata.Image().Decommission(s.nodeID())
		return d != nil && d.IsComplete() && d.AppliesTo(s.directoryIDs()...)
	}
	s.health.SetRunning(components)
	return nil
}

// Shutdown stops the node. A broker first asks the controller to move its partition leaders to other brokers, and waits
// at most 30 seconds for that. The node then lets the requests in flight finish, flushes its logs, and marks the log
// directories as cleanly shut down. If moldau.shutdown.wait.ms is set, all this follows [Node.WaitUntilSafeToStop].
//
// If ctx ends first, Shutdown stops waiting for clients, and the error lists the steps that did not finish. The error
// also includes [Node.Err]. Later calls wait for the first one and return the same result.
func (n *Node) Shutdown(ctx context.Context) error {
	n.shutdown.Do(func() {
		n.WaitUntilSafeToStop(ctx)
		n.shared.health.SetStopping()
		n.shutdownErr = n.shared.tasks.Stop(ctx)
	})
	return n.shutdownErr
}

// Done returns a channel that is closed when Shutdown has finished or when a part of the node has failed. After a
// failure the caller must still call Shutdown.
func (n *Node) Done() <-chan struct{} { return n.shared.tasks.Done() }

// Err returns the failure that has closed the Done channel. It returns nil while the node runs, and after the Shutdown
// of a node that has not failed.
func (n *Node) Err() error { return n.shared.tasks.Err() }

// ClusterID returns the ID of the cluster.
func (n *Node) ClusterID() string { return n.shared.dirs.ClusterID }

// Addr returns the local address of the listener with the given name, such as "PLAINTEXT". It returns nil if the node
// has no such listener, or if it is not open.
func (n *Node) Addr(name string) net.Addr { return n.shared.sockets().Addr(name) }

// HTTPAddr returns the local address of moldau.http.listener. It returns nil if that setting is empty, or if the
// setting has its default value and the port was in use.
func (n *Node) HTTPAddr() net.Addr { return n.shared.gateway.Addr() }

// Handler returns the handler of moldau.http.listener, for a program that has its own HTTP server. It serves:
//
//   - /, an index page
//   - /healthz, which responds with 200 unless the node has failed, and with 503 otherwise
//   - /readyz, which responds with 200 if the node has caught up and serves clients, and with 503 otherwise
//   - /metrics, in the text format of Prometheus
//   - /debug/pprof/, if moldau.http.pprof is set
func (n *Node) Handler() http.Handler { return n.shared.gateway.Handler() }
