package moldautest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
)

// Cluster is a group of brokers that replicate to each other. Each broker is also a controller, so the cluster keeps
// working while a minority of its brokers is down. Use [Cluster.Broker] to stop an individual broker or to inject
// faults into it.
type Cluster struct {
	clients
	brokers []*Broker
}

// Start starts a broker, and returns when the broker serves clients and the topics of [WithTopic] exist. The broker
// stops when the test ends. If the broker cannot start, Start fails the test.
func Start(t testing.TB, opts ...Option) *Broker {
	t.Helper()
	return StartCluster(t, 1, opts...).brokers[0]
}

// StartCluster is like [Start], but starts a cluster of size brokers. The size must be at least 1. The options apply to
// every broker. Unless default.replication.factor is set, topics have three replicas, or one per broker in a smaller
// cluster. When StartCluster returns, every broker lists all brokers in its metadata.
func StartCluster(t testing.TB, size int, opts ...Option) *Cluster {
	t.Helper()
	if size < 1 {
		t.Fatalf("moldautest: the cluster size is %d, but must be at least 1", size)
	}
	var o options
	for _, opt := range opts {
		opt(&o)
	}
	if !o.virtualNetwork && inBubble() {
		t.Fatal("moldautest: a broker inside testing/synctest needs moldautest.WithVirtualNetwork(), and its clients " +
			"must dial with Broker.DialContext, because virtual time does not advance while a goroutine waits for a " +
			"real socket")
	}
	if o.logger == nil {
		o.logger = newLogger(t)
	}
	c := &Cluster{clients: clients{t: t}}
	network := simnet.New()
	if o.virtualNetwork {
		c.host = network.Host(clientHost)
	}
	for id := 1; id <= size; id++ {
		p, err := newEndpoint(network, id, o.virtualNetwork)
		if err != nil {
			t.Fatalf("moldautest: %v", err)
		}
		t.Cleanup(p.close)
		b := &Broker{
			clients:  clients{t: t, host: c.host, addresses: []string{p.kafka}},
			id:       id,
			logger:   o.logger,
			endpoint: p,
			disk:     newDisk(t, o.tempDir),
		}
		c.brokers = append(c.brokers, b)
		c.addresses = append(c.addresses, p.kafka)
	}
	c.configure(o)
	t.Cleanup(c.cleanup)
	err := forEachBroker(c.brokers, (*Broker).start)
	if err != nil { // Start the brokers concurrently, because none becomes ready without a majority.
		t.Fatalf("moldautest: %v", err)
	}
	c.withClient(func(ctx context.Context, cl *kgo.Client) error {
		if err := awaitAllBrokers(ctx, cl); err != nil {
			return err
		}
		for _, topic := range o.topics {
			if err := createTopic(ctx, cl, topic); err != nil {
				return err
			}
		}
		return awaitCoordinator(ctx, cl)
	})
	return c
}

func (c *Cluster) configure(o options) {
	c.t.Helper()
	size := len(c.brokers)
	// A single broker needs no frequent heartbeats or no-op records. In a synctest bubble, they would use most of the
	// CPU time.
	common := []string{
		"metadata.max.idle.interval.ms=0", "broker.heartbeat.interval.ms=3600000", "broker.session.timeout.ms=86400000",
	}
	// Use port 0 in the controller quorum's bootstrap address. No controller can be reached at that address, so the
	// node starts without first looking for an existing cluster.
	common = append(common, "controller.quorum.bootstrap.servers=localhost:0")
	if size > 1 {
		voters := make([]string, size)
		for i, b := range c.brokers {
			voters[i] = fmt.Sprintf("%d@%s", b.id, b.endpoint.controller)
		}
		common = []string{
			"controller.quorum.voters=" + strings.Join(voters, ","),
			"broker.heartbeat.interval.ms=200", "broker.session.timeout.ms=2000",
			fmt.Sprint("default.replication.factor=", min(size, 3)),
		}
	}
	clusterID := kafka.NewUUID().String()
	for _, b := range c.brokers {
		b.clusterID = clusterID
		b.overrides = slices.Concat([]string{
			fmt.Sprint("node.id=", b.id),
			"listeners=PLAINTEXT://" + b.endpoint.kafka + ",CONTROLLER://" + b.endpoint.controller,
			"moldau.http.listener=", "log.dirs=" + b.disk.dir, "offsets.topic.num.partitions=1",
			"share.coordinator.state.topic.num.partitions=1",
		}, common, o.config)
		if len(o.racks) > 0 {
			b.overrides = append(b.overrides, "broker.rack="+o.racks[(b.id-1)%len(o.racks)])
		}
		if size > 1 {
			b.logger = b.logger.With("broker", b.id)
		}
	}
	c.brokers[0].checkConfig()
}

// inBubble reports whether the caller runs in a testing/synctest bubble. The clock of a bubble starts in the year 2000.
func inBubble() bool { return time.Now().Year() < 2010 }

// cleanup stops all brokers at the end of the test.
func (c *Cluster) cleanup() {
	for _, b := range c.brokers {
		b.faults.clear()
	}
	if len(c.brokers) == 1 {
		c.brokers[0].Stop()
		return
	}
	// Kill the brokers, because a controlled shutdown would wait for partition leadership to move to other brokers.
	_ = forEachBroker(c.brokers, func(b *Broker) error {
		b.Kill()
		return nil
	})
}

// Broker returns the broker with the given node.id. IDs start at 1. An unknown ID fails the test.
func (c *Cluster) Broker(id int) *Broker {
	c.t.Helper()
	if id < 1 || id > len(c.brokers) {
		c.t.Fatalf("moldautest: there is no broker %d, only 1 to %d", id, len(c.brokers))
	}
	return c.brokers[id-1]
}

// Brokers returns all brokers in the order of their IDs, including those that are down.
func (c *Cluster) Brokers() []*Broker { return slices.Clone(c.brokers) }

// Leader returns the broker that leads a partition. If the leader is down, Leader waits for a new one, and fails the
// test after 30 seconds.
func (c *Cluster) Leader(topic string, partition int) *Broker {
	c.t.Helper()
	return c.await(fmt.Sprintf("leader of %s-%d", topic, partition),
		func(ctx context.Context, cl *kgo.Client) (int32, error) {
			req := kmsg.NewPtrMetadataRequest()
			requested := kmsg.NewMetadataRequestTopic()
			requested.Topic = kmsg.StringPtr(topic)
			req.Topics = append(req.Topics, requested)
			resp, err := req.RequestWith(ctx, cl)
			if err != nil {
				return -1, err
			}
			if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil {
				return -1, err
			}
			for _, p := range resp.Topics[0].Partitions {
				if int(p.Partition) == partition {
					return p.Leader, nil
				}
			}
			return -1, fmt.Errorf("the topic has %d partitions", len(resp.Topics[0].Partitions))
		})
}

// Controller returns the active controller. If it is down, Controller waits for a new one, and fails the test after 30
// seconds.
func (c *Cluster) Controller() *Broker {
	c.t.Helper()
	return c.await("active controller", func(ctx context.Context, cl *kgo.Client) (int32, error) {
		req := kmsg.NewPtrDescribeQuorumRequest()
		topic := kmsg.NewDescribeQuorumRequestTopic()
		partition := kmsg.NewDescribeQuorumRequestTopicPartition()
		topic.Topic = kafka.ClusterMetadataTopic
		topic.Partitions = append(topic.Partitions, partition)
		req.Topics = append(req.Topics, topic)
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return -1, err
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return -1, err
		}
		return resp.Topics[0].Partitions[0].LeaderID, nil
	})
}

// await calls lookup until it returns the ID of a running broker, and returns that broker.
func (c *Cluster) await(what string, lookup func(context.Context, *kgo.Client) (id int32, err error)) *Broker {
	c.t.Helper()
	var found *Broker
	c.withClient(func(ctx context.Context, cl *kgo.Client) error {
		for {
			id, err := lookup(ctx, cl)
			if err == nil && id >= 1 && int(id) <= len(c.brokers) && c.brokers[id-1].isRunning() {
				found = c.brokers[id-1]
				return nil
			}
			if pause.For(ctx, retryPause) != nil {
				return fmt.Errorf("there is no %s: %w", what, err)
			}
		}
	})
	return found
}
