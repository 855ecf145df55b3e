package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/nodehooks"
)

// blockReplication keeps a node from reaching other brokers after its next start, for as long as the result is true.
func (c *testCluster) blockReplication(index int) *atomic.Bool {
	blocked := new(atomic.Bool)
	blocked.Store(true)
	c.configs[index].Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if blocked.Load() && slices.Contains(c.addresses, address) {
			return nil, errors.New("the test blocks replication")
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return blocked
}

func (n *testNode) isReady() bool { return n.shared.health.Readiness().OK }

// The active controller restarts and cannot catch up. The next node must keep serving until it has.
func TestRollingRestartWaitsForLaggingBroker(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "moldau.shutdown.wait.ms=600000", "replica.fetch.backoff.ms=50")
	c.start(0, 1, 2)
	client := c.client()
	c.createTopic(client, "t", 3, map[string]*string{"min.insync.replicas": new("2")})
	first := c.awaitActiveController()
	second := (first + 1) % 3
	c.nodes[first].stop()
	blocked := c.blockReplication(first)
	c.start(first)
	report := c.nodes[first].shared.health.Readiness()
	if report.OK || !strings.Contains(fmt.Sprint(report.Reasons), "3 partitions are not in sync yet") {
		t.Fatalf("readiness of the lagging broker: %+v", report)
	}

	waiting := c.nodes[second]
	stopped := make(chan error, 1)
	go func() { stopped <- waiting.Shutdown(t.Context()) }()
	must.Eventually(t, "the next node waits and is ready", func() bool {
		return waiting.shared.stopGate.IsWaiting() && waiting.isReady()
	})
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if !waiting.shared.stopGate.IsWaiting() {
		t.Fatal("the next node was admitted before the first one had caught up")
	}

	blocked.Store(false)
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
	c.start(second)
	must.Eventually(t, "all nodes are ready and lead their partitions", func() bool {
		for _, p := range c.nodes[0].meta.metadata.Image().Topic("t").Partitions() {
			if !p.HasPreferredLeader() {
				return false
			}
		}
		return c.nodes[first].isReady() && c.nodes[second].isReady()
	})
}

// No node may wait for the others when all of them stop, and none may wait for the others to become ready afterwards.
func TestWholeClusterStopsAndStartsAgain(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "moldau.shutdown.wait.ms=600000")
	c.start(0, 1, 2)
	c.createTopic(c.client(), "t", 3, map[string]*string{"min.insync.replicas": new("2")})
	var stopping sync.WaitGroup
	var running atomic.Int32
	for _, n := range c.nodes {
		running.Add(1)
		stopping.Go(func() {
			defer running.Add(-1)
			if err := n.Shutdown(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(stopping.Wait)
	must.Eventually(t, "all nodes have stopped", func() bool { return running.Load() == 0 })
	for _, n := range c.nodes {
		if id := n.shared.nodeID(); !n.broker.lifecycle.IsFenced() {
			t.Errorf("node %d has stopped without a controlled shutdown", id)
		}
	}
	c.start(0, 1, 2)
	for _, n := range c.nodes {
		must.Eventually(t, "the node is ready", n.isReady)
	}
}

func TestRestartWaitsAreBounded(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "moldau.shutdown.wait.ms=300", "moldau.readiness.catch.up.timeout.ms=300")
	c.start(0, 1, 2)
	c.createTopic(c.client(), "t", 1, map[string]*string{"min.insync.replicas": new("2")})
	c.nodes[0].stop()
	c.blockReplication(0)
	c.start(0)
	must.Eventually(t, "the lagging broker reports that it is ready", c.nodes[0].isReady)
	c.nodes[1].stop()
}

func TestLastLiveReplicaNeedsAnUncleanElectionAfterADiskChange(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		removed string
		wantEnd kafka.Offset
	}{
		"the log is on another disk":  {"/data", 3},
		"the disk is empty":           {"/data", 0},
		"only the partition has gone": {"/data/events-0", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestCluster(t, 3, staticVoters, "metadata.log.dir=/metadata")
			disk := memfs.New()
			c.configs[0] = nodehooks.With(c.configs[0], nodehooks.Hooks{FS: disk})
			c.start(0, 1, 2)
			create := kmsg.NewCreateTopicsRequestTopic()
			create.Topic, create.NumPartitions, create.ReplicationFactor = "events", -1, -1
			create.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2}}}
			request := kmsg.NewPtrCreateTopicsRequest()
			request.Topics = append(request.Topics, create)
			must.Eventually(t, "node 1 has the partition", func() error {
				_, _ = request.RequestWith(t.Context(), c.nodes[0].client())
				_, err := c.nodes[0].broker.replicas.Replica(eventsPartition)
				return err
			})
			produceBatches(t, c.client(), "abc")
			c.awaitISR(2)
			c.nodes[1].stop()
			c.nodes[1] = nil
			c.awaitISR(1)
			c.nodes[0].stop()
			must.OK(t, disk.Rename(tt.removed, "/old"))
			if tt.wantEnd > 0 {
				_, err := Format(t.Context(), c.configs[0], logdirs.FormatOptions{IgnoreFormatted: true})
				must.OK(t, err)
				must.OK(t, disk.Rename("/old/events-0", "/data/events-0"))
			}
			c.start(0)

			replicas := c.nodes[0].broker.replicas
			if _, err := replicas.Replica(eventsPartition); err == nil {
				t.Fatal("the replica is online, although it may lack records")
			}
			admin := c.nodes[0].admin()
			must.Eventually(t, "the unclean election succeeds", func() bool {
				_, _ = admin.ElectLeaders(t.Context(), kadm.ElectLiveReplica, nil)
				_, err := replicas.Replica(eventsPartition)
				return err == nil && replicas.Image().Partition(eventsPartition).Leader == 1
			})
			if end := c.nodes[0].firstLog("events").LogEndOffset(); end != tt.wantEnd {
				t.Errorf("the log ends at %d, want %d", end, tt.wantEnd)
			}
			produceBatches(t, c.nodes[0].client(), "d")
		})
	}
}
