//go:build e2e

package sql

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/test/harness/moldau"
)

const (
	voters      = 3
	waitTimeout = 3 * time.Minute
)

// cluster is a cluster of moldau processes. Only the test's goroutine may use it.
type cluster struct {
	*moldau.Cluster
	t     *testing.T
	nodes []*node // nodes includes the brokers that were added later.
}

type node struct {
	*moldau.Node
	sql *moldau.SQL
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{t: t, Cluster: moldau.NewCluster(t, voters, moldau.Options{Binary: binary, Overrides: []string{
		"min.insync.replicas=2", "offsets.topic.replication.factor=3", "offsets.topic.num.partitions=6",
		"transaction.state.log.replication.factor=3", "transaction.state.log.num.partitions=6",
		"moldau.sql.listener=", "moldau.connect.listener=", "moldau.rest.listener=", "moldau.registry.listener=",
		"moldau.sql.nice=0", // All nodes share the CPUs of one machine.
	}})}
	for _, n := range c.Nodes {
		c.add(n)
	}
	c.awaitReady()
	return c
}

// add launches a new node. "go test -artifacts" keeps its log.
func (c *cluster) add(member *moldau.Node) *node {
	address := testport.Address(c.t)
	log, err := os.Create(filepath.Join(c.t.ArtifactDir(), fmt.Sprintf("node-%d.log", member.ID)))
	must.OK(c.t, err)
	n := &node{Node: member, sql: moldau.NewSQL(address)}
	n.Log = log
	n.Overrides = append(n.Overrides, "moldau.http.listener="+address)
	n.Launch()
	c.nodes = append(c.nodes, n)
	c.t.Cleanup(func() {
		c.kill(n)
		log.Close()
	})
	return n
}

func (c *cluster) awaitReady() {
	for _, n := range c.nodes {
		n.AwaitReady()
	}
}

// signalSQL sends a signal only to the node's SQL process, and reports whether there is one.
func (c *cluster) signalSQL(n *node, signal syscall.Signal) bool {
	children, err := moldau.Children(context.Background(), n.PID())
	must.OK(c.t, err)
	for pid := range children {
		syscall.Kill(pid, signal)
	}
	return len(children) > 0
}

func (c *cluster) signal(n *node, signal syscall.Signal) {
	c.signalSQL(n, signal)
	n.Signal(signal)
}

func (c *cluster) kill(n *node) {
	c.signal(n, syscall.SIGKILL)
	<-n.Exited()
}

func (c *cluster) connect(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.Brokers...), client.WatchBrokers(),
		kgo.MetadataMinAge(250*time.Millisecond), kgo.UnknownTopicRetries(-1))...)
	must.OK(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

// eventually repeats check until it succeeds, and logs how long that took.
func (c *cluster) eventually(what string, check func(context.Context) error) {
	c.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	for err := check(ctx); err != nil; err = check(ctx) {
		if pause.For(ctx, 500*time.Millisecond) != nil || c.t.Failed() {
			c.t.Fatalf("wait for %s: %v", what, err)
		}
	}
	c.t.Logf("waited %v for %s", time.Since(began).Round(100*time.Millisecond), what)
}
