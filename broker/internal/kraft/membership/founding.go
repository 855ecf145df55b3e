package broker

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// A controller without a metadata log is either the first node of a new cluster, or a node whose disk was
// replaced. It must not found a second cluster in the latter case. Its configuration decides what it does:
//
//   - If controller.quorum.bootstrap.servers leads to other nodes, it joins their quorum.
//   - If controller.quorum.voters lists other nodes, it waits for all of them before it votes (package quorum).
//   - If the configuration names only the node itself, other nodes may still have joined it, or share its
//     address. It looks for them before it founds a cluster (detectCluster).
//
// In the last case the other nodes may all be down, and nothing shows that they exist. The node then founds
// a cluster, and stops when their quorum is back (watchForOtherQuorum).

// reconnectTime is a little longer than the longest pause after which a node dials a controller again.
const reconnectTime = 1200 * time.Millisecond

// namesOnlyItself reports whether b configures a controller that knows of no other controller.
func namesOnlyItself(b *config.Broker) bool {
	return b.IsController && (len(b.Voters) == 1 || len(b.Voters) == 0 && b.BootstrapsFromItself)
}

// detectionTime returns how long a controller that names only itself listens for an existing cluster. It
// returns 0 for the configurations of a development node, which must start at once: a port chosen by the
// system, the host localhost, or another loopback address without a cluster ID.
func detectionTime(static *config.Static) time.Duration {
	b := static.Broker
	host, port, wait := "", 0, reconnectTime
	if len(b.Voters) > 0 {
		host, port = b.Voters[0].Host, b.Voters[0].Port
	} else {
		_, port, _ = config.ParseHostPort(b.BootstrapServers[0])
		host = b.AdvertisedControllerListeners[0].Host
		wait += 2 * b.ControllerQuorumElectionTimeout // A voter without a leader is silent for that long.
	}
	addr, _ := netip.ParseAddr(host) // For a name it is the zero value, which is not a loopback address.
	if port == 0 || strings.EqualFold(host, "localhost") || addr.IsLoopback() && static.ClusterID == "" {
		return 0
	}
	return wait
}

// detectCluster decides whether a controller without a metadata log joins an existing quorum, and sets
// n.joinsQuorum if so. It writes nothing. It returns an error if the node can neither join nor found a cluster.
func (n *Node) detectCluster(ctx context.Context, static *config.Static) error {
	b := static.Broker
	if formatted, err := quorum.IsFormatted(n.cfg.fs, b.MetadataDir); formatted || err != nil || !b.IsController {
		return nil // The step that formats the directories reports the error.
	}
	if !namesOnlyItself(b) {
		n.joinsQuorum = static.Joins || len(b.Voters) == 0 && len(b.BootstrapServers) == 1
		return nil
	}
	wait := detectionTime(static)
	if wait == 0 {
		return nil
	}
	if len(b.Voters) == 0 && n.bootstrapServerResponds(ctx, b) {
		n.joinsQuorum = true
		return nil
	}
	n.logger.Info("There is no metadata log: listening for the nodes of an existing cluster before founding a new one",
		"for", wait.String(), "hint", "run moldau format before the first start to skip this wait")
	member, err := n.listenForMembers(ctx, b, wait)
	switch {
	case err != nil || member == nil:
		return err
	case member.isController && len(b.Voters) == 0:
		n.logger.Warn("This controller has lost its metadata log, and joins the existing cluster again",
			"cluster.id", member.clusterID, "controller", int32(member.id))
		n.dirs.clusterID, n.joinsQuorum = member.clusterID, true
		return nil
	}
	return fmt.Errorf("log directory %s has no metadata log, but node %d of the existing cluster %s expects "+
		"this controller to have one: mount or restore the disk, or add the other controllers to the configuration; "+
		"if the metadata is lost for good, run moldau format to found a new cluster",
		b.MetadataDir, member.id, member.clusterID)
}

// bootstrapServerResponds reports whether a node responds at the only bootstrap server. This node does not
// listen yet, so that must be another node, for example one behind the same load balancer.
func (n *Node) bootstrapServerResponds(ctx context.Context, b *config.Broker) bool {
	ctx, cancel := context.WithTimeout(ctx, reconnectTime)
	defer cancel()
	_, err := askAt(ctx, n.peers(b), b.BootstrapServers[0], describeQuorumRequest())
	return err == nil
}

// listenForMembers accepts connections on the controller listener for at most wait. It returns a node of an
// existing cluster that has sent a request, preferably a controller, or nil if there is none.
func (n *Node) listenForMembers(ctx context.Context, b *config.Broker, wait time.Duration) (*member, error) {
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	windows := rate.Windows{Number: b.QuotaWindowNum, Size: b.QuotaWindowSize}
	node := request.Node{ID: b.NodeID, Quotas: quota.New(windows, windows, n.logger), Logger: n.logger}
	table := api.Table(api.Handlers{Image: metadata.EmptyImage})
	detector := &memberDetector{
		nodeID: b.NodeID, clusterID: n.dirs.clusterID, foundController: cancel,
		versions: api.NewServer(api.Controller, table, api.ServerOptions{Node: node}),
	}
	server := network.New(network.Options{
		Handler: n.onceLoaded(detector), Limits: n.limits(api.Controller), Logger: n.logger,
		TLS: n.encryption(), Login: n.logins.Guard,
	})
	var serving sync.WaitGroup
	var failure error
	for _, l := range b.Listeners {
		if l.Name != b.ControllerListenerNames[0] {
			continue
		}
		opened, err := n.openListeners(ctx, l.Address(), b.SocketListenBacklogSize)
		if err != nil {
			failure = listenError("listeners", l.Address(), err)
			cancel()
			break
		}
		for _, o := range opened {
			serving.Go(func() {
				_ = server.Serve(o, l.Name) // It returns an error at Shutdown.
				_ = o.Close()
			})
		}
	}
	<-waiting.Done()
	_ = server.Shutdown(waiting) // It reports the connections that it has cut. Their nodes connect again.
	serving.Wait()
	return detector.result(), errors.Join(failure, ctx.Err())
}

// member is a node of an existing cluster.
type member struct {
	id           kafka.NodeID
	clusterID    string
	isController bool
}

// memberDetector is the handler of a controller listener that has no quorum behind it. It records requests that
// only a node with a metadata log sends, and closes the connection after every request but ApiVersions.
type memberDetector struct {
	nodeID          kafka.NodeID
	clusterID       string // Empty if the node has none yet; then a member of any cluster counts.
	versions        network.Handler
	foundController func()

	mu    sync.Mutex // Guards the field below.
	found *member
}

// Handle implements network.Handler.
func (d *memberDetector) Handle(ctx context.Context, r *network.Request) {
	switch r.Header.Key {
	case protocol.APIVersionsKey:
		d.versions.Handle(ctx, r)
		return
	case protocol.RaftMessagesKey, kmsg.Fetch.Int16():
		if req, err := protocol.Decode(r.Header, r.Body); err == nil {
			d.inspect(req)
		}
	}
	r.Drop()
	r.RespondNothing()
}

func (d *memberDetector) inspect(req kmsg.Request) {
	switch req := req.(type) {
	case *protocol.RaftMessagesRequest:
		if kafka.NodeID(req.To) == d.nodeID {
			d.note(member{id: kafka.NodeID(req.From), clusterID: req.ClusterID, isController: true})
		}
	case *kmsg.FetchRequest: // A new broker, which may start together with the first controller, asks for offset 0.
		if req.ClusterID != nil && len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1 &&
			req.Topics[0].Partitions[0].FetchOffset > 0 {
			d.note(member{id: kafka.NodeID(max(req.ReplicaID, req.ReplicaState.ID)), clusterID: *req.ClusterID})
		}
	}
}

func (d *memberDetector) note(m member) {
	if m.clusterID == "" || d.clusterID != "" && m.clusterID != d.clusterID {
		return
	}
	m.clusterID = strings.Clone(m.clusterID) // It may point into the request's buffer.
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.found == nil || !d.found.isController {
		d.found = &m
	}
	if m.isController {
		d.foundController()
	}
}

func (d *memberDetector) result() *member {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.found
}
