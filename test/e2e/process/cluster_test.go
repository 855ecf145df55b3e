//go:build e2e

package process

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/moldau"
)

// cluster consists of three processes, each of which is both a broker and a controller. nodes[i] has the node.id i+1.
type cluster struct {
	t *testing.T
	// binary and overrides apply to the nodes that are launched from now on.
	binary    string
	overrides []string
	addresses []string // addresses holds the broker listeners, followed by the controller listeners.
	dirs      []string
	nodes     []*moldau.Process
}

const clusterSize = 3

func startCluster(t *testing.T, overrides ...string) *cluster {
	t.Helper()
	return startClusterOf(t, binary, overrides...)
}

func startClusterOf(t *testing.T, binary string, overrides ...string) *cluster {
	t.Helper()
	addresses := testport.Addresses(t, 2*clusterSize)
	c := &cluster{t: t, binary: binary, overrides: overrides, addresses: addresses}
	c.nodes = make([]*moldau.Process, clusterSize)
	for i := range clusterSize {
		c.dirs = append(c.dirs, t.TempDir())
		c.launch(i)
	}
	for _, p := range c.nodes {
		await(t, p)
	}
	return c
}

// launch starts a node without waiting for it to become ready.
func (c *cluster) launch(i int) {
	c.t.Helper()
	c.nodes[i] = c.launchNode(c.dirs[i], fmt.Sprint("node.id=", i+1),
		"listeners=PLAINTEXT://"+c.addresses[i]+",CONTROLLER://"+c.addresses[clusterSize+i])
}

// launchNode starts a process with the settings of the cluster and the given settings.
func (c *cluster) launchNode(dir string, settings ...string) *moldau.Process {
	c.t.Helper()
	var voters []string
	for n, address := range c.addresses[clusterSize:] {
		voters = append(voters, fmt.Sprintf("%d@%s", n+1, address))
	}
	settings = append(settings, "controller.quorum.voters="+strings.Join(voters, ","))
	p, err := moldau.Launch(moldau.Options{
		Binary:    c.binary,
		Dir:       dir,
		Environ:   []string{"CLUSTER_ID=MoldauTestCluster00001"},
		Overrides: append(settings, c.overrides...),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return p
}

// stop stops all nodes concurrently. If they stopped in sequence, the last node would have no quorum to approve its
// controlled shutdown.
func (c *cluster) stop(ctx context.Context) {
	c.t.Helper()
	var stopping sync.WaitGroup
	for _, p := range c.nodes {
		stopping.Go(func() {
			if err := p.Stop(ctx); err != nil {
				c.t.Errorf("%v\n%s", err, p.Output())
			}
		})
	}
	stopping.Wait()
}

func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.addresses[:clusterSize]...)}, opts...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// The test kills the node that is the active controller. Another controller must take over and elect new leaders for
// the killed node's partitions, without losing records. The killed node must then be able to rejoin. The session
// timeout is longer than the test, so the failover cannot rely on session expiry.
func TestClusterSurvivesActiveControllerKill(t *testing.T) {
	c := startCluster(t, "broker.session.timeout.ms=600000")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl := c.client(kgo.RetryTimeout(time.Minute), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	admin := kadm.NewClient(cl)
	if _, err := admin.CreateTopic(ctx, 3, 1, nil, "before"); err != nil {
		t.Fatal(err)
	}
	_, err := admin.CreateTopic(ctx, 3, 3, map[string]*string{"min.insync.replicas": kadm.StringPtr("2")}, "replicated")
	if err != nil {
		t.Fatal(err)
	}
	const count = 3000
	produce := func(from int) {
		t.Helper()
		for i := range count {
			cl.Produce(ctx, &kgo.Record{Topic: "replicated", Value: fmt.Append(nil, from+i)},
				func(_ *kgo.Record, err error) {
					if err != nil {
						t.Errorf("produce: %v", err)
					}
				})
		}
		if err := cl.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	produce(0)
	leader := activeController(ctx, t, cl)
	c.nodes[leader-1].Kill()
	began := time.Now()
	if _, err := admin.CreateTopic(ctx, 1, 1, nil, "after"); err != nil {
		t.Fatal(err)
	}
	t.Logf("metadata was writable again after %v", time.Since(began).Round(time.Millisecond))
	produce(count)
	t.Logf("all partitions were writable again after %v", time.Since(began).Round(time.Millisecond))
	cl.AddConsumeTopics("replicated")
	seen := map[string]bool{}
	for len(seen) < 2*count {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("%d of %d records were read", len(seen), 2*count)
		}
		fetches.EachRecord(func(r *kgo.Record) { seen[string(r.Value)] = true })
	}
	if next := activeController(ctx, t, cl); next == leader {
		t.Errorf("the killed node %d is still reported as the active controller", leader)
	}
	c.launch(int(leader - 1))
	await(t, c.nodes[leader-1])
	c.stop(ctx)
}

// activeController returns the node that leads the quorum.
func activeController(ctx context.Context, t *testing.T, cl *kgo.Client) int32 {
	t.Helper()
	id, err := moldau.ActiveController(ctx, cl)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// "moldau cluster status" must report a broker that was paused with SIGSTOP, and must not hang. The controllers have
// lost their majority and cannot fence the broker, so the command still sends requests to it.
func TestClusterStatusDoesNotHangOnUnresponsiveBroker(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "broker.session.timeout.ms=600000")
	for _, p := range c.nodes {
		defer p.Kill()
	}
	for began := time.Now(); ; { // Wait until the queried node sees all nodes as up.
		if out, _ := runCommand(t, c.nodes[2], "cluster", "status"); strings.Count(out, " up ") == clusterSize {
			break
		} else if time.Since(began) > time.Minute {
			t.Fatal(out)
		}
	}
	c.nodes[0].Signal(syscall.SIGSTOP)
	c.nodes[1].Kill()
	out, code := runCommand(t, c.nodes[2], "cluster", "status")
	if code != 1 || !strings.Contains(out, "there is no active controller") ||
		!regexp.MustCompile(`(?m)^ +1 .* unreachable `).MatchString(out) {
		t.Errorf("exit code %d: %s", code, out)
	}
}
