package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/testport"
	process "moldau.dev/moldau/test/harness/moldau"
)

// rackCluster has one node in each of three racks. nodes[i] is in the rack rackName(i).
type rackCluster struct {
	nodes []*broker
	store *countingStore
	// crossRackBytes counts both directions of all connections between two nodes, and between a client and a node in
	// another rack.
	crossRackBytes atomic.Int64
}

func rackName(rack int) string { return fmt.Sprint("rack-", rack) }

// countedConn adds the bytes that it reads and writes to a counter.
type countedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (c countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.bytes.Add(int64(n))
	return n, err
}

// withRackCluster starts a store and a cluster, calls use, and removes both. An upload interval of 0 is the default.
func (s *suite) withRackCluster(
	ctx context.Context, interval time.Duration, use func(context.Context, *rackCluster) error,
) (err error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	c := &rackCluster{}
	if c.store, err = startCountingStore(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove(c.nodes), c.store.remove()) }()
	properties := c.store.properties()
	if interval > 0 {
		properties["moldau.diskless.upload.interval.ms"] = fmt.Sprint(interval.Milliseconds())
	}
	if err := c.launch(ctx, s.installation, properties); err != nil {
		return err
	}
	for _, b := range c.nodes {
		if err := b.awaitReady(ctx); err != nil {
			return err
		}
	}
	defer s.startProfiles(ctx, groupDiskless, c.nodes...)()
	return use(ctx, c)
}

// launch starts the nodes, which reach each other only through counting proxies. It modifies properties.
func (c *rackCluster) launch(ctx context.Context, i *installation, properties map[string]string) error {
	addrs, _, err := testport.Reserve(3 * clusterSize)
	if err != nil {
		return err
	}
	public, private := addrs[:clusterSize], addrs[clusterSize:]
	proxies := make([]string, len(private))
	for n, addr := range private {
		if proxies[n], err = startProxy(ctx, addr, c.copyCounted); err != nil {
			return err
		}
	}
	for n, addr := range public {
		const listeners = "PLAINTEXT://%s,INTERNAL://%s,CONTROLLER://%s"
		maps.Copy(properties, map[string]string{
			"node.id":                             fmt.Sprint(n + 1),
			"broker.rack":                         rackName(n),
			"listeners":                           fmt.Sprintf(listeners, addr, private[n], private[clusterSize+n]),
			"advertised.listeners":                fmt.Sprintf(listeners, addr, proxies[n], proxies[clusterSize+n]),
			"listener.security.protocol.map":      "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
			"inter.broker.listener.name":          "INTERNAL",
			"controller.quorum.voters":            process.Voters(proxies[clusterSize:]),
			"offsets.topic.replication.factor":    "3",
			"group.initial.rebalance.delay.ms":    "300",
			"replica.selector.class":              "org.apache.kafka.common.replica.RackAwareReplicaSelector",
			"remote.log.manager.task.interval.ms": "1000",
			"moldau.diskless.cleanup.interval.ms": "15000",
		})
		b, err := i.newNode(ctx, moldau, addr, properties)
		if err != nil {
			return err
		}
		c.nodes = append(c.nodes, b)
		if err := b.start(anyCPU); err != nil {
			return err
		}
	}
	return nil
}

// copyCounted copies until one of the connections ends, and then closes dst.
func (c *rackCluster) copyCounted(dst, src net.Conn) {
	_, _ = io.Copy(dst, countedConn{src, &c.crossRackBytes})
	_ = dst.Close()
}

// connect returns a client that is in the given rack, and states that.
func (c *rackCluster) connect(rack int, options ...kgo.Opt) (*kgo.Client, error) {
	local := c.nodes[rack].addr
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil || addr == local {
			return conn, err
		}
		return countedConn{conn, &c.crossRackBytes}, nil
	}
	return kgo.NewClient(append(options, kgo.SeedBrokers(local), kgo.Dialer(dial), kgo.Rack(rackName(rack)),
		kgo.ClientID("bench,diskless_az="+rackName(rack)), kgo.MetadataMinAge(pollInterval))...)
}

// createTopic creates a topic with three replicas, and waits until all partitions have a leader. An ordinary topic does
// not use the store.
func (c *rackCluster) createTopic(ctx context.Context, topic string, partitions int32, diskless bool) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.nodes[0].addr), kgo.MetadataMinAge(pollInterval))
	if err != nil {
		return err
	}
	defer client.Close()
	admin, enable := kadm.NewClient(client), strconv.FormatBool(diskless)
	if _, err := admin.CreateTopic(ctx, partitions, clusterSize, map[string]*string{
		"diskless.enable": &enable, "remote.storage.enable": &enable, "min.insync.replicas": new("2"),
	}, topic); err != nil {
		return err
	}
	return c.nodes[0].retry(ctx, pollInterval, "the leaders of "+topic, func(ctx context.Context) error {
		offsets, err := admin.ListEndOffsets(ctx, topic)
		return errors.Join(err, offsets.Error())
	})
}

// consolidate switches a diskless topic back, and waits until all its records are in tiered segments.
func (c *rackCluster) consolidate(ctx context.Context, topic string) error {
	return c.nodes[0].withAdmin(func(admin *kadm.Client) error {
		change := []kadm.AlterConfig{{Name: "diskless.enable", Value: new("false")}}
		responses, err := admin.AlterTopicConfigs(ctx, change, topic)
		if err != nil {
			return err
		}
		if err := responses[0].Err; err != nil {
			return err
		}
		return awaitOffloaded(ctx, c.nodes[0], topic, 0)
	})
}
