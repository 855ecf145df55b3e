//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
)

// lostMachineBound leaves room for a busy machine, but is well below the default session timeout. The test prints the
// actual times.
const lostMachineBound = 5 * time.Second

// This test uses the default timeouts. A machine drops all packets, as if it had lost its power or its network.
func TestPartitionsOfALostMachineAcceptWritesSoon(t *testing.T) {
	if *security != "" {
		return // The producer below uses its own dialer, without TLS.
	}
	prepareNamespaces(t)
	c := startCluster(t, len(topologies), topology{nodes: 3, voters: 3}, options{})
	c.createTopic("t", nil)
	for range *rounds {
		for _, role := range []string{"a broker", "the active controller"} {
			c.awaitFullISRs("t")
			victim := c.activeController()
			if role == "a broker" {
				victim = c.others(victim)[0]
			}
			took := c.measureLossOf(victim)
			t.Logf("%s is lost: all partitions accept writes after %v", role, took.Round(time.Millisecond))
			if took > lostMachineBound {
				t.Errorf("the limit is %v", lostMachineBound)
			}
		}
	}
}

// awaitFullISRs asks every node, because a node that was cut off may not know yet that it has left the ISRs.
func (c *cluster) awaitFullISRs(topic string) {
	c.eventually("full ISRs", func(ctx context.Context) error {
		for _, n := range c.nodes {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
			resp, err := req.RequestWith(ctx, c.client.Broker(int(n.id)))
			if err != nil {
				return err
			}
			inSync := 0
			for _, p := range resp.Topics[0].Partitions {
				inSync += len(p.ISR)
			}
			if want := partitionsPerTopic * len(c.nodes); inSync != want {
				return fmt.Errorf("%v: %d of %d replicas are in sync", n, inSync, want)
			}
		}
		return nil
	})
}

// measureLossOf isolates a node until every partition has acknowledged a new record, and returns how long that took.
func (c *cluster) measureLossOf(victim *node) time.Duration {
	// The producer cannot connect to the victim, so that it has no timeouts to wait for.
	producer := c.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.Dialer(
		func(ctx context.Context, network, address string) (net.Conn, error) {
			if address == fmt.Sprintf("%s:%d", victim.ip, brokerPort) {
				return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}), kgo.DisableIdempotentWrite())
	defer producer.Close()
	var records []*kgo.Record
	for p := range int32(partitionsPerTopic) {
		records = append(records, &kgo.Record{Topic: "t", Partition: p})
	}
	victim.nft("add rule ip faults in iifname eth0 drop; " +
		"add chain ip faults out { type filter hook output priority 0; }; add rule ip faults out oifname eth0 drop")
	lost := time.Now()
	defer victim.nft("flush chain ip faults in; flush chain ip faults out")
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	must.OK(c.t, producer.ProduceSync(ctx, records...).FirstErr())
	return time.Since(lost)
}
