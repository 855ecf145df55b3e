//go:build e2e

package sql

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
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
	t           *testing.T
	controllers []string
	nodes       []*node
}

type node struct {
	id      int
	address string
	options moldau.Options
	process *moldau.Process
	sql     *moldau.SQL
}

func startCluster(t *testing.T) *cluster {
	controllers := testport.Addresses(t, voters)
	c := &cluster{t: t, controllers: controllers}
	for range voters {
		c.add()
	}
	c.awaitReady()
	return c
}

// add launches a new node. "go test -artifacts" keeps its log.
func (c *cluster) add() *node {
	addresses := testport.Addresses(c.t, 2)
	n := &node{id: len(c.nodes) + 1, address: addresses[0], sql: moldau.NewSQL(addresses[1])}
	log, err := os.Create(filepath.Join(c.t.ArtifactDir(), fmt.Sprintf("node-%d.log", n.id)))
	must.OK(c.t, err)
	var quorum []string
	for i, address := range c.controllers {
		quorum = append(quorum, fmt.Sprint(i+1, "@", address))
	}
	roles, listeners := "broker", "PLAINTEXT://"+n.address
	if n.id <= voters {
		roles, listeners = "broker,controller", listeners+",CONTROLLER://"+c.controllers[n.id-1]
	}
	n.options = moldau.Options{
		Binary: binary, Dir: c.t.TempDir(), Log: log, Environ: []string{"CLUSTER_ID=MoldauTestCluster00001"},
		Overrides: []string{
			fmt.Sprint("node.id=", n.id), "process.roles=" + roles, "listeners=" + listeners,
			"controller.quorum.bootstrap.servers=", "controller.quorum.voters=" + strings.Join(quorum, ","),
			"moldau.http.listener=" + addresses[1], "min.insync.replicas=2",
			"offsets.topic.replication.factor=3", "offsets.topic.num.partitions=6",
			"transaction.state.log.replication.factor=3", "transaction.state.log.num.partitions=6",
			"moldau.sql.listener=", "moldau.connect.listener=", "moldau.rest.listener=", "moldau.registry.listener=",
			"moldau.sql.nice=0", // All nodes share the CPUs of one machine.
		},
	}
	c.launch(n)
	c.nodes = append(c.nodes, n)
	c.t.Cleanup(func() {
		c.kill(n)
		log.Close()
	})
	return n
}

func (c *cluster) launch(n *node) {
	var err error
	n.process, err = moldau.Launch(n.options)
	must.OK(c.t, err)
}

func (c *cluster) awaitReady() {
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	for _, n := range c.nodes {
		must.OK(c.t, n.process.Await(ctx))
	}
}

// signalSQL sends a signal only to the node's SQL process, and reports whether there is one.
func (c *cluster) signalSQL(n *node, signal syscall.Signal) bool {
	children, err := moldau.Children(context.Background(), n.process.PID())
	must.OK(c.t, err)
	for pid := range children {
		syscall.Kill(pid, signal)
	}
	return len(children) > 0
}

func (c *cluster) signal(n *node, signal syscall.Signal) {
	c.signalSQL(n, signal)
	n.process.Signal(signal)
}

func (c *cluster) kill(n *node) {
	c.signal(n, syscall.SIGKILL)
	<-n.process.Exited()
}

func (c *cluster) connect(options ...kgo.Opt) *kgo.Client {
	var seeds []string
	for _, n := range c.nodes {
		seeds = append(seeds, n.address)
	}
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(seeds...), client.WatchBrokers(),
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
