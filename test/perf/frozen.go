package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
)

// measureFrozen measures the outages that clients observe when a node is stopped with SIGSTOP.
func (s *suite) measureFrozen(ctx context.Context) error {
	for round := range s.options.rounds {
		for _, kind := range roundOrder(round, s.kinds()) {
			s.logf("frozen, round %d of %d: %s", round+1, s.options.rounds, kind)
			if err := s.measureFrozenOf(ctx, kind, round); err != nil {
				return fmt.Errorf("%s: %w", kind, err)
			}
		}
	}
	return nil
}

func (s *suite) measureFrozenOf(ctx context.Context, kind string, round int) (err error) {
	c, err := s.installation.newCluster(ctx, kind)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove(c.nodes)) }()
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.client.Close()
	for _, victim := range []struct {
		metric string
		// offset is the position of the node after the active controller.
		offset int
	}{{"frozen-broker", 1}, {"frozen-controller", 0}} {
		if err := c.restoreLeaders(ctx); err != nil {
			return fmt.Errorf("wait until all replicas are in sync: %w", err)
		}
		active, err := c.activeController(ctx)
		if err != nil {
			return err
		}
		cluster, client, err := c.freeze(ctx, (active+victim.offset)%clusterSize)
		if err != nil {
			return err
		}
		s.record(measurement{Metric: victim.metric, Broker: kind, Round: round, Value: ms(cluster)})
		s.record(measurement{Metric: victim.metric + "-client", Broker: kind, Round: round, Value: ms(client)})
	}
	return nil
}

// freeze suspends the node at index until the clients have recovered, and then resumes it.
//
// The result cluster is the time until every partition has acknowledged a new record. It is measured with a producer
// that cannot connect to the frozen node, and so has no timeouts to wait for. The result client is the same time for
// one producer that has franz-go's default settings and writes to all partitions.
func (c *testCluster) freeze(ctx context.Context, index int) (cluster, client time.Duration, err error) {
	ordinary, err := c.produce(ctx, 0, 1, 2)
	if err != nil {
		return 0, 0, err
	}
	defer ordinary.stop()
	victim := c.nodes[index]
	informed, err := c.connect(kgo.Dialer(dialerAvoiding(victim.addr)), kgo.MetadataMinAge(2*produceInterval),
		kgo.RetryBackoffFn(func(int) time.Duration { return produceInterval }), kgo.DisableIdempotentWrite())
	if err != nil {
		return 0, 0, err
	}
	defer informed.Close()
	frozen := time.Now()
	if err := victim.pause(); err != nil {
		return 0, 0, err
	}
	if err := pause.For(ctx, produceInterval); err != nil { // The signal takes effect asynchronously.
		return 0, 0, err
	}
	gone := time.Now()
	var records []*kgo.Record
	for p := range int32(clusterSize) {
		records = append(records, &kgo.Record{Topic: clusterTopic, Partition: p, Value: make([]byte, 100)})
	}
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	if err := informed.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return 0, 0, err
	}
	cluster = time.Since(frozen)
	for p := range int32(clusterSize) {
		acked, err := ordinary.firstAckAfter(ctx, int(p), gone)
		if err != nil {
			return 0, 0, err
		}
		client = max(client, acked.Sub(frozen))
	}
	return cluster, client, victim.resume(ctx)
}

// dialerAvoiding returns a dial function for which the given address refuses connections.
func dialerAvoiding(avoided string) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == avoided {
			return nil, &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}
