//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/moldau"
)

const (
	brokerPort, controllerPort, replicationPort = 9092, 9093, 9094
	clusterID                                   = "MoldauTestCluster0000Q"
	// sessionTimeout is how long the cluster waits for an unresponsive broker or follower. It is shorter than the
	// default so that the test runs faster.
	sessionTimeout = 3 * time.Second
)

// shortTimeouts makes the nodes detect failures sooner than by default.
var shortTimeouts = []string{
	fmt.Sprint("broker.session.timeout.ms=", sessionTimeout.Milliseconds()),
	"broker.heartbeat.interval.ms=500",
	"moldau.failure.detection.timeout.ms=2000",
	fmt.Sprint("replica.lag.time.max.ms=", sessionTimeout.Milliseconds()),
}

// cluster is a cluster of moldau processes. Only the test's goroutine may use it.
type cluster struct {
	t      *testing.T
	rng    *rand.Rand
	nodes  []*node // nodes[i] has the node.id i+1.
	voters []*node
	client *kgo.Client
	admin  *kadm.Client
	load   *load
	topics int // topics is the number of topics created so far.

	options
	secured securitySettings
}

type options struct {
	// timeouts holds the nodes' settings for failure detection.
	timeouts []string
	// isProduction adds a second disk and a listener for replication to each node, and leaves the timeouts of the
	// producers at their defaults.
	isProduction bool
	// kafka, if not nil, is the Apache Kafka that runs in place of Moldau. Its nodes cannot be restarted.
	kafka *apachekafka.Install
}

type node struct {
	*host
	id int32
	// log receives the output of all of the node's processes. "go test -artifacts" keeps the file.
	log     *os.File
	process *moldau.Process // process is the node's process, or nil while the test has stopped the node.
}

func (n *node) String() string { return fmt.Sprint("node ", n.id) }
func (n *node) dir() string    { return filepath.Join(n.disk, "data") }

// dirs returns the log directories. The first is dir.
func (n *node) dirs() (dirs []string) {
	for _, disk := range n.disks {
		dirs = append(dirs, filepath.Join(disk, "data"))
	}
	return dirs
}

func startCluster(t *testing.T, network int, s topology, o options) *cluster {
	c := &cluster{t: t, options: o, rng: rand.New(rand.NewPCG(*seed, uint64(network)))}
	for i, h := range newHosts(t, network, s.nodes) {
		if o.isProduction {
			h.addDisk(h.disk + "b")
		}
		c.nodes = append(c.nodes, &node{host: h, id: int32(i + 1), log: newLog(t, fmt.Sprint("node-", i+1))})
	}
	c.voters = c.nodes[:s.voters]
	t.Cleanup(func() {
		for _, n := range c.nodes {
			if n.process != nil {
				c.kill(n)
			}
			if t.Failed() {
				_ = os.CopyFS(filepath.Join(t.ArtifactDir(), fmt.Sprint("node-", n.id)), os.DirFS(n.dir()))
			}
		}
	})
	c.secured = c.secure()
	c.launch(c.nodes...)
	c.awaitReady()
	c.client = c.connect()
	c.admin = kadm.NewClient(c.client)
	return c
}

// newLog creates a log file whose tail is printed if the test fails.
func newLog(t *testing.T, name string) *os.File {
	f, err := os.Create(filepath.Join(t.ArtifactDir(), name+".log"))
	must.OK(t, err)
	t.Cleanup(func() {
		f.Close()
		if t.Failed() {
			logged, _ := os.ReadFile(f.Name())
			t.Logf("the end of the log of %s:\n%s", name, logged[max(0, len(logged)-8<<10):])
		}
	})
	return f
}

// launch starts nodes without waiting for them to become ready.
func (c *cluster) launch(nodes ...*node) {
	for _, n := range nodes {
		if c.kafka != nil {
			c.launchKafka(n)
			continue
		}
		n.process = must.Get(moldau.Launch(moldau.Options{
			Wrapper:   n.inNamespace(),
			Binary:    *binary,
			Dir:       strings.Join(n.dirs(), ","),
			Log:       n.log,
			Environ:   []string{"CLUSTER_ID=" + clusterID},
			Overrides: c.settingsOf(n),
		}))(c.t)
	}
}

func (c *cluster) launchKafka(n *node) {
	properties := map[string]string{}
	for _, setting := range c.settingsOf(n) {
		key, value, _ := strings.Cut(setting, "=")
		properties[key] = value
	}
	kafka := must.Get(c.kafka.NewNode(apachekafka.Options{
		LogDirs: n.dirs(), WorkDir: c.t.TempDir(), StaticVoters: true, Properties: properties,
	}))(c.t)
	must.OK(c.t, kafka.Format(c.t.Context(), clusterID, ""))
	command := n.inNamespace(kafka.Command().Args...)
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout = n.log
	n.process = must.Get(moldau.Run(cmd, n.log))(c.t)
}

// settingsOf returns the settings of a node in the form key=value.
func (c *cluster) settingsOf(n *node) []string {
	var voters, separateReplication []string
	for _, n := range c.voters {
		voters = append(voters, fmt.Sprintf("%d@%s:%d", n.id, n.ip, controllerPort))
	}
	roles := "broker"
	listeners := fmt.Sprintf("PLAINTEXT://%s:%d", n.ip, brokerPort)
	if slices.Contains(c.voters, n) {
		roles = "broker,controller"
		listeners = fmt.Sprintf("%s,CONTROLLER://%s:%d", listeners, n.ip, controllerPort)
	}
	if c.isProduction {
		listeners = fmt.Sprintf("%s,REPLICATION://%s:%d", listeners, n.ip, replicationPort)
		separateReplication = []string{
			"inter.broker.listener.name=REPLICATION",
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT",
		}
	}
	return slices.Concat([]string{
		fmt.Sprint("node.id=", n.id), "process.roles=" + roles, "listeners=" + listeners,
		"controller.quorum.bootstrap.servers=", "controller.quorum.voters=" + strings.Join(voters, ","),
		"min.insync.replicas=2", "offsets.topic.replication.factor=3", "offsets.topic.num.partitions=5",
		"transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2",
		"transaction.state.log.num.partitions=3",
		"group.initial.rebalance.delay.ms=0", "auto.create.topics.enable=false", "log.cleaner.backoff.ms=1000",
	}, separateReplication, c.timeouts, c.secured.nodes[n])
}

func (c *cluster) awaitReady() {
	c.eventually("all nodes to serve", func(context.Context) error {
		for _, n := range c.nodes {
			if n.process.Addr() == "" && c.kafka == nil {
				return fmt.Errorf("%v is not ready", n)
			}
		}
		return nil
	})
}

// checkAlive fails the test if a node has exited unexpectedly.
func (c *cluster) checkAlive() {
	for _, n := range c.nodes {
		if n.process == nil {
			continue
		}
		select {
		case <-n.process.Exited():
			c.t.Errorf("%v exited unexpectedly with exit code %d", n, n.process.ExitCode())
			n.process = nil
			c.t.FailNow()
		default:
		}
	}
}

func (c *cluster) signal(sig os.Signal, nodes ...*node) {
	c.checkAlive()
	c.logf("%v: %v", nodes, sig)
	for _, n := range nodes {
		n.process.Signal(sig)
	}
}

func (c *cluster) kill(nodes ...*node) {
	c.signal(os.Kill, nodes...)
	for _, n := range nodes {
		<-n.process.Exited()
		n.process = nil
	}
}

// stop shuts the nodes down cleanly and concurrently.
func (c *cluster) stop(nodes ...*node) {
	c.logf("%v: stop", nodes)
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	var stopping sync.WaitGroup
	for _, n := range nodes {
		stopping.Go(func() {
			if err := n.process.Stop(ctx); err != nil {
				c.t.Errorf("stop %v: %v", n, err)
			}
			n.process = nil
		})
	}
	stopping.Wait()
}

// activeController returns the active controller.
func (c *cluster) activeController() *node {
	var id int32
	c.eventually("an active controller", func(ctx context.Context) (err error) {
		id, err = moldau.ActiveController(ctx, c.client)
		return err
	})
	return c.nodes[id-1]
}

// others returns all nodes except the given nodes, in random order.
func (c *cluster) others(except ...*node) []*node {
	nodes := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return slices.Contains(except, n) })
	c.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes
}

// randomVictim returns the active controller in half of the cases, and a random other node otherwise. Every node leads
// some partitions.
func (c *cluster) randomVictim() *node {
	controller := c.activeController()
	if c.rng.IntN(2) == 0 {
		c.logf("%v is the active controller", controller)
		return controller
	}
	return c.others(controller)[0]
}

func (c *cluster) bootstrap() []string { return addressesOf(c.nodes) }

func addressesOf(nodes []*node) []string {
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, fmt.Sprintf("%s:%d", n.ip, brokerPort))
	}
	return addresses
}
