package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// reconnectTime is slightly longer than the maximum reconnect back-off, so every running node of an existing cluster
// tries to connect to the controller within this time.
const reconnectTime = 1200 * time.Millisecond

// DetectOptions are the arguments of DetectCluster.
type DetectOptions struct {
	FS     vfs.FS
	Static *config.Static
	// ClusterID is the ID from the log directories or the environment. It is empty if the node has none yet.
	ClusterID string
	// Peers configures connections to controllers.
	Peers peer.Options
	// Serve accepts connections on the controller listener until ctx is done, and then closes the listener. wrap is a
	// middleware. Serve must call it with a handler that serves ApiVersions, and pass all requests to the returned
	// handler.
	Serve  func(ctx context.Context, wrap func(network.Handler) network.Handler) error
	Logger *slog.Logger
}

// Detection is the result of DetectCluster.
type Detection struct {
	// Joins is true if the controller has no metadata log and must fetch it from an existing quorum.
	Joins bool
	// ClusterID is the ID that a controller of the existing cluster has sent. It is empty if none has.
	ClusterID string
}

// DetectCluster decides whether a controller without a metadata log joins an existing quorum or creates a new cluster.
// It writes nothing to disk. It returns an error if the node can do neither. It returns the zero Detection if the node
// is not a controller or already has a metadata log.
//
// A controller without a metadata log is either the first node of a new cluster, or a node whose disk was replaced. In
// the latter case it must not create a second cluster. Its configuration determines what it does:
//
//   - If controller.quorum.bootstrap.servers resolves to other nodes, it joins their quorum.
//   - If controller.quorum.voters lists other nodes, it waits for all of them before it votes (see package quorum).
//   - If the configuration names only the node itself, other nodes may still have joined it, or may share its address.
//     It tries to detect them before it creates a cluster.
//
// In the last case, detection fails if all other nodes are down. The node then creates a second cluster, and shuts down
// when the original quorum is running again (see Member.WatchForOtherQuorum).
func DetectCluster(ctx context.Context, o DetectOptions) (Detection, error) {
	b := o.Static.Broker
	if formatted, err := quorum.IsFormatted(o.FS, b.MetadataDir); formatted || err != nil || !b.IsController {
		// Ignore an error from reading the metadata directory here, because formatting the log directories reports it
		// later.
		return Detection{}, nil
	}
	if !KnowsOnlyItself(b) {
		return Detection{Joins: o.Static.Joins || len(b.Voters) == 0 && len(b.BootstrapServers) == 1}, nil
	}
	wait := detectionTime(o.Static)
	if wait == 0 {
		return Detection{}, nil
	}
	if len(b.Voters) == 0 && o.bootstrapServerResponds(ctx) {
		return Detection{Joins: true}, nil
	}
	o.Logger.Info("There is no metadata log: listening for the nodes of an existing cluster before founding a new one",
		"for", wait.String(), "hint", "run moldau format before the first start to skip this wait")
	node, err := o.listenForNodes(ctx, wait)
	switch {
	case err != nil || node == nil:
		return Detection{}, err
	case node.isController && len(b.Voters) == 0:
		o.Logger.Warn("This controller has lost its metadata log, and joins the existing cluster again",
			"cluster.id", node.clusterID, "controller", int32(node.id))
		return Detection{Joins: true, ClusterID: node.clusterID}, nil
	}
	return Detection{}, fmt.Errorf("log directory %s has no metadata log, but node %d of the existing cluster %s "+
		"expects this controller to have one: mount or restore the disk, or add the other controllers to the "+
		"configuration; if the metadata is permanently lost, run moldau format to create a new cluster",
		b.MetadataDir, node.id, node.clusterID)
}

// detectionTime returns how long a new controller waits for connections from an existing cluster before it creates a
// new cluster. The wait applies if the configuration lists no other controller.
//
// The result is 0 for a development node, which must start immediately. A development node is one whose port is 0,
// whose host is localhost, or that has a loopback address and no configured cluster ID.
func detectionTime(static *config.Static) time.Duration {
	b := static.Broker
	var host string
	var port int
	wait := reconnectTime
	if len(b.Voters) > 0 {
		host, port = b.Voters[0].Host, b.Voters[0].Port
	} else {
		_, port, _ = config.ParseHostPort(b.BootstrapServers[0])
		host = b.AdvertisedControllerListeners[0].Host
		// Wait longer to detect an existing dynamic quorum, because its voters may send nothing for up to two election
		// timeouts while they have no leader.
		wait += 2 * b.ControllerQuorumElectionTimeout
	}
	addr, _ := netip.ParseAddr(host) // A host name yields the zero Addr, which is not a loopback address.
	if port == 0 || strings.EqualFold(host, "localhost") || addr.IsLoopback() && static.ClusterID == "" {
		return 0
	}
	return wait
}

// bootstrapServerResponds reports whether the single address in controller.quorum.bootstrap.servers responds to
// DescribeQuorum. This node is not listening yet, so a response must come from another node, for example one behind the
// same load balancer.
func (o DetectOptions) bootstrapServerResponds(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, reconnectTime)
	defer cancel()
	_, err := peer.DoOnce(ctx, o.Peers, o.Static.Broker.BootstrapServers[0], describeQuorumRequest())
	return err == nil
}

// listenForNodes accepts connections on the controller listener for at most wait. It returns a node of an existing
// cluster that has sent a request, preferably a controller, or nil if there is none.
func (o DetectOptions) listenForNodes(ctx context.Context, wait time.Duration) (*clusterNode, error) {
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	detector := &nodeDetector{nodeID: o.Static.Broker.NodeID, clusterID: o.ClusterID, foundController: cancel}
	err := o.Serve(waiting, func(apiVersions network.Handler) network.Handler {
		detector.apiVersions = apiVersions
		return detector
	})
	return detector.result(), errors.Join(err, ctx.Err())
}

// clusterNode describes a node of an existing cluster that was detected when this controller started.
type clusterNode struct {
	id           kafka.NodeID
	clusterID    string
	isController bool
}

// nodeDetector handles requests on the controller listener before the quorum has started, to detect nodes of an
// existing cluster. It records the sender of any request that only a member of a cluster would send. It responds only
// to ApiVersions, and closes the connection after any other request.
type nodeDetector struct {
	nodeID kafka.NodeID
	// clusterID is this node's cluster ID. If it is empty, the detector accepts nodes of any cluster.
	clusterID       string
	apiVersions     network.Handler
	foundController func()

	mu    sync.Mutex // Guards found.
	found *clusterNode
}

// Handle implements network.Handler.
func (d *nodeDetector) Handle(ctx context.Context, r *network.Request) {
	switch r.Header.Key {
	case protocol.APIVersionsKey:
		d.apiVersions.Handle(ctx, r)
		return
	case protocol.RaftMessagesKey, kmsg.Fetch.Int16():
		if req, err := protocol.Decode(r.Header, r.Body); err == nil {
			d.inspect(req)
		}
	}
	r.Drop()
	r.RespondNothing()
}

func (d *nodeDetector) inspect(req kmsg.Request) {
	switch req := req.(type) {
	case *protocol.RaftMessagesRequest:
		if kafka.NodeID(req.To) == d.nodeID {
			d.record(clusterNode{id: kafka.NodeID(req.From), clusterID: req.ClusterID, isController: true})
		}
	case *kmsg.FetchRequest:
		// A Fetch request for offset 0 does not prove that a cluster already exists. It may come from a new broker that
		// is starting at the same time as the first controller.
		if req.ClusterID != nil && len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1 &&
			req.Topics[0].Partitions[0].FetchOffset > 0 {
			d.record(clusterNode{id: kafka.NodeID(max(req.ReplicaID, req.ReplicaState.ID)), clusterID: *req.ClusterID})
		}
	}
}

func (d *nodeDetector) record(node clusterNode) {
	if node.clusterID == "" || d.clusterID != "" && node.clusterID != d.clusterID {
		return
	}
	// Copy the cluster ID, because the string may point into the request's buffer.
	node.clusterID = strings.Clone(node.clusterID)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.found == nil || !d.found.isController {
		d.found = &node
	}
	if node.isController {
		d.foundController()
	}
}

func (d *nodeDetector) result() *clusterNode {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.found
}
