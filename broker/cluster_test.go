package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/nodehooks"
)

// testCluster is nodes of combined roles, on ports of localhost that they keep.
type testCluster struct {
	t         *testing.T
	nodes     []*testNode // nil where one is down.
	configs   []Config
	addresses []string // Of the listeners for clients.
}

// staticVoters and bootstrapServers are the two ways to configure a quorum.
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

// newTestCluster configures nodes and starts none.
func newTestCluster(t *testing.T, size int, quorum func(controllers []string) string, overrides ...string) *testCluster {
	t.Helper()
	ports := reservePorts(t, 2*size)
	c := &testCluster{t: t, nodes: make([]*testNode, size), addresses: ports[:size:size]}
	controllers := ports[size:]
	for i := range size {
		c.configs = append(c.configs, Config{
			Logger: testLogger(t).With("node", i+1), Environ: []string{"CLUSTER_ID=MoldauTestCluster00001"},
			Listen:   testport.Listen,
			Internal: nodehooks.Hooks{FS: memfs.New()},
			Overrides: append([]string{
				fmt.Sprint("node.id=", i+1), "listeners=PLAINTEXT://" + c.addresses[i] + ",CONTROLLER://" + controllers[i],
				quorum(controllers), "moldau.http.listener=", "log.dirs=/data",
				"controller.quorum.election.timeout.ms=200",
			}, overrides...),
		})
	}
	return c
}

// reservePorts returns n loopback addresses that are reserved until the test ends. A node can listen on them only if
// its Config.Listen is testport.Listen.
func reservePorts(t *testing.T, n int) (addresses []string) {
	t.Helper()
	for range n {
		address, release, err := testport.Reserve()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(release)
		addresses = append(addresses, address)
	}
	return addresses
}

// useDisk stores the data of all nodes in temporary directories instead of in memory.
func (c *testCluster) useDisk() {
	for i := range c.configs {
		c.configs[i].Internal = nodehooks.Hooks{}
		c.configs[i].Overrides = append(c.configs[i].Overrides, "log.dirs="+c.t.TempDir())
	}
}

// format declares the cluster to be new on these static voters, so that a majority can start without the rest.
func (c *testCluster) format(nodes ...int) {
	c.t.Helper()
	for _, place := range nodes {
		if _, err := Format(c.t.Context(), c.configs[place], FormatOptions{}); err != nil {
			c.t.Fatal(err)
		}
	}
}

// start starts nodes, by their places, together: none is ready without a majority.
func (c *testCluster) start(nodes ...int) {
	c.t.Helper()
	var starting sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, place := range nodes {
		starting.Go(func() {
			node, err := Start(c.t.Context(), c.configs[place])
			if errs[i] = err; err == nil {
				c.nodes[place] = &testNode{Node: node, t: c.t, cfg: c.configs[place]}
			}
		})
	}
	starting.Wait()
	c.t.Cleanup(func() { // All at once: the last ones have no majority to ask.
		var stopping sync.WaitGroup
		for _, place := range nodes {
			if n := c.nodes[place]; n != nil {
				c.nodes[place] = nil
				stopping.Go(func() { n.abandon() })
			}
		}
		stopping.Wait()
	})
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// abandon stops a node without waiting for anybody.
func (n *testNode) abandon() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = n.Shutdown(ctx) // It says what was left undone.
}

// active waits until one of the nodes leads the quorum, and gives its place.
func (c *testCluster) active() (place int) {
	c.t.Helper()
	eventually(c.t, "a controller is active", func() bool {
		for i, n := range c.nodes {
			if n != nil && n.quorum.IsActive() {
				place = i
				return true
			}
		}
		return false
	})
	return place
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
	eventually(c.t, "the topic is created", func() bool {
		_, err := kadm.NewClient(client).CreateTopic(c.t.Context(), partitions, 3, configs, topic)
		if errors.Is(err, kerr.InvalidReplicationFactor) {
			return false // A broker is still fenced.
		}
		// The request is sent again after an election, and may then find its own topic.
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			c.t.Fatal(err)
		}
		return true
	})
	for _, n := range c.nodes {
		eventually(c.t, "the node knows the topic", func() bool {
			return n.metadata.Image().Topic(topic) != nil && n.replicas.Image().Topic(topic) != nil
		})
	}
}

// Three nodes elect a controller, and when that is gone, another: metadata can be changed
// again, and all that was there still is.
func TestClusterOutlivesItsActiveController(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters)
	c.start(0, 1, 2)
	admin := kadm.NewClient(c.client())
	if _, err := admin.CreateTopic(t.Context(), 3, 1, nil, "before"); err != nil {
		t.Fatal(err)
	}
	first := c.active()
	gone := c.nodes[first]
	c.nodes[first] = nil
	gone.abandon()
	if second := c.active(); second == first {
		t.Fatal("nobody else took over")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := admin.CreateTopic(ctx, 3, 1, nil, "after"); err != nil {
		t.Fatal(err)
	}
	c.start(first)
	eventually(t, "the restarted node knows the new topic", func() bool { return c.nodes[first].metadata.Image().Topic("after") != nil })
	for _, n := range c.nodes {
		image := n.metadata.Image()
		if image.Topic("before") == nil || image.Broker(kafka.NodeID(first+1)) == nil {
			t.Errorf("node %d misses something", n.nodeID())
		}
	}
}

// Nodes that are stopped one after the other do not wait for a majority that is gone.
func TestClusterStopsNodeByNode(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters)
	c.start(0, 1, 2)
	for i, n := range c.nodes {
		began := time.Now()
		n.stop()
		c.nodes[i] = nil
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("node %d stopped after %v", i+1, took)
		}
	}
}

// A cluster that one controller began grows by those that join it, each by itself, and then
// does without the first.
func TestControllersJoinARunningCluster(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, bootstrapServers, "controller.quorum.auto.join.enable=true")
	if _, err := Start(t.Context(), c.configs[0]); err == nil || !strings.Contains(err.Error(), "moldau format") {
		t.Fatalf("a start without a word about who the first controllers are: %v", err)
	}
	for i, o := range []FormatOptions{{Standalone: true}, {NoInitialControllers: true}, {NoInitialControllers: true}} {
		if _, err := Format(t.Context(), c.configs[i], o); err != nil {
			t.Fatal(err)
		}
	}
	c.start(0)
	c.start(1, 2)
	eventually(t, "the quorum has three voters", func() bool { return len(c.nodes[0].quorum.Voters()) == 3 && c.nodes[0].quorum.IsActive() })
	first := c.nodes[0]
	c.nodes[0] = nil
	first.abandon()
	c.active()
	if _, err := kadm.NewClient(c.client()).CreateTopic(t.Context(), 1, 1, nil, "after"); err != nil {
		t.Fatal(err)
	}
}

func TestFormatAsksWhatItHasToKnow(t *testing.T) {
	t.Parallel()
	dynamic, static := newTestCluster(t, 2, bootstrapServers).configs[0], newTestCluster(t, 2, staticVoters).configs[0]
	id := kafka.NewUUID()
	nobodysCluster := static
	nobodysCluster.Environ = nil
	for name, test := range map[string]struct {
		cfg  Config
		o    FormatOptions
		says string
	}{
		"nobody is said to begin":        {dynamic, FormatOptions{}, "--standalone"},
		"two answers":                    {dynamic, FormatOptions{Standalone: true, NoInitialControllers: true}, "one of"},
		"an answer that is there":        {static, FormatOptions{Standalone: true}, "controller.quorum.voters"},
		"no cluster id":                  {nobodysCluster, FormatOptions{}, "--cluster-id"},
		"others without this node":       {dynamic, FormatOptions{InitialControllers: []string{"2@localhost:1:" + id.String()}}, "node.id is 1"},
		"a controller without directory": {dynamic, FormatOptions{InitialControllers: []string{"1@localhost:9093"}}, "directory-id"},
		"a controller twice": {dynamic, FormatOptions{InitialControllers: []string{
			"1@localhost:1:" + id.String(), "1@localhost:2:" + kafka.NewUUID().String(),
		}}, "twice"},
	} {
		if _, err := Format(t.Context(), test.cfg, test.o); err == nil || !strings.Contains(err.Error(), test.says) {
			t.Errorf("%s: %v, want %q", name, err, test.says)
		}
	}
	f, err := Format(t.Context(), dynamic, FormatOptions{InitialControllers: []string{"1@localhost:1:" + id.String()}})
	if err != nil || f.DirectoryID != id.String() || f.ClusterID != "MoldauTestCluster00001" {
		t.Errorf("%+v, %v", f, err)
	}
	if _, err := Format(t.Context(), dynamic, FormatOptions{Standalone: true}); err == nil || !strings.Contains(err.Error(), "formatted already") {
		t.Errorf("a second time: %v", err)
	}
	if again, err := Format(t.Context(), dynamic, FormatOptions{Standalone: true, IgnoreFormatted: true}); err != nil || !again.Already || again.DirectoryID != id.String() {
		t.Errorf("a second time, ignored: %+v, %v", again, err)
	}
}

// The controller knows the quorum's kraft.version: it does not say yes to an upgrade and do nothing.
func TestStaticQuorumIsNotSaidToBecomeDynamic(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, staticVoters)
	c.start(0)
	for level, want := range []int16{0, kerr.InvalidUpdateVersion.Code} {
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "kraft.version", MaxVersionLevel: int16(level), UpgradeType: 1}}
		if resp, err := req.RequestWith(t.Context(), c.client()); err != nil || resp.ErrorCode != want {
			t.Errorf("to level %d: %+v, %v", level, resp, err)
		}
	}
}
