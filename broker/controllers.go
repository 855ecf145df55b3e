package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/controllers"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// newRaftChannel returns the way to the other controllers of the quorum.
func (n *Node) newRaftChannel(static *config.Static) *channel.RaftChannel {
	b := static.Broker
	peers := n.peers(b)
	peers.ClientID = "raft-client-" + peers.ClientID
	peers.RequestTimeout = b.ControllerQuorumRequestTimeout
	o := channel.RaftOptions{NodeID: b.NodeID, Peers: peers, SnapshotBytes: b.ControllerQuorumFetchSnapshotMaxBytes, Logger: n.logger}
	if endpoints := n.controllerEndpoints(static); len(endpoints) > 0 {
		o.Endpoint = endpoints[0]
	}
	return channel.NewRaftChannel(o)
}

// peers says how this node reaches controllers.
func (n *Node) peers(b *config.Broker) peer.Options {
	return peer.Options{
		ClientID: strconv.Itoa(int(b.NodeID)), ClusterID: n.dirs.clusterID, Address: n.controllerAddress, Dial: n.dialer(b.ControllerListenerNames[0]),
		RequestTimeout: b.RequestTimeout, MaxIdle: b.ConnectionsMaxIdle, SASL: n.logins.AtControllers,
		SetupTimeout: b.SocketConnectionSetupTimeout, SetupTimeoutMax: b.SocketConnectionSetupTimeoutMax,
	}
}

// brokerPeers says how this node reaches brokers.
func (n *Node) brokerPeers(b *config.Broker) peer.Options {
	peers := n.peers(b)
	peers.Address, peers.Dial, peers.SASL = n.brokerAddress, n.dialer(b.InterBrokerListener), n.logins.AtBrokers
	return peers
}

// controllerAddress gives where other nodes reach a controller.
func (n *Node) controllerAddress(id kafka.NodeID) (string, bool) {
	e, ok := n.controllerEndpoint(id, n.settings.static.Broker.ControllerListenerNames[0])
	return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))), ok
}

// controllerEndpoint gives where a controller is reached by the listener of that name: as a
// voter, by the log or by controller.quorum.voters, which are there before any metadata; or
// as it has registered.
func (n *Node) controllerEndpoint(id kafka.NodeID, listener string) (quorum.Endpoint, bool) {
	for _, v := range n.quorum.Voters() {
		for _, e := range v.Endpoints {
			if v.ID == id && e.Name == listener {
				return e, true
			}
		}
	}
	if c := n.metadata.Image().Controller(id); c != nil {
		for _, e := range c.Endpoints {
			if e.Name == listener {
				return quorum.Endpoint{Name: e.Name, Host: e.Host, Port: e.Port}, true
			}
		}
	}
	return quorum.Endpoint{}, false
}

// serveControllers lets other nodes in that ask this controller, from the moment on that it
// takes part in the quorum: without each other the controllers have no leader.
func (n *Node) serveControllers(static *config.Static, raft *channel.RaftChannel) {
	own := &controllers.Handlers{
		Quorum: n.quorum, Local: n.localController(), Raft: raft, Inbound: n.inbound, Endpoint: n.controllerEndpoint,
		FetchMaxBytes: static.Broker.ControllerQuorumFetchMaxBytes, SnapshotMaxBytes: static.Broker.ControllerQuorumFetchSnapshotMaxBytes,
	}
	own.Local.HungUp = n.brokerHungUp
	handlers := n.handlers(own.Forward, n.metadata.Image)
	handlers.Controllers = own
	n.startServer(api.Controller, handlers)
}

// awaitController returns when there is an active controller, however long that takes: the
// nodes of a cluster may start in any order.
func (n *Node) awaitController(ctx context.Context, _ *config.Static) error {
	n.health.hinderedBy(n.raft.Trouble)
	return n.quorum.AwaitLeader(ctx)
}

// voter is a controller's part in the quorum, with what its channel knows of the others.
type voter struct {
	*quorum.Quorum
	channel *channel.RaftChannel
}

// Trouble implements raft.
func (v voter) Trouble() error {
	if err := v.Quorum.Trouble(); err != nil {
		return fmt.Errorf("%w (%s)", err, v.channel.Describe(v.Voters()))
	}
	return nil
}

// watchMajority tells the log while there is no active controller for longer than an election takes.
func (n *Node) watchMajority(ctx context.Context) error {
	for n.quorum.AwaitNoLeader(ctx) == nil {
		for since, patience := time.Now(), leaderless; ctx.Err() == nil; patience = time.Minute {
			waiting, cancel := context.WithTimeout(ctx, patience)
			err := n.quorum.AwaitLeader(waiting)
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) {
				break
			}
			n.logger.Warn("Waiting for a majority of the controllers: until then no broker starts, and no leader is replaced",
				"for", time.Since(since).Round(time.Second).String(), "error", n.raft.Trouble(),
				"hint", "start the others, and see that they reach each other at these addresses")
		}
	}
	return nil
}

// leaderless is how long a broker that wants to stop waits without an active controller.
const leaderless = 3 * time.Second

// whileControlled returns a context that ends when there has been no active controller for a while.
// Who stops a whole cluster leaves the last nodes without a majority, and nobody can let them go.
func (n *Node) whileControlled(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		ticker := time.NewTicker(leaderless / 10)
		defer ticker.Stop()
		for led := time.Now(); time.Since(led) < leaderless; {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if leader, _ := n.raft.Leader(); leader != kafka.NoNode {
				led = time.Now()
			}
		}
	}()
	return ctx, cancel
}

// severalControllers reports whether a configuration names more controllers than this node.
func severalControllers(b *config.Broker) bool {
	return len(b.Voters) > 1 || len(b.BootstrapServers) > 1
}
