package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/nodehooks"
)

const (
	bootstrapKey = "controller.quorum.bootstrap.servers"
	// settleTime is how long a test waits, in virtual time, for a cluster to elect a KRaft leader and add its voters.
	settleTime = 15 * time.Second
)

// virtualNode is a node with an in-memory network and disk. It must be used in a synctest bubble.
type virtualNode struct {
	t   *testing.T
	cfg Config
	// The fields below describe the node's most recent start. node and err may be read after the started channel is
	// closed.
	cancel  context.CancelFunc
	started chan struct{}
	node    *Node
	err     error
}

// newVirtualNodes configures n nodes in combined mode on the simulated hosts node1, node2 and so on. On each host, the
// DNS name "controllers" resolves to that same host, so a node cannot discover its peers through that name.
func newVirtualNodes(t *testing.T, n int, properties map[string]string) []*virtualNode {
	network := simnet.New()
	network.SetLatency(time.Millisecond)
	return newVirtualNodesOn(t, network, n, properties)
}

func newVirtualNodesOn(t *testing.T, network *simnet.Network, n int, properties map[string]string) []*virtualNode {
	var nodes []*virtualNode
	for id := 1; id <= n; id++ {
		host := network.Host(fmt.Sprint("node", id))
		v := &virtualNode{t: t, cfg: nodehooks.With(Config{
			Logger:  testLogger(t).With("node", id),
			Environ: []string{"CLUSTER_ID=MoldauTestCluster00001"},
			Listen:  host.Listen,
			Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
				return host.DialContext(ctx, network, strings.Replace(address, "controllers", host.Name(), 1))
			},
			Properties: map[string]string{
				"node.id": fmt.Sprint(id), "process.roles": "broker,controller",
				"controller.listener.names": "CONTROLLER",
				"listeners":                 fmt.Sprintf("PLAINTEXT://node%d:9092,CONTROLLER://node%[1]d:9093", id),
				"log.dirs":                  "/data", "moldau.http.listener": "",
				"controller.quorum.auto.join.enable": "true",
			},
		}, nodehooks.Hooks{FS: memfs.New()})}
		maps.Copy(v.cfg.Properties, properties)
		t.Cleanup(v.stop)
		nodes = append(nodes, v)
	}
	return nodes
}

func (v *virtualNode) makeBrokerOnly() {
	p := v.cfg.Properties
	p["listeners"], _, _ = strings.Cut(p["listeners"], ",")
	p["process.roles"], p["controller.quorum.auto.join.enable"] = "broker", "false"
}

// startNodes starts the nodes, and waits long enough for the cluster to elect a leader and add its voters.
func startNodes(nodes ...*virtualNode) {
	launchNodes(nodes...)
	time.Sleep(settleTime)
}

// launchNodes starts the nodes in the background.
func launchNodes(nodes ...*virtualNode) {
	for _, v := range nodes {
		var ctx context.Context
		ctx, v.cancel = context.WithCancel(context.Background())
		v.started = make(chan struct{})
		go func() {
			defer close(v.started)
			v.node, v.err = Start(ctx, v.cfg)
		}()
	}
}

func (v *virtualNode) stop() {
	if v.cancel == nil {
		return
	}
	v.cancel()
	<-v.started
	if v.node != nil {
		(&testNode{Node: v.node}).stopAbruptly()
	}
	v.cancel = nil
}

func (v *virtualNode) replaceDisk() {
	v.stop()
	v.cfg = nodehooks.With(v.cfg, nodehooks.Hooks{FS: memfs.New()})
}

// state returns "starting", "serving", or the error with which the node has ended.
func (v *virtualNode) state() string {
	select {
	case <-v.started:
	default:
		return "starting"
	}
	if v.err != nil {
		return v.err.Error()
	}
	if err := v.node.Err(); err != nil {
		return err.Error()
	}
	return "serving"
}

func wantState(want string, nodes ...*virtualNode) {
	for _, v := range nodes {
		v.t.Helper()
		if got := v.state(); !strings.Contains(got, want) {
			v.t.Fatalf("node %s: %s, want %s", v.cfg.Properties["node.id"], got, want)
		}
	}
}

// createMarkerTopic creates a topic named "marker", so that a test can later distinguish this cluster from a newly
// bootstrapped one.
func (v *virtualNode) createMarkerTopic() {
	v.t.Helper()
	v.createTopic("marker", 1)
}

func (v *virtualNode) createTopic(name string, replicas int16) {
	v.t.Helper()
	wantState("serving", v)
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 5000
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: replicas}}
	b := v.node.shared.static.Broker
	resp, err := peer.DoOnce(v.t.Context(), v.node.broker.brokerPeers(), b.AdvertisedListeners[0].Address(), req)
	if err == nil {
		err = kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	}
	if err != nil {
		v.t.Fatal(err)
	}
	time.Sleep(time.Second)
}

func wantOriginalCluster(nodes ...*virtualNode) {
	for _, v := range nodes {
		v.t.Helper()
		wantState("serving", v)
		if v.node.meta.metadata.Image().Topic("marker") == nil {
			v.t.Fatalf("node %d serves a second cluster", v.node.shared.nodeID())
		}
	}
}

// grownCluster starts a cluster of size nodes. Node 1 bootstraps it without a prior format step, and the others join.
// The first voters nodes are controllers, and the rest are broker-only nodes.
func grownCluster(t *testing.T, size, voters int) []*virtualNode {
	t.Helper()
	nodes := newVirtualNodes(t, size, map[string]string{bootstrapKey: "node1:9093"})
	for _, v := range nodes[voters:] {
		v.makeBrokerOnly()
	}
	startNodes(nodes...)
	nodes[0].createMarkerTopic()
	wantOriginalCluster(nodes...)
	if got := len(nodes[0].node.controller.quorum.Voters()); got != voters {
		t.Fatalf("%d voters, want %d", got, voters)
	}
	return nodes
}

func stopAll(nodes ...*virtualNode) {
	for _, v := range nodes {
		v.stop()
	}
}

func TestControllerWithEmptyDiskRejoins(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"the bootstrap server is the node itself": func(*Config) {},
		"the node has no cluster ID":              func(c *Config) { c.Environ = nil },
		"the bootstrap server is another node":    func(c *Config) { c.Properties[bootstrapKey] = "node2:9093" },
		"all controllers share a DNS name":        func(c *Config) { c.Properties[bootstrapKey] = "controllers:9093" },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := grownCluster(t, 3, 3)
				nodes[0].replaceDisk()
				change(&nodes[0].cfg)
				startNodes(nodes[0])
				wantOriginalCluster(nodes...)
			})
		})
	}
}

// The other controllers must be able to log in to a node that has no metadata yet, and therefore no SCRAM credentials.
func TestControllerWithEmptyDiskRejoinsWithSCRAM(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := newVirtualNodes(t, 3, map[string]string{
			bootstrapKey:                         "node1:9093",
			"listener.security.protocol.map":     "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
			"sasl.enabled.mechanisms":            "SCRAM-SHA-256",
			"sasl.mechanism.controller.protocol": "SCRAM-SHA-256",
			"listener.name.controller.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram." +
				`ScramLoginModule required username="node" password="secret";`,
		})
		startNodes(nodes...)
		nodes[0].createMarkerTopic()
		nodes[0].replaceDisk()
		startNodes(nodes[0])
		wantOriginalCluster(nodes...)
	})
}

func TestControllerRejoinsWithItsPartitionsAfterLosingTheMetadataLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := grownCluster(t, 3, 3)
		nodes[0].createTopic("replicated", 3)
		nodes[0].stop()
		if err := nodehooks.Of(nodes[0].cfg).FS.RemoveAll("/data/__cluster_metadata-0"); err != nil {
			t.Fatal(err)
		}
		nodes[0].cfg.Properties["metadata.log.dir"] = "/new-disk"
		startNodes(nodes[0])
		wantOriginalCluster(nodes...)
	})
}

// Nodes behind one load balancer advertise the same host. A new controller must join the existing cluster even if it
// advertises the same host as its bootstrap server. The new controller must make the first contact, because the
// existing controllers contact only voters.
func TestControllerJoinsWhenItAdvertisesBootstrapServerHost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := newVirtualNodes(t, 2, map[string]string{bootstrapKey: "node1:9093"})
		startNodes(nodes[0])
		nodes[0].createMarkerTopic()
		maps.Copy(nodes[1].cfg.Properties, map[string]string{
			"listeners":                      "PLAINTEXT://node2:9092,OUTSIDE://node2:9094,CONTROLLER://node2:9093",
			"advertised.listeners":           "PLAINTEXT://node2:9092,OUTSIDE://node1:29094",
			"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT",
		})
		startNodes(nodes[1])
		wantOriginalCluster(nodes...)
	})
}

func TestControllersSharingDNSNameDoNotCreateSeparateClusters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := newVirtualNodes(t, 3, map[string]string{bootstrapKey: "controllers:9093"})
		startNodes(nodes...)
		wantState("starting", nodes...)
	})
}

func TestSoleControllerWithEmptyDiskRefusesToStartWhileBrokersRun(t *testing.T) {
	for key, value := range map[string]string{bootstrapKey: "node1:9093", "controller.quorum.voters": "1@node1:9093"} {
		t.Run(key, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := newVirtualNodes(t, 2, map[string]string{key: value})
				nodes[1].makeBrokerOnly()
				startNodes(nodes...)
				nodes[0].createMarkerTopic()
				nodes[0].replaceDisk()
				startNodes(nodes[0])
				wantState("node 2 of the existing cluster", nodes[0])
				wantOriginalCluster(nodes[1])
			})
		})
	}
}

// Node 1 restarts with an empty disk while the other nodes are down, so it bootstraps a second cluster. It must stop
// once a majority of the original controllers is back.
func TestAccidentalSecondClusterStopsWhenOriginalQuorumRestarts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := grownCluster(t, 4, 3)
		first, broker := nodes[0], nodes[3]
		stopAll(nodes...)
		first.replaceDisk()
		startNodes(first)

		// Node 1 has lost its disk and accidentally created a second cluster. Restart only one voter and one broker of
		// the original cluster. Node 1 must keep running, because without a majority of the voters those nodes could
		// belong to an abandoned cluster.
		startNodes(nodes[1], broker)
		wantState("serving", first)
		wantState("starting", nodes[1], broker)

		startNodes(nodes[2])
		wantState("belongs to a second cluster", first)
		wantOriginalCluster(nodes[1:3]...)

		stopAll(nodes...)
		startNodes(first)
		wantState("belongs to a second cluster", first)

		startNodes(nodes[1:3]...)
		first.replaceDisk()
		startNodes(first, broker)
		wantOriginalCluster(nodes...)
	})
}

func TestNodesStopIfTheyAccidentallyFormSecondCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := grownCluster(t, 5, 5)
		stopAll(nodes...)
		nodes[0].replaceDisk()
		nodes[1].replaceDisk()
		startNodes(nodes[:2]...)
		startNodes(nodes[2:]...)
		wantState("belongs to a second cluster", nodes[:2]...)
		wantOriginalCluster(nodes[2:]...)
	})
}

func TestStaticVotersWithEmptyDisksWaitForAllVoters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const voters = "1@node1:9093,2@node2:9093,3@node3:9093"
		nodes := newVirtualNodes(t, 3, map[string]string{"controller.quorum.voters": voters})
		startNodes(nodes...)
		nodes[0].createMarkerTopic()
		stopAll(nodes...)
		nodes[0].replaceDisk()
		nodes[1].replaceDisk()
		startNodes(nodes[:2]...)
		wantState("starting", nodes[:2]...)
		startNodes(nodes[2])
		wantOriginalCluster(nodes...)
	})
}
