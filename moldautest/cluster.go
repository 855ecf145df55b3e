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

// Cluster is several brokers that replicate to each other, each a controller too: any
// minority of them may be down. Its methods are like those of Broker, which it has for
// every one of them.
type Cluster struct {
	clients
	brokers []*Broker
}

// Start starts a broker and returns when it serves clients and the topics of the
// options are there. It stops at the end of the test. What fails meanwhile fails
// the test, with the broker's log.
func Start(t testing.TB, opts ...Option) *Broker {
	t.Helper()
	return StartCluster(t, 1, opts...).brokers[0]
}

// StartCluster starts that many brokers as one cluster. Topics have three replicas, or as many
// as there are brokers, unless default.replication.factor says otherwise. Every option counts
// for each of the brokers.
func StartCluster(t testing.TB, size int, opts ...Option) *Cluster {
	t.Helper()
	if size < 1 {
		t.Fatalf("moldautest: a cluster of %d brokers", size)
	}
	var o options
	for _, opt := range opts {
		opt(&o)
	}
	if !o.virtualNetwork && inBubble() {
		t.Fatal("moldautest: a broker inside testing/synctest needs moldautest.WithVirtualNetwork(), and clients that dial with Broker.DialContext: " +
			"who waits for a real socket keeps time from passing")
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
		p, err := newPlace(network, id, o.virtualNetwork)
		if err != nil {
			t.Fatalf("moldautest: %v", err)
		}
		t.Cleanup(p.close)
		b := &Broker{clients: clients{t: t, host: c.host, addresses: []string{p.kafka}}, id: id, logger: o.logger, place: p, disk: newDisk(t, o.tempDir)}
		c.brokers = append(c.brokers, b)
		c.addresses = append(c.addresses, p.kafka)
	}
	c.configure(o)
	t.Cleanup(c.end)
	if err := each(c.brokers, (*Broker).start); err != nil { // None is ready without a majority.
		t.Fatalf("moldautest: %v", err)
	}
	c.prepare(func(ctx context.Context, cl *kgo.Client) error {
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
	// A broker that is alone need not tell itself twice a second that it is alive:
	// in a bubble, that would be most of what there is to do.
	common := []string{"metadata.max.idle.interval.ms=0", "broker.heartbeat.interval.ms=3600000", "broker.session.timeout.ms=86400000"}
	// Port 0 says that no other node can know this controller, so it does not wait for an existing cluster.
	common = append(common, "controller.quorum.bootstrap.servers=localhost:0")
	if size > 1 {
		voters := make([]string, size)
		for i, b := range c.brokers {
			voters[i] = fmt.Sprintf("%d@%s", b.id, b.place.controller)
		}
		common = []string{
			"controller.quorum.voters=" + strings.Join(voters, ","), "controller.quorum.election.timeout.ms=200",
			"broker.heartbeat.interval.ms=200", "broker.session.timeout.ms=2000", fmt.Sprint("default.replication.factor=", min(size, 3)),
		}
	}
	clusterID := kafka.NewUUID().String()
	for _, b := range c.brokers {
		b.clusterID = clusterID
		b.overrides = slices.Concat([]string{
			fmt.Sprint("node.id=", b.id), "listeners=PLAINTEXT://" + b.place.kafka + ",CONTROLLER://" + b.place.controller,
			"moldau.http.listener=", "log.dirs=" + b.disk.dir, "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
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

// inBubble reports whether this is a bubble of testing/synctest: it begins in the
// year 2000, which no other clock shows any more.
func inBubble() bool { return time.Now().Year() < 2010 }

// end is the end of the test.
func (c *Cluster) end() {
	for _, b := range c.brokers {
		b.faults.clear()
	}
	if len(c.brokers) == 1 {
		c.brokers[0].Stop()
		return
	}
	// Nobody is left whom the last ones could hand their partitions to.
	_ = each(c.brokers, func(b *Broker) error {
		b.Kill()
		return nil
	})
}

// Broker returns the broker with that node.id, from 1 on.
func (c *Cluster) Broker(id int) *Broker {
	c.t.Helper()
	if id < 1 || id > len(c.brokers) {
		c.t.Fatalf("moldautest: there is no broker %d, only 1 to %d", id, len(c.brokers))
	}
	return c.brokers[id-1]
}

// Brokers returns all brokers, those that are down too.
func (c *Cluster) Brokers() []*Broker { return slices.Clone(c.brokers) }

// Leader returns the broker that leads a partition. After its end it waits for the next one.
func (c *Cluster) Leader(topic string, partition int) *Broker {
	c.t.Helper()
	return c.await(fmt.Sprintf("leader of %s-%d", topic, partition), func(ctx context.Context, cl *kgo.Client) (int32, error) {
		req := kmsg.NewPtrMetadataRequest()
		asked := kmsg.NewMetadataRequestTopic()
		asked.Topic = kmsg.StringPtr(topic)
		req.Topics = append(req.Topics, asked)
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
		return -1, fmt.Errorf("it has %d partitions", len(resp.Topics[0].Partitions))
	})
}

// Controller returns the active controller. After its end it waits for the next one.
func (c *Cluster) Controller() *Broker {
	c.t.Helper()
	return c.await("active controller", func(ctx context.Context, cl *kgo.Client) (int32, error) {
		req := kmsg.NewPtrDescribeQuorumRequest()
		topic, partition := kmsg.NewDescribeQuorumRequestTopic(), kmsg.NewDescribeQuorumRequestTopicPartition()
		topic.Topic, topic.Partitions = kafka.ClusterMetadataTopic, append(topic.Partitions, partition)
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

// await asks until the answer is a broker that runs.
func (c *Cluster) await(what string, ask func(context.Context, *kgo.Client) (id int32, err error)) *Broker {
	c.t.Helper()
	var found *Broker
	c.prepare(func(ctx context.Context, cl *kgo.Client) error {
		for {
			id, err := ask(ctx, cl)
			if err == nil && id >= 1 && int(id) <= len(c.brokers) && c.brokers[id-1].runs() {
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
