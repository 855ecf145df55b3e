package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// drainCluster is a cluster of virtual nodes with a client.
type drainCluster struct {
	t      *testing.T
	nodes  []*virtualNode
	client *kgo.Client
	admin  *admin.Client
}

// newDrainCluster connects to running nodes.
func newDrainCluster(t *testing.T, nodes []*virtualNode) *drainCluster {
	client, err := kgo.NewClient(kgo.SeedBrokers("node2:9092"), kgo.Dialer(nodes[1].cfg.Dial),
		kgo.DisableClientMetrics(), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RecordDeliveryTimeout(5*time.Second),
		// The idempotent producer holds a mutex while it waits for its ID, which would stop the virtual time.
		kgo.DisableIdempotentWrite(),
		kgo.ProducerLinger(0), kgo.ProducerBatchMaxBytes(100_000), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return &drainCluster{t, nodes, client, admin.New(client, admin.Options{})}
}

// image returns the metadata of node 2, which no test removes.
func (c *drainCluster) image() *metadata.Image { return c.nodes[1].node.meta.metadata.Image() }

func (c *drainCluster) createTopic(name string, partitions int32, replicas int16) {
	c.t.Helper()
	_, err := kadm.NewClient(c.client).CreateTopic(c.t.Context(), partitions, replicas, nil, name)
	must.OK(c.t, err)
	time.Sleep(time.Second)
}

func (c *drainCluster) produce(topic string, kilobytes int) error {
	var records []*kgo.Record
	for range kilobytes {
		records = append(records, &kgo.Record{Topic: topic, Value: make([]byte, 1000)})
	}
	return c.client.ProduceSync(c.t.Context(), records...).FirstErr()
}

// keepProducing produces the given number of kilobytes ten times per second until stop is called.
func (c *drainCluster) keepProducing(topic string, kilobytes int) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
			if err := c.produce(topic, kilobytes); err != nil && ctx.Err() == nil {
				c.t.Errorf("produce: %v", err)
			}
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

func (c *drainCluster) alter(req operations.DecommissionRequest) {
	c.t.Helper()
	_, err := c.admin.AlterDecommissions(c.t.Context(), req)
	must.OK(c.t, err)
}

func (c *drainCluster) await(nodes ...int32) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	var last []operations.Decommission
	_, err := c.admin.AwaitDecommissions(ctx, nodes, func(all []operations.Decommission) { last = all })
	if err != nil {
		c.t.Fatalf("%v: %+v", err, last)
	}
}

// wantMembers checks the IDs of the unfenced brokers, the registered controllers and the voters.
func (c *drainCluster) wantMembers(want string) {
	c.t.Helper()
	var brokers, controllers, voters []kafka.NodeID
	for b := range c.image().Brokers() {
		if !b.Fenced {
			brokers = append(brokers, b.ID)
		}
	}
	for controller := range c.image().Controllers() {
		controllers = append(controllers, controller.ID)
	}
	for _, v := range c.nodes[1].node.controller.quorum.Voters() {
		voters = append(voters, v.ID)
	}
	slices.Sort(voters)
	if got := fmt.Sprint(brokers, controllers, voters); got != want {
		c.t.Fatalf("the brokers, controllers and voters are %s, want %s", got, want)
	}
}

func TestDecommissionedActiveControllerStaysOutUntilItIsCanceledOrReplaced(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newVirtualNodes(t, 4, map[string]string{bootstrapKey: "node1:9093"})
		leaving := nodes[0]
		// The node must regain its vote without this key too.
		delete(leaving.cfg.Properties, "controller.quorum.auto.join.enable")
		startNodes(nodes...)
		c := newDrainCluster(t, nodes)
		if !leaving.node.controller.quorum.IsActive() {
			t.Fatal("node 1 is not the active controller")
		}
		const without, with = "[2 3 4] [2 3 4] [2 3 4]", "[1 2 3 4] [1 2 3 4] [1 2 3 4]"
		decommission := func() {
			t.Helper()
			c.alter(operations.DecommissionRequest{Start: []int32{1}})
			c.await(1)
			time.Sleep(settleTime)
			c.wantMembers(without)
		}
		cancel := func() {
			t.Helper()
			c.alter(operations.DecommissionRequest{Cancel: []int32{1}})
			time.Sleep(settleTime)
			c.wantMembers(with)
		}
		c.createTopic("orders", 8, 3)
		stop := c.keepProducing("orders", 1)
		decommission()
		stop()
		health := leaving.node.shared.health
		ready := health.Readiness()
		if !health.Liveness().OK || !strings.Contains(fmt.Sprint(ready), "can be stopped") {
			t.Errorf("the liveness is %v, and the readiness is %v", health.Liveness(), ready)
		}
		cancel()

		decommission()
		began := time.Now()
		must.OK(c.t, leaving.node.Shutdown(t.Context()))
		if took := time.Since(began); took > time.Second {
			t.Errorf("the shutdown took %v", took)
		}
		leaving.stop()
		log := logToFile(t, &leaving.cfg)
		leaving.cfg.Properties["initial.broker.registration.timeout.ms"] = "5000"
		startNodes(leaving)
		wantState("starting", leaving)
		if _, err := leaving.cfg.Dial(t.Context(), "tcp", "node1:9092"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("connecting to the waiting node returned %v, want a refusal", err)
		}
		c.wantMembers(without)
		if n := strings.Count(log(), "has been decommissioned and can be stopped"); n != 1 {
			t.Errorf("the log mentions the decommission %d times:\n%s", n, log())
		}
		cancel()
		leaving.createMarkerTopic()

		decommission()
		leaving.replaceDisk()
		leaving.cfg.Properties[bootstrapKey] = "node2:9093"
		startNodes(leaving)
		c.wantMembers(with)
		if all := c.image().Decommissions(); len(all) > 0 {
			t.Errorf("a new disk has not ended the decommission: %v", all)
		}
	})
}

func TestDeadNodesAreDecommissionedAcrossAControllerFailover(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newVirtualNodes(t, 5, map[string]string{bootstrapKey: "node1:9093"})
		nodes[3].makeBrokerOnly()
		nodes[4].makeBrokerOnly()
		startNodes(nodes...)
		c := newDrainCluster(t, nodes)
		c.createTopic("orders", 10, 3)
		must.OK(c.t, c.produce("orders", 100))
		c.nodes[4].stop()
		c.alter(operations.DecommissionRequest{Keep: []operations.NodeRange{{First: 1, Last: 4}}})
		c.nodes[0].stop()
		startNodes(c.nodes[0])
		c.await(5)
		startNodes(c.nodes[4])
		wantState("starting", c.nodes[4])
		c.wantMembers("[1 2 3 4] [1 2 3] [1 2 3]")
	})
}

func TestManualPlansAvoidALeavingBroker(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := newDrainCluster(t, grownCluster(t, 3, 3))
		c.createTopic("orders", 6, 1)
		c.nodes[0].stop()
		c.alter(operations.DecommissionRequest{Start: []int32{3}}) // The quorum needs node 3, so it stays registered.
		time.Sleep(settleTime)
		plan, err := c.admin.PlanBalance(t.Context(), admin.PartitionSelection{})
		must.OK(c.t, err)
		for _, move := range plan.Partitions {
			if slices.Contains(move.Replicas, 3) {
				t.Errorf("the plan moves a replica to the leaving broker: %+v", move)
			}
		}
	})
}

// wantNoReplicationAlerts checks that no node reports partitions with too few in-sync replicas.
func (c *drainCluster) wantNoReplicationAlerts() {
	c.t.Helper()
	for _, n := range c.nodes {
		var text strings.Builder
		must.OK(c.t, n.node.shared.metrics.Write(c.t.Context(), &text))
		for _, name := range []string{"underreplicatedpartitions", "underminisrpartitioncount"} {
			if !strings.Contains(text.String(), "\nkafka_server_replicamanager_"+name+" 0\n") {
				c.t.Errorf("the metric %s is not 0", name)
			}
		}
	}
}

func TestMovesAreThrottledOnTopOfTheIncomingTraffic(t *testing.T) {
	t.Parallel()
	// The one partition has 4 MB. After a burst of 1 MB, the rest takes six seconds at the limit.
	const limit, size = 500_000, 4000
	for name, kilobytesPerTick := range map[string]int{"idle": 0, "traffic above the limit": 100} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := grownCluster(t, 3, 3)
				c := newDrainCluster(t, nodes)
				_, err := kadm.NewClient(c.client).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{
					{Name: "moldau.balancer.throttle.bytes.per.second", Value: new(fmt.Sprint(limit))},
				})
				must.OK(c.t, err)
				// The new replica must not count for min.insync.replicas, or the producer would fail.
				_, err = kadm.NewClient(c.client).CreateTopic(t.Context(), 1, 2,
					map[string]*string{"min.insync.replicas": new("3")}, "orders")
				must.OK(c.t, err)
				must.OK(c.t, c.produce("orders", size))
				tp := kafka.TopicPartition{Topic: "orders"}
				leaving := slices.DeleteFunc(slices.Clone(c.image().Partition(tp).Replicas),
					func(id kafka.NodeID) bool { return id == 2 })[0]
				c.alter(operations.DecommissionRequest{Start: []int32{int32(leaving)}})
				for !c.image().Partition(tp).IsReassigning() {
					time.Sleep(10 * time.Millisecond)
				}
				c.keepProducing("orders", kilobytesPerTick)
				began := time.Now()
				time.Sleep(time.Second)
				c.wantNoReplicationAlerts()
				for c.image().Partition(tp).IsReassigning() && time.Since(began) < time.Minute {
					time.Sleep(100 * time.Millisecond)
				}
				// With traffic, a response may have 1 MB, for which the leader and the follower each wait two seconds.
				longest := 8 * time.Second
				if kilobytesPerTick > 0 {
					longest = 15 * time.Second
				}
				if took := time.Since(began); took < 5*time.Second || took > longest {
					t.Errorf("the move took %v, want between 5s and %v", took, longest)
				}
			})
		})
	}
}
