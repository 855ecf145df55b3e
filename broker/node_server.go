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

// nodeServer holds the parts of a node. Its exported methods implement those of [Node].
type nodeServer struct {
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

// startNodeServer implements [Start].
func startNodeServer(ctx context.Context, cfg Config) (*nodeServer, error) {
	began := time.Now()
	logLimiter := loglimit.New(cfg.logger().Handler())
	cfg.Logger = slog.New(logLimiter)
	resolved, err := cfg.resolve()
	if err != nil {
		return nil, err
	}
	s := newSharedServer(resolved)
	n := &nodeServer{shared: s}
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
func (n *nodeServer) start(ctx context.Context) (err error) {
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

func (n *nodeServer) Shutdown(ctx context.Context) error {
	n.shutdown.Do(func() {
		n.WaitUntilSafeToStop(ctx)
		n.shared.health.SetStopping()
		n.shutdownErr = n.shared.tasks.Stop(ctx)
	})
	return n.shutdownErr
}

func (n *nodeServer) Done() <-chan struct{} { return n.shared.tasks.Done() }

func (n *nodeServer) Err() error { return n.shared.tasks.Err() }

func (n *nodeServer) ClusterID() string { return n.shared.dirs.ClusterID }

func (n *nodeServer) Addr(name string) net.Addr { return n.shared.sockets().Addr(name) }

func (n *nodeServer) HTTPAddr() net.Addr { return n.shared.gateway.Addr() }

func (n *nodeServer) Handler() http.Handler { return n.shared.gateway.Handler() }
