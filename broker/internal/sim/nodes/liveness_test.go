//go:build synctests

package nodes

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// failoverBound is how long the partitions of a killed broker may be without a new leader.
	failoverBound = 500 * time.Millisecond
	// proxyDowntime is how long a proxy takes to restart.
	proxyDowntime = 300 * time.Millisecond
)

// startProxy starts a TCP proxy in front of the broker listener of m. Like docker-proxy and Envoy, it accepts a
// connection first and closes it if the broker is down.
func (c *cluster) startProxy(m *machine) (stop func()) {
	host := c.network.Host(fmt.Sprint("proxy", m.id))
	l, err := host.Listen(c.ctx, "tcp", ":9092")
	c.must(err)
	ctx, cancel := context.WithCancel(c.ctx)
	context.AfterFunc(ctx, func() { l.Close() })
	forward := func(in net.Conn) {
		defer in.Close()
		out, err := host.DialContext(ctx, "tcp", fmt.Sprintf("%v:9092", m))
		if err != nil {
			return
		}
		defer out.Close()
		ctx, done := context.WithCancel(ctx)
		c.running.Go(func() {
			io.Copy(in, out)
			done()
		})
		c.running.Go(func() {
			io.Copy(out, in)
			done()
		})
		<-ctx.Done()
	}
	c.running.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			c.running.Go(func() { forward(in) })
		}
	})
	return cancel
}

// livenessTest is a test fixture with a cluster in which each broker leads a partition of the topic "t".
type livenessTest struct {
	*cluster
	stopProxies []func()
}

func runLiveness(t *testing.T, name, roles string, proxied bool, test func(t *testing.T, c *livenessTest)) {
	t.Run(fmt.Sprintf("%s/%s/proxied=%v", name, roles, proxied), func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			l := layout{roles: roles, logDirs: 1, latency: time.Millisecond, proxied: proxied}
			c := &livenessTest{cluster: newCluster(t, l)}
			defer c.cancel()
			if proxied {
				c.startProxies()
			}
			c.boot(c.machines...)
			c.await(recovered...)
			_, err := c.admin.CreateTopic(c.ctx, 3, 3, nil, "t")
			c.must(err)
			c.await(recovered...)
			// Nodes treat a recent connection from a peer as a sign that the peer is alive. Wait until the connections
			// made during the first controller election no longer count as recent.
			time.Sleep(2 * sessionTimeout)
			test(t, c)
		})
	})
}

func (c *livenessTest) startProxies() {
	c.stopProxies = nil
	for _, m := range c.brokers {
		c.stopProxies = append(c.stopProxies, c.startProxy(m))
	}
}

func (c *livenessTest) restartProxies(downtime time.Duration) {
	for _, stop := range c.stopProxies {
		stop()
	}
	time.Sleep(downtime)
	c.startProxies()
}

func (c *livenessTest) activeController() *machine { return c.leader(kafka.ClusterMetadataTopic, 0) }

// otherBroker returns a broker that is not the active controller.
func (c *livenessTest) otherBroker() *machine {
	return c.brokers[slices.IndexFunc(c.brokers, func(m *machine) bool { return m != c.activeController() })]
}

// forbidFencing fails the test if any broker other than the given ones is fenced, even for a moment.
func (c *livenessTest) forbidFencing(except ...*machine) {
	var reported atomic.Bool
	for _, observer := range c.brokers {
		parts, _ := observer.components()
		parts.Metadata.Subscribe(func(_ *metadata.Delta, image *metadata.Image) {
			for _, m := range c.brokers {
				if image.Broker(m.id).Fenced && !slices.Contains(except, m) && !reported.Swap(true) {
					c.check(fmt.Errorf("%v is alive but was fenced", m))
				}
			}
		})
	}
}

// killAndAwaitFailover kills the victims and checks that their partitions get new leaders within failoverBound.
func (c *livenessTest) killAndAwaitFailover(victims ...*machine) {
	c.forbidFencing(victims...)
	for _, m := range victims {
		m.kill()
	}
	killed := time.Now()
	hasLiveLeader := func(_ kafka.TopicPartition, p *metadata.Partition) error {
		if p.Leader == kafka.NoNode || slices.Contains(victims, c.machines[p.Leader-1]) {
			return fmt.Errorf("the leader is %d after %v", p.Leader, time.Since(killed))
		}
		return nil
	}
	for err := c.eachPartition(hasLiveLeader); err != nil; err = c.eachPartition(hasLiveLeader) {
		if time.Since(killed) >= failoverBound {
			c.must(err)
		}
		time.Sleep(5 * time.Millisecond)
	}
	c.t.Log("failover took", time.Since(killed))
}

func TestPartitionsGetNewLeadersSoonAfterNodeIsKilled(t *testing.T) {
	for _, proxied := range []bool{false, true} {
		for _, roles := range []string{"xxx", "cbbb"} {
			runLiveness(t, "broker", roles, proxied, func(_ *testing.T, c *livenessTest) {
				c.killAndAwaitFailover(c.otherBroker())
			})
		}
		runLiveness(t, "active controller", "xxx", proxied, func(_ *testing.T, c *livenessTest) {
			c.killAndAwaitFailover(c.activeController())
		})
		runLiveness(t, "both", "cccbbb", proxied, func(_ *testing.T, c *livenessTest) {
			c.killAndAwaitFailover(c.activeController(), c.otherBroker())
		})
	}
}

func TestBrokersAreNotFencedWhenProxyRestarts(t *testing.T) {
	for _, roles := range []string{"xxx", "cbbb"} {
		runLiveness(t, "restart", roles, true, func(_ *testing.T, c *livenessTest) {
			c.forbidFencing()
			c.restartProxies(proxyDowntime)
			time.Sleep(sessionTimeout)
			c.restartProxies(2 * sessionTimeout)
			time.Sleep(sessionTimeout)
		})
	}
	for _, roles := range []string{"xxx", "cccbbb"} {
		runLiveness(t, "during a controller failover", roles, true, func(_ *testing.T, c *livenessTest) {
			active := c.activeController()
			c.forbidFencing(active)
			time.AfterFunc(proxyDowntime, active.kill)
			c.restartProxies(sessionTimeout)
			time.Sleep(sessionTimeout)
		})
	}
}

// This test simulates the restart of a proxy in front of the active controller. The other voters' connections to the
// controller are closed and new connections fail, while the controller's outgoing connections stay open.
func TestProxyRestartKeepsTheActiveController(t *testing.T) {
	runLiveness(t, "restart", "xxx", false, func(t *testing.T, c *livenessTest) {
		active := c.activeController()
		c.forbidFencing()
		before := c.image().Epoch()
		for _, m := range c.controllers {
			if m != active {
				m.rejecting.Add(1)
				time.AfterFunc(proxyDowntime, func() { m.rejecting.Add(-1) })
			}
		}
		for _, conn := range active.host.Conns() {
			if strings.HasSuffix(conn.LocalAddr().String(), ":9093") {
				conn.Close()
			}
		}
		time.Sleep(sessionTimeout)
		if after := c.image().Epoch(); after != before {
			t.Errorf("the quorum's epoch went from %d to %d", before, after)
		}
	})
}

// This test kills a broker and the only controller, so that the dead broker is never fenced and stays in the metadata.
func TestDeadBrokerDoesNotDelayMetadataRequestsForUnrelatedTopics(t *testing.T) {
	runLiveness(t, "metadata", "cbbb", true, func(t *testing.T, c *livenessTest) {
		_, err := c.admin.CreateTopic(c.ctx, 1, 1, nil, "unrelated")
		c.must(err)
		c.await(recovered...)
		leader := c.leader("unrelated", 0)
		delay := func(topic string) time.Duration {
			req, began := kmsg.NewPtrMetadataRequest(), time.Now()
			req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
			_, err := req.RequestWith(c.ctx, c.operator.Broker(int(leader.id)))
			c.must(err)
			return time.Since(began)
		}
		delay("unrelated") // Send a warm-up request, so that connection setup is not part of the measured latency.
		usual := delay("unrelated")
		c.activeController().kill()
		c.brokers[slices.IndexFunc(c.brokers, func(m *machine) bool { return m != leader })].kill()
		time.Sleep(100 * time.Millisecond)
		if took := delay("unrelated"); took != usual {
			t.Errorf("Metadata for an unrelated topic took %v, want %v", took, usual)
		}
		time.Sleep(2 * time.Second)
		if took := delay("t"); took <= usual {
			t.Errorf("Metadata for a topic of the dead broker took %v, so it did not wait for a new leader", took)
		}
	})
}
