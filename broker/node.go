package broker

import (
	"context"
	"net"
	"net/http"

	"moldau.dev/moldau/broker/internal/node"
)

// Node is a running node. Its methods are safe for concurrent use.
type Node struct {
	// server always holds a *node.Node. It is an interface, because every package that uses Node would otherwise
	// compile the generic types of all subsystems again, which takes about a second.
	server interface {
		WaitUntilSafeToStop(ctx context.Context)
		Shutdown(ctx context.Context) error
		Done() <-chan struct{}
		Err() error
		ClusterID() string
		Addr(name string) net.Addr
		HTTPAddr() net.Addr
		Handler() http.Handler
	}
}

// Start starts a node and returns when the node serves clients. Canceling ctx aborts a start that is in progress, but
// has no effect after Start has returned. The caller must call [Node.Shutdown] on the result.
//
// A node waits without a time limit for a majority of the controllers, because the nodes of a cluster may start in any
// order. If initial.broker.registration.timeout.ms is set, a broker fails after that time instead.
//
// After an error, everything that Start has opened is closed again. The error matches [ErrInvalidConfig] if the
// settings are invalid, [ErrLogDirLocked] if a log directory is in use, and syscall.EADDRINUSE if a configured port is
// in use.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	server, err := node.Start(ctx, cfg.internal())
	if err != nil {
		return nil, err
	}
	return &Node{server}, nil
}

// WaitUntilSafeToStop blocks until the active controller allows the node to stop, while the node keeps serving clients.
// The controller allows one node at a time, and only if the partitions and the metadata quorum stay available without
// it. The wait also ends after moldau.shutdown.wait.ms, which is 0 by default, when no controller responds for ten
// seconds, when the node fails, and when ctx is done.
//
// [Node.Shutdown] begins with this wait unless it has already taken place. Call WaitUntilSafeToStop directly before
// Shutdown to give the wait its own context.
func (n *Node) WaitUntilSafeToStop(ctx context.Context) { n.server.WaitUntilSafeToStop(ctx) }

// Shutdown stops the node. A broker first asks the controller to move its partition leaders to other brokers, and waits
// at most 30 seconds for that. The node then lets the requests in flight finish, flushes its logs, and marks the log
// directories as cleanly shut down. If moldau.shutdown.wait.ms is set, all this follows [Node.WaitUntilSafeToStop].
//
// If ctx ends first, Shutdown stops waiting for clients, and the error lists the steps that did not finish. The error
// also includes [Node.Err]. If a disk hangs, Shutdown closes the Kafka ports and returns an error after a few seconds,
// and the remaining steps run when the disk responds again. Later calls wait for the first one and return the same
// result.
func (n *Node) Shutdown(ctx context.Context) error { return n.server.Shutdown(ctx) }

// Done returns a channel that is closed when Shutdown has finished or when a part of the node has failed. After a
// failure the caller must still call Shutdown.
func (n *Node) Done() <-chan struct{} { return n.server.Done() }

// Err returns the failure that has closed the Done channel. It returns nil while the node runs, and after the Shutdown
// of a node that has not failed.
func (n *Node) Err() error { return n.server.Err() }

// ClusterID returns the ID of the cluster.
func (n *Node) ClusterID() string { return n.server.ClusterID() }

// Addr returns the local address of the listener with the given name, such as "PLAINTEXT". It returns nil if the node
// has no such listener, or if it is not open.
func (n *Node) Addr(name string) net.Addr { return n.server.Addr(name) }

// HTTPAddr returns the local address of moldau.http.listener. It returns nil if that setting is empty, or if the
// setting has its default value and the port was in use.
func (n *Node) HTTPAddr() net.Addr { return n.server.HTTPAddr() }

// Handler returns the handler of moldau.http.listener, for a program that has its own HTTP server. It serves:
//
//   - /, an index page
//   - /healthz, which responds with 200 unless the node has failed, and with 503 otherwise
//   - /readyz, which responds with 200 if the node has caught up and serves clients, and with 503 otherwise
//   - /metrics, in the text format of Prometheus
//   - /debug/pprof/, if moldau.http.pprof is set
func (n *Node) Handler() http.Handler { return n.server.Handler() }
