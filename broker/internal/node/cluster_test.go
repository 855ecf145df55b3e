package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/nodehooks"
)

// testCluster is a cluster of nodes that are both broker and controller. Each node keeps its loopback ports across
// restarts.
type testCluster struct {
	t           *testing.T
	nodes       []*testNode // An entry of nodes is nil while that node is down.
	configs     []Config
	addresses   []string // addresses are the addresses of the client listeners.
	controllers []string // controllers are the addresses of the controller listeners.
}

// staticVoters returns the setting for a static quorum of these controllers. For a dynamic quorum, use
// bootstrapServers.
func staticVoters(controllers []string) string {
	var voters []string
	for i, address := range controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, address))
	}
	return "controller.quorum.voters=" + strings.Join(voters, ",")
}

func bootstrapServers(controllers []string) string {
	return "controller.quorum.bootstrap.servers=" + strings.Join(controllers, ",")
}

// newTestCluster configures a cluster with its data in memory, but does not start it.
func newTestCluster(
	t *testing.T, size int, quorum func(controllers []string) string, overrides ...string,
) *testCluster {
	t.Helper()
	ports := testport.Addresses(t, 2*size)
	c := &testCluster{t: t, nodes: make([]*testNode, size), addresses: ports[:size:size], controllers: ports[size:]}
	c.configure(quorum, overrides...)
	return c
}

// configure sets the configuration of each node from its addresses.
func (c *testCluster) configure(quorum func(controllers []string) string, overrides ...string) {
	for i := range c.nodes {
		c.configs = append(c.configs, nodehooks.With(Config{
			Logger: testLogger(c.t).With("node", i+1), Environ: []string{"CLUSTER_ID=MoldauTestCluster00001"},
			Overrides: append([]string{
				fmt.Sprint("node.id=", i+1),
				"listeners=PLAINTEXT://" + c.addresses[i] + ",CONTROLLER://" + c.controllers[i],
				quorum(c.controllers), "moldau.http.listener=", "log.dirs=/data",
			}, overrides...),
		}, nodehooks.Hooks{FS: memfs.New(), FirstElectionTimeout: 200 * time.Millisecond}))
	}
}

// useDisk stores the data of all nodes in temporary directories instead of in memory.
func (c *testCluster) useDisk() {
	for i := range c.configs {
		c.configs[i] = nodehooks.With(c.configs[i], nodehooks.Hooks{})
		c.configs[i].Overrides = append(c.configs[i].Overrides, "log.dirs="+c.t.TempDir())
	}
}

// format formats the log directories of the nodes with the given indexes. A majority of a static quorum can then start
// without waiting for the remaining voters.
func (c *testCluster) format(nodes ...int) {
	c.t.Helper()
	for _, index := range nodes {
		if _, err := Format(c.t.Context(), c.configs[index], logdirs.FormatOptions{}); err != nil {
			c.t.Fatal(err)
		}
	}
}

// start starts the nodes with the given indexes. It starts them concurrently, because no node becomes ready without a
// majority.
func (c *testCluster) start(nodes ...int) {
	c.t.Helper()
	var starting sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, index := range nodes {
		starting.Go(func() {
			node, err := Start(c.t.Context(), c.configs[index])
			errs[i] = err
			if err == nil {
				c.nodes[index] = &testNode{Node: node, t: c.t, cfg: c.configs[index]}
			}
		})
	}
	starting.Wait()
	// Skip the controlled shutdown, because the last nodes to stop would block once the controller quorum has lost its
	// majority.
	c.t.Cleanup(func() {
		var stopping sync.WaitGroup
		for _, index := range nodes {
			if n := c.nodes[index]; n != nil {
				c.nodes[index] = nil
				stopping.Go(func() { n.stopAbruptly() })
			}
		}
		stopping.Wait()
	})
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// startWithoutQuorum starts a node that cannot become ready, and waits until its controller listener responds.
func (c *testCluster) startWithoutQuorum(index int) {
	c.t.Helper()
	ctx := c.t.Context()
	var starting sync.WaitGroup
	c.t.Cleanup(starting.Wait)
	starting.Go(func() {
		if node, err := Start(ctx, c.configs[index]); err == nil {
			c.t.Error("the node started without a quorum")
			_ = node.Shutdown(ctx)
		}
	})
	must.Eventually(c.t, "the controller responds", func() bool {
		_, err := peer.DoOnce(ctx, peer.Options{}, c.controllers[index], kmsg.NewPtrDescribeClusterRequest())
		return err == nil
	})
}

// stopAbruptly stops a node at once, without a controlled shutdown.
func (n *testNode) stopAbruptly() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = n.Shutdown(ctx) // Ignore the error, which only lists the shutdown steps that were skipped.
}

// awaitActiveController waits until a node is the active controller, and returns its index.
func (c *testCluster) awaitActiveController() (index int) {
	c.t.Helper()
	must.Eventually(c.t, "a controller is active", func() bool {
		for i, n := range c.nodes {
			if n != nil && n.controller.quorum.IsActive() {
				index = i
				return true
			}
		}
		return false
	})
	return index
}

func (c *testCluster) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append(clientOptions(c.addresses...), opts...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// createTopic creates a topic with three replicas and waits until every node knows it. A response to CreateTopics only
// guarantees that the controller has committed the topic. All nodes must be running.
func (c *testCluster) createTopic(client *kgo.Client, topic string, partitions int32, configs map[string]*string) {
	c.t.Helper()
	createTopic(c.t, client, topic, partitions, 3, configs)
	for _, n := range c.nodes {
		must.Eventually(c.t, "the node knows the topic", func() bool {
			return n.meta.metadata.Image().Topic(topic) != nil && n.broker.replicas.Image().Topic(topic) != nil
		})
	}
}

// createTopic creates a topic in spite of the failovers that a busy machine causes in a cluster that runs in real time.
func createTopic(
	t testing.TB, cl *kgo.Client, topic string, partitions int32, replicas int16, configs map[string]*string,
) {
	t.Helper()
	must.Eventually(t, "the topic is created", func() error {
		_, err := kadm.NewClient(cl).CreateTopic(t.Context(), partitions, replicas, configs, topic)
		if errors.Is(err, kerr.InvalidReplicationFactor) || errors.Is(err, kerr.RequestTimedOut) {
			return err // Too few brokers or controllers are available.
		}
		// After a controller election, the broker sends the request again, although it may have succeeded.
		if !errors.Is(err, kerr.TopicAlreadyExists) {
			must.OK(t, err)
		}
		return nil
	})
}

// When the active controller fails, the other two nodes elect a new one. The metadata is preserved and can be changed
// again.
func TestClusterSurvivesControllerFailure(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters)
	c.start(0, 1, 2)
	client := c.client()
	createTopic(t, client, "before", 3, 1, nil)
	first := c.awaitActiveController()
	gone := c.nodes[first]
	c.nodes[first] = nil
	gone.stopAbruptly()
	if second := c.awaitActiveController(); second == first {
		t.Fatal("no other node became the active controller")
	}
	createTopic(t, client, "after", 3, 1, nil)
	c.start(first)
	must.Eventually(t, "the restarted node knows the new topic", func() bool {
		return c.nodes[first].meta.metadata.Image().Topic("after") != nil
	})
	for _, n := range c.nodes {
		image := n.meta.metadata.Image()
		if image.Topic("before") == nil || image.Broker(kafka.NodeID(first+1)) == nil {
			t.Errorf("node %d is missing the first topic or the restarted broker", n.shared.nodeID())
		}
	}
}

// When the nodes stop one at a time, the last ones no longer have a KRaft majority. They must still shut down promptly.
func TestLastNodesShutDownPromptlyWithoutQuorum(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newVirtualNodes(t, 3, map[string]string{
			"controller.quorum.voters":           "1@node1:9093,2@node2:9093,3@node3:9093",
			"controller.quorum.auto.join.enable": "false",
		})
		startNodes(nodes...)
		wantState("serving", nodes...)
		for i, v := range nodes {
			began := time.Now()
			must.OK(t, v.node.Shutdown(t.Context()))
			if took := time.Since(began); took > 15*time.Second {
				t.Errorf("node %d stopped after %v", i+1, took)
			}
		}
	})
}

// Two controllers join a standalone controller automatically. The cluster then survives the loss of the first
// controller.
func TestControllersJoinARunningCluster(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, bootstrapServers, "controller.quorum.auto.join.enable=true")
	for i, o := range []logdirs.FormatOptions{
		{Standalone: true}, {NoInitialControllers: true}, {NoInitialControllers: true},
	} {
		if _, err := Format(t.Context(), c.configs[i], o); err != nil {
			t.Fatal(err)
		}
	}
	c.start(0)
	c.start(1, 2)
	must.Eventually(t, "the quorum has three voters", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *testNode) bool { return len(n.controller.quorum.Voters()) != 3 })
	})
	i := c.awaitActiveController()
	active := c.nodes[i]
	c.nodes[i] = nil
	active.stopAbruptly()
	c.awaitActiveController()
	createTopic(t, c.client(), "after", 1, 1, nil)
}

// A node whose disk was replaced must not be formatted as a second cluster.
func TestFormatRefusesToCreateAClusterBesideARunningOne(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string][]string{"plaintext": nil, "TLS": newTestCA(t).settings()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestCluster(t, 2, bootstrapServers, settings...)
			if _, err := Format(t.Context(), c.configs[0], logdirs.FormatOptions{Standalone: true}); err != nil {
				t.Fatal(err)
			}
			c.start(0)
			const want = "--cluster-id MoldauTestCluster00001 --no-initial-controllers"
			for _, o := range []logdirs.FormatOptions{
				{Standalone: true},
				{Standalone: true, ClusterID: kafka.NewUUID().String()},
				{Standalone: true, IgnoreFormatted: true},
				{InitialControllers: []string{"2@localhost:1:" + kafka.NewUUID().String()}},
			} {
				if _, err := Format(t.Context(), c.configs[1], o); err == nil || !strings.Contains(err.Error(), want) {
					t.Fatalf("%+v: got %v, want the hint %q", o, err, want)
				}
			}
			joining := logdirs.FormatOptions{NoInitialControllers: true}
			if _, err := Format(t.Context(), c.configs[1], joining); err != nil {
				t.Fatal(err)
			}
			// An init container runs the same command before every start.
			if _, err := Format(t.Context(), c.configs[1], logdirs.FormatOptions{
				Standalone: true, IgnoreFormatted: true,
			}); err != nil {
				t.Errorf("format of a formatted node: %v", err)
			}
		})
	}
}

// The controllers that join a new cluster may start before its first controller is formatted.
func TestFormatIgnoresControllersThatWaitToJoin(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, bootstrapServers)
	if _, err := Format(t.Context(), c.configs[1], logdirs.FormatOptions{NoInitialControllers: true}); err != nil {
		t.Fatal(err)
	}
	c.startWithoutQuorum(1)
	logged := logToFile(t, &c.configs[0])
	_, err := Format(t.Context(), c.configs[0], logdirs.FormatOptions{Standalone: true})
	if err != nil || strings.Contains(logged(), "level=WARN") {
		t.Errorf("got the error %v and the log %q, want no error and no warning", err, logged())
	}
}

// After a power failure that has destroyed one disk, the other controllers may be running without a leader.
func TestFormatDetectsAClusterWithoutALeader(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, bootstrapServers)
	var o logdirs.FormatOptions
	for i, address := range c.controllers {
		o.InitialControllers = append(o.InitialControllers, fmt.Sprintf("%d@%s:%v", i+1, address, kafka.NewUUID()))
	}
	for _, cfg := range c.configs {
		if _, err := Format(t.Context(), cfg, o); err != nil {
			t.Fatal(err)
		}
	}
	c.start(0, 1)
	for i, node := range c.nodes {
		c.nodes[i] = nil
		node.stopAbruptly()
	}
	c.startWithoutQuorum(0)
	c.configs[1] = nodehooks.With(c.configs[1], nodehooks.Hooks{FS: memfs.New()})
	_, err := Format(t.Context(), c.configs[1], logdirs.FormatOptions{Standalone: true})
	if err == nil || !strings.Contains(err.Error(), "belongs to the running cluster") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestFormatWarnsIfAControllerRejectsTheNode(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, bootstrapServers, newTestCA(t).settings()...)
	if _, err := Format(t.Context(), c.configs[0], logdirs.FormatOptions{Standalone: true}); err != nil {
		t.Fatal(err)
	}
	c.start(0)
	c.configs[1].Overrides = append(c.configs[1].Overrides, newTestCA(t).settings()...)
	logged := logToFile(t, &c.configs[1])
	if _, err := Format(t.Context(), c.configs[1], logdirs.FormatOptions{Standalone: true}); err != nil {
		t.Fatal(err)
	}
	if log := logged(); strings.Count(log, "Cannot check") != 1 || !strings.Contains(log, c.controllers[0]) {
		t.Errorf("want one warning, about %s:\n%s", c.controllers[0], log)
	}
}

func TestFormatValidatesQuorumOptions(t *testing.T) {
	t.Parallel()
	dynamic := newTestCluster(t, 2, bootstrapServers).configs[0]
	static := newTestCluster(t, 2, staticVoters).configs[0]
	id := kafka.NewUUID()
	withoutClusterID := static
	withoutClusterID.Environ = nil
	for name, test := range map[string]struct {
		cfg  Config
		o    logdirs.FormatOptions
		want string
	}{
		"no initial controllers": {dynamic, logdirs.FormatOptions{}, "--standalone"},
		"conflicting options": {
			dynamic, logdirs.FormatOptions{Standalone: true, NoInitialControllers: true}, "one of",
		},
		"standalone with static voters": {static, logdirs.FormatOptions{Standalone: true}, "controller.quorum.voters"},
		"no cluster id":                 {withoutClusterID, logdirs.FormatOptions{}, "--cluster-id"},
		"initial controllers without this node": {
			dynamic,
			logdirs.FormatOptions{InitialControllers: []string{"2@localhost:1:" + id.String()}},
			"node.id is 1",
		},
		"controller without directory ID": {
			dynamic, logdirs.FormatOptions{InitialControllers: []string{"1@localhost:9093"}}, "directory-id",
		},
		"duplicate controller": {dynamic, logdirs.FormatOptions{InitialControllers: []string{
			"1@localhost:1:" + id.String(), "1@localhost:2:" + kafka.NewUUID().String(),
		}}, "twice"},
	} {
		if _, err := Format(t.Context(), test.cfg, test.o); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", name, err, test.want)
		}
	}
	valid := logdirs.FormatOptions{InitialControllers: []string{"1@localhost:1:" + id.String()}}
	f, err := Format(t.Context(), dynamic, valid)
	if err != nil || f.DirectoryID != id.String() || f.ClusterID != "MoldauTestCluster00001" {
		t.Errorf("%+v, %v", f, err)
	}
	_, err = Format(t.Context(), dynamic, logdirs.FormatOptions{Standalone: true})
	if err == nil || !strings.Contains(err.Error(), "formatted already") {
		t.Errorf("second format: %v", err)
	}
	again, err := Format(t.Context(), dynamic, logdirs.FormatOptions{Standalone: true, IgnoreFormatted: true})
	if err != nil || !again.Already || again.DirectoryID != id.String() {
		t.Errorf("second format with IgnoreFormatted: %+v, %v", again, err)
	}
}

func TestControllerOnlyNodeAppliesDynamicConnectionLimits(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, func(controllers []string) string { return staticVoters(controllers[:1]) })
	c.configs[0].Overrides = append(c.configs[0].Overrides,
		"process.roles=controller", "listeners=CONTROLLER://"+c.controllers[0])
	c.configs[1].Overrides = append(c.configs[1].Overrides,
		"process.roles=broker", "listeners=PLAINTEXT://"+c.addresses[1])
	c.start(0, 1)
	_, err := c.nodes[1].admin().AlterBrokerConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: "max.connections.per.ip", Value: new("1")}})
	must.OK(t, err)
	must.Eventually(t, "the controller closes a connection beside that of the broker", func() bool {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", c.controllers[0])
		must.OK(t, err)
		defer conn.Close()
		must.OK(t, conn.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
		_, err = conn.Read([]byte{0})
		return !errors.Is(err, os.ErrDeadlineExceeded)
	})
}
