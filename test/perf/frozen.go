package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
)

// frozenOptions holds the flags of the benchmark group "frozen".
type frozenOptions struct {
	libraries []string
	clients   int
	python    string
	tuned     bool
}

func (o *frozenOptions) addFlags(flags *flag.FlagSet) {
	addSelectionFlag(flags, groupFrozen, &o.libraries, []string{franzGoLibrary, javaLibrary, librdkafkaLibrary})
	flags.IntVar(&o.clients, "frozen-clients", 8, "number of producers and of consumers of each library")
	flags.StringVar(&o.python, "frozen-python", "bin/clients/python/bin/python",
		"the Python `interpreter` that has confluent-kafka")
	flags.BoolVar(&o.tuned, "frozen-tuned", false,
		"use the client settings of docs/operations/failover.md instead of the defaults; the table omits these results")
}

// metric returns the name under which a result for clients is stored. No row of a table shows tuned clients.
func (o *frozenOptions) metric(name string) string {
	if o.tuned {
		return name + "-tuned"
	}
	return name
}

// measureFrozen measures the outages that clients observe when a node is stopped with SIGSTOP. A client's outage
// depends on random choices that it makes, so each client in each freeze yields one measurement.
func (s *suite) measureFrozen(ctx context.Context) error {
	if s.options.frozen.clients < 1 {
		return errors.New("-frozen-clients must be positive")
	}
	defer s.noteOutageDistributions()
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
	if err := c.createTopic(ctx, producedTopic); err != nil {
		return err
	}
	if err := c.restoreLeaders(ctx); err != nil { // Apache Kafka takes a while to open the new partitions.
		return fmt.Errorf("wait for the topics: %w", err)
	}
	clients, err := s.startFleet(ctx, c)
	defer clients.stop()
	if err != nil {
		return err
	}
	for _, victim := range []struct {
		metric string
		// offset is the position of the node after the active controller.
		offset int
	}{{"frozen-broker", 1}, {"frozen-controller", 0}} {
		if err := c.settle(ctx, clients); err != nil {
			return err
		}
		active, err := c.activeController(ctx)
		if err != nil {
			return err
		}
		index := (active + victim.offset) % clusterSize
		cluster, outages, err := c.freeze(ctx, index, clients)
		if err != nil {
			return err
		}
		s.record(measurement{Metric: victim.metric, Broker: kind, Round: round, Value: ms(cluster)})
		s.recordOutages(measurement{Broker: kind, Round: round}, index, outages)
	}
	return nil
}

// settle waits until every node leads its own partitions, and the clients have used these leaders for a while.
func (c *testCluster) settle(ctx context.Context, clients *fleet) error {
	if err := c.restoreLeaders(ctx); err != nil {
		return fmt.Errorf("wait until all replicas are in sync: %w", err)
	}
	clients.progress.mark()
	if _, err := clients.progress.await(ctx); err != nil {
		return err
	}
	// franz-go can request metadata twice after a change, five seconds apart.
	return pause.For(ctx, 2*producerWarmup)
}

// freeze suspends the node at index until the clients have recovered, and then resumes it.
//
// The result cluster is the time until every partition has acknowledged a new record. It is measured with a producer
// that cannot connect to the frozen node, and so has no timeouts to wait for. outages holds the time until each stream
// of the fleet has reached the first tick after the freeze.
func (c *testCluster) freeze(
	ctx context.Context, index int, clients *fleet,
) (cluster time.Duration, outages map[stream]time.Duration, err error) {
	victim := c.nodes[index]
	informed, err := c.connect(kgo.Dialer(dialerAvoiding(victim.addr)), kgo.MetadataMinAge(2*produceInterval),
		kgo.RetryBackoffFn(func(int) time.Duration { return produceInterval }), kgo.DisableIdempotentWrite())
	if err != nil {
		return 0, nil, err
	}
	defer informed.Close()
	frozen := time.Now()
	if err := victim.pause(); err != nil {
		return 0, nil, err
	}
	// Resume the node after an error too, so that the clients can close without waiting for it.
	defer func() { err = errors.Join(err, victim.resume(ctx)) }()
	if err := pause.For(ctx, produceInterval); err != nil { // The signal takes effect asynchronously.
		return 0, nil, err
	}
	// The consumers receive these records, so their outages do not depend on the client that writes the other ticks.
	records := tickRecords(clusterTopic, clients.progress.mark())
	limited, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	if err := informed.ProduceSync(limited, records...).FirstErr(); err != nil {
		return 0, nil, err
	}
	cluster = time.Since(frozen)
	reachedAt, err := clients.progress.await(ctx)
	outages = map[stream]time.Duration{}
	for s, at := range reachedAt {
		outages[s] = at.Sub(frozen)
	}
	return cluster, outages, err
}

// recordOutages stores each client's outage of the frozen node's partition, and the longest outage of any other
// partition. base has the broker and the round.
func (s *suite) recordOutages(base measurement, frozenPartition int, outages map[stream]time.Duration) {
	o := s.options.frozen
	var othersOfAll float64
	for _, kind := range clientKinds(o.libraries) {
		var own, others []float64
		for index := range o.clients {
			for partition := range clusterSize {
				outage := ms(outages[stream{kind, index, partition}])
				if partition != frozenPartition {
					others = append(others, outage)
					othersOfAll = max(othersOfAll, outage)
					continue
				}
				own = append(own, outage)
				base.Metric, base.Value = o.metric(kind.metric()), outage
				s.results.Measurements = append(s.results.Measurements, base)
			}
		}
		s.logf("  %s %ss: %s; other partitions: %s", kind.library, kind.role, formatModes(own), formatModes(others))
	}
	base.Metric, base.Value = o.metric("frozen-other-partitions"), othersOfAll
	s.record(base)
}

// noteOutageDistributions adds one note per broker that describes the outages of all freezes.
func (s *suite) noteOutageDistributions() {
	o := s.options.frozen
	for _, broker := range s.kinds() {
		var parts []string
		for _, kind := range clientKinds(o.libraries) {
			if outages, _ := s.results.values(o.metric(kind.metric()), broker); len(outages) > 0 {
				parts = append(parts, fmt.Sprintf("%s %ss %s", kind.library, kind.role, formatModes(outages)))
			}
		}
		if len(parts) > 0 {
			note := fmt.Sprintf("%s: outages with %s: %s.", groupFrozen, broker, strings.Join(parts, "; "))
			s.logf("%s", note)
			s.results.Notes = append(s.results.Notes, note)
		}
	}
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
