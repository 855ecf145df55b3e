package node

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
)

// fetcherTraffic counts the connections and the requests of all replica fetchers of a cluster.
type fetcherTraffic struct{ connections, requests atomic.Int64 }

type fetcherConn struct {
	net.Conn
	traffic *fetcherTraffic
	counted bool
}

func (c *fetcherConn) Write(request []byte) (int, error) {
	if bytes.Contains(request, []byte("-fetcher-")) { // The header has the client ID.
		c.traffic.requests.Add(1)
		if !c.counted {
			c.counted = true
			c.traffic.connections.Add(1)
		}
	}
	return c.Conn.Write(request)
}

// startCountingFetches starts three brokers on a simulated network, and returns a producer with the given acks.
func startCountingFetches(
	t *testing.T, acks kgo.Acks, overrides ...string,
) (*testCluster, *kgo.Client, *fetcherTraffic) {
	c := &testCluster{t: t, nodes: make([]*testNode, 3)}
	c.addresses = []string{"localhost:9001", "localhost:9002", "localhost:9003"}
	c.controllers = []string{"localhost:9101", "localhost:9102", "localhost:9103"}
	c.configure(staticVoters, overrides...)
	network := simnet.New()
	network.SetLatency(time.Millisecond)
	host, traffic := network.Host("localhost"), new(fetcherTraffic)
	for i := range c.configs {
		c.configs[i].Listen = host.Listen
		c.configs[i].Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := host.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &fetcherConn{Conn: conn, traffic: traffic}, nil
		}
	}
	c.start(0, 1, 2)
	client := c.client(kgo.Dialer(host.DialContext), kgo.DisableClientMetrics(), kgo.DisableIdempotentWrite(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequiredAcks(acks))
	return c, client, traffic
}

// Idle followers fetch seldom. Their long polls must delay neither a record nor a new partition.
func TestIdleFollowersFetchSeldomAndReactAtOnce(t *testing.T) {
	const brokers, maxWait = 3, 5 * time.Second
	bubble.Test(t, func(t *testing.T) {
		c, client, traffic := startCountingFetches(t, kgo.AllISRAcks(), "replica.fetch.wait.max.ms=5000")
		write := func(topic string) {
			t.Helper()
			began := time.Now()
			for p := range int32(brokers) {
				must.OK(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: p}).FirstErr())
			}
			if took := time.Since(began); took > maxWait/5 {
				t.Errorf("writing to %s took %v", topic, took)
			}
		}
		c.createTopic(client, "first", brokers, nil)
		write("first")

		time.Sleep(2 * maxWait)
		const waits = 6
		before, connections := traffic.requests.Load(), traffic.connections.Load()
		time.Sleep(waits * maxWait)
		if got := traffic.requests.Load() - before; got > waits*brokers {
			t.Errorf("%d idle brokers sent %d fetches in %d times replica.fetch.wait.max.ms", brokers, got, waits)
		}

		write("first")
		time.Sleep(maxWait + time.Second)
		c.createTopic(client, "second", brokers, nil)
		write("second")
		if got := traffic.connections.Load(); got != connections {
			t.Errorf("the followers have opened %d new connections", got-connections)
		}
	})
}

func TestFollowersWaitForReplicaFetchMinBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, client, traffic := startCountingFetches(t, kgo.LeaderAck(), "replica.fetch.min.bytes=1048576")
		c.createTopic(client, "events", 1, nil)
		time.Sleep(2 * time.Second)
		const records = 40
		before := traffic.requests.Load()
		for range records {
			must.OK(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "events"}).FirstErr())
			time.Sleep(10 * time.Millisecond)
		}
		if got := traffic.requests.Load() - before; got > records/2 {
			t.Errorf("the followers sent %d fetches for %d small records", got, records)
		}
	})
}
