//go:build e2e

package process

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/moldau"
)

// cluster consists of three processes, each of which is both a broker and a controller.
type cluster struct {
	*moldau.Cluster
	t *testing.T
}

const clusterSize = 3

func newCluster(t *testing.T, binary string, overrides ...string) *cluster {
	return &cluster{moldau.NewCluster(t, clusterSize, moldau.Options{Binary: binary, Overrides: overrides}), t}
}

func startCluster(t *testing.T, overrides ...string) *cluster {
	t.Helper()
	c := newCluster(t, binary, overrides...)
	c.Start()
	return c
}

// stop stops all nodes concurrently. If they stopped in sequence, the last node would have no quorum to approve its
// controlled shutdown.
func (c *cluster) stop(ctx context.Context) {
	c.t.Helper()
	var stopping sync.WaitGroup
	for _, p := range c.Nodes {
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
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.Brokers...)}, opts...)...)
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
	c.Nodes[leader-1].Kill()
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
	c.Nodes[leader-1].Start()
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
	must.Eventually(t, "the queried node sees all nodes as up", func() error {
		if out, _ := runCommand(t, c.Nodes[2].Process, "cluster", "status"); strings.Count(out, " up ") != clusterSize {
			return errors.New(out)
		}
		return nil
	})
	c.Nodes[0].Signal(syscall.SIGSTOP)
	c.Nodes[1].Kill()
	out, code := runCommand(t, c.Nodes[2].Process, "cluster", "status")
	if code != 1 || !strings.Contains(out, "there is no active controller") ||
		!regexp.MustCompile(`(?m)^ +1 .* unreachable `).MatchString(out) {
		t.Errorf("exit code %d: %s", code, out)
	}
}
