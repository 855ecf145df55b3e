package moldau

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
)

// Cluster is a cluster of processes with a static quorum. Only the test's goroutine may use it. When the test ends, the
// processes are killed, and a failed test shows the end of their logs.
type Cluster struct {
	// Options apply to all nodes that are launched from now on. Dir and Log are ignored.
	Options Options
	// Nodes are the nodes that are both broker and controller. Nodes[i] has the ID i+1.
	Nodes []*Node
	// Brokers and Controllers are the addresses of the listeners of Nodes.
	Brokers, Controllers []string

	t *testing.T
}

// Node is a node of a Cluster. It keeps its addresses and its data across restarts.
type Node struct {
	// Process is the node's latest process. It is nil until the first call of Launch.
	*Process
	ID int
	// Overrides are the node's own settings, which take precedence over those of the cluster.
	Overrides []string
	// Log, if not nil, receives a copy of the node's log.
	Log io.Writer

	cluster *Cluster
	dir     string
}

// NewCluster configures a cluster of the given size, but does not start it.
func NewCluster(t *testing.T, size int, o Options) *Cluster {
	c := &Cluster{Options: o, Brokers: testport.Addresses(t, size), Controllers: testport.Addresses(t, size), t: t}
	for i := range size {
		c.Nodes = append(c.Nodes, c.newNode(i+1, "process.roles=broker,controller",
			"listeners=PLAINTEXT://"+c.Brokers[i]+",CONTROLLER://"+c.Controllers[i]))
	}
	return c
}

// NewBroker configures a node that is only a broker. It neither starts the node nor adds it to c.Nodes.
func (c *Cluster) NewBroker(id int) *Node {
	return c.newNode(id, "process.roles=broker", "listeners=PLAINTEXT://"+testport.Address(c.t))
}

func (c *Cluster) newNode(id int, overrides ...string) *Node {
	n := &Node{ID: id, Overrides: overrides, cluster: c, dir: c.t.TempDir()}
	c.t.Cleanup(func() {
		if n.Process == nil {
			return
		}
		n.Kill()
		if log := n.Output(); c.t.Failed() {
			c.t.Logf("The log of node %d ends with:\n%s", id, log[max(0, len(log)-3000):])
		}
	})
	return n
}

// Start launches c.Nodes and waits until they are ready.
func (c *Cluster) Start() {
	c.t.Helper()
	for _, n := range c.Nodes {
		n.Launch()
	}
	for _, n := range c.Nodes {
		n.AwaitReady()
	}
}

// Start launches the node and waits until it is ready, which requires a majority of the controllers.
func (n *Node) Start() {
	n.cluster.t.Helper()
	n.Launch()
	n.AwaitReady()
}

// Launch starts a new process without waiting for it. The node's previous process must have exited.
func (n *Node) Launch() {
	c := n.cluster
	c.t.Helper()
	o := c.Options
	o.Dir, o.Log = n.dir, n.Log
	o.Environ = append([]string{"CLUSTER_ID=MoldauTestCluster00001"}, o.Environ...)
	o.Overrides = slices.Concat([]string{
		fmt.Sprint("node.id=", n.ID),
		"controller.quorum.bootstrap.servers=",
		"controller.quorum.voters=" + Voters(c.Controllers),
	}, o.Overrides, n.Overrides)
	p, err := Launch(o)
	must.OK(c.t, err)
	n.Process = p
}

// AwaitReady waits until the node's process is ready, and ends the test if it exits or [must.Timeout] passes.
func (n *Node) AwaitReady() {
	t := n.cluster.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	must.OK(t, n.Await(ctx))
}

// Voters returns the value of controller.quorum.voters for controllers whose IDs start at 1.
func Voters(controllers []string) string {
	var voters []string
	for i, address := range controllers {
		voters = append(voters, fmt.Sprint(i+1, "@", address))
	}
	return strings.Join(voters, ",")
}
