//go:build e2e

package mixed

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

// cluster is a set of nodes. Each node has a server.properties file and a data directory, and can be run by Apache
// Kafka or by Moldau.
type cluster struct {
	t     *testing.T
	ctx   context.Context
	kafka *apachekafka.Install
	nodes []*node
	// initial holds the entries of --initial-controllers. It is empty for a static quorum.
	initial []string
	// release is the Apache Kafka release whose feature levels the cluster is formatted with.
	release string
	began   time.Time
}

type node struct {
	id               int
	roles, dir       string
	addr, controller string // addr and controller are the addresses of the broker listener and the controller listener.
	settings         *apachekafka.Node
	running          *process // running is nil while the node is stopped.
}

// process is a starting or running node. The functions stop, kill and output may be called once the channel started is
// closed and err is nil.
type process struct {
	started chan struct{}
	err     error
	stop    func(context.Context) error
	kill    func()
	output  func() string
}

type (
	program    string
	quorumKind string
)

const (
	byKafka  program = "Apache Kafka"
	byMoldau program = "Moldau"

	static  quorumKind = "controller.quorum.voters"
	dynamic quorumKind = "controller.quorum.bootstrap.servers"
)

// newCluster writes the configuration of one node per role. Node IDs start at 1.
func newCluster(t *testing.T, quorum quorumKind, properties map[string]string, roles ...string) *cluster {
	install, err := apachekafka.Find()
	if err != nil {
		t.Skip(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	t.Cleanup(cancel)
	c := &cluster{t: t, ctx: ctx, kafka: install, release: "4.4", began: time.Now()}
	addresses := testport.Addresses(t, 2*len(roles))
	var controllers []string
	for i, role := range roles {
		voter := fmt.Sprintf("%d@%s", i+1, addresses[2*i+1])
		switch {
		case role == "broker":
		case quorum == static:
			controllers = append(controllers, voter)
		default:
			controllers = append(controllers, addresses[2*i+1])
			c.initial = append(c.initial, voter+":"+kafka.NewUUID().String())
		}
	}
	for i, role := range roles {
		n := &node{id: i + 1, roles: role, dir: t.TempDir(), addr: addresses[2*i], controller: addresses[2*i+1]}
		all := map[string]string{
			"node.id":              fmt.Sprint(n.id),
			"process.roles":        role,
			string(quorum):         strings.Join(controllers, ","),
			"moldau.http.listener": "",
			"listeners": strings.NewReplacer("broker", "PLAINTEXT://"+n.addr, "controller",
				"CONTROLLER://"+n.controller).Replace(role),
			// Use a different metadata snapshot interval on each node, so that the nodes have different snapshots.
			snapshotsEvery: fmt.Sprint(1000 + 900*i),
			// These timeouts are long because several JVMs start slowly on a busy machine.
			"initial.broker.registration.timeout.ms": "900000",
			"controller.quorum.fetch.timeout.ms":     "4000",
			"log.cleaner.dedupe.buffer.size":         "2000000",
		}
		maps.Copy(all, properties)
		n.settings, err = install.NewNode(apachekafka.Options{
			LogDirs:      []string{n.dir},
			WorkDir:      t.TempDir(),
			StaticVoters: quorum == static,
			Properties:   all,
		})
		check(t, err, "settings")
		c.nodes = append(c.nodes, n)
	}
	return c
}

func (c *cluster) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%4.0f s: %s", time.Since(c.began).Seconds(), fmt.Sprintf(format, args...))
}

// formatAndStart formats the nodes with Apache Kafka's storage tool and starts them as Apache Kafka nodes.
func (c *cluster) formatAndStart(nodes ...*node) {
	c.format(nodes...)
	c.start(byKafka, nodes...)
}

func (c *cluster) format(nodes ...*node) {
	for _, n := range nodes {
		args := []string{
			"format", "--cluster-id", "MoldauMixedCluster0001", "--release-version", c.release, "--config",
			n.settings.PropertiesFile(),
		}
		if n.roles != "broker" && len(c.initial) > 0 {
			args = append(args, "--initial-controllers", strings.Join(c.initial, ","))
		}
		_, _, err := c.kafka.RunTool(c.ctx, apachekafka.StorageTool, args...)
		check(c.t, err, "format")
	}
}

// launch starts a node without waiting until it is ready, because a controller cannot become ready alone. A quorum
// forms only when a majority of the voters run the same software, either Apache Kafka or Moldau.
func (c *cluster) launch(by program, n *node) {
	p := &process{started: make(chan struct{})}
	n.running = p
	go func() {
		defer close(p.started)
		if by == byKafka {
			k, err := n.settings.Start(c.ctx)
			p.err = err
			p.stop = k.Stop
			p.kill = func() { _ = k.Kill() }
			p.output = k.Output
			return
		}
		m, err := moldau.Run(exec.CommandContext(c.ctx, binary, "start", n.settings.PropertiesFile()), nil)
		p.err = err
		if err == nil {
			p.err = m.Await(c.ctx)
			p.stop = m.Stop
			p.kill = m.Kill
			p.output = m.Output
		}
	}()
	c.t.Cleanup(func() {
		<-p.started
		log := fmt.Sprint(p.err)
		if p.err == nil {
			p.kill()
			log = p.output()
		}
		if c.t.Failed() {
			c.t.Logf("node %d, by %s:\n%s", n.id, by, log[max(0, len(log)-20_000):])
		}
	})
}

func (c *cluster) awaitReady(nodes ...*node) {
	for _, n := range nodes {
		<-n.running.started
		check(c.t, n.running.err, fmt.Sprint("start node ", n.id))
	}
}

func (c *cluster) start(by program, nodes ...*node) {
	for _, n := range nodes {
		c.launch(by, n)
	}
	c.awaitReady(nodes...)
	c.logf("%s runs nodes %s", by, ids(nodes))
}

func (c *cluster) stop(nodes ...*node) {
	for _, n := range nodes {
		check(c.t, n.running.stop(c.ctx), fmt.Sprint("stop node ", n.id))
		n.running = nil
	}
}

func (c *cluster) kill(nodes ...*node) {
	for _, n := range nodes {
		n.running.kill()
		n.running = nil
	}
}

func ids(nodes []*node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, fmt.Sprint(n.id))
	}
	return strings.Join(all, ",")
}

func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	var seeds []string
	for _, n := range c.nodes {
		if n.roles != "controller" {
			seeds = append(seeds, n.addr)
		}
	}
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(250*time.Millisecond))...)
	check(c.t, err, "client")
	c.t.Cleanup(cl.Close)
	return cl
}

// command runs a moldau CLI command against a broker.
func (c *cluster) command(at *node, args ...string) (string, error) {
	out, err := exec.CommandContext(c.ctx, binary, append(args, "-b", at.addr)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("moldau %v: %w\n%s", args, err, out)
	}
	return string(out), err
}

// eventually calls try until it returns nil, and fails the test if the cluster's context ends first.
func (c *cluster) eventually(try func() error) {
	c.t.Helper()
	for err := try(); err != nil; {
		select {
		case <-c.ctx.Done():
			c.t.Fatal(err)
		case <-time.After(200 * time.Millisecond):
		}
		if next := try(); c.ctx.Err() == nil {
			err = next
		}
	}
}

// readBatches returns the complete batches in a node's partition directory, keyed by base offset.
func (c *cluster) readBatches(n *node, dir string) map[int64]record.Batch {
	files, err := filepath.Glob(filepath.Join(n.dir, dir, "*.log"))
	check(c.t, err, "list "+dir)
	found := map[int64]record.Batch{}
	for _, file := range files {
		data, err := os.ReadFile(file)
		check(c.t, err, "read "+file)
		for b, err := range record.Batches(data) {
			if err != nil || b.Check() != nil {
				break // Stop at an incomplete batch, which the running broker is still writing.
			}
			found[int64(b.BaseOffset())] = b
		}
	}
	return found
}
